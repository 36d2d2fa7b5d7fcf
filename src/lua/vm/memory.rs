//! Memory accounting, and the decision when to collect.
//!
//! Sizes are fixed estimates, independent of the allocator, so every replica collects and fails at the same points.
//! A calibrated run counts live memory against the limit of its host. Any other run has no collector and counts all
//! allocations against [`MEMORY_BYTES_MAX`], except that it reuses the space of long strings.

use std::rc::Rc;

use super::Vm;
use super::collector::STRING_OVERHEAD;
use crate::Abort;
use crate::code::Prototype;
use crate::value::{Text, Value};

/// The memory limit of a run whose host sets none. It affects what old log entries do, so it cannot change.
pub const MEMORY_BYTES_MAX: usize = 256 << 20;
/// The heap grows by at least this much between collections, unless it is near its limit.
const GROWTH_MIN: usize = 256 << 10;
/// The overhead of a string in a run without a collector.
const STRING_BYTES: usize = 32;
const LONG_STRING_BYTES: usize = 128;

#[derive(Default)]
pub struct Memory {
    /// All charged bytes, including garbage.
    held: usize,
    /// The part of `held` that running native functions use for buffers.
    scratch: usize,
    /// The part of `held` that lasts until the run ends.
    retained: usize,
    limit: usize,
    /// The value of `held` above which a collection starts. At most `limit`.
    threshold: usize,
    last: Collection,
    long_strings: LongStrings,
}

/// The state after a collection.
#[derive(Default)]
struct Collection {
    live: usize,
    free: usize,
    /// The step count from which another collection adds little to the cost of the run.
    amortized_at: usize,
}

#[derive(Default)]
struct LongStrings {
    all: Vec<Text>,
    /// Bytes allocated since the last search for unused strings.
    made: usize,
    /// Bytes of freed strings that still count as held.
    free: usize,
}

impl LongStrings {
    /// How many bytes of a new string fit into the space of freed ones.
    fn reuse(&mut self, bytes: usize) -> usize {
        self.made = self.made.saturating_add(bytes);
        if self.free < bytes && self.made / LONG_STRING_BYTES >= self.all.len() {
            let unused = self.all.extract_if(.., |text| Rc::strong_count(text) == 1);
            self.free += unused.map(|text| text.len()).sum::<usize>();
            self.made = 0;
        }
        let reused = self.free.min(bytes);
        self.free -= reused;
        reused
    }
}

