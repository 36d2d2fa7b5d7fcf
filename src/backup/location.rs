//! Where backups lie: a directory or a bucket, as sealed objects by name.
//!
//! Invariants
//! * No request is waited for without limit; one that was given up may yet be carried out. To resolve the path of a
//!   directory, once, has no limit.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use object_store::local::LocalFileSystem;
use object_store::path::Path as Name;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, ObjectStoreExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;

use super::bucket::{self, ATTEMPT_TIMEOUT, RETRY_TIMEOUT, Retries};
use super::seal::{self, Flaw, Key};
use super::{Error, Result, blocking, joined};

/// No object that we write is larger: a segment of the log that ends with the largest entry there may be.
const OBJECT_BYTES_MAX: u64 = raft::COMMAND_BYTES_MAX as u64 + (64 << 20);

/// A directory has no limit of its own, and that of a network may hang for good.
const ANSWER_MAX: Duration = RETRY_TIMEOUT.saturating_add(ATTEMPT_TIMEOUT);
/// Requests at a time, with those that were given up: each that hangs keeps a thread.
const UNANSWERED_MAX: usize = 32;
/// Objects that one request lists or deletes.
const NAMES_MAX: usize = 1000;

type Store = Arc<dyn ObjectStore>;
type Listing = stream::BoxStream<'static, object_store::Result<object_store::ObjectMeta>>;

/// A place for backups, and the key for it. A cheap handle.
#[derive(Clone)]
pub struct Location {
    text: Arc<str>,
    store: Store,
    /// The same store with [`Retries::Brief`].
    brief: Store,
    /// The path, if the location is a directory.
    root: Option<Arc<Path>>,
    key: Option<Arc<Key>>,
    turns: Arc<Semaphore>,
    pub(super) answer_max: Duration,
}

impl Location {
    /// A directory, or `s3://`, `gs://` or `az://` with a bucket and maybe a path. Nothing there is touched yet.
    ///
    /// # Errors
    /// When it is none of these, or the key cannot be read.
    pub fn new(text: &str, key_file: Option<&Path>) -> Result<Self> {
        let failed = |why| Error::Location { place: text.into(), why };
        let url = text.split_once("://");
        let open = |retries| match url {
            Some((scheme, rest)) => {
                bucket::open(scheme, rest, retries).map_err(|why| failed(one_line(&why)))
            }
            None => directory(text).map_err(|why| failed(why.to_string())),
        };
        let (store, brief) = (open(Retries::Persistent)?, open(Retries::Brief)?);
        let root = std::path::absolute(text).ok().filter(|_| url.is_none()).map(Arc::from);
        let key = key_file.map(Key::read).transpose()?.map(Arc::new);
        let (text, turns) = (text.trim_end_matches('/').into(), Semaphore::new(UNANSWERED_MAX));
        Ok(Self { text, store, brief, root, key, turns: turns.into(), answer_max: ANSWER_MAX })
    }

    /// The same location, which reports an outage within seconds instead of waiting for its end.
    #[doc(hidden)]
    pub fn failing_fast(&self) -> Self {
        Self { store: Arc::clone(&self.brief), ..self.clone() }
    }

    /// An object, for people.
    pub(super) fn place(&self, name: &str) -> String {
        format!("{}/{name}", self.text)
    }

    /// Writes an object, durably, in the place of any other of this name.
    pub(super) async fn put(&self, name: &str, content: Vec<u8>) -> Result<()> {
        let (key, own) = (self.key.clone(), name.to_owned());
        let object = blocking(move || seal::seal(key.as_deref(), &own, &content)).await;
        let cluster = name.split_once('/').map_or("", |(first, _)| first);
        let private = self.root.as_ref().map(|root| root.join(cluster));
        let put = async |store: Store, name: Name| {
            if let Some(dir) = private {
                blocking(move || create_private(&dir)).await.map_err(|why| {
                    object_store::Error::Generic { store: "directory", source: why.into() }
                })?;
            }
            store.put(&name, object.into()).await.map(drop)
        };
        self.ask(name, put).await
    }

    /// The content of an object, if it is there.
    pub(super) async fn find(&self, name: &str) -> Result<Option<Bytes>> {
        let found = self.ask(name, async |store, name| match store.get(&name).await {
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            found => found.map(Some),
        });
        let Some(found) = found.await? else { return Ok(None) };
        if found.meta.size > OBJECT_BYTES_MAX {
            return Err(self.damaged(name, "exceeds the maximum object size"));
        }
        let object = self.ask(name, |_, _| found.bytes()).await?;
        let (key, own) = (self.key.clone(), name.to_owned());
        match blocking(move || seal::open(key.as_deref(), &own, &object)).await {
            Ok(content) => Ok(Some(content)),
            Err(flaw @ Flaw::Damaged) => Err(self.damaged(name, flaw)),
            Err(flaw) => Err(Error::Location { place: self.place(name), why: flaw.to_string() }),
        }
    }

    /// The content of an object that has to be there.
    pub(super) async fn get(&self, name: &str) -> Result<Bytes> {
        self.find(name).await?.ok_or_else(|| self.damaged(name, "missing"))
    }

