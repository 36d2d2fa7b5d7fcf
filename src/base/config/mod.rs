//! Configuration: one table of settings, and everything that reads it.
//!
//! `settings` is the table. `value` knows the kinds of values, `source` the files, `load` the order
//! of sources, `check` what must hold between settings, `live` how they change while a node runs.
//!
//! Invariants
//! * A setting is described in one place, its row.
//! * A node starts only with a configuration that has no problem at all.
//! * A change at run time is taken over as a whole or not at all, and only by settings that are live.
//! * Secrets are never shown, except to `CONFIG GET`, as in Redis.

pub mod address;
pub mod check;
mod clients;
mod consistency;
#[doc(hidden)]
pub mod convert;
mod disk;
mod environment;
mod events;
pub mod files;
mod groups;
mod lines;
pub mod live;
pub mod load;
mod memory;
mod pika;
mod portion;
pub mod problem;
pub mod redis;
mod redis_conf;
pub mod reference;
pub mod rewrite;
mod row;
mod save_points;
pub mod settings;
pub mod source;
#[cfg(test)]
mod tests;
#[doc(hidden)]
pub mod text;
mod upgraded;
pub mod value;

pub use address::{Advertised, Binding};
pub use consistency::Consistency;
pub use disk::Disk;
pub use events::EventClasses;
#[doc(hidden)]
pub use lines::Lines;
pub use live::{Live, SetError, matching};
pub use load::{Loaded, Origin, Sources};
pub use memory::Memory;
pub use problem::Problem;
pub use rewrite::RewriteError;
pub use settings::{Config, Flag, SETTINGS, Setting};
