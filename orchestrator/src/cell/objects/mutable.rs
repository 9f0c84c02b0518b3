//! Stores a tenant's mutable objects during a move. These objects hold file hashes, change times and identities.
//! Writes are conditional, because several controllers may copy the same object at once.

use bytes::Bytes;
use corpus::Hashes;
use store::{CasResult, Error, Store};
use tonic::Status;
use types::Digest;

use crate::{cell::storage_failure, low_priority::decoding};

/// The result of storing an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Written,
    /// The existing object was kept, and does not need to be copied again.
    Kept,
    /// Another writer changed the object. The stored content may be older or newer than the content of this write.
    Conflict,
}

/// Stores an object with compare-and-swap. `expected` is the checksum that the existing object must have, or `None` if
/// the object must not exist.
pub(super) async fn swap(store: &Store, key: &str, expected: Option<Digest>, content: Bytes) -> Result<Outcome, Error> {
    if expected.is_none() && store.put_new(key, content.clone()).await? {
        return Ok(Outcome::Written);
    }
    let Some((stored, version)) = store.get_versioned(key).await? else { return Ok(Outcome::Conflict) };
    if stored == content {
        return Ok(Outcome::Kept);
    }
    if expected != Some(Digest::of(&stored)) {
        return Ok(Outcome::Conflict);
    }
    Ok(match store.compare_and_swap(key, Some(&version), content).await? {
        CasResult::Done => Outcome::Written,
        CasResult::Conflict => Outcome::Conflict,
    })
}

/// Merges an incoming tenant's file hashes into an object that is shared with another tenant. Adds missing hashes and
/// never changes existing ones.
pub(super) async fn add_hashes(store: &Store, key: &str, arriving: Bytes) -> Result<Outcome, Status> {
    if store.put_new(key, arriving.clone()).await.map_err(storage_failure)? {
        return Ok(Outcome::Written);
    }
    let stored = store.get_versioned(key).await.map_err(storage_failure)?;
    let Some((stored, version)) = stored else { return Ok(Outcome::Conflict) };
    let completed = decoding(stored.len() + arriving.len(), move || {
        let (stored, arriving) = (Hashes::decode(&stored).ok()?, Hashes::decode(&arriving).ok()?);
        let mut completed = stored.clone();
        completed.0.iter_mut().zip(&arriving.0).for_each(|(hash, new)| *hash = hash.or(*new));
        (arriving.0.len() == stored.0.len() && completed != stored).then(|| completed.encode())
    });
    let Some(completed) = completed.await? else { return Ok(Outcome::Kept) };
    Ok(match store.compare_and_swap(key, Some(&version), completed).await.map_err(storage_failure)? {
        CasResult::Done => Outcome::Kept,
        CasResult::Conflict => Outcome::Conflict,
    })
}
