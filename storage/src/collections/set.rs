//! Sets of strings.

use std::borrow::Cow;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use super::batch::{Edit, Removal, Targets};
use super::collection::{Collection, Open};
use super::cost;
use super::members::{HASH_BYTES, hashed, hashed_keys, ordered};
use super::tree::Pages;
use crate::error::Result;
use crate::header::{Encoding, Kind, integer};
use crate::limits::{Limit, Limits};
use crate::txn::Txn;
use crate::view::View;

/// A set to read from; without members, if there is none.
pub struct Set<'v> {
    pages: &'v dyn Pages,
    now: Cow<'v, Collection>,
}

/// A set that a transaction changes. What has changed is written when it is dropped; a set without
/// members is then no key any more.
pub struct SetMut<'t, 's>(Open<'t, 's>);

impl Encoding {
    /// How Redis would keep a set that was empty, of this encoding, and got these members.
    pub fn of_set_with(self, limits: &Limits, members: &[Bytes]) -> Self {
        let are_integers = || members.iter().all(|member| integer(member).is_some());
        let are_short = || members.iter().all(|member| limits.allow(Limit::SetBytes, member.len()));
        let are_few = |limit| limits.allow(limit, members.len());
        if self == Self::Intset && are_few(Limit::Integers) && are_integers() {
            Self::Intset
        } else if self != Self::Hashtable && are_few(Limit::SetMembers) && are_short() {
            Self::Listpack
        } else {
            Self::Hashtable
        }
    }
}

impl View<'_> {
    /// The set under a key.
    ///
    /// # Errors
    /// [`crate::Error::WrongType`] if the key holds something else.
    pub fn set(&self, key: &[u8]) -> Result<Set<'_>> {
        Ok(Set { pages: self, now: Cow::Owned(self.collection(key, Kind::Set)?) })
    }
}

impl<'s> Txn<'s> {
    /// The set under a key, to change it.
    ///
    /// # Errors
    /// [`crate::Error::WrongType`] if the key holds something else.
    pub fn set(&mut self, key: &[u8]) -> Result<SetMut<'_, 's>> {
        Open::new(self, key, Kind::Set).map(SetMut)
    }
}

impl Set<'_> {
    /// How many members there are.
    pub fn len(&self) -> u64 {
        self.now.len
    }

    /// Whether there is no such set.
    pub fn is_empty(&self) -> bool {
        self.now.len == 0
    }

    /// How Redis would keep it.
    pub fn encoding(&self) -> Encoding {
        self.now.encoding
    }

    /// Whether a string is a member.
    pub fn contains(&self, member: &[u8]) -> Result<bool> {
        Ok(self.now.find_name(self.pages, member)?.is_there)
    }

    /// The member at an index: for random choices, which are then uniform.
    pub fn at(&self, index: u64) -> Result<Option<Bytes>> {
        let key = self.now.at(self.pages, index)?.kept_key();
        Ok(key.map(|key| self.now.name_in(key)))
    }

    /// Calls `f` with the members of a range of indexes, until it breaks.
    pub fn for_each(
        &self,
        range: Range<u64>,
        mut f: impl FnMut(Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        self.now.walk(self.pages, range, |key, _| f(self.now.name_in(key)))
    }

    /// Calls `f` with about `count` members from a cursor on, and returns the next cursor. Both start
    /// and end are 0.
    pub fn scan(&self, cursor: u64, count: usize, mut f: impl FnMut(Bytes)) -> Result<u64> {
        self.now.scan(self.pages, cursor, count, |member, _| f(member))
    }
}

