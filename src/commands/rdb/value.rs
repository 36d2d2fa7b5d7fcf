//! A value of the store, written element by element.

use std::collections::HashMap;

use storage::{Kind, View};

use super::stream::Version;
use super::{HASH, HASH_METADATA, LIST, MODULE, SET, SORTED_SET, STRING};
use super::{Output, module, stream};
use crate::{Result, bloom, count_min, cuckoo, json, t_digest, top_k};

/// What DUMP answers for a key of that kind.
pub fn payload(view: &View<'_>, key: &[u8], kind: Kind) -> Result<Vec<u8>> {
    let mut output = Output::default();
    Source { view, key, is_named: false }.write(kind, &mut output)?;
    Ok(output.finish())
}

/// A key that is there.
pub struct Source<'a> {
    pub view: &'a View<'a>,
    pub key: &'a [u8],
    /// Whether its name stands between the type and the value, as in a file.
    pub is_named: bool,
}

impl Source<'_> {
    /// Writes its type and its value.
    pub fn write(&self, kind: Kind, output: &mut Output<'_>) -> Result<()> {
        let mut of_module = |of| {
            self.begin(MODULE, output);
            module::write(of, self.view, self.key, output)
        };
        match kind {
            Kind::Json => of_module(&json::TYPE),
            Kind::Bloom => of_module(&bloom::TYPE),
            Kind::CountMin => of_module(&count_min::TYPE),
            Kind::Cuckoo => of_module(&cuckoo::TYPE),
            Kind::TopK => of_module(&top_k::TYPE),
            Kind::TDigest => of_module(&t_digest::TYPE),
            Kind::String => self.string(output),
            Kind::List => self.list(output),
            Kind::Set => self.set(output),
            Kind::SortedSet => self.sorted_set(output),
            Kind::Hash => self.hash(output),
            Kind::Stream => self.stream(Version::needed(self.view, self.key)?, output),
        }
    }

    /// Writes what stands before a value of some type.
    pub fn begin(&self, type_code: u8, output: &mut Output<'_>) {
        output.raw(&[type_code]);
        if self.is_named {
            output.string(self.key);
        }
    }

    fn string(&self, output: &mut Output<'_>) -> Result<()> {
        self.begin(STRING, output);
        output.string(&self.view.string(self.key)?.unwrap_or_default());
        Ok(())
    }

    fn list(&self, output: &mut Output<'_>) -> Result<()> {
        let list = self.view.list(self.key)?;
        self.begin(LIST, output);
        output.length(list.len());
        Ok(list.for_each(0..list.len(), |element| {
            output.string(&element);
            output.flow()
        })?)
    }

    fn set(&self, output: &mut Output<'_>) -> Result<()> {
        let set = self.view.set(self.key)?;
        self.begin(SET, output);
        output.length(set.len());
        Ok(set.for_each(0..set.len(), |member| {
            output.string(&member);
            output.flow()
        })?)
    }

    fn sorted_set(&self, output: &mut Output<'_>) -> Result<()> {
        let set = self.view.sorted_set(self.key)?;
        self.begin(SORTED_SET, output);
        output.length(set.len());
        // From the highest score, as Redis does: so each is put before those that are there.
        Ok(set.for_each_back(0..set.len(), |member, score| {
            output.string(&member);
            output.score(score);
            output.flow()
        })?)
    }

    /// Writes a stream in a given format.
    pub fn stream(&self, version: Version, output: &mut Output<'_>) -> Result<()> {
        self.begin(version as u8, output);
        stream::write(self.view, self.key, version, output)
    }

    fn hash(&self, output: &mut Output<'_>) -> Result<()> {
        let hash = self.view.hash(self.key)?;
        let deadlines = hash.deadlines()?;
        let first = deadlines.first().map(|(_, first)| *first);
        let deadlines: HashMap<_, _> = deadlines.into_iter().collect();
        self.begin(first.map_or(HASH, |_| HASH_METADATA), output);
        first.into_iter().for_each(|first| output.millis(first));
        output.length(hash.len());
        Ok(hash.for_each(0..hash.len(), |field, value| {
            if let Some(first) = first {
                let deadline = deadlines.get(&field);
                output.length(deadline.map_or(0, |deadline| deadline - first + 1));
            }
            output.string(&field);
            output.string(&value);
            output.flow()
        })?)
    }
}