impl Vm<'_> {
    /// Charges the memory of an object or a stack, which the collector can measure.
    #[inline]
    pub(super) fn allocate(&mut self, bytes: usize) -> Result<(), Abort> {
        self.occupy(bytes)?;
        self.spend(bytes)
    }

    /// Reverses [`Vm::allocate`].
    pub(super) fn deallocate(&mut self, bytes: usize) {
        self.memory.held = self.memory.held.saturating_sub(bytes);
    }

    /// Charges a buffer. A calibrated run releases it at the latest when the running native function ends.
    pub fn hold(&mut self, bytes: usize) -> Result<(), Abort> {
        self.allocate(bytes).map(|()| self.memory.scratch += bytes)
    }

    /// As [`Vm::hold`], but charges no work, and nothing at all unless the run is calibrated.
    pub fn reserve(&mut self, bytes: usize) -> Result<(), Abort> {
        let bytes = self.rate(0, bytes);
        self.occupy(bytes).map(|()| self.memory.scratch += bytes)
    }

    /// Reverses [`Vm::hold`].
    pub fn release(&mut self, bytes: usize) {
        self.memory.scratch -= bytes;
        self.deallocate(bytes);
    }

    /// Runs `work`. A calibrated run then releases the buffers that it left charged, as it does after an error.
    #[inline]
    pub fn with_scratch<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        let before = self.memory.scratch;
        let result = work(self);
        if self.is_calibrated {
            self.release(self.memory.scratch - before);
        }
        result
    }

    /// Charges memory until the run ends.
    pub fn retain(&mut self, bytes: usize) -> Result<(), Abort> {
        self.allocate(bytes).map(|()| self.memory.retained += bytes)
    }

    /// The charged bytes, including garbage.
    pub fn held(&self) -> usize {
        self.memory.held
    }

    /// Turns the buffer that was held for a compilation into the memory of its result.
    pub fn adopt_chunk(&mut self, main: &Prototype, bytes: usize) {
        if self.is_calibrated {
            self.memory.scratch -= bytes;
            self.heap.add_chunk(main, bytes);
        }
    }

    /// Charges a string of a known length, and then makes it.
    pub(super) fn new_string(
        &mut self,
        len: usize,
        make: impl FnOnce() -> Text,
    ) -> Result<Value, Abort> {
        let list = if self.is_calibrated {
            self.occupy(len.saturating_add(STRING_OVERHEAD))?;
            self.spend(100 + len / 4)?;
            &mut self.heap.strings
        } else if len < LONG_STRING_BYTES {
            self.allocate(STRING_BYTES + len)?;
            return Ok(Value::String(make()));
        } else {
            let reused = self.memory.long_strings.reuse(len);
            self.spend(reused / 4)?;
            self.allocate((len - reused).saturating_add(2 * STRING_BYTES))?;
            &mut self.memory.long_strings.all
        };
        let text = make();
        list.push(Rc::clone(&text));
        Ok(Value::String(text))
    }

    #[inline]
    fn occupy(&mut self, bytes: usize) -> Result<(), Abort> {
        if self.memory.held.saturating_add(bytes) > self.memory.threshold {
            self.collect_for(bytes)?;
        }
        self.memory.held += bytes;
        Ok(())
    }

    /// Collects garbage if the run is calibrated, and checks that `bytes` more fit.
    #[cold]
    pub fn collect_for(&mut self, bytes: usize) -> Result<(), Abort> {
        if self.is_calibrated {
            self.thread.clear_dead_registers();
            let (live, cost) = self.heap.collect();
            let stacks = self.thread.bytes() + self.main_thread.bytes();
            let cost = cost + stacks / 16;
            self.spend(cost)?;
            self.memory.held = live + stacks + self.memory.scratch + self.memory.retained;
            self.memory.last.amortized_at = self.steps().saturating_add(16 * cost);
        }
        let needed = self.memory.held.saturating_add(bytes);
        let Some(free) = self.memory.limit.checked_sub(needed) else {
            // If the limit is the host's, the host reports it.
            self.host.set_memory(needed)?;
            return Err(Abort::Memory);
        };
        (self.memory.last.live, self.memory.last.free) = (needed, free);
        self.set_threshold();
        Ok(())
    }

    /// Collects garbage unless the previous collection was too recent for its cost.
    pub fn collect_if_amortized(&mut self) -> Result<(), Abort> {
        if self.steps() < self.memory.last.amortized_at { Ok(()) } else { self.collect_for(0) }
    }

    /// Reports the memory in use before a command, which shares the limit but cannot start a collection.
    pub fn share_memory(&mut self) -> Result<(), Abort> {
        if self.memory.held > self.memory.limit / 8 {
            self.collect_if_amortized()?;
        }
        self.host.set_memory(self.memory.held)
    }

    /// Takes back the memory that the host does not need after a command.
    pub fn reclaim_memory(&mut self) -> Result<(), Abort> {
        self.host.set_memory(0)?;
        self.read_limit();
        Ok(())
    }

    pub(super) fn start_accounting(&mut self) {
        self.read_limit();
        self.memory.last.free = self.memory.limit;
        self.set_threshold();
    }

    fn read_limit(&mut self) {
        self.memory.limit = self.host.memory_left().unwrap_or(MEMORY_BYTES_MAX);
        self.set_threshold();
    }

    /// The next collection starts when the heap has doubled or half of the free memory is used.
    fn set_threshold(&mut self) {
        let Memory { limit, last: Collection { live, free, .. }, .. } = self.memory;
        let margin = if free > limit / 32 { free / 2 } else { 0 };
        let threshold = (live + live.max(GROWTH_MIN)).min(limit.saturating_sub(margin));
        #[cfg(test)]
        let threshold = threshold.min(self.host.stress_threshold(live));
        self.memory.threshold = self.rate(limit, threshold);
    }
}
