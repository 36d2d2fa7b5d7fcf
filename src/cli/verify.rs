//! `talus cluster verify`: all slots, a range at a time, so that no request takes as long as all data.

use super::client::Client;
use serde::Serialize;
use std::collections::BTreeMap;
use std::process::ExitCode;
use storage::SLOTS;
use talus_admin::DigestView;
use talus_admin::failure::Failure;
use ureq::http::Method;

/// Slots in one request.
const WIDTH: u16 = SLOTS / 16;

/// What came of it.
#[derive(Default, Serialize)]
pub struct Verified {
    /// A sentence for each range in which replicas differ.
    differences: Vec<String>,
    /// Members that were taken out of service.
    diverged: Vec<u64>,
    /// Other members that were left out of some range, and why.
    not_compared: BTreeMap<u64, String>,
}

impl Verified {
    pub fn by(client: &Client) -> Result<Self, Failure> {
        let mut verified = Self::default();
        for first in (0..SLOTS).step_by(WIDTH.into()) {
            let last = first + WIDTH - 1;
            let path = format!("/v1/verify?first={first}&last={last}");
            match client.ask(Method::POST, &path, None) {
                Ok(view) => verified.add(&format!("slots {first} to {last}"), view),
                // The node that is asked, or the leader, may be the one that was just taken out.
                Err(_) if !verified.diverged.is_empty() => {
                    verified.differences.push(format!("slots {first} and above were not compared"));
                    break;
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(verified)
    }

    fn add(&mut self, slots: &str, view: DigestView) {
        let place = format!("in {slots} at log index {}", view.index);
        if !view.equal && view.diverged.is_empty() {
            self.differences.push(format!("replicas differ {place}, and no majority agrees"));
        }
        for id in view.diverged {
            self.diverged.push(id);
            let condition = match view.shards.is_empty() {
                true => "",
                false => "; the replica is replaced automatically, unless the node is now DIVERGED",
            };
            self.differences
                .push(format!("node {id} differs {place}{condition}: talus cluster rebuild {id}"));
        }
        let of_shards = view.shards.into_iter().flat_map(|shard| shard.replicas);
        let errors =
            view.replicas.into_iter().chain(of_shards).filter_map(|it| Some((it.id, it.error?)));
        self.not_compared.extend(errors.filter(|(id, _)| !self.diverged.contains(id)));
    }

    pub fn text(&self) -> String {
        let verdict = match self.differences.is_empty() {
            true => "no difference was found".into(),
            false => self.differences.join("\n"),
        };
        let left_out = self.not_compared.iter();
        let left_out = left_out.map(|(id, why)| format!(" ! node {id} was not compared: {why}\n"));
        format!("{verdict}\n{}", left_out.collect::<String>())
    }

    pub fn exit_code(&self) -> ExitCode {
        match (self.differences.is_empty(), self.not_compared.is_empty()) {
            (true, true) => 0.into(),
            (false, _) => 1.into(),
            (true, false) => 2.into(),
        }
    }
}
