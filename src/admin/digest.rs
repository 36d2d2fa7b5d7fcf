//! Whether replicas have the same state, as it is told to operators.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::backend::Quorum;

/// The digests of all replicas at one log index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DigestView {
    /// The log index.
    pub index: u64,
    /// Whether every replica that answered has the same state.
    pub equal: bool,
    /// Replicas whose digest differs from that of a majority of voters. Empty if no majority agrees.
    #[serde(default)]
    pub diverged: Vec<u64>,
    /// One digest per member.
    pub replicas: Vec<ReplicaDigest>,
    /// The data shards of a sharded cluster. `index` and `replicas` then describe the system shard, while
    /// `equal` and `diverged` cover all shards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shards: Vec<ShardDigests>,
}

/// The digests of a data shard's replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardDigests {
    /// First slot of the shard.
    pub first: u16,
    /// The shard's log index.
    pub index: u64,
    /// One digest per replica, identified by node ID.
    pub replicas: Vec<ReplicaDigest>,
}

/// The digest of one replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicaDigest {
    /// Member ID.
    pub id: u64,
    /// 32 hexadecimal digits; null if the member returned no digest.
    pub digest: Option<String>,
    /// Why the digest is missing.
    pub error: Option<String>,
}

impl DigestView {
    /// Compares what the replicas answered; `voter_sets` as in [`super::ClusterFacts`].
    pub fn of(index: u64, replicas: Vec<ReplicaDigest>, voter_sets: &[Vec<u64>]) -> DigestView {
        let mut digests = replicas.iter().filter_map(|replica| replica.digest.as_deref());
        let first = digests.next();
        let equal = digests.all(|digest| Some(digest) == first);
        let has_majority = |digest: &&String| {
            let alike = replicas.iter().filter(|it| it.digest.as_ref() == Some(digest));
            let alike: Vec<u64> = alike.map(|replica| replica.id).collect();
            !voter_sets.is_empty()
                && voter_sets
                    .iter()
                    .all(|voters| Quorum::of(voters, |id| alike.contains(id)).holds())
        };
        let right = replicas.iter().filter_map(|it| it.digest.as_ref()).find(has_majority);
        let differs =
            |it: &&ReplicaDigest| it.digest.as_ref().zip(right).is_some_and(|(a, b)| a != b);
        let diverged = replicas.iter().filter(differs).map(|replica| replica.id).collect();
        DigestView { index, equal, diverged, replicas, shards: Vec::new() }
    }

    /// Adds the view of the shard that begins at a slot.
    pub fn add(
        &mut self,
        first: u16,
        DigestView { index, equal, diverged, replicas, .. }: DigestView,
    ) {
        self.equal &= equal;
        self.diverged.retain(|id| !diverged.contains(id));
        self.diverged.extend(diverged);
        self.shards.push(ShardDigests { first, index, replicas });
    }
}
