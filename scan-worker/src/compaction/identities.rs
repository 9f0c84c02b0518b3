//! Concatenates the identities of segments.

use std::sync::Arc;

use corpus::{Hashes, Identities, MemberBudget};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use store::{Store, keys};
use tokio::task::spawn_blocking;
use types::{Digest, IdentityLevel, Tenant};

use super::{CONCURRENT_READS, Error, layout::Layout};
use crate::identities::StoredIdentities;

/// The identities of the merged segment.
pub(super) struct MergedIdentities {
    tenant: Tenant,
    rows: Identities,
    /// The flags that all sources have. A missing or corrupt object has none.
    pub(super) level: IdentityLevel,
}

impl MergedIdentities {
    /// Reads the sources' objects. Fails if the merge would lose rows, because an object has a newer format or because
    /// there are too many members.
    pub(super) async fn read(store: &Store, tenant: &Tenant, layout: &Layout) -> Result<Self, Error> {
        let reads: Vec<_> =
            layout.sources.iter().map(|it| StoredIdentities::read(store, tenant, it.manifest)).collect();
        let objects: Vec<_> = stream::iter(reads).buffered(CONCURRENT_READS).try_collect().await?;
        let (mut rows, mut levels) = (Identities::unknown(layout.files), Vec::new());
        for (source, object) in layout.sources.iter().zip(objects) {
            levels.push(if object.rows.is_some() { source.identity_level } else { IdentityLevel::NONE });
            let mut stored = object.rows.map(Arc::unwrap_or_clone).unwrap_or_default();
            for (old, new) in source.moves() {
                rows.files[new.0 as usize] = stored.files.get_mut(old.0 as usize).and_then(Option::take);
                rows.versions.extend(stored.versions.remove(&old).map(|id| (new, id)));
                rows.encodings.extend(stored.encodings.remove(&old).map(|encoding| (new, encoding)));
                rows.opaque.extend(stored.opaque.remove(&old).map(|bytes| (new, bytes)));
                rows.predecessors.extend(stored.predecessors.remove(&old).map(|predecessor| (new, predecessor)));
            }
        }
        if !rows.fits(MemberBudget::OBJECT) {
            return Err(Error::TooManyMembers);
        }
        let level = levels.into_iter().reduce(|common, level| common & level).unwrap_or_default();
        Ok(Self { tenant: tenant.clone(), rows, level })
    }

    /// Writes the object of the merged segment, which has this `manifest` and these `hashes`.
    pub(super) async fn write(self, store: &Store, manifest: Digest, hashes: Hashes) -> Result<(), Error> {
        let Self { tenant, mut rows, level: _ } = self;
        let encoded = spawn_blocking(move || {
            rows.align_with(&hashes);
            rows.encode(&manifest)
        });
        Ok(store.put(&keys::identities(&tenant, &manifest), encoded.await?).await?)
    }
}
