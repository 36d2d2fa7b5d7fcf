//! `# Clients`: connections.

use std::collections::BTreeSet;

use super::{Facts, Field, field};

pub(super) fn fields(facts: &Facts<'_>) -> Vec<Field> {
    let server = facts.server;
    let mut fields = vec![
        field("connected_clients", server.clients.len()),
        field("cluster_connections", 0),
        field("maxclients", server.config.config().server.clients_max),
    ];
    let clients = server.clients.all();
    let held = clients.iter().map(|client| client.memory());
    let (input, output) =
        held.fold((0, 0), |most, [input, output, _]| (input.max(most.0), output.max(most.1)));
    fields.push(field("client_recent_max_input_buffer", input));
    fields.push(field("client_recent_max_output_buffer", output));
    fields.push(field("blocked_clients", server.blocked_clients()));
    fields.push(field("tracking_clients", server.observers.tracking.counts().clients));
    fields.push(field("pubsub_clients", server.pubsub.clients()));
    let watching = clients.iter().filter(|client| client.watched.count() > 0);
    let mut watched = BTreeSet::new();
    watching.clone().for_each(|client| client.watched.add_to(&mut watched));
    fields.push(field("watching_clients", watching.count()));
    fields.push(field("clients_in_timeout_table", server.blocked.with_timeout()));
    fields.push(field("total_watched_keys", watched.len()));
    fields.push(field("total_blocking_keys", server.observers.waiters.key_count()));
    fields.push(field("total_blocking_keys_on_nokey", server.observers.waiters.group_key_count()));
    fields
}
