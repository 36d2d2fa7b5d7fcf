//! `talus backup list`, `verify` and `restore`: they read the location itself, for the cluster may be gone.

use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use clap::Args;
use serde::Serialize;

use super::report::{self, Report};
use super::{PAUSE, show};
use crate::cli::import::size;
use crate::cli::progress::bar;
use crate::cli::say;
use crate::cli::table::{self, Align};
use talus_admin::failure::{Failure, data_failure};
use talus_backup::{
    BackupId, Check, Error, Extent, Location, Meter, Part, Plan, Repository, Restored, Sharding,
    Target, time_text,
};
use talus_base::config::files::provide_store_files;
use talus_base::identity::Seed;

// Where backups lie.
#[derive(Args)]
struct Source {
    /// Backup location: a directory, s3://BUCKET/PATH, gs://… or az://…
    #[arg(env = "TALUS_BACKUP__LOCATION")]
    location: String,
    /// File containing the encryption key, if the backups are encrypted
    #[arg(long, value_name = "FILE", env = "TALUS_BACKUP__KEY_FILE")]
    key_file: Option<PathBuf>,
    /// Cluster ID or ID prefix; required if the location has backups of several clusters
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
}

// Which state, and how fast.
#[derive(Args)]
struct Wanted {
    #[command(flatten)]
    source: Source,
    /// Backup to start from. Without --to-index, --to-time, --before-flush or --consistent, only this backup is restored
    /// [default: the latest archived state]
    #[arg(long, value_name = "ID")]
    backup: Option<BackupId>,
    /// Restore up to and including this log index (unsharded clusters only)
    #[arg(long, value_name = "INDEX")]
    to_index: Option<u64>,
    /// Restore to this point in time, in UTC, such as 2026-03-01T12:30:00Z
    #[arg(long, value_name = "TIME", value_parser = time_ms, conflicts_with = "to_index")]
    to_time: Option<u64>,
    /// Restore to just before the last FLUSHALL or FLUSHDB, or the last one up to --to-index or --to-time
    #[arg(long)]
    before_flush: bool,
    /// Restore all shards to the latest time that every archive covers, and list the omitted writes
    #[arg(long, conflicts_with = "to_index")]
    consistent: bool,
    /// Maximum read rate per second, such as 50mb; 0 means unlimited
    #[arg(long, value_name = "SIZE", value_parser = size, default_value = "0")]
    bytes_per_s: u64,
}

