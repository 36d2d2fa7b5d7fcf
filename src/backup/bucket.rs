//! Object store clients and their retry policies.
//!
//! Credentials come from the environment or the instance and never appear in a message.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::path::Path as Name;
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ClientConfigKey, ObjectStore, RetryConfig};

use super::location::Opened;

/// Limit for one attempt. A read timeout would not help uploads: the HTTP client restarts it only on received data.
pub(super) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(120);
/// No retry starts later than this after the first attempt.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(180);

/// How a client responds to throttling, server errors and lost connections.
#[derive(Clone, Copy)]
pub(super) enum Retries {
    /// Retries until [`RETRY_TIMEOUT`], because a failure would discard a whole backup or restore.
    Persistent,
    /// Fails after a few seconds, for callers that report the error and retry on their own.
    Brief,
}

impl Retries {
    fn config(self) -> RetryConfig {
        let max_retries = match self {
            Self::Persistent => usize::MAX,
            Self::Brief => 4,
        };
        // Four pauses then outlast a limit of one write per second to an object.
        let (init_backoff, max_backoff) = (Duration::from_millis(300), Duration::from_secs(10));
        let backoff = BackoffConfig { init_backoff, max_backoff, base: 2.0 };
        RetryConfig { backoff, max_retries, retry_timeout: RETRY_TIMEOUT }
    }
}

/// Builds the client for `SCHEME://REST` without making a request.
pub(super) fn open(scheme: &str, rest: &str, retries: Retries) -> Opened {
    // This fails only if a provider is already installed.
    let _ = Arc::unwrap_or_clone(talus_base::tls::provider()).install_default();
    let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
    let (retry, key) = (retries.config(), ClientConfigKey::Timeout);
    let timeout = |variable| {
        std::env::var(variable).unwrap_or_else(|_| format!("{}s", ATTEMPT_TIMEOUT.as_secs()))
    };
    let store: Box<dyn ObjectStore> = match scheme {
        "s3" => {
            let builder = AmazonS3Builder::from_env().with_bucket_name(bucket).with_retry(retry);
            Box::new(
                builder
                    .with_config(AmazonS3ConfigKey::Client(key), timeout("AWS_TIMEOUT"))
                    .build()?,
            )
        }
        "gs" => {
            let builder =
                GoogleCloudStorageBuilder::from_env().with_bucket_name(bucket).with_retry(retry);
            Box::new(
                builder
                    .with_config(GoogleConfigKey::Client(key), timeout("GOOGLE_TIMEOUT"))
                    .build()?,
            )
        }
        "az" => {
            let builder =
                MicrosoftAzureBuilder::from_env().with_container_name(bucket).with_retry(retry);
            Box::new(
                builder
                    .with_config(AzureConfigKey::Client(key), timeout("AZURE_TIMEOUT"))
                    .build()?,
            )
        }
        _ => return Err("expected a directory or an s3://, gs:// or az:// URL".into()),
    };
    Ok(Arc::new(PrefixStore::new(store, Name::parse(path)?)))
}
