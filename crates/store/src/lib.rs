//! Access to object storage, on a local disk or in a bucket, by URL and key.
//!
//! All persistent data outside the Raft log is stored here: manifests, hashes, rulesets, findings and dataset versions.
//! Most objects are immutable, so repeating a [`Store::put`] is harmless and readers need no locks. Mutable objects are
//! updated with [`Store::compare_and_swap`], and unique names are claimed with [`Store::put_new`].
//!
//! There is no caching. The only retries are those of the underlying client, whose retry budget is reset whenever a
//! download makes progress. A caller that needs more retries should add them in only one layer; see
//! [`Error::is_retryable`].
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
mod list;
mod listing_page;
mod marker;
mod pagination;
pub mod profiles;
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
pub use store::Store;
pub use version::{Version, opaque as opaque_etag};
