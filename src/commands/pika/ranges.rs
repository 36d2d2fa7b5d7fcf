//! PKSCANRANGE, PKRSCANRANGE, SCANX and their likes for hashes: keys and fields in the order of their names.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Kind, View, Walk, slot_of};

use super::page::Page;
use crate::errors::refuse;
use crate::{Args, Parse, Read, Result};

/// PKSCANRANGE and PKRSCANRANGE type start end [MATCH pattern] [LIMIT limit]
pub(super) struct KeyRange<const DESCENDING: bool> {
    kind: Kind,
    with_values: bool,
    page: Page,
}

impl<const DESCENDING: bool> Parse for KeyRange<DESCENDING> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let with_values = args.keyword("STRING_WITH_VALUE");
        let kind = if with_values { Kind::String } else { kind(args)? };
        Ok(Self { kind, with_values, page: Page::between(args, DESCENDING)? })
    }
}

impl<const DESCENDING: bool> Read for KeyRange<DESCENDING> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let mut page = self.page.clone();
        // A descending page is at the end of a crowded slot, so such slots are read backwards instead.
        let reverses = DESCENDING && !view.uses_released_scans();
        let (mut crowded, mut slot, mut keys) = (Vec::new(), 0, 0);
        view.for_each_key_in(page.slots(), |key, header| {
            if reverses {
                let previous = std::mem::replace(&mut slot, slot_of(key));
                keys = if slot == previous { keys + 1 } else { 1 };
                if keys > view.crowded_slot_keys() {
                    crowded.push(slot);
                    return Walk::NextSlot(Bytes::new());
                }
            }
            if header.kind == self.kind {
                page.offer(view.steps(), key);
            }
            page.skip(key).unwrap_or(Walk::Next)
        })?;
        for slot in crowded {
            view.for_each_key_descending(slot, page.high().as_deref(), |key, header| {
                if header.kind == self.kind {
                    page.offer(view.steps(), key);
                }
                if page.starts_after(key) {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            })?;
        }
        page.reply(|key| if self.with_values { view.string(key) } else { Ok(None) })
    }
}

fn kind(args: &mut Args<'_>) -> Result<Kind, ReplyError> {
    let known = if args.has_new_options() { Kind::SUPPORTED } else { &Kind::ALL[..] };
    let named = known.iter().copied().find(|kind| args.keyword(kind.name()));
    named.ok_or_else(|| refuse("ERR invalid DB type"))
}

/// SCANX type start [MATCH pattern] [COUNT count]
pub(super) struct ScanX(KeyRange<false>);

impl Parse for ScanX {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self(KeyRange { kind: kind(args)?, with_values: false, page: Page::from_start(args)? }))
    }
}

impl Read for ScanX {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        self.0.read(view)
    }
}

/// PKHSCANRANGE and PKHRSCANRANGE key start end [MATCH pattern] [LIMIT limit]
pub(super) struct FieldRange<const DESCENDING: bool> {
    key: Bytes,
    page: Page,
}

impl<const DESCENDING: bool> Parse for FieldRange<DESCENDING> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, page: Page::between(args, DESCENDING)? })
    }
}

impl<const DESCENDING: bool> Read for FieldRange<DESCENDING> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let (hash, mut page) = (view.hash(&self.key)?, self.page.clone());
        hash.visit(|field, _| {
            page.offer(view.steps(), field);
            ControlFlow::Continue(())
        })?;
        page.reply(|field| hash.get(field))
    }
}

/// HSCANX key start [MATCH pattern] [COUNT count]
pub(super) struct HScanX(FieldRange<false>);

impl Parse for HScanX {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self(FieldRange { key: args.bytes()?, page: Page::from_start(args)? }))
    }
}

impl Read for HScanX {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        self.0.read(view)
    }
}
