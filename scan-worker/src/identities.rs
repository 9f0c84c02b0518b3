//! Reads and updates a segment's identities object.
//!
//! Scans and index jobs of the same segment can overlap, so an update merges its rows into the object with a
//! conditional write. `job::identities` decides which rows to add.

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::Arc,
};

use bytes::Bytes;
use corpus::{Contents, Hashes, Identities, MemberBudget, MemberIdentity};
use protocol::v1;
use store::{CasResult, ObjectVersion, Store, keys};
use tokio::task::spawn_blocking;
use tracing::{debug, warn};
use types::{Digest, Tenant};

/// Maximum number of conditional writes in one update. A segment has at most one scan and one index job at a time.
const MAX_ATTEMPTS: u32 = 3;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error("the object {key} was written by a newer release; upgrade this worker")]
    Newer { key: String },
    #[error("other jobs keep changing the object {key}")]
    Contention { key: String },
    #[error("a blocking task panicked or was cancelled")]
    Task(#[from] tokio::task::JoinError),
}

/// A segment's identities object, as it was when it was read.
#[derive(Debug)]
pub(crate) struct StoredIdentities {
    store: Store,
    key: String,
    manifest: Digest,
    /// `None` if the object is missing.
    version: Option<ObjectVersion>,
    /// `None` if the object is missing or corrupt.
    pub(crate) rows: Option<Arc<Identities>>,
}

impl StoredIdentities {
    /// Reads the object. Fails with [`Error::Newer`] if this release can neither read nor replace it.
    pub(crate) async fn read(store: &Store, tenant: &Tenant, manifest: Digest) -> Result<Self, Error> {
        Self::read_key(store.clone(), keys::identities(tenant, &manifest), manifest).await
    }

    async fn read_key(store: Store, key: String, manifest: Digest) -> Result<Self, Error> {
        let Some((bytes, version)) = store.get_versioned(&key).await? else {
            return Ok(Self { store, key, manifest, version: None, rows: None });
        };
        let rows = match spawn_blocking(move || Identities::decode(&manifest, &bytes)).await? {
            Ok(rows) => Some(Arc::new(rows)),
            Err(corpus::Error::Format { .. }) => return Err(Error::Newer { key }),
            Err(error) => {
                warn!(key, %error, "stored identities are corrupt");
                None
            }
        };
        Ok(Self { store, key, manifest, version: Some(version), rows })
    }

    /// Adds `newer` to the object, and gives each of the segment's `hashes` a row. Writes nothing if the object already
    /// has all of that. Returns whether it wrote the object, and the members that the object now has.
    pub(crate) async fn update(
        mut self,
        mut newer: Identities,
        hashes: Hashes,
    ) -> Result<(bool, v1::MemberCounts), Error> {
        let hashes = Arc::new(hashes);
        for _ in 0..MAX_ATTEMPTS {
            let (stored, hashes, manifest) = (self.rows.take(), Arc::clone(&hashes), self.manifest);
            let encode = move || {
                let is_new: Vec<_> = newer.files.iter().map(Option::is_some).collect();
                let versions = newer.versions.clone();
                let encodings = newer.encodings.clone();
                let opaque = newer.opaque.clone();
                // A keyed hash detects a change without a copy of the member lists.
                let hasher = RandomState::new();
                let before = stored.as_deref().map(|stored| hasher.hash_one(stored));
                let merged = merge(stored.map(Arc::unwrap_or_clone).unwrap_or_default(), newer, &hashes);
                let is_changed = before.is_none_or(|before| before != hasher.hash_one(&merged));
                let (bytes, counts) = (is_changed.then(|| merged.encode(&manifest)), count_members(&merged));
                // Another attempt takes the new rows from the result, because a copy can need hundreds of megabytes.
                let files = merged.files.into_iter().zip(is_new).map(|(row, is_new)| row.filter(|_| is_new)).collect();
                (bytes, counts, Identities { versions, encodings, opaque, ..Identities::new(files) })
            };
            let (bytes, counts, rows) = spawn_blocking(encode).await?;
            newer = rows;
            let Some(bytes) = bytes else { return Ok((false, counts)) };
            if self.replace(bytes).await? {
                debug!(key = self.key, "identities written");
                return Ok((true, counts));
            }
            self = Self::read_key(self.store, self.key, manifest).await?;
        }
        Err(Error::Contention { key: self.key })
    }

