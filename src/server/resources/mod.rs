//! Limits that all connections share: client memory, threads for long requests, and CLIENT PAUSE.

pub(crate) mod backlog;
pub(crate) mod budget;
pub(crate) mod long;
pub(crate) mod pause;
pub(crate) mod shortage;
