//! What one connection has chosen by CLIENT TRACKING and CLIENT CACHING, and which choices go together.
//!
//! What every request asks of it takes no lock while tracking is off.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::Mutex;
use resp::{Reply, ReplyError};

use talus_commands::verbs::TrackingOptions;

/// Prefixes of one client: each is compared with all others.
const PREFIXES_MAX: usize = 1024;
/// Bytes of all of them.
const PREFIX_BYTES_MAX: usize = 64 << 10;

/// How the keys that a connection caches are tracked.
#[derive(Default)]
pub struct TrackingMode {
    is_on: AtomicBool,
    options: Mutex<TrackingOptions>,
    mark: OnceLock<u64>,
    has_opted: AtomicBool,
    is_redirect_broken: AtomicBool,
    author: AtomicU64,
    times_turned_off: AtomicU64,
}

impl TrackingMode {
    /// Whether anything is tracked.
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Takes over options, and returns those now in force: prefixes add up.
    ///
    /// # Errors
    /// When they contradict each other or those in force.
    pub fn turn_on(&self, mut asked: TrackingOptions) -> Result<TrackingOptions, ReplyError> {
        let mut options = self.options.lock();
        check_modes(self.is_on().then_some(&*options), &asked)?;
        check_prefixes(&options.prefixes, &asked.prefixes)?;
        if asked.broadcast && asked.prefixes.is_empty() {
            asked.prefixes.push(Bytes::new());
        }
        asked.prefixes.append(&mut options.prefixes);
        asked.prefixes.sort();
        asked.prefixes.dedup();
        self.author.store(if asked.no_loop { self.mark() } else { 0 }, Relaxed);
        self.is_redirect_broken.store(false, Relaxed);
        self.is_on.store(true, Relaxed);
        options.clone_from(&asked);
        Ok(asked)
    }

    /// Is as that of a fresh connection.
    pub fn turn_off(&self) {
        *self.options.lock() = TrackingOptions::default();
        self.author.store(0, Relaxed);
        self.times_turned_off.fetch_add(1, Relaxed);
        for flag in [&self.is_on, &self.has_opted, &self.is_redirect_broken] {
            flag.store(false, Relaxed);
        }
    }

    /// CLIENT CACHING: opts in or out for the next request or transaction.
    ///
    /// # Errors
    /// When the mode leaves no such choice.
    pub fn opt(&self, is_cached: bool) -> Result<(), ReplyError> {
        if !self.is_on() {
            return refuse(
                "CLIENT CACHING can be called only when the client is in tracking mode with OPTIN \
                 or OPTOUT mode enabled",
            );
        }
        let TrackingOptions { opt_in, opt_out, .. } = *self.options.lock();
        let (may, word, mode) =
            if is_cached { (opt_in, "YES", "OPTIN") } else { (opt_out, "NO", "OPTOUT") };
        if !may {
            return refuse(&format!(
                "CLIENT CACHING {word} is only valid when tracking is enabled in {mode} mode."
            ));
        }
        self.has_opted.store(true, Relaxed);
        Ok(())
    }

    /// Whether CLIENT CACHING is in force.
    pub fn has_opted(&self) -> bool {
        self.has_opted.load(Relaxed)
    }

    /// The request for which it was is over.
    pub fn end_opting(&self) {
        self.has_opted.store(false, Relaxed);
    }

    /// Whether the keys that are read now are to be remembered.
    pub fn tracks_reads(&self) -> bool {
        self.is_on() && {
            let TrackingOptions { broadcast, opt_in, opt_out, .. } = *self.options.lock();
            !broadcast && if self.has_opted() { !opt_out } else { !opt_in }
        }
    }

    /// If they are: a number that stays the same for as long as they are not forgotten by turning tracking off.
    pub fn period(&self) -> Option<u64> {
        self.tracks_reads().then(|| self.times_turned_off.load(Relaxed))
    }

    /// What marks the writes of this connection in the log: 0, unless it has asked for NOLOOP.
    pub fn author(&self) -> u64 {
        self.author.load(Relaxed)
    }

    /// What marks its scripts: not 0 also if the keys that they read are to be remembered.
    pub fn script_author(&self) -> u64 {
        if self.tracks_reads() { self.mark() } else { self.author() }
    }

