//! What the nemesis did, as spans.
//!
//! A fault lasts from `start-NAME` to `stop-NAME`, or to `heal`, which ends all. A nemesis may tell of
//! either by two events, an announcement and its outcome: a further start of one that is open and
//! has not failed belongs to it if it is of the same targets, or if the first named none yet, and the
//! last end counts. Faults of one name that overlap are told apart by their targets, the values.
//!
//! One that was installed is not always *carried out*: what it does all the time may have failed, and
//! its end says so. It was in effect all the same, and whoever asks whether all was well must know of
//! it; but nothing is shown of what it was to do.

use std::time::Duration;

use crate::history::{Event, History, Value};

/// The event that ends all faults.
pub(super) const HEAL: &str = "heal";

/// How long a node ignores a forward jump of its clock. The end of a clock fault can be such a jump.
pub(super) const CLOCK_JUMP_WAIT: Duration = Duration::from_secs(30);

/// A fault from its start to its end.
pub(crate) struct Fault<'a> {
    pub(crate) name: &'a str,
    /// Its first start.
    pub(crate) began: &'a Event,
    /// Its last start.
    pub(crate) installed: &'a Event,
    /// Its last end, if one was recorded.
    pub(crate) ended: Option<&'a Event>,
    /// The first end that has an error.
    complaint: Option<&'a Event>,
}

impl<'a> Fault<'a> {
    fn new(name: &'a str, began: &'a Event) -> Self {
        Self { name, began, installed: began, ended: None, complaint: None }
    }

    /// Whether it did what it was to do. One that only could not be undone did.
    pub(crate) fn is_carried_out(&self) -> bool {
        self.failure().is_none()
    }

    /// Why it did not do what it was to do.
    pub(crate) fn failure(&self) -> Option<&'a str> {
        self.installed.error.as_deref().or(self.complaint.and_then(Event::not_carried_out))
    }

    /// Why it could not be undone, or not wholly.
    pub(crate) fn stays(&self) -> Option<&'a str> {
        let complaint = self.complaint.filter(|event| event.not_carried_out().is_none());
        complaint.and_then(|event| event.error.as_deref())
    }

    /// Whether a start of its name with that value is about it.
    fn awaits(&self, value: &Value) -> bool {
        let waits = self.ended.is_none() && self.installed.error.is_none();
        waits && (self.installed.value == *value || self.installed.value == Value::Nil)
    }

    fn end(&mut self, event: &'a Event) {
        self.ended = Some(event);
        self.complaint = self.complaint.or(event.error.as_ref().map(|_| event));
    }
}

/// Those that were really installed, in the order of their beginnings.
pub(super) fn of(history: &History) -> Vec<Fault<'_>> {
    let mut faults = all(history);
    faults.retain(|fault| fault.installed.error.is_none());
    faults
}

/// Also those that could not be installed.
pub(crate) fn all(history: &History) -> Vec<Fault<'_>> {
    let mut faults: Vec<Fault<'_>> = Vec::new();
    for event in history.faults() {
        if let Some(name) = event.f.strip_prefix("start-") {
            let mut latest = faults.iter_mut().rev();
            match latest.find(|fault| fault.name == name && fault.awaits(&event.value)) {
                Some(fault) => fault.installed = event,
                None => faults.push(Fault::new(name, event)),
            }
        } else if let Some(name) = event.f.strip_prefix("stop-") {
            stop(&mut faults, name, event);
        } else if event.f == HEAL {
            let open = faults.iter_mut().filter(|fault| fault.ended.is_none());
            open.for_each(|fault| fault.end(event));
        }
    }
    faults
}

/// Ends the fault of these targets, or all of that name; where none is open the last ends later.
fn stop<'a>(faults: &mut [Fault<'a>], name: &str, event: &'a Event) {
    let is_open = |fault: &Fault<'_>| fault.name == name && fault.ended.is_none();
    let any_open = faults.iter().any(is_open);
    let meant = |fault: &Fault<'_>| fault.name == name && fault.ended.is_none() == any_open;
    let is_exact = |fault: &Fault<'_>| meant(fault) && fault.installed.value == event.value;
    let exact = faults.iter().any(is_exact);
    let ended = faults.iter_mut().rev().filter(|it| if exact { is_exact(it) } else { meant(it) });
    let count = if any_open && !exact { usize::MAX } else { 1 };
    ended.take(count).for_each(|fault| fault.end(event));
}

/// A fault is recorded when it is in effect; so long before it may have been.
const BEFORE_NS: u64 = 1_000_000_000;

/// When something may have been wrong.
pub(super) struct Times(Vec<(u64, u64)>);

impl Times {
    /// While these faults lasted, and for so long after each. One that could not be undone lasts
    /// for ever.
    pub(super) fn of<'a>(faults: impl Iterator<Item = &'a Fault<'a>>, rest: Duration) -> Self {
        let rest = u64::try_from(rest.as_nanos()).unwrap_or(u64::MAX);
        let span = |fault: &'a Fault<'a>| {
            let undone = fault.ended.filter(|_| fault.complaint.is_none());
            let end = undone.map_or(u64::MAX, |event| event.time.saturating_add(rest));
            (fault.began.time.saturating_sub(BEFORE_NS), end)
        };
        Self(faults.map(span).collect())
    }

    /// How much of the time between two moments is in them; what is in several counts as often.
    pub(super) fn within(&self, from: u64, to: u64) -> u64 {
        let part = |(start, end): &(u64, u64)| to.min(*end).saturating_sub(from.max(*start));
        self.0.iter().map(part).fold(0, u64::saturating_add)
    }
}
