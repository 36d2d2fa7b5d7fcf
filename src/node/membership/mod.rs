//! Cluster membership: joining, draining, removal, leader priority and quorum recovery.

pub(crate) mod addresses;
pub(crate) mod changes;
pub(crate) mod drain;
pub(crate) mod join;
pub(crate) mod objection;
pub(crate) mod priority;
pub(crate) mod recovery;
pub(crate) mod removal;
pub(crate) mod unattended;
pub(crate) mod voters;
