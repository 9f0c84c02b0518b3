//! Lists the findings objects that are no longer among the results, but are kept for their started findings.

use protocol::v1;
use scheduling::{ScanAttempt, State};
use types::{Name, Tenant};

use super::{gate::is_listed, views::HuntFilter};

/// Describes the kept objects of the selected tenants, rulesets and corpora.
pub(super) fn list(state: &State, storage_url: &str, filter: &HuntFilter<'_>) -> Vec<v1::FindingsObject> {
    let is_match = |wanted: &str, name: &Name| wanted.is_empty() || wanted == name.as_str();
    let mut objects = Vec::new();
    for (tenant, _) in state.all_triage().filter(|(tenant, _)| is_listed(state, filter.tenant, tenant)) {
        let kept = state.kept_objects(tenant);
        let kept =
            kept.filter(|(pin, _)| is_match(filter.ruleset, &pin.ruleset) && is_match(filter.corpus, &pin.corpus));
        for (pin, findings) in kept {
            let ScanAttempt { ruleset, version, corpus, segment, lease } = pin.attempt(tenant);
            objects.push(v1::FindingsObject {
                ruleset: Some((&ruleset).into()),
                corpus: Some((&corpus).into()),
                version: Some(v1::VersionRef { number: version.0, ..Default::default() }),
                segment: Some(v1::Segment { ordinal: segment.0, ..Default::default() }),
                lease: Some(lease.into()),
                findings: u32::try_from(findings.len()).unwrap_or(u32::MAX),
                storage_url: storage_url.to_owned(),
                kept: findings.iter().flat_map(|finding| finding.to_be_bytes()).collect(),
                ..Default::default()
            });
        }
    }
    objects
}

/// Returns a number that changes when the tenant's kept objects do. It is 0 if there are none.
pub(super) fn checksum(state: &State, tenant: &Tenant) -> u64 {
    let parts = state.kept_objects(tenant).flat_map(|(pin, findings)| {
        // An ID is a hash, so half of it is as good as the whole.
        findings.iter().map(move |finding| u64::try_from(finding >> 64).unwrap_or_default() ^ pin.lease.index)
    });
    parts.fold(0, u64::wrapping_add)
}
