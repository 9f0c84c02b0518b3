//! Reads and decodes stored objects.

use std::time::Duration;

use bytes::Bytes;
use corpus::Manifest;
use service::task::blocking;
use store::{Store, keys};
use tokio::time::timeout;
use types::Digest;

const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// An error reading an object from storage. It does not mean that the object is missing.
#[derive(Debug, thiserror::Error)]
#[error("failed to read {key} from the object storage: {reason}")]
pub struct ReadError {
    key: String,
    reason: String,
}

/// Reads and decodes an object. Returns `None` if it is missing or corrupt.
pub(crate) async fn read<T: Send + 'static>(
    store: &Store,
    key: String,
    decode: impl FnOnce(Bytes) -> Option<T> + Send + 'static,
) -> Result<Option<T>, ReadError> {
    match timeout(READ_TIMEOUT, Box::pin(store.get_optional(&key))).await {
        Ok(Ok(Some(bytes))) => {
            let decoded = blocking(|| decode(bytes)).await;
            if decoded.is_none() {
                tracing::warn!(key, "object that verdicts need is corrupt");
            }
            Ok(decoded)
        }
        Ok(Ok(None)) => Ok(None),
        Ok(Err(error)) => Err(ReadError { key, reason: error.summary() }),
        Err(_) => Err(ReadError { key, reason: "timed out".to_owned() }),
    }
}

pub(crate) async fn manifest(store: &Store, digest: Digest) -> Result<Option<Manifest>, ReadError> {
    read(store, keys::manifest(&digest), move |bytes| Manifest::decode(&digest, &bytes).ok()).await
}
