//! Effects: requests by which a Redis comes to the same data as this node, and what the change feed tells.
//!
//! While there is a backlog, every write is followed by a look at which keys it has changed. A key that is gone is told
//! as DEL; of any other, `rules` has the words. Without a rule that is its whole new value: always right, and as much
//! work as the value is large.
//!
//! Invariants
//! * An effect depends on no clock, no chance, and no key but its own: a Redis that is a replica takes for alive what
//!   has expired until it is told, and who watches some keys may not see others. RENAME alone has two keys.
//! * No effect names a temporary key of a cross-shard command.
//! * What has expired is removed before anything else is done under its name.
//! * Effects are replicated state, and charged to the budget of their request: a rule changes only with the feature
//!   level.

mod cursor;
mod feed;
mod record;
mod rules;

use bytes::{Bytes, BytesMut};
use resp::{Reply, encode_request};
use storage::{Change, EXPIRED, Effect, ExpiredField, Kind, Txn, View};

use super::export::Requests;
use super::{Args, Result};
#[doc(hidden)]
pub use cursor::{Cursor, Position};
pub use feed::{Entry, Page, Watch};
pub use record::Recorder;
use rules::Rule;

/// What an effect costs beside its bytes, in [`storage::Steps`].
const EFFECT_STEPS: u64 = 200;

/// A write that has been carried out.
pub(super) struct Done<'a> {
    /// The state after it, in the database of the changes.
    pub view: &'a View<'a>,
    pub args: &'a Args<'a>,
    pub reply: &'a Reply,
    /// Each with its key: those of one key, if the rule is one for each.
    pub changes: &'a [(Bytes, Change)],
}

impl Done<'_> {
    /// The key of a rule that is one for each.
    pub fn key(&self) -> &Bytes {
        &self.changes[0].0
    }

    /// What that held before, if anything.
    fn before(&self) -> Option<Kind> {
        self.changes[0].1.before
    }

    /// The last thing that has happened to it.
    pub fn last(&self) -> &Change {
        &self.changes[self.changes.len() - 1].1
    }

    /// Whether some change has this name.
    pub fn has_event(&self, event: &str) -> bool {
        self.changes.iter().any(|(_, change)| change.event == event)
    }
}

/// The effects of one write.
#[derive(Default)]
pub(super) struct Effects {
    list: Vec<Effect>,
    /// Of those that follow: see [`Effect`].
    db: u32,
    kind: Option<Kind>,
    event: &'static str,
}

impl Effects {
    /// Says what those that follow are about.
    fn about(&mut self, db: u32, kind: Option<Kind>, event: &'static str) -> &mut Self {
        (self.db, self.kind, self.event) = (db, kind, event);
        self
    }

    /// Removes a key that held something, and goes on with what it holds now.
    fn remove(&mut self, key: &[u8], held: Option<Kind>) {
        if held.is_some() {
            let holds = std::mem::replace(&mut self.kind, held);
            self.add(&[b"DEL", key]);
            self.kind = holds;
        }
    }
}

impl Requests for Effects {
    fn add(&mut self, words: &[&[u8]]) {
        let mut request = BytesMut::with_capacity(words.iter().map(|word| word.len() + 16).sum());
        encode_request(words, &mut request);
        let Self { db, kind, event, .. } = *self;
        self.list.push(Effect { db, kind, event, request: request.freeze() });
    }
}

/// Gives their effects to the changes that a write has just made. Those of a script have got theirs call by call.
#[cold]
pub(super) fn record(txn: &mut Txn<'_>, args: &Args<'_>, reply: &Reply) -> Result<()> {
    let (changes, fields) = txn.take_new_changes();
    let (expired, mut changes): (Vec<_>, Vec<_>) =
        changes.into_iter().partition(|(_, it)| it.event == EXPIRED);
    let temporary = changes.extract_if(.., |(key, _)| txn.is_temporary(key)).count();
    let rule =
        if temporary == 0 { rules::of(args.command()) } else { rules::of_part(args.command()) };
    let mut effects = Effects::default();
    for (key, change) in &expired {
        effects.about(change.db, None, EXPIRED).remove(key, change.before);
    }
    for ExpiredField { db, key, field } in &fields {
        effects.about(*db, Some(Kind::Hash), "hexpired").add(&[b"HDEL", key, field]);
    }
    let view = txn.view();
    view.count_uses(false);
    match rule {
        Rule::Once(rule) => {
            rule(
                &Done { view: &view, args, reply, changes: &changes },
                effects.about(view.db(), None, ""),
            )?;
        }
        Rule::EachKey(rule) => {
            changes.sort_by(|(a, one), (b, other)| (one.db, a).cmp(&(other.db, b)));
            for changes in changes.chunk_by(|(a, one), (b, other)| (one.db, a) == (other.db, b)) {
                of_key(&Done { view: &view, args, reply, changes }, rule, &mut effects)?;
            }
        }
    }
    drop(view);
    let bytes = effects.list.iter().map(|it| EFFECT_STEPS + it.request.len() as u64).sum();
    // The effects are copied into the backlog.
    txn.steps().retain(2 * bytes);
    txn.steps().spend(bytes)?;
    txn.add_effects(effects.list);
    Ok(())
}

fn of_key(done: &Done<'_>, rule: rules::Words, effects: &mut Effects) -> Result<()> {
    let Change { db, after, event, .. } = *done.last();
    effects.about(db, after, if event.is_empty() { done.args.command().name } else { event });
    if after.is_none() {
        effects.remove(done.key(), done.before());
        return Ok(());
    }
    done.view.in_database(db, || rule(done, effects))
}
