//! Parses the storage keys of a tenant that is moving between cells. Also determines which tenants use each object.

use scheduling::State;
use store::keys;
use tonic::Status;
use types::{Digest, Tenant};

/// The parsed storage key of an object that a moving tenant may use. Objects whose keys contain no tenant name
/// can be shared by several tenants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ObjectKey {
    /// The findings or rule failures written by one scan attempt.
    Attempt,
    /// The tenant's identities of one segment.
    Identities,
    ReportRecord,
    Ruleset(Digest),
    Manifest(Digest),
    /// The file hashes of the segment with this manifest.
    Hashes(Digest),
    Ctimes(Digest),
    Catalog(Digest),
    /// The content index of the segment with this manifest.
    Index(Digest),
}

impl ObjectKey {
    /// Parses a storage key. Fails with `PERMISSION_DENIED` if the object belongs to the cluster itself or to another
    /// tenant.
    pub(super) fn parse(key: &str, tenant: &Tenant) -> Result<Self, Status> {
        let of_segment = |manifest: Digest| match key {
            _ if key == keys::manifest(&manifest) => Self::Manifest(manifest),
            _ if key == keys::hashes(&manifest) => Self::Hashes(manifest),
            _ => Self::Ctimes(manifest),
        };
        let attempt = keys::Attempt::parse(key).filter(|attempt| attempt.corpus.tenant == *tenant);
        let identities = keys::parse_identities(key).filter(|(owner, _)| owner == tenant);
        let parsed = attempt.map(|_| Self::Attempt).or(identities.map(|_| Self::Identities));
        let record = keys::parse_report_record(key).filter(|(owner, _)| owner == tenant);
        let parsed = parsed.or(record.map(|_| Self::ReportRecord));
        let parsed = parsed.or_else(|| keys::parse_ruleset(key).map(Self::Ruleset));
        let parsed = parsed.or_else(|| keys::parse_catalog(key).map(Self::Catalog));
        let parsed = parsed.or_else(|| keys::parse_index(key).map(|(_, manifest)| Self::Index(manifest)));
        parsed.or_else(|| keys::parse_manifest(key).map(of_segment)).ok_or_else(|| {
            let key: String = key.chars().take(300).collect();
            Status::permission_denied(format!("the object {key:?} does not belong to tenant {tenant}"))
        })
    }

    /// Returns whether the tenant uses the object: either the object is in the tenant's own directory, or the tenant's
    /// state refers to the object.
    pub(super) fn is_used_by(self, state: &State, tenant: &Tenant) -> bool {
        matches!(self, Self::Attempt | Self::Identities) || self.has_user(state, |user| user == tenant)
    }

    /// Returns whether a tenant other than `tenant` refers to the object.
    pub(super) fn is_shared(self, state: &State, tenant: &Tenant) -> bool {
        self.has_user(state, |user| user != tenant)
    }

    fn has_user(self, state: &State, counts: impl Fn(&Tenant) -> bool) -> bool {
        match self {
            Self::Attempt | Self::Identities | Self::ReportRecord => false,
            Self::Ruleset(digest) => {
                let is_version = state.rulesets().any(|(_, ruleset)| {
                    counts(&ruleset.key.tenant) && ruleset.versions.iter().any(|version| version.digest == digest)
                });
                is_version
                    || state.feeds().any(|(key, feed)| {
                        counts(&key.tenant) && feed.review().is_some_and(|review| review.digest == digest)
                    })
            }
            Self::Catalog(digest) => state
                .stored_corpora()
                .any(|corpus| counts(&corpus.key.tenant) && corpus.discovery.catalogs().any(|own| own == digest)),
            Self::Manifest(digest) | Self::Hashes(digest) | Self::Ctimes(digest) | Self::Index(digest) => {
                state.stored_corpora().any(|corpus| counts(&corpus.key.tenant) && corpus.has_manifest(&digest))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::{hold_revision, manifest, state_with};

    #[test]
    fn keys_of_the_cluster_and_of_other_tenants_are_refused() {
        let parse = |key: &str| ObjectKey::parse(key, &"red".parse().unwrap()).ok();
        let digest = manifest("red", 0);
        assert_eq!(parse("findings/red/rules/v1/things/0-7-0.parquet"), Some(ObjectKey::Attempt));
        assert_eq!(parse(&keys::ctimes(&digest)), Some(ObjectKey::Ctimes(digest)));
        assert_eq!(parse(&keys::catalog(&digest)), Some(ObjectKey::Catalog(digest)));
        assert_eq!(parse(&keys::index(1, &digest)), Some(ObjectKey::Index(digest)));
        let [own, foreign] = ["red", "blue"].map(|tenant| keys::identities(&tenant.parse().unwrap(), &digest));
        assert_eq!((parse(&own), parse(&foreign)), (Some(ObjectKey::Identities), None));
        for key in [
            "findings/blue/rules/v1/things/0-7-0.parquet",
            "findings/red/../v1/things/0-7-0.parquet",
            &format!("manifests/../{digest}"),
            &keys::marker("a"),
            keys::PREFILTER_MISSES,
            "",
        ] {
            assert_eq!(parse(key), None, "{key}");
        }
    }

    #[test]
    fn shared_objects_belong_to_the_tenants_that_refer_to_them() {
        let (mut state, red) = (state_with(&[("red", 1), ("blue", 1)]), "red".parse().unwrap());
        let held = hold_revision(&mut state, "red");
        let users = |key: ObjectKey| (key.is_used_by(&state, &red), key.is_shared(&state, &red));
        assert_eq!(users(ObjectKey::Hashes(manifest("red", 0))), (true, false));
        assert_eq!(users(ObjectKey::Manifest(manifest("blue", 0))), (false, true));
        assert_eq!(users(ObjectKey::Index(manifest("blue", 0))), (false, true));
        assert_eq!(users(ObjectKey::Catalog(manifest("red", 0))), (false, false));
        assert_eq!(users(ObjectKey::Ruleset(Digest::of(b"rules"))), (true, true));
        assert_eq!(users(ObjectKey::Ruleset(Digest::of(b"other"))), (false, false));
        assert_eq!(users(ObjectKey::Ruleset(held)), (true, false));
        assert_eq!(users(ObjectKey::Identities), (true, false));
    }
}
