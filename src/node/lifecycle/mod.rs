//! Node startup, reconfiguration and shutdown.

pub(crate) mod control;
pub(crate) mod damage;
pub(crate) mod parts;
pub(crate) mod status;
pub(crate) mod supervisor;
