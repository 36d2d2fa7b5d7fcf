//! Background tasks on the keyspace: active expiry, write restrictions and big-key tracking.

pub(crate) mod big_keys;
pub(crate) mod restrictions;
pub(crate) mod sweep;
