//! Converts leases to the job messages that workers receive.

use protocol::v1;
use scheduling::{Clearance, Ruleset, State, Target, Work};
use types::{CorpusId, LeaseId, RulesetVersion, SegmentOrdinal, Tenant};

/// Returns the grant message for a lease, or `None` if the lease has ended.
pub(crate) fn grant(state: &State, id: LeaseId) -> Option<v1::Grant> {
    let lease = state.lease(id)?;
    let job = match &lease.work {
        Work::Scan { corpus, segment, targets } => v1::grant::Job::Scan(scan(state, *corpus, *segment, targets)?),
        Work::List { corpus } => v1::grant::Job::List(list(state, *corpus)?),
    };
    Some(v1::Grant { lease: Some(id.into()), attempt: lease.attempt, job: Some(job) })
}

fn list(state: &State, id: CorpusId) -> Option<v1::ListJob> {
    let corpus = state.corpus(id)?;
    let mut reference = corpus_ref(state, id)?;
    reference.mounts = corpus.listing.mounts.iter().cloned().map(Into::into).collect();
    Some(v1::ListJob { corpus: Some(reference), confirm_only: false })
}

/// Returns the tenant that owns the lease's corpus, or `None` if the lease has ended.
pub(super) fn tenant_of(state: &State, lease: LeaseId) -> Option<&Tenant> {
    let (Work::Scan { corpus, .. } | Work::List { corpus }) = &state.lease(lease)?.work;
    state.corpus(*corpus).map(|corpus| &corpus.key.tenant)
}

/// Returns whether a worker restricted to `tenant` may work on the lease. `None` means unrestricted.
pub(super) fn is_allowed_for(state: &State, lease: LeaseId, tenant: Option<&Tenant>) -> bool {
    tenant.is_none() || tenant_of(state, lease) == tenant
}

fn scan(state: &State, id: CorpusId, segment: SegmentOrdinal, targets: &[Target]) -> Option<v1::ScanJob> {
    let corpus = state.corpus(id)?;
    Some(v1::ScanJob {
        corpus: Some(corpus_ref(state, id)?),
        segment: Some(v1::Segment::new(segment, corpus.segment(segment)?)),
        targets: targets.iter().map(|target| scan_target(state, id, segment, target)).collect::<Option<_>>()?,
        gone: corpus.gone_of(segment).map(|file| file.0).collect(),
    })
}

fn scan_target(state: &State, corpus: CorpusId, segment: SegmentOrdinal, target: &Target) -> Option<v1::ScanTarget> {
    let ruleset = state.ruleset(target.ruleset)?;
    let coverage = state.coverage(corpus, target.ruleset)?;
    let prior = coverage.findings_of(segment);
    let repeated = coverage.files_to_repeat(segment, target, state.corpus(corpus)?);
    Some(v1::ScanTarget {
        ruleset_id: target.ruleset.0,
        ruleset: Some((&ruleset.key).into()),
        from: target.from.and_then(|from| version_ref(ruleset, from)),
        to: version_ref(ruleset, target.to),
        prior: prior.map(|object| v1::FindingsRef { version: object.version.0, lease: Some(object.lease.into()) }),
        prior_has_gaps: coverage.rule_failures_of(segment) > 0,
        excepted: repeated.iter().map(|file| file.0).collect(),
        archives: coverage.archives_of(segment).cloned().map(Into::into),
        kept: coverage.excepted_of(segment).filter(|(file, _)| !repeated.contains(file)).map(Into::into).collect(),
    })
}

pub(crate) fn version_ref(ruleset: &Ruleset, number: RulesetVersion) -> Option<v1::VersionRef> {
    let version = ruleset.version(number)?;
    Some(v1::VersionRef { number: number.0, digest: version.digest.as_bytes().to_vec() })
}

/// Describes a corpus to a worker. Returns `None` if it is deleted or suspended.
pub(crate) fn corpus_ref(state: &State, id: CorpusId) -> Option<v1::CorpusRef> {
    let corpus = state.corpus(id).filter(|_| !state.is_outside_prefixes(id))?;
    let approved_url = match state.clearance(id) {
        Some(Clearance::Suspended) => return None,
        Some(Clearance::Within { url }) => Some(url.as_str()),
        Some(Clearance::Curated) | None => None,
    };
    // Workers trust symbolic links in this location itself. A tenant's own curators choose its approved locations, so
    // only the allowed prefix separates tenants. It comes first, because older workers enforce only one boundary.
    let mut boundaries = state.allowed_prefix_of(id).into_iter().chain(approved_url).map(str::to_owned);
    Some(v1::CorpusRef {
        approved_url: boundaries.next().unwrap_or_default(),
        second_approved_url: boundaries.next().unwrap_or_default(),
        id: id.0,
        key: Some((&corpus.key).into()),
        url: corpus.spec.url.clone(),
        max_file_bytes: corpus.spec.max_file_bytes,
        datasets: corpus.spec.datasets.iter().map(ToString::to_string).collect(),
        include: corpus.spec.include.clone(),
        exclude: corpus.spec.exclude.clone(),
        mounts: corpus.listing.mounts.iter().take(1).cloned().map(Into::into).collect(),
        archives: corpus.spec.archives.map(Into::into),
    })
}
