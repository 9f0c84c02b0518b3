//! Asks a dataset's servers which keys differ between two versions.

use std::time::Duration;

use tokio::time::timeout;
use types::{FileHash, Name};

use crate::{Datasets, Reason, hash_of_key, served::is_single_source};

/// Maximum number of differing keys, over all shards.
pub const MAX_CHANGES: usize = 100_000;
/// Timeout for a comparison, which may read both versions in full.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The reason why the differing keys are unknown.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ChangesError {
    #[error("failed to compare the dataset's versions: {0}")]
    Unavailable(Reason),
    #[error("the comparison of the dataset's versions took more than {TIMEOUT:?}")]
    TimedOut,
    #[error("more than {MAX_CHANGES} keys of the dataset have changed")]
    TooMany,
    #[error("versions with live dark reads cannot be compared")]
    DarkReads,
}

impl Datasets {
    /// Returns the sorted, distinct hashes whose keys were added, removed or changed between two versions of a dataset.
    ///
    /// Each slot owner must have both versions open. The request uses its own connections and circuit breakers, so it
    /// cannot delay or fail a lookup.
    pub async fn changes(&self, name: &Name, from: &str, to: &str) -> Result<Vec<FileHash>, ChangesError> {
        if !is_single_source(from) || !is_single_source(to) {
            return Err(ChangesError::DarkReads);
        }
        let dataset = self.dataset(name).ok_or(ChangesError::Unavailable(Reason::NotConfigured))?;
        let client = dataset.with_own_connections(TIMEOUT);
        let keys = timeout(TIMEOUT, Box::pin(client.changes(from, to))).await.map_err(|_| ChangesError::TimedOut)?;
        let keys = keys.map_err(ChangesError::Unavailable)?;
        if keys.len() > MAX_CHANGES {
            return Err(ChangesError::TooMany);
        }
        let mut hashes: Vec<FileHash> = keys.iter().filter_map(|key| hash_of_key(key)).collect();
        hashes.sort_unstable();
        hashes.dedup();
        Ok(hashes)
    }
}
