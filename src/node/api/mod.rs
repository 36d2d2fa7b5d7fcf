//! The handlers behind the HTTP admin API and the node-to-node gRPC service.

pub(crate) mod backend;
pub(crate) mod data;
pub(crate) mod gate;
pub(crate) mod guests;
pub(crate) mod orders;
pub(crate) mod service;
pub(crate) mod stats;
