//! The identity of a findings object.

use protocol::v1;
use serde::{Deserialize, Serialize};
use types::Digest;

/// Identifies the content of a findings object uniquely across clusters and tenants.
///
/// Different clusters can use the same names, segment ordinals and lease IDs. The key therefore also covers the storage
/// URL and the digest of the segment's manifest. It stays the same when a ruleset version changes none of the object's
/// findings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct ObjectKey {
    /// Identifies the ruleset and the segment. This value stays the same when a newer findings object replaces an older
    /// object.
    pub(crate) slot: Digest,
    /// Identifies the ruleset version and the scan.
    pub(crate) attempt: Digest,
}

impl ObjectKey {
    pub(crate) fn of(object: &v1::FindingsObject) -> Self {
        let names = [&object.ruleset, &object.corpus].into_iter().flatten().flat_map(|key| [&key.tenant, &key.name]);
        let (ordinal, manifest) = object.segment.as_ref().map_or((0, &[][..]), |it| (it.ordinal, &it.manifest[..]));
        let numbers = [object.ruleset_id, object.corpus_id, ordinal].map(u32::to_le_bytes);
        let location = [object.storage_url.as_bytes(), manifest, numbers.as_flattened()];
        let slot = Digest::of_parts(names.map(String::as_bytes).chain(location));

        // Leaders that list no stored version have manifests that other clusters can share, so the rules count too.
        let rules = object.version.as_ref().filter(|_| object.stored_version == 0).map_or(&[][..], |it| &it.digest[..]);
        let version = object.key_version();
        let lease = object.lease.unwrap_or_default();
        let numbers = [version.into(), lease.index, lease.slot.into(), object.findings.into()].map(u64::to_le_bytes);
        if object.kept.is_empty() {
            return Self { slot, attempt: Digest::of_parts([rules, numbers.as_flattened()]) };
        }
        // A segment can have several kept objects. Only another selection of its findings replaces one.
        let scan = numbers[..3].as_flattened();
        Self { slot: Digest::of_parts([slot.as_bytes().as_slice(), scan]), attempt: Digest::of(&object.kept) }
    }
}
