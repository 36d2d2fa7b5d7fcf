//! The commands that scripts have called, for a node's statistics, monitors and tracking. No state depends on them,
//! and they are not taken back with their effects.

use bytes::Bytes;

use crate::error::Result;
use crate::steps::Steps;

/// What the requests that are kept may take together. Those beyond are only counted.
const BYTES_MAX: usize = 256 << 10;
/// What a key costs that is kept for tracking, and each of its bytes: a budget of 10⁹ keeps some 30 MB.
const READ_STEPS: u64 = 2000;
const READ_BYTE_STEPS: u64 = 32;
/// From feature level 5, it is charged as memory instead.
const READ_BYTES: u64 = 128;

/// The calls that were made on one transaction or view.
#[derive(Debug, Default, Clone)]
pub struct Calls {
    counts: Vec<(usize, u64)>,
    /// The database of each request, and how many words it has.
    requests: Vec<(u32, usize)>,
    /// Of each of those words.
    lengths: Vec<usize>,
    /// The words, one behind the other: mostly nobody looks at them.
    text: Vec<u8>,
    /// The keys that were read for authors ([`crate::Txn::set_author`]). All are kept, and paid for.
    pub reads: Vec<(u64, Bytes)>,
}

impl Calls {
    /// Takes note of a call of the command with a number.
    #[doc(hidden)]
    pub fn note(&mut self, command: usize, db: u32, request: &[Bytes]) {
        match self.counts.iter_mut().find(|(known, _)| *known == command) {
            Some((_, count)) => *count += 1,
            None => self.counts.push((command, 1)),
        }
        let bytes = self.text.len() + request.iter().map(Bytes::len).sum::<usize>();
        if bytes + (self.lengths.len() + request.len()) * size_of::<usize>() <= BYTES_MAX {
            self.requests.push((db, request.len()));
            self.lengths.extend(request.iter().map(Bytes::len));
            self.text.reserve(bytes - self.text.len());
            request.iter().for_each(|word| self.text.extend_from_slice(word));
        }
    }

    /// Records the keys that a tracking client has read, and charges for them.
    #[doc(hidden)]
    pub fn note_reads<'k>(
        &mut self,
        author: u64,
        keys: impl Iterator<Item = &'k Bytes>,
        steps: &Steps,
    ) -> Result<()> {
        for key in keys.take_while(|_| author != 0) {
            let bytes = key.len() as u64;
            steps.retain(READ_BYTES + bytes);
            steps.hold(steps.rate(READ_STEPS + READ_BYTE_STEPS * bytes, 0))?;
            self.reads.push((author, key.clone()));
        }
        Ok(())
    }

    /// The numbers of the commands that were called, and how often each was.
    pub fn counts(&self) -> &[(usize, u64)] {
        &self.counts
    }

    /// The requests that were kept, in order, each with its database.
    pub fn requests(&self) -> impl Iterator<Item = (u32, Vec<Bytes>)> {
        let mut text = Bytes::copy_from_slice(&self.text);
        let mut words = self.lengths.iter().map(move |length| text.split_to(*length));
        self.requests.iter().map(move |&(db, count)| (db, words.by_ref().take(count).collect()))
    }
}
