//! A fake admin backend for the HTTP and CLI tests.

use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use talus_admin::backend::*;
use talus_admin::shards::{Reshard, ShardsView};
use talus_admin::*;
use talus_base::config::Live;
use talus_base::config::live::Shown;
use talus_commands::effects::{Page, Watch};
use talus_commands::export::Format;
use talus_server::Export;

#[derive(Default)]
pub(crate) struct Fake {
    pub(crate) asked: Mutex<Vec<Action>>,
    pub(crate) refusal: Option<Refusal>,
    pub(crate) unready: Option<String>,
    pub(crate) slow: bool,
}

fn member(id: u64, role: Role, state: State) -> MemberView {
    let address = |port: u64| format!("10.0.0.{id}:{port}");
    MemberView {
        id,
        resp: address(6379),
        rpc: address(16379),
        http: String::new(),
        role,
        state,
        term: Some(3),
        applied: Some(10),
        lag: Some(0),
        keys: Some(5),
        disk_bytes: Some(1 << 20),
        rtt_us: Some(400),
        version: Some("0.1.0".into()),
        busy: Vec::new(),
        requires_password: Some(false),
        level: Some(1),
        unheard: Vec::new(),
        load: None,
        zone: None,
        joining: false,
        standby: false,
        damaged: Vec::new(),
        repair_in_s: None,
    }
}

pub(crate) fn facts(states: &[State]) -> ClusterFacts {
    let role = |id| if id == 1 { Role::Leader } else { Role::Voter };
    let members: Vec<MemberView> =
        (1..).zip(states).map(|(id, state)| member(id, role(id), *state)).collect();
    ClusterFacts {
        cluster: "3f".repeat(16),
        recovered_from: None,
        name: "default".into(),
        node: 1,
        leader: Some(1),
        term: 3,
        committed: 10,
        level: 1,
        commit_p99_us: Some(2100),
        voter_sets: vec![members.iter().map(|member| member.id).collect()],
        shards: Vec::new(),
        shards_short_of_voters: 0,
        warnings: Vec::new(),
        members,
    }
}

impl AdminBackend for Fake {
    /// Its one user may look.
    fn admit(&self, login: Login, right: Right) -> Answer<'_, ()> {
        let answer = match (&login.user[..], &login.password[..], right) {
            (b"ann", b"a:b", Right::Look) => Ok(()),
            (b"ann", b"a:b", _) => Err(Refusal::new(Code::Forbidden, "no right")),
            _ => Err(Refusal::new(Code::Unauthorized, "wrong")),
        };
        async move { answer }.boxed()
    }

    fn ready(&self) -> Result<(), String> {
        self.unready.clone().map_or(Ok(()), Err)
    }

    fn cluster(&self) -> Answer<'_, ClusterView> {
        async move {
            if self.slow {
                tokio::time::sleep(Duration::from_secs(60)).await;
            }
            Ok(facts(&[State::Healthy; 3]).into())
        }
        .boxed()
    }

    fn run(&self, action: Action) -> Answer<'_, Done> {
        self.asked.lock().push(action);
        let done = Done { message: "done".into(), id: None, index: Some(7) };
        let answer = self.refusal.clone().map_or(Ok(done), Err);
        async move { answer }.boxed()
    }

    fn preflight(&self, action: Action) -> Answer<'_, Preflight> {
        let facts = facts(&[State::Healthy; 3]);
        async move { Ok(Preflight::of(&action, facts, "would be done".into())) }.boxed()
    }

    fn snapshot(&self) -> Answer<'_, Done> {
        async { Ok(Done { message: "done".into(), id: None, index: Some(7) }) }.boxed()
    }

    fn digest(&self) -> Answer<'_, DigestView> {
        async { Ok(DigestView::of(7, Vec::new(), &[])) }.boxed()
    }

    fn verify(&self, _: std::ops::Range<u16>) -> Answer<'_, DigestView> {
        self.digest()
    }

    fn recover(&self, _: bool) -> Answer<'_, Done> {
        self.snapshot()
    }

    fn backups(&self) -> Answer<'_, backup::BackupView> {
        async { Ok(backup::BackupView::default()) }.boxed()
    }

    fn begin_backup(&self) -> Answer<'_, talus_backup::Job> {
        async { Err(Refusal::new(Code::Conflict, "no location")) }.boxed()
    }

    fn backup_jobs(&self) -> Answer<'_, Vec<talus_backup::Job>> {
        async { Ok(Vec::new()) }.boxed()
    }

    fn schedule_backups(&self, _: backup::Interval) -> Answer<'_, Done> {
        self.snapshot()
    }

    fn export(&self, _: Reader, _: Format) -> Answer<'_, Export> {
        async { Err(Refusal::new(Code::NoLeader, "no data")) }.boxed()
    }

    fn shards(&self) -> Answer<'_, ShardsView> {
        Box::pin(async { Ok(ShardsView::default()) })
    }

    fn reshard(&self, asked: Reshard) -> Answer<'_, Done> {
        Box::pin(async move { Ok(Done { message: format!("{asked:?}"), id: None, index: None }) })
    }

    fn changes(&self, _: Reader, _: Watch) -> Answer<'_, Page> {
        async { Err(Refusal::new(Code::NotKept, "no changes")) }.boxed()
    }

    fn commands(
        &self,
        _: std::net::SocketAddr,
        _: Reader,
        _: commands::Batch,
    ) -> Answer<'_, Vec<commands::Replies>> {
        async { Err(Refusal::new(Code::NoLeader, "no data")) }.boxed()
    }

    fn metrics(&self) -> String {
        "# EOF\n".into()
    }

    fn stats(&self, _: Reader) -> Answer<'_, stats::Stats> {
        async { Ok(stats::Stats { members: Vec::new() }) }.boxed()
    }

    fn events(&self, _: u64) -> Answer<'_, Vec<stats::Event>> {
        async { Ok(Vec::new()) }.boxed()
    }

    fn alerts(&self) -> Answer<'_, Vec<alerts::Finding>> {
        async { Ok(Vec::new()) }.boxed()
    }

    fn settings(&self) -> Vec<Shown> {
        Live::new(talus_base::config::Loaded::default()).show()
    }

    fn settings_of(&self, _: u64) -> Answer<'_, Vec<Shown>> {
        async { Ok(self.settings()) }.boxed()
    }

    fn migration(&self) -> Answer<'_, migration::Status> {
        async { Ok(migration::Status::default()) }.boxed()
    }

    fn migrate(&self, _: migration::Order) -> Answer<'_, Done> {
        self.snapshot()
    }
}

pub(crate) fn limits(token: &str) -> Limits {
    Limits { token: token.into(), request_timeout: Duration::from_secs(60), connections_max: 2 }
}
