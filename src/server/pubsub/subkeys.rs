//! The subkey notifications of Redis 8.8: hash events that name the affected fields.

use bytes::Bytes;
use proto::node::v1::Publication;
use tokio::task::coop;

use crate::Server;
use talus_base::config::EventClasses;

/// The start of all their channel names.
pub(super) const PREFIX: &str = "__subkey";

pub(super) struct FieldEvent<'a> {
    pub db: u32,
    pub name: &'static str,
    pub key: &'a [u8],
    pub fields: &'a [Bytes],
}

impl FieldEvent<'_> {
    /// Publishes the event on the channels that the classes `S`, `T`, `I` and `V` enable.
    pub async fn publish(&self, server: &Server, classes: EventClasses) {
        if self.fields.is_empty() {
            return;
        }
        let (name, key) = (self.name.as_bytes(), self.key);
        let list = self.field_list();
        if classes.has('S') {
            self.send(server, "space", &[key], &[name, b"|", &list]);
        }
        if classes.has('T') {
            self.send(server, "event", &[name], &[&with_length(key), b"|", &list]);
        }
        // A newline in the key would make the channel name ambiguous.
        if classes.has('I') && !key.contains(&b'\n') {
            for field in self.fields {
                self.send(server, "spaceitem", &[key, b"\n", field], &[name]);
                coop::consume_budget().await;
            }
        }
        if classes.has('V') {
            self.send(server, "spaceevent", &[name, b"|", key], &[&list]);
        }
    }

    fn field_list(&self) -> Vec<u8> {
        Vec::from_iter(self.fields.iter().map(|field| with_length(field))).join(&b',')
    }

    fn send(&self, server: &Server, kind: &str, suffix: &[&[u8]], message: &[&[u8]]) {
        let mut channel = format!("{PREFIX}{kind}@{}__:", self.db).into_bytes();
        channel.extend(suffix.concat());
        let (channel, message) = (Bytes::from(channel), Bytes::from(message.concat()));
        server.tell(&Publication { channel, message, sharded: false });
    }
}

fn with_length(name: &[u8]) -> Vec<u8> {
    [format!("{}:", name.len()).as_bytes(), name].concat()
}