    /// What it is called as an author. No connection to any node has the same.
    pub fn mark(&self) -> u64 {
        *self.mark.get_or_init(|| rand::random_range(1..u64::MAX))
    }

    /// Takes note that the connection that was to get the invalidations is gone.
    pub fn note_broken_redirect(&self) {
        self.is_redirect_broken.store(true, Relaxed);
    }

    /// CLIENT GETREDIR: the connection that gets the invalidations; 0 is this one, -1 none.
    pub fn redirect(&self) -> i64 {
        if self.is_on() { self.options.lock().redirect.unwrap_or(0) } else { -1 }
    }

    /// Its flags in CLIENT LIST.
    pub(super) fn flags(&self) -> [(char, bool); 3] {
        let is_broken = self.is_redirect_broken.load(Relaxed);
        [('t', self.is_on()), ('R', is_broken), ('B', self.options.lock().broadcast)]
    }

    /// CLIENT TRACKINGINFO.
    pub fn info_reply(&self) -> Reply {
        let options = self.options.lock().clone();
        let flags = [
            (if self.is_on() { "on" } else { "off" }, true),
            ("bcast", options.broadcast),
            ("optin", options.opt_in),
            ("caching-yes", options.opt_in && self.has_opted()),
            ("optout", options.opt_out),
            ("caching-no", options.opt_out && self.has_opted()),
            ("noloop", options.no_loop),
            ("broken_redirect", self.is_redirect_broken.load(Relaxed)),
        ];
        let flags = flags.into_iter().filter(|(_, is_set)| *is_set);
        let prefixes = options.prefixes.into_iter().map(Reply::Bulk);
        Reply::Map(vec![
            (Reply::bulk("flags"), Reply::Set(flags.map(|(flag, _)| Reply::bulk(flag)).collect())),
            (Reply::bulk("redirect"), Reply::Integer(self.redirect())),
            (Reply::bulk("prefixes"), Reply::Array(prefixes.collect())),
        ])
    }
}

fn check_modes(old: Option<&TrackingOptions>, new: &TrackingOptions) -> Result<(), ReplyError> {
    let refuse_switch = |what| {
        refuse(&format!(
            "You can't switch {what} before disabling tracking for this client, and then \
             re-enabling it with a different mode."
        ))
    };
    if !new.broadcast && !new.prefixes.is_empty() {
        refuse("PREFIX option requires BCAST mode to be enabled")
    } else if old.is_some_and(|old| old.broadcast != new.broadcast) {
        refuse_switch("BCAST mode on/off")
    } else if new.broadcast && (new.opt_in || new.opt_out) {
        refuse("OPTIN and OPTOUT are not compatible with BCAST")
    } else if new.opt_in && new.opt_out {
        refuse("You can't specify both OPTIN mode and OPTOUT mode")
    } else if old.is_some_and(|old| (old.opt_in && new.opt_out) || (old.opt_out && new.opt_in)) {
        refuse_switch("OPTIN/OPTOUT mode")
    } else {
        Ok(())
    }
}

fn check_prefixes(old: &[Bytes], new: &[Bytes]) -> Result<(), ReplyError> {
    let bytes: usize = old.iter().chain(new).map(Bytes::len).sum();
    if old.len() + new.len() > PREFIXES_MAX || bytes > PREFIX_BYTES_MAX {
        return refuse(&format!(
            "a client may track {PREFIXES_MAX} prefixes of {PREFIX_BYTES_MAX} bytes in all"
        ));
    }
    for (at, prefix) in new.iter().enumerate() {
        check_overlap(prefix, old, "an existing")?;
        check_overlap(prefix, &new[at + 1..], "another provided")?;
    }
    Ok(())
}

fn check_overlap(prefix: &[u8], others: &[Bytes], which: &str) -> Result<(), ReplyError> {
    let overlaps = |other: &&Bytes| other.starts_with(prefix) || prefix.starts_with(other);
    let Some(other) = others.iter().find(overlaps) else { return Ok(()) };
    let (prefix, other) = (String::from_utf8_lossy(prefix), String::from_utf8_lossy(other));
    refuse(&format!(
        "Prefix '{prefix}' overlaps with {which} prefix '{other}'. Prefixes for a single client \
         must not overlap."
    ))
}

fn refuse(why: &str) -> Result<(), ReplyError> {
    Err(ReplyError::Raw(format!("ERR {why}")))
}