    pub(super) async fn put_json(&self, name: &str, value: &(impl Serialize + Sync)) -> Result<()> {
        self.put(name, serde_json::to_vec(value).expect("plain structs")).await
    }

    pub(super) async fn find_json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let parsed = self.find(name).await?.map(|text| serde_json::from_slice(&text));
        parsed.transpose().map_err(|why| self.damaged(name, why))
    }

    /// The names of the objects in a folder, without that.
    pub(super) async fn list(&self, folder: &str) -> Result<Vec<String>> {
        self.names(folder, self.store.list(Some(&folder.into()))).await
    }

    /// The names in a folder that sort after `offset`.
    pub(super) async fn list_after(&self, folder: &str, offset: &str) -> Result<Vec<String>> {
        let offset = format!("{folder}/{offset}").into();
        self.names(folder, self.store.list_with_offset(Some(&folder.into()), &offset)).await
    }

    async fn names(&self, folder: &str, mut rest: Listing) -> Result<Vec<String>> {
        let mut names = Vec::new();
        loop {
            let page = self.ask(folder, async move |_, _| {
                let page: Vec<_> = rest.by_ref().take(NAMES_MAX).try_collect().await?;
                Ok((page, rest))
            });
            let (page, later) = page.await?;
            names.extend(page.iter().map(|object| last_part(&object.location)));
            if page.len() < NAMES_MAX {
                return Ok(names);
            }
            rest = later;
        }
    }

    /// The folders at the top.
    pub(super) async fn folders(&self) -> Result<Vec<String>> {
        let listed = self.ask("", async |store, _| store.list_with_delimiter(None).await).await?;
        Ok(listed.common_prefixes.iter().map(last_part).collect())
    }

    /// The folders in a folder.
    pub(super) async fn folders_in(&self, folder: &str) -> Result<Vec<String>> {
        let list =
            |store: Store, name: Name| async move { store.list_with_delimiter(Some(&name)).await };
        Ok(self.ask(folder, list).await?.common_prefixes.iter().map(last_part).collect())
    }

    /// Removes objects of a folder, as far as they are there.
    pub(super) async fn delete(&self, folder: &str, names: Vec<String>) -> Result<()> {
        for some in names.chunks(NAMES_MAX) {
            let some = Vec::from_iter(some.iter().map(|name| format!("{folder}/{name}").into()));
            self.ask(folder, |store, _| delete(store, some)).await?;
        }
        Ok(())
    }

    /// Makes a request about an object or a folder.
    async fn ask<T, F>(&self, name: &str, request: impl FnOnce(Store, Name) -> F) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        let answer = async {
            let turn = Arc::clone(&self.turns).acquire_owned().await;
            let answer = request(Arc::clone(&self.store), name.into());
            // A task of its own keeps the turn when nobody waits any more.
            joined(tokio::spawn(answer.inspect(|_| drop(turn)))).await
        };
        let Ok(answer) = tokio::time::timeout(self.answer_max, answer).await else {
            let why = format!("no answer within {}", humantime::format_duration(self.answer_max));
            return Err(Error::Location { place: self.place(name), why });
        };
        answer.map_err(|error| self.failed(name, &error))
    }

    pub(super) fn damaged(&self, name: &str, why: impl ToString) -> Error {
        Error::Damaged { place: self.place(name), why: why.to_string() }
    }

    fn failed(&self, name: &str, error: &object_store::Error) -> Error {
        // The last cause says what happened; those before it repeat where.
        let causes = std::iter::successors(Some(error as &dyn std::error::Error), |it| it.source());
        Error::Location { place: self.place(name), why: one_line(causes.last().unwrap_or(error)) }
    }
}

impl std::fmt::Display for Location {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

async fn delete(store: Store, names: Vec<Name>) -> object_store::Result<()> {
    let mut deleted = store.delete_stream(stream::iter(names).map(Ok).boxed());
    while let Some(outcome) = deleted.next().await {
        match outcome {
            Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

pub(super) type Opened = Result<Store, Box<dyn std::error::Error>>;

fn directory(path: &str) -> Opened {
    let path = std::path::absolute(path)?;
    // Names of objects have no `..`.
    let path = Name::from_absolute_path(path.canonicalize().unwrap_or(path))?;
    Ok(Arc::new(PrefixStore::new(LocalFileSystem::new().with_fsync(true), path)))
}

/// Creates a directory and its missing parents durably, accessible only to their owner.
fn create_private(dir: &Path) -> io::Result<()> {
    let Some(parent) = dir.parent().filter(|_| !dir.exists()) else { return Ok(()) };
    create_private(parent)?;
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    File::open(parent)?.sync_all()
}

fn last_part(name: &Name) -> String {
    name.filename().unwrap_or_default().to_owned()
}

/// Of an answer in XML only the code: the rest may repeat the request, with its credentials.
fn one_line(error: &(impl ToString + ?Sized)) -> String {
    let text = error.to_string();
    let (plain, xml) = text.split_once('<').unwrap_or((&text, ""));
    let code = xml.split_once("Code>").and_then(|(_, rest)| rest.split('<').next());
    Vec::from_iter(plain.split_whitespace().chain(code)).join(" ")
}
