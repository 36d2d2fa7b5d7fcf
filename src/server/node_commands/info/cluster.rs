//! `# Cluster`: whether clients must find the node of a key themselves.

use super::{Facts, Field, field};
use crate::session::Door;

pub(super) fn fields(facts: &Facts<'_>) -> Vec<Field> {
    vec![field("cluster_enabled", u8::from(facts.door == Door::Cluster))]
}
