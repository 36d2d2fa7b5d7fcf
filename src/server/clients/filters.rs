//! Matches connections against the filters of CLIENT LIST and CLIENT KILL.

use std::net::{IpAddr, SocketAddr};

use super::Client;
use talus_commands::verbs::{ClientProperty, ClientType, KillFilters};

impl Client {
    /// Its type. Other nodes use the Raft port, so no connection is a master.
    pub(crate) fn kind(&self) -> ClientType {
        if self.is_redis_replica() {
            ClientType::Replica
        } else if self.is_subscriber() {
            ClientType::PubSub
        } else {
            ClientType::Normal
        }
    }

    /// Whether it passes all filters of a request by `caller`.
    pub(crate) fn matches(&self, filters: &KillFilters, caller: &Self) -> bool {
        let is = |wanted: &Option<String>, found: SocketAddr| {
            wanted.as_ref().is_none_or(|wanted| *wanted == found.to_string())
        };
        (filters.me_too || self.id != caller.id)
            && filters.id.is_none_or(|id| id == self.id)
            && filters.kind.is_none_or(|kind| kind == self.kind())
            && filters.user.as_ref().is_none_or(|user| user.as_bytes() == self.login.user().name)
            && filters.max_age_s.is_none_or(|age| self.age().as_secs() >= age)
            && is(&filters.address, self.address)
            && is(&filters.local_address, self.local_address)
            && filters.extended.iter().all(|it| self.has(&it.property, caller) != it.is_negated)
    }

    fn has(&self, property: &ClientProperty, caller: &Self) -> bool {
        let is_set_to = |found: &str, wanted: &str| !found.is_empty() && found == wanted;
        let has_all = |found: &str, wanted: &str| wanted.chars().all(|it| found.contains(it));
        match property {
            ClientProperty::Ids(ids) => ids.contains(&self.id),
            ClientProperty::Type(kind) => *kind == self.kind(),
            ClientProperty::User(user) => user.as_bytes() == self.login.user().name,
            ClientProperty::Address(address) => *address == self.address.to_string(),
            ClientProperty::LocalAddress(address) => *address == self.local_address.to_string(),
            ClientProperty::Ip(ip) => ip
                .parse::<IpAddr>()
                .is_ok_and(|ip| ip.to_canonical() == self.address.ip().to_canonical()),
            ClientProperty::Name(name) => is_set_to(&self.names.lock().name, name),
            ClientProperty::LibraryName(name) => is_set_to(&self.names.lock().library, name),
            ClientProperty::LibraryVersion(it) => is_set_to(&self.names.lock().library_version, it),
            // The caller's idle time is reset only after its request.
            ClientProperty::Idle(seconds) => {
                self.id != caller.id && self.idle().as_secs() >= *seconds
            }
            ClientProperty::Flags(flags) => has_all(&self.flags(), flags),
            ClientProperty::Capabilities(it) => has_all(self.names.lock().capabilities, it),
            ClientProperty::Database(db) => *db == self.db(),
        }
    }
}