#[derive(Args)]
pub struct List {
    #[command(flatten)]
    source: Source,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub struct Verify {
    #[command(flatten)]
    wanted: Wanted,
    /// Directory with enough disk space for the restored data [default: the system's temporary directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

#[derive(Args)]
pub struct Restore {
    #[command(flatten)]
    wanted: Wanted,
    /// Restore only part K of N of the shards, such as 2/6. Restore each part on its own machine, with the same options
    #[arg(long, value_name = "K/N", value_parser = part, conflicts_with = "to_index")]
    part: Option<(usize, usize)>,
    /// Data directory for the first node of the new cluster, or for the node that gets --part
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
}

impl Source {
    /// Of the clusters that are meant, those with backups; at least one.
    async fn repositories(&self) -> Result<Vec<Repository>, Failure> {
        let location = Location::new(&self.location, self.key_file.as_deref())?;
        let (beginning, mut found) = (self.cluster.as_deref().unwrap_or_default(), Vec::new());
        for cluster in location.clusters().await?.iter().filter(|id| id.starts_with(beginning)) {
            let repository = location.of(cluster);
            if !repository.backups().await?.is_empty() {
                found.push(repository);
            }
        }
        let whose = self.cluster.as_ref().map(|id| format!(" of cluster {id}")).unwrap_or_default();
        match found.is_empty() {
            true => Err(Failure::new(format!("{location} has no backups{whose}"))),
            false => Ok(found),
        }
    }
}

impl Wanted {
    async fn plan(&self, part: Option<(usize, usize)>) -> Result<(Repository, Plan), Failure> {
        let Self { backup, to_index: index, to_time: time_ms, before_flush, .. } = *self;
        // The newest may be one that was started empty, by mistake.
        let Ok([repository]) = <[_; 1]>::try_from(self.source.repositories().await?) else {
            let text = format!("{} has backups of several clusters", self.source.location);
            return Err(Failure::new(text)
                .help("select one with --cluster; `talus backup list` shows their IDs"));
        };
        let target = Target { backup, index, time_ms, before_flush };
        let plan =
            repository.plan_with(target, Sharding { consistent: self.consistent, part }).await?;
        Ok((repository, plan))
    }

    /// Carries a plan out, and shows how far it is. Who only `verifies` tells the location whether the backup is sound,
    /// and needs room for one shard at a time.
    async fn restore(
        &self,
        from: &Repository,
        plan: &Plan,
        seed: &Seed,
        verifies: bool,
    ) -> Result<String, Failure> {
        provide_store_files();
        // The archives may grow during the restore. A failure of the restore itself is reported first.
        let extents = self.extents(from, plan).await;
        let rate = self.bytes_per_s;
        let (meter, bar) = (Meter::new(move || rate), bar("restoring", 0));
        let restored = async {
            let fetched = from.restore(plan, seed, !verifies, &meter).await;
            if verifies && let Err(error) = from.note_check(plan.backup, &fetched).await {
                bar.suspend(|| {
                    eprintln!("warning: cannot record the verification result: {error}")
                });
            }
            fetched?
        };
        let shown = async {
            loop {
                show(&bar, meter.progress());
                tokio::time::sleep(PAUSE).await;
            }
        };
        let restored = tokio::select! {
            restored = restored => restored?,
            never = shown => never,
        };
        let may_omit = self.consistent && plan.time_ms().is_some();
        let state = match &restored[..] {
            [only] if plan.portion().is_none() && !may_omit => self.unsharded_text(only),
            shards => {
                let omitted = match may_omit {
                    true => Some(from.omitted(plan, shards).await?),
                    false => None,
                };
                let report = Report { plan, shards, extents: extents?, omitted };
                bar.suspend(|| report.warnings().iter().for_each(|it| eprintln!("warning: {it}")));
                report.text()
            }
        };
        Ok(format!("backup {} restores to {state}\n", plan.backup))
    }

    /// Where each shard ends, if the target is the end of the archives.
    async fn extents(&self, from: &Repository, plan: &Plan) -> Result<Option<Vec<Extent>>, Error> {
        let has_target = plan.time_ms().is_some() || self.to_index.is_some() || self.before_flush;
        match has_target || self.backup.is_some() {
            true => Ok(None),
            false => from.extents(plan).await.map(Some),
        }
    }

    fn unsharded_text(&self, state: &Restored) -> String {
        let Restored { index, time_ms, keys, digest, .. } = state;
        let point =
            if self.before_flush { "just before the flush at log index" } else { "log index" };
        format!("{point} {index}, written at {}: {keys} keys, digest {digest}", time_text(*time_ms))
    }
}

impl Restore {
    pub async fn run(self) -> Result<(), Failure> {
        let (repository, plan) = self.wanted.plan(self.part).await?;
        let seed = Seed::begin(&self.data_dir).map_err(data_failure)?;
        if let Some(portion) = plan.portion() {
            say(format!("restoring {portion}: {}\n", report::name(&portion.slots())));
        }
        let outcome = self.wanted.restore(&repository, &plan, &seed, false).await?;
        seed.finish().map_err(data_failure)?;
        let dir = self.data_dir.display();
        let (join, purpose) = match plan.portion().map(|it| it.number) {
            None => ("", "bootstrap a cluster from it"),
            Some(1) => ("", "bootstrap the cluster that the other parts join"),
            Some(_) => (" --join HOST:PORT", "join the node with part 1"),
        };
        say(format!(
            "{outcome}run `talus serve --data-dir {dir}{join}` to {purpose}; add your --config, \
             because a backup does not include server.password, admin.token or TLS settings\n"
        ));
        Ok(())
    }
}

impl Verify {
    pub async fn run(self) -> Result<(), Failure> {
        let scratch = crate::cli::scratch::Scratch::new(self.dir.as_deref(), "--dir");
        let scratch = scratch.map_err(|why| Failure::new(why.to_string()))?;
        tokio::select! {
            outcome = self.restore_in(scratch.path()) => outcome.map(say),
            Ok(()) = tokio::signal::ctrl_c() => Err(Failure::new("interrupted")),
        }
    }

    async fn restore_in(&self, dir: &Path) -> Result<String, Failure> {
        let (repository, plan) = self.wanted.plan(None).await?;
        let seed = Seed::begin(dir).map_err(data_failure)?;
        self.wanted.restore(&repository, &plan, &seed, true).await
    }
}

/// What there is of one cluster.
#[derive(Serialize)]
struct Listing {
    cluster: String,
    backups: Vec<Listed>,
    /// First and last log index of each range.
    restorable: Vec<(u64, u64)>,
    /// Then the later states have no log index.
    has_shards: bool,
}

#[derive(Serialize)]
struct Listed {
    id: String,
    time: String,
    index: u64,
    shards: Option<u64>,
    bytes: Option<u64>,
    state: Check,
}

impl List {
    pub async fn run(self) -> Result<(), Failure> {
        let mut listings = Vec::new();
        for repository in self.source.repositories().await? {
            listings.push(Listing::of(&repository).await?);
        }
        say(match self.json {
            true => serde_json::to_string_pretty(&listings).expect("plain structs") + "\n",
            false => Vec::from_iter(listings.iter().map(Listing::text)).join("\n"),
        });
        Ok(())
    }
}

impl Listing {
    async fn of(repository: &Repository) -> Result<Self, Error> {
        let mut backups = Vec::new();
        for backup in repository.backups().await? {
            let (parts, state) = match repository.parts(backup.id).await {
                Err(Error::Damaged { .. }) => (None, Check::Damaged),
                parts => (Some(parts?), backup.check),
            };
            let bytes = parts.as_deref().map(Part::bytes);
            let shards =
                parts.map(|it| it.iter().filter(|part| !part.slots.is_empty()).count() as u64);
            let BackupId { time_ms, index, .. } = backup.id;
            let (id, time) = (backup.id.to_string(), time_text(time_ms));
            backups.push(Listed { id, time, index, shards, bytes, state });
        }
        let ranges = repository.restorable().await?.into_iter().map(|range| range.into_inner());
        let (restorable, has_shards) = (ranges.collect(), repository.has_shards().await?);
        Ok(Self { cluster: repository.cluster().into(), backups, restorable, has_shards })
    }

    fn text(&self) -> String {
        const COLUMNS: [(&str, Align); 6] = [
            ("BACKUP", Align::Left),
            ("TAKEN", Align::Left),
            ("INDEX", Align::Right),
            ("SHARDS", Align::Right),
            ("SIZE", Align::Right),
            ("STATE", Align::Left),
        ];
        let row = |it: &Listed| {
            let (size, state) = (table::known(it.bytes, table::size), format!("{:?}", it.state));
            let (index, shards) =
                (it.index.to_string(), table::known(it.shards, |it| it.to_string()));
            vec![it.id.clone(), it.time.clone(), index, shards, size, state.to_lowercase()]
        };
        let table = table::print(&COLUMNS, self.backups.iter().map(row).collect());
        let range =
            |(first, last): &(u64, u64)| format!(" log index {first} to {last} can be restored\n");
        let ranges: String = self.restorable.iter().map(range).collect();
        let by_time = " restore a sharded cluster with --to-time, --consistent or --before-flush; \
             `talus backup verify` checks whether a point in time can be restored\n";
        format!(
            "cluster {}\n{table}{ranges}{}",
            self.cluster,
            if self.has_shards { by_time } else { "" }
        )
    }
}

fn part(text: &str) -> Result<(usize, usize), String> {
    match text.split_once('/').map(|(k, n)| (k.parse::<usize>(), n.parse::<usize>())) {
        Some((Ok(number), Ok(count))) if (1..=count).contains(&number) => Ok((number, count)),
        _ => Err("expected K/N with K from 1 to N, such as 2/6".into()),
    }
}

fn time_ms(text: &str) -> Result<u64, String> {
    // After a fraction of a second the library would pass over it.
    if text.split_once('+').is_some_and(|(_, offset)| offset != "00:00") {
        return Err("the time must be in UTC, such as 2026-03-01T12:30:00Z".into());
    }
    let time = humantime::parse_rfc3339_weak(text).map_err(|error| error.to_string())?;
    Ok(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64)
}
