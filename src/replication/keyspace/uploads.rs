//! Applies uploads: items that reach the log in fragments. [`crate::upload`] is the sending side.
//!
//! Invariants
//! * Fragments change no user data. The whole item takes effect at the log index of its commit step, or never.
//! * Every staged fragment belongs to an upload in the `uploads` row, which exists only while there is one.
//! * Discarding an upload is always safe, because its later steps fail with a definite error.

use std::io;

use bytes::Bytes;
use prost::Message;
use proto::log::v1::{Batch, Entry, Item, Origin};
use resp::{Reply, ReplyError};
use storage::Txn;

use super::{fault, users};
use talus_commands::{COMPATIBILITY_LEVEL, restrictions};

/// Not in the command table, so clients cannot send it.
const NAME: &[u8] = b"TALUS.UPLOAD";
const ROW: &[u8] = b"uploads";
/// An upload counts as abandoned after this much log time without a fragment.
const IDLE_MS_MAX: u64 = 60 * 60 * 1000;

/// One step of an upload. Without `fragment` and `commits`, it discards the upload.
#[derive(Clone, Message)]
pub(crate) struct Step {
    /// The random ID of the upload.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// How many fragments precede this step.
    #[prost(uint32, tag = "2")]
    pub number: u32,
    /// The next bytes of the encoded item.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub fragment: Option<Bytes>,
    #[prost(bool, tag = "4")]
    pub commits: bool,
    /// The item would be rejected on a full disk, so its fragments are too.
    #[prost(bool, tag = "5")]
    pub adds_data: bool,
}

impl Step {
    pub(crate) fn item(&self) -> Item {
        users::own_item(vec![Bytes::from_static(NAME), self.encode_to_vec().into()])
    }
}

#[derive(Message)]
struct Uploads {
    #[prost(message, repeated, tag = "1")]
    open: Vec<Upload>,
}

#[derive(Message)]
struct Upload {
    #[prost(fixed64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(uint64, tag = "3")]
    incarnation: u64,
    #[prost(uint32, tag = "4")]
    fragments: u32,
    #[prost(uint64, tag = "5")]
    bytes: u64,
    #[prost(uint64, tag = "6")]
    updated_ms: u64,
}

impl Uploads {
    fn load(txn: &Txn<'_>) -> io::Result<Self> {
        Self::decode(txn.get_system(ROW).map_err(fault)?.unwrap_or_default())
            .map_err(io::Error::other)
    }

    fn save(&self, txn: &mut Txn<'_>) {
        match self.open.is_empty() {
            true => txn.delete_system(ROW),
            false => txn.put_system(ROW, &self.encode_to_vec()),
        }
    }
}

/// The result of a step.
pub(super) enum Applied {
    Reply(Reply),
    /// The reassembled item, which the caller applies in place of the step.
    Item(Item),
}

fn step_in(item: &Item) -> Option<&Bytes> {
    match &item.requests.first().filter(|_| item.user == users::SERVER)?.args[..] {
        [name, step] if name == NAME => Some(step),
        _ => None,
    }
}

/// Whether an entry contains a step, and can therefore take much longer than its size suggests.
pub(super) fn any_in(entry: &Entry) -> bool {
    entry.batches.iter().flat_map(|batch| &batch.items).any(|item| step_in(item).is_some())
}

/// Applies an item if it is a step.
#[inline]
pub(super) fn apply(txn: &mut Txn<'_>, batch: &Batch, item: &Item) -> io::Result<Option<Applied>> {
    let Some(step) = step_in(item).filter(|_| txn.level() >= COMPATIBILITY_LEVEL) else {
        return Ok(None);
    };
    Ok(Some(match Step::decode(step.clone()) {
        Ok(step) => apply_step(txn, &batch.origin.unwrap_or_default(), &step)?,
        Err(_) => Applied::Reply(interrupted().into()),
    }))
}

fn apply_step(txn: &mut Txn<'_>, origin: &Origin, step: &Step) -> io::Result<Applied> {
    if step.number == 0 {
        discard_abandoned(txn, origin)?;
    }
    let mut uploads = Uploads::load(txn)?;
    let Origin { node, incarnation, .. } = *origin;
    let mut upload = match uploads.open.iter().position(|it| it.id == step.id) {
        Some(at) => uploads.open.remove(at),
        None => Upload { id: step.id, node, incarnation, ..Upload::default() },
    };
    let applied = match &step.fragment {
        None if !step.commits => Applied::Reply(Reply::OK),
        _ if step.number != upload.fragments => Applied::Reply(interrupted().into()),
        None => assemble(txn, &upload)?,
        Some(_) if step.adds_data && txn.restrictions.lacks_room => {
            Applied::Reply(restrictions::disk_full().into())
        }
        Some(fragment) => {
            txn.stage(upload.id, upload.fragments, fragment);
            upload.fragments += 1;
            upload.bytes += fragment.len() as u64;
            upload.updated_ms = txn.now();
            uploads.open.push(upload);
            uploads.save(txn);
            return Ok(Applied::Reply(Reply::OK));
        }
    };
    txn.delete_staged(upload.id, upload.fragments);
    uploads.save(txn);
    Ok(applied)
}

fn assemble(txn: &Txn<'_>, upload: &Upload) -> io::Result<Applied> {
    let mut encoded = Vec::with_capacity(upload.bytes as usize);
    txn.read_staged(upload.id, upload.fragments, &mut encoded).map_err(fault)?;
    let Ok(item) = Item::decode(Bytes::from(encoded)) else {
        return Ok(Applied::Reply(interrupted().into()));
    };
    let batches = vec![Batch { origin: None, items: vec![item] }];
    let mut entry = Entry { batches, ..Entry::default() };
    super::read_ahead(txn, &entry);
    Ok(Applied::Item(entry.batches.swap_remove(0).items.swap_remove(0)))
}

/// Discards idle uploads, and those that a node began before it restarted.
pub(super) fn discard_abandoned(txn: &mut Txn<'_>, origin: &Origin) -> io::Result<()> {
    let now_ms = txn.now();
    discard_if(txn, |upload| {
        let has_restarted = upload.node == origin.node && upload.incarnation < origin.incarnation;
        has_restarted || now_ms.saturating_sub(upload.updated_ms) > IDLE_MS_MAX
    })
}

/// Discards all uploads in the copy of a store that becomes another shard or cluster.
pub(super) fn discard_all(txn: &mut Txn<'_>) -> io::Result<()> {
    discard_if(txn, |_| true)
}

fn discard_if(txn: &mut Txn<'_>, is_discarded: impl Fn(&Upload) -> bool) -> io::Result<()> {
    if txn.level() < COMPATIBILITY_LEVEL {
        return Ok(());
    }
    let (discarded, open): (Vec<_>, _) =
        Uploads::load(txn)?.open.into_iter().partition(is_discarded);
    if !discarded.is_empty() {
        discarded.iter().for_each(|upload| txn.delete_staged(upload.id, upload.fragments));
        Uploads { open }.save(txn);
    }
    Ok(())
}

/// The error for an upload that ends before its commit.
pub(crate) fn interrupted() -> ReplyError {
    let why = "replication of a large request was interrupted; nothing was written, so retry it";
    ReplyError::ClusterDown(why.into())
}