    /// Writes the object unless it has changed since it was read. Returns whether it did.
    async fn replace(&self, bytes: Bytes) -> Result<bool, store::Error> {
        match &self.version {
            // On a local disk, a compare-and-swap would also create a lock file for every segment.
            None => self.store.put_new(&self.key, bytes).await,
            Some(version) => Ok(self.store.compare_and_swap(&self.key, Some(version), bytes).await? == CasResult::Done),
        }
    }
}

fn merge(mut merged: Identities, newer: Identities, hashes: &Hashes) -> Identities {
    merged.merge(newer);
    merged.align_with(hashes);
    // Each scan replaces the members of an incomplete archive, in an order that depends on its hits.
    for row in merged.files.iter_mut().flatten() {
        if let Contents::Archive { is_complete: false, members, .. } = &mut row.contents {
            members.sort_by(|a, b| sort_key(a).cmp(&sort_key(b)));
        }
    }
    // Encoding would apply this limit to a copy.
    merged.limit_members(MemberBudget::OBJECT);
    merged
}

fn count_members(identities: &Identities) -> v1::MemberCounts {
    let mut counts = v1::MemberCounts::default();
    for row in identities.files.iter().flatten() {
        counts.members += row.contents.members().len() as u64;
        counts.incomplete_archives += u64::from(matches!(row.contents, Contents::Archive { is_complete: false, .. }));
    }
    counts
}

fn sort_key(member: &MemberIdentity) -> (&[String], Digest) {
    (member.path.as_slice(), member.hashes.sha256)
}

#[cfg(test)]
mod tests {
    use corpus::Identity;
    use types::{ContentHashes, Timestamp};

    use super::*;

    const MANIFEST: Digest = Digest::from_bytes([1; 32]);
    const SHA256: Digest = Digest::from_bytes([2; 32]);

    /// Returns the rows of a segment whose only file is an incomplete archive.
    fn archive(first_seen: u64, names: &[&str]) -> Identities {
        let hashes = ContentHashes::new(SHA256);
        let members = names.iter().map(|name| MemberIdentity {
            path: vec![(*name).to_owned()],
            size: 1,
            hashes,
            modified_at: None,
        });
        let contents =
            Contents::Archive { settings: 1, is_complete: false, expanded_bytes: 2, members: members.collect() };
        Identities::new(vec![Some(Identity {
            hashes,
            first_seen: Some(Timestamp(first_seen)),
            modified_at: None,
            contents,
        })])
    }

    async fn read(store: &Store) -> Result<StoredIdentities, Error> {
        StoredIdentities::read(store, &Tenant::default(), MANIFEST).await
    }

    async fn update(stored: StoredIdentities, newer: Identities) {
        stored.update(newer, Hashes::new(vec![Some(SHA256)])).await.unwrap();
    }

    #[tokio::test]
    async fn overlapping_updates_are_merged_and_a_repeated_one_writes_nothing() {
        let store = testbucket::Bucket::in_memory().store();
        let (first, second) = (read(&store).await.unwrap(), read(&store).await.unwrap());
        update(first, archive(5, &["b"])).await;
        let third = read(&store).await.unwrap();
        update(second, archive(6, &["c"])).await;
        update(third, archive(7, &["a"])).await;
        let merged = read(&store).await.unwrap();
        assert_eq!(merged.rows.as_deref(), Some(&archive(5, &["a", "b", "c"])));

        let version = merged.version.clone();
        update(merged, archive(8, &["c", "a"])).await;
        assert_eq!(read(&store).await.unwrap().version, version);
    }

    #[tokio::test]
    async fn update_that_writes_nothing_reports_the_members_of_other_jobs() {
        let store = testbucket::Bucket::in_memory().store();
        update(read(&store).await.unwrap(), archive(5, &["a", "b"])).await;
        let updated = read(&store).await.unwrap().update(archive(6, &["a"]), Hashes::new(vec![Some(SHA256)])).await;
        assert_eq!(updated.unwrap(), (false, v1::MemberCounts { members: 2, incomplete_archives: 1 }));
    }

    #[tokio::test]
    async fn corrupt_object_is_replaced_and_a_newer_one_is_refused() {
        let (store, key) = (testbucket::Bucket::in_memory().store(), keys::identities(&Tenant::default(), &MANIFEST));
        store.put(&key, "corrupt".into()).await.unwrap();
        update(read(&store).await.unwrap(), archive(5, &["a"])).await;
        assert_eq!(read(&store).await.unwrap().rows.as_deref(), Some(&archive(5, &["a"])));

        store.put(&key, "dragnetS\x02 and another layout".into()).await.unwrap();
        assert!(matches!(read(&store).await, Err(Error::Newer { .. })));
    }
}
