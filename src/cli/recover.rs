//! `talus cluster recover`.

use clap::Args;
use serde_json::json;
use talus_admin::failure::Failure;
use talus_admin::routes::Recovery;
use talus_admin::{Done, Refusal};

use super::client::Client;

/// The exit code of a preview, after which the cluster still has no quorum.
pub const PREVIEWED: u8 = 3;

#[derive(Args)]
pub struct Recover {
    /// Perform the recovery, even though acknowledged writes may be lost
    #[arg(long = "unsafe")]
    is_confirmed: bool,
    /// Restore these shards from the latest backup even if a replica survives; first slots, separated by commas
    #[arg(long, value_name = "SHARD", value_delimiter = ',')]
    from_backup: Vec<u16>,
    /// Recreate these shards empty, which loses all of their keys; first slots, separated by commas
    #[arg(long, value_name = "SHARD", value_delimiter = ',')]
    discard: Vec<u16>,
}

impl Recover {
    /// Returns the result of the recovery, or prints its preview and returns `None`.
    pub fn run(&self, client: &Client) -> Result<Option<Done>, Failure> {
        let (from_backup, discard) = (self.from_backup.clone(), self.discard.clone());
        let request = Recovery { is_confirmed: self.is_confirmed, from_backup, discard };
        match client.post_checked("/v1/recover", &json!(request))? {
            Ok(done) => Ok(Some(done)),
            Err(refusal) if self.is_confirmed => Err(refusal.into()),
            Err(Refusal { message, help, .. }) => {
                eprintln!("preview: {message}\nhelp: {}", help.unwrap_or_default());
                Ok(None)
            }
        }
    }
}
