//! `# Sentinel`: the one master that is watched.

use super::{Facts, Field, field, zeros};

pub(super) fn fields(facts: &Facts<'_>) -> Vec<Field> {
    let (place, config) = (&facts.place, facts.server.config.now());
    let mut fields = vec![field("sentinel_masters", 1)];
    fields.extend(zeros([
        "sentinel_tilt",
        "sentinel_running_scripts",
        "sentinel_scripts_queue_length",
    ]));
    fields.extend(place.master().map(|master| {
        let (name, address) = (&config.server.sentinel_name, master.address());
        let status = if place.is_served() { "ok" } else { "odown" };
        let (slaves, sentinels) = (place.followers().count(), place.voters().count());
        let facts = format!(
            "name={name},status={status},address={address},slaves={slaves},sentinels={sentinels}"
        );
        field("master0", facts)
    }));
    fields
}
