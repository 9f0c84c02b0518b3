//! Makes HTTP requests to addresses that users configure, and encrypts their credentials.
//!
//! A URL's user info, path and query can be secret, as in a Slack webhook. Errors from this crate therefore name at
//! most a URL's [origin].

mod address;
mod client;
mod endpoint;
mod error;
mod keyring;
mod proxy;
mod retry_after;
mod secrets;
mod signature;
mod tls;

pub use address::{Reach, resolve};
pub use client::{Client, configure};
pub use endpoint::{MAX_URL_BYTES, UrlError, origin, parse_url, s3_region};
pub use error::RequestError;
pub use keyring::{CURRENT_KEY_FILE, Keyring, KeyringError, generate_key};
pub use proxy::{Proxy, ProxyArgs, ProxyError, Via};
pub use retry_after::{http_date, retry_after};
pub use secrets::{
    DestinationSecrets, FeedCredentials, MAX_SECRET_BYTES, Secret, SecretsChange, SecretsError, UpdatedSecrets,
    check_location,
};
pub use signature::{SigningKey, SigningKeyError, generate_signing_secret, signature_header};
pub use url::Url;

/// Returns bytes from the system's secure random generator.
fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system provides random bytes");
    bytes
}
