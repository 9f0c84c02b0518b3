//! Access to object storage, on a local disk or in a bucket, by URL and key.
//!
//! All persistent data outside the Raft log is stored here: manifests, hashes, rulesets, findings and dataset versions.
//! Most objects are immutable, so repeating a [`Store::put`] is harmless and readers need no locks. Mutable objects are
//! updated with [`Store::compare_and_swap`], and unique names are claimed with [`Store::put_new`].
//!
//! There is no caching. The underlying client retries a request for a few seconds, and again whenever a download makes
//! progress. A long job runs under [`OutageRetries`], which take over for minutes. Any other caller that needs more
//! retries should add them in only one layer; see [`Error::is_retryable`].
//!
//! `s3://` reads its endpoint and credentials from the environment (`AWS_ENDPOINT`, `AWS_ACCESS_KEY_ID`, …) or from key
//! files that may be rotated. `gs://` and `az://` use the process's Google or Azure identity.
//! [`profiles`] give URL prefixes other endpoints and identities.

mod assume_role;
mod aws;
mod backend;
mod cas;
mod client_encryption;
mod clouds;
mod conditional_write_probe;
mod durable;
mod entries;
mod entries_from;
mod error;
mod files;
mod http_client;
mod key_escaping;
mod key_probing;
pub mod keys;
mod lifecycle;
mod list;
mod listing_page;
mod marker;
mod old_versions;
mod outage;
mod outage_client;
mod pagination;
pub mod profiles;
mod read_activity;
mod read_errors;
mod resume;
mod s3_config;
mod store;
mod version;

#[cfg(test)]
mod tests;

pub use assume_role::role_credentials;
pub use aws::AwsClient;
pub use cas::{CasResult, ObjectVersion};
pub use entries::{Entry, Read};
pub use entries_from::{offset_before, valid_offset};
pub use error::{Error, summarize};
pub use http_client::{ReadEvent, ReadObserver};
pub use list::{ListedObject, ObjectInfo};
pub use outage::OutageRetries;
pub use read_activity::{PendingRead, ReadActivity};
pub use store::{Limited, Store};
pub use version::{Version, is_strong as is_strong_etag, opaque as opaque_etag};