impl SetMut<'_, '_> {
    /// The set as it is now.
    pub fn read(&self) -> Set<'_> {
        Set { pages: self.0.pages(), now: Cow::Borrowed(self.0.now()) }
    }

    /// Prepares for so many new members, of which `first` is one.
    pub fn expect(&mut self, members: usize, first: &[u8]) -> Result<()> {
        let is_new = self.0.now().len == 0;
        let limits = self.0.pages().limits();
        if is_new && integer(first).is_some() && limits.allow(Limit::Integers, members) {
            self.0.become_small(Encoding::Intset, &[])?;
        }
        let fits = match self.0.now().encoding {
            Encoding::Hashtable => true,
            Encoding::Intset => limits.allow(Limit::Integers, members),
            _ => limits.allow(Limit::SetMembers, members),
        };
        if fits { Ok(()) } else { self.0.hash_names() }
    }

    /// Adds a member. `false` if it is there already.
    pub fn insert(&mut self, member: &[u8]) -> Result<bool> {
        let place = self.0.now().find_name(self.0.pages(), member)?;
        if place.is_there {
            return Ok(false);
        }
        let (limits, len) = (self.0.pages().limits(), self.0.now().len as usize + 1);
        let fits =
            limits.allow(Limit::SetMembers, len) && limits.allow(Limit::SetBytes, member.len());
        match (self.0.now().encoding, integer(member)) {
            (Encoding::Hashtable, _) => {
                let key = hashed(self.0.pages(), member);
                self.0.replace(place, Some((&key, b"")))?;
            }
            (Encoding::Intset, Some(number)) => {
                self.0.replace(place, Some((&ordered(number), b"")))?;
                if !limits.allow(Limit::Integers, len) {
                    self.0.hash_names()?;
                }
            }
            (Encoding::Intset, None) if fits => {
                self.list_names()?;
                return self.insert(member);
            }
            (Encoding::Listpack, _) if fits => self.0.replace(place, Some((member, b"")))?,
            _ => {
                self.0.hash_names()?;
                return self.insert(member);
            }
        }
        Ok(true)
    }

    /// Removes a member. `false` if there is none.
    pub fn remove(&mut self, member: &[u8]) -> Result<bool> {
        let place = self.0.now().find_name(self.0.pages(), member)?;
        let is_there = place.is_there;
        if is_there {
            self.0.replace(place, None)?;
        }
        Ok(is_there)
    }

    /// Removes the member at an index, and returns it.
    pub fn remove_at(&mut self, index: u64) -> Result<Option<Bytes>> {
        let place = self.0.now().at(self.0.pages(), index)?;
        let member = place.kept_key().map(|key| self.0.now().name_in(key));
        if place.is_there {
            self.0.replace(place, None)?;
        }
        Ok(member)
    }

    /// Removes members, and returns how many existed.
    #[doc(hidden)]
    pub fn remove_all(&mut self, members: &[Bytes]) -> Result<u64> {
        let before = self.0.now().len;
        if self.0.is_batch(members.len()) {
            self.0.remove_keys(hashed_keys(self.0.pages(), members)?)?;
        } else {
            members.iter().try_for_each(|member| self.remove(member).map(drop))?;
        }
        Ok(before - self.0.now().len)
    }

    /// Removes the members at strictly ascending indexes, all of which must exist. Returns the last one first.
    #[doc(hidden)]
    pub fn remove_indexes(&mut self, indexes: &[u64]) -> Result<Vec<Bytes>> {
        self.0.txn.steps().reserve(cost::HANDLE_BYTES * indexes.len() as u64)?;
        if !self.0.is_batch(indexes.len()) {
            let backwards = indexes.iter().rev();
            return backwards.filter_map(|index| self.remove_at(*index).transpose()).collect();
        }
        let mut members = Vec::with_capacity(indexes.len());
        self.0.update(Targets::Indexes(indexes), &mut |found| {
            found.steps.pass(found.key.len())?;
            members.push(Bytes::copy_from_slice(&found.key[HASH_BYTES..]));
            Ok(Removal::Remove)
        })?;
        members.reverse();
        Ok(members)
    }

    /// Adds members, at least one, and returns how many are new.
    pub fn insert_all(&mut self, members: &[Bytes]) -> Result<u64> {
        let before = self.0.now().len;
        self.expect(members.len(), &members[0])?;
        if before == 0 && self.0.now().encoding == Encoding::Hashtable {
            self.replace(Encoding::Hashtable, members)?;
        } else if self.0.is_batch(members.len()) {
            self.0.update_keys(hashed_keys(self.0.pages(), members)?, &mut |found| {
                Ok(if found.value.is_some() { Edit::Keep } else { Edit::Put(&b""[..]) })
            })?;
        } else {
            for member in members {
                self.insert(member)?;
            }
        }
        Ok(self.0.now().len - before)
    }

    /// Puts other members in the place of those there are. The set begins anew in an encoding, and
    /// leaves it if they do not fit in there; for a small one they must be different.
    pub fn replace(&mut self, encoding: Encoding, members: &[Bytes]) -> Result<()> {
        self.0.touch();
        let encoding = encoding.of_set_with(&self.0.pages().limits(), members);
        let key = |member: &Bytes| match (encoding, integer(member)) {
            (Encoding::Intset, Some(number)) => ordered(number).to_vec(),
            _ => member.to_vec(),
        };
        if encoding == Encoding::Hashtable {
            return self.0.become_hashed(members.iter().map(|member| (&member[..], &b""[..])));
        }
        let mut keys: Vec<_> = members.iter().map(key).collect();
        if encoding == Encoding::Intset {
            keys.sort_unstable();
        }
        let elements: Vec<_> = keys.iter().map(|key| (&key[..], &b""[..])).collect();
        self.0.become_small(encoding, &elements)
    }

    /// A set of integers goes on as one of strings.
    fn list_names(&mut self) -> Result<()> {
        let mut names = Vec::new();
        self.read().for_each(0..u64::MAX, |name| {
            names.push(name);
            ControlFlow::Continue(())
        })?;
        let elements: Vec<_> = names.iter().map(|name| (&name[..], &b""[..])).collect();
        self.0.become_small(Encoding::Listpack, &elements)
    }
}
