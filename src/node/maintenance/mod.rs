//! Background tasks of a node: disk space, eviction, feature levels, events and replica verification.

pub(crate) mod background_io;
pub(crate) mod disk;
pub(crate) mod events;
pub(crate) mod evict;
pub(crate) mod level;
pub(crate) mod reclaim;
pub(crate) mod row_price;
pub(crate) mod verify;
