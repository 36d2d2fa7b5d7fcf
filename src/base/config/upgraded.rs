//! Keeps configurations of the release with store format 1 working.

use std::net::Ipv4Addr;
use std::path::Path;

use super::load::{Loaded, Origin, index_of};
use super::settings::Setting;
use super::value::Listen;
use crate::identity::format1;

/// Tuning settings whose maximum has been lowered, with the maximum of that release.
const FORMER_MAXIMA: [(&str, u64); 2] =
    [("raft.inflight_batches_max", 4096), ("storage.inline_bytes_max", 16 << 20)];

impl Loaded {
    /// Resolves `admin.listen = "auto"` to the client port + 1 if that release created the data directory.
    pub(super) fn keep_http_address(&mut self) {
        let config = &mut self.config;
        if config.admin.listen == Listen::Auto
            && format1::created(Path::new(&config.node.data_dir))
            && let Some(setting) = super::redis::setting("admin.listen")
        {
            let port = config.client_port().saturating_add(1);
            config.admin.listen = Listen::At((Ipv4Addr::LOCALHOST, port).into());
            self.origins[index_of(setting)] = Origin::Machine("upgraded data directory");
        }
    }

    /// Replaces a value that only that release allowed with the current maximum, and warns about it.
    pub(super) fn cap_former_value(&mut self, setting: &Setting, text: String) -> String {
        let path = setting.path();
        let former = FORMER_MAXIMA.iter().find(|(name, _)| *name == path);
        let Some(((_, former), (_, max))) = former.zip(setting.bounds) else { return text };
        if setting.within(max + 1, *former).assign(&mut self.config.clone(), &text).is_err() {
            return text;
        }
        self.warnings.push(format!("{path} = {text} exceeds the current maximum; using {max}"));
        max.to_string()
    }
}
