//! Effects: what a transaction has done, in words that others can repeat. The commands find those words from what has
//! changed; here they are held, and taken back with the changes.

use bytes::Bytes;

use crate::header::Kind;
use crate::touched::Change;
use crate::txn::Txn;

/// One request that repeats a change.
#[derive(Debug, Clone)]
pub struct Effect {
    /// Its database.
    pub db: u32,
    /// What its key holds, or held; none if it has no key.
    pub kind: Option<Kind>,
    /// What has happened; see [`Change::event`].
    pub event: &'static str,
    /// The request, encoded.
    pub request: Bytes,
}

/// A field of a hash that was removed because it had expired.
#[derive(Debug, Clone)]
pub struct ExpiredField {
    /// The database of the hash.
    pub db: u32,
    /// Its key.
    pub key: Bytes,
    /// The field.
    pub field: Bytes,
}

/// Those of a transaction.
#[derive(Debug, Default, Clone)]
pub(crate) struct Effects {
    pub are_recorded: bool,
    pub list: Vec<Effect>,
    /// So many changes have their effects.
    pub changes_seen: usize,
    pub expired_fields: Vec<ExpiredField>,
}

impl Txn<'_> {
    /// Whether changes are to be given their effects.
    #[inline]
    pub fn records_effects(&self) -> bool {
        self.state.touched.effects.are_recorded
    }

    /// Says so, of the changes from now on. It is not taken back with them.
    pub fn record_effects(&mut self, are_recorded: bool) {
        let touched = &mut self.state.touched;
        touched.effects.changes_seen = touched.changes.len();
        touched.effects.are_recorded = are_recorded;
    }

    /// The changes that have no effects yet, each with its key, and the fields that have expired meanwhile.
    pub fn take_new_changes(&mut self) -> (Vec<(Bytes, Change)>, Vec<ExpiredField>) {
        let touched = &mut self.state.touched;
        let new = touched.changes_from(touched.effects.changes_seen);
        let new = new.map(|(key, change)| (Bytes::copy_from_slice(key), change.clone())).collect();
        touched.effects.changes_seen = touched.changes.len();
        // No later change may become one with those.
        touched.begin("");
        (new, std::mem::take(&mut touched.effects.expired_fields))
    }

    /// Keeps effects, unless what is going on is taken back.
    pub fn add_effects(&mut self, effects: Vec<Effect>) {
        self.state.touched.effects.list.extend(effects);
    }

    /// Those that were kept, once there is no savepoint.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.state.touched.effects.list)
    }
}
