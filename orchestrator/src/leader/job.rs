//! Converts leases to the job messages that workers receive.

use std::collections::BTreeMap;

use protocol::v1;
use scheduling::{
    Clearance, Command, CompactionCommand, CompactionResult, IndexResult, ListingResult, RETURNS_FORMAT, RangeView,
    ReturnedJobs, Ruleset, State, Target, Work,
};
use store::keys;
use types::{CorpusId, FileOrdinal, LeaseId, RulesetVersion, SegmentOrdinal, SessionId, Tenant};

use super::{dataset_values, identities};

/// The first log format whose readers know the new name of a finding's renamed rule. An older leader would apply the
/// policy of the former name to its alerts.
const RENAMES_FORMAT: u32 = 15;

/// Builds the message that assigns a lease's job to a worker. Returns `None` if the lease has ended.
pub(crate) fn grant(state: &State, id: LeaseId) -> Option<v1::Grant> {
    let lease = state.lease(id)?;
    let job = match &lease.work {
        Work::Scan { corpus, segment, targets } => v1::grant::Job::Scan(scan(state, *corpus, *segment, targets)?),
        Work::List { corpus } => {
            v1::grant::Job::List(v1::ListJob { corpus: Some(with_mounts(state, *corpus)?), ..Default::default() })
        }
        Work::ListRange { corpus, start, end } => v1::grant::Job::ListRange(v1::ListRangeJob {
            corpus: Some(with_mounts(state, *corpus)?),
            ranges: state.corpus(*corpus)?.discovery.ranges_in(start, end.as_deref()).map(key_range).collect(),
            confirm_only: false,
        }),
        Work::LookUp { corpus } => {
            v1::grant::Job::LookUp(v1::LookUpJob { corpus: Some(with_mounts(state, *corpus)?), ..Default::default() })
        }
        Work::Compact { .. } => v1::grant::Job::Compact(super::compaction::job(state, id)?),
        Work::Index { corpus, segment } => v1::grant::Job::Index(index(state, *corpus, *segment)?),
    };
    Some(v1::Grant {
        lease: Some(id.into()),
        attempt: lease.attempt,
        job: Some(job),
        is_live_scan: state.is_live_scan(&lease.work),
        in_live_slot: false,
    })
}

/// Returns the command that makes a job pending again without a failure. Before log format 15, it is [`release`].
pub(super) fn give_back(state: &State, lease: LeaseId, reason: &str) -> Command {
    if state.format() >= RETURNS_FORMAT {
        Command::ReturnJobs(ReturnedJobs::Lease(lease))
    } else {
        release(state, lease, reason.to_owned())
    }
}

/// Returns the commands that end the session of a worker that shuts down.
///
/// Before log format 15, its compactions and index jobs count as lost. That only delays their next attempt.
pub(super) fn give_back_all(state: &State, session: SessionId) -> Vec<Command> {
    if state.format() >= RETURNS_FORMAT {
        return vec![Command::ReturnJobs(ReturnedJobs::Session(session))];
    }
    let leases = state.session(session).into_iter().flat_map(|session| &session.leases).copied();
    let scans = leases.filter(|lease| state.lease(*lease).is_some_and(|job| matches!(job.work, Work::Scan { .. })));
    let mut commands: Vec<_> = scans.map(|lease| Command::SettleAttempt { lease, results: Vec::new() }).collect();
    commands.push(Command::EndSessions { sessions: vec![session] });
    commands
}

/// Returns the command that ends a lease without a result. For a scan, this does not count as a failed attempt. Other
/// kinds of job fail with `reason`.
pub(super) fn release(state: &State, lease: LeaseId, reason: String) -> Command {
    match state.lease(lease).map(|lease| &lease.work) {
        Some(Work::Scan { .. }) | None => Command::SettleAttempt { lease, results: Vec::new() },
        Some(Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. }) => {
            Command::SettleListing { lease, result: ListingResult::Failed { reason } }
        }
        Some(Work::Compact { .. }) => {
            Command::Compaction(CompactionCommand::Settle { lease, result: CompactionResult::Failed { reason } })
        }
        Some(Work::Index { .. }) => Command::SettleIndex { lease, result: IndexResult::Failed { reason } },
    }
}

pub(super) fn key_range(RangeView { start, end, range }: RangeView<'_>) -> v1::KeyRange {
    v1::KeyRange {
        start: start.to_vec(),
        end: end.map(<[u8]>::to_vec),
        catalog: range.catalog.map(|digest| digest.as_bytes().to_vec()).unwrap_or_default(),
        through: range.through.0,
        files: range.files.unwrap_or(0),
        skipped: Some(range.skipped.into()),
        pending: range.pending,
    }
}

/// Like [`corpus_ref`], but also includes the mount points below the corpus root.
fn with_mounts(state: &State, id: CorpusId) -> Option<v1::CorpusRef> {
    let corpus = state.corpus(id)?;
    let mut reference = corpus_ref(state, id)?;
    reference.mounts = corpus.listing.mounts.iter().cloned().map(Into::into).collect();
    Some(reference)
}

/// Returns the tenant that owns the lease's corpus, or `None` if the lease has ended.
pub(super) fn tenant_of(state: &State, lease: LeaseId) -> Option<&Tenant> {
    state.corpus(state.lease(lease)?.work.corpus()).map(|corpus| &corpus.key.tenant)
}

/// Returns the jobs that are reading the files of a corpus, each with its segment.
pub(crate) fn readers(state: &State, id: CorpusId) -> impl Iterator<Item = (LeaseId, SegmentOrdinal)> {
    state.leases().filter_map(move |(lease, it)| match it.work {
        Work::Scan { corpus, segment, .. } | Work::Index { corpus, segment } => {
            (corpus == id).then_some((lease, segment))
        }
        Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. } | Work::Compact { .. } => None,
    })
}

/// Returns whether a worker restricted to `tenant` may work on the lease. `None` means unrestricted.
pub(super) fn is_allowed_for(state: &State, lease: LeaseId, tenant: Option<&Tenant>) -> bool {
    tenant.is_none() || tenant_of(state, lease) == tenant
}

/// Returns the first `targets` whose records of archives fit in one message. The job has no result for the others, so
/// they become pending again.
fn fitting_targets<'t>(state: &State, id: CorpusId, segment: SegmentOrdinal, targets: &'t [Target]) -> &'t [Target] {
    /// A record takes about 70 bytes.
    const MAX_RECORDS: usize = 1 << 19;
    let mut records = 0;
    for (position, target) in targets.iter().enumerate() {
        let archives = state.coverage(id, target.ruleset).and_then(|coverage| coverage.archives_of(segment));
        records += archives.map_or(0, |archives| archives.listed.len());
        if records > MAX_RECORDS {
            return &targets[..position];
        }
    }
    targets
}

fn scan(state: &State, id: CorpusId, segment: SegmentOrdinal, targets: &[Target]) -> Option<v1::ScanJob> {
    let corpus = state.corpus(id)?;
    let targets = fitting_targets(state, id, segment, targets);
    let mut coverages = targets.iter().filter_map(|target| state.coverage(id, target.ruleset));
    let is_full_rescan = coverages.any(|coverage| coverage.is_in_full_rescan(segment));
    let packed = known_packed(state, id, segment);
    let with_packed = |target: v1::ScanTarget| v1::ScanTarget { packed: packed.clone(), ..target };
    Some(v1::ScanJob {
        corpus: Some(v1::CorpusRef { identity_level: identities::wanted(state, corpus).0, ..corpus_ref(state, id)? }),
        segment: Some(v1::Segment::new(segment, corpus.segment(segment)?)),
        targets: targets
            .iter()
            .map(|target| scan_target(state, id, segment, target).map(with_packed))
            .collect::<Option<_>>()?,
        gone: corpus.gone_of(segment).map(|file| file.0).collect(),
        index_format: corpus.index.format_of(segment).unwrap_or(0),
        identity_level: corpus.identities.level_of(segment).0,
        predecessors: predecessors(state, id, segment, targets),
        results_epoch: results_epoch(state, id, targets),
        may_reuse_results: !is_full_rescan,
        is_full_rescan,
        recorded_datasets: dataset_values::recorded(corpus),
    })
}

/// Returns the packed programs that any ruleset's scans found in a segment. An index may keep a new ruleset's first
/// scan from reading those files.
fn known_packed(state: &State, id: CorpusId, segment: SegmentOrdinal) -> Vec<v1::PackedFile> {
    let opens_archives = state.corpus(id).is_some_and(|corpus| corpus.spec.archives.is_some());
    let mut known = BTreeMap::<FileOrdinal, u32>::new();
    for (_, coverage) in state.coverage_of(id).filter(|(_, coverage)| coverage.opens_archives() == opens_archives) {
        for (file, programs) in coverage.packed_of(segment) {
            let most = known.entry(file).or_default();
            *most = programs.max(*most);
        }
    }
    known.into_iter().map(v1::PackedFile::from).collect()
}

fn index(state: &State, id: CorpusId, ordinal: SegmentOrdinal) -> Option<v1::IndexJob> {
    let v1::ScanJob { corpus, segment, gone, index_format, identity_level, predecessors, .. } =
        scan(state, id, ordinal, &[])?;
    let findings_keys = identities::findings_keys(state, id, ordinal);
    Some(v1::IndexJob {
        corpus,
        segment,
        gone,
        findings_keys,
        skip_content_index: false,
        identity_level,
        predecessors,
        index_format: Some(index_format),
        merge: Vec::new(),
    })
}

/// Returns a value that changes with the versions of `targets`, and whenever their results in a corpus are discarded.
///
/// A prefilter false negative is stored before results are discarded because of it. Any job that replaces those results
/// thus has a new value, for which its worker reads the false negatives again.
fn results_epoch(state: &State, id: CorpusId, targets: &[Target]) -> Vec<u8> {
    let of_target = |target: &Target| {
        let since = state.coverage(id, target.ruleset).map_or(0, |coverage| coverage.results_since().0);
        [id.0.into(), target.ruleset.0.into(), target.to.0.into(), since]
    };
    targets.iter().flat_map(of_target).flat_map(u64::to_le_bytes).collect()
}

/// Returns the records that a segment's files may have had before a repair, if there are any.
fn predecessors(state: &State, id: CorpusId, segment: SegmentOrdinal, targets: &[Target]) -> Option<v1::Predecessors> {
    let corpus = state.corpus(id)?;
    let lost = corpus.predecessors.lost_before(segment);
    let manifests = lost.iter().filter_map(|it| Some(corpus.segment(*it)?.manifest));
    let manifests = manifests.chain(corpus.predecessors.shared_manifest(segment));
    let manifests: Vec<_> = manifests.map(|digest| digest.as_bytes().to_vec()).collect();
    let mut findings_keys = Vec::new();
    for target in targets.iter().filter(|target| target.from.is_none()) {
        let (ruleset, coverage) = (state.ruleset(target.ruleset)?, state.coverage(id, target.ruleset)?);
        let objects = lost.iter().filter_map(|it| Some((*it, coverage.findings_of(*it)?)));
        findings_keys.extend(
            objects.map(|(it, found)| keys::findings(&ruleset.key, found.version, &corpus.key, it, found.lease)),
        );
    }
    (!manifests.is_empty()).then_some(v1::Predecessors { manifests, findings_keys })
}

fn scan_target(state: &State, corpus: CorpusId, segment: SegmentOrdinal, target: &Target) -> Option<v1::ScanTarget> {
    let ruleset = state.ruleset(target.ruleset)?;
    let coverage = state.coverage(corpus, target.ruleset)?;
    let prior = coverage.findings_of(segment);
    let repeated = coverage.files_to_repeat(segment, target, state.corpus(corpus)?);
    let from = target.from.and_then(|from| version_ref(ruleset, from));
    let (disabled_before, disabled) = coverage.skipped_rules(ruleset, segment, target);
    let (from, from_before_enabling) = if disabled_before.is_subset(&disabled) { (from, None) } else { (None, from) };
    let flags = state.lifecycle_flags(corpus, target.ruleset, segment);
    let mut oldest = target.from.or_else(|| coverage.findings_version(segment));
    if flags.has_endings || target.from.is_none() {
        // The scan may continue the findings of other segments.
        oldest = oldest.into_iter().chain(coverage.oldest_done_version()).min();
    }
    Some(v1::ScanTarget {
        ruleset_id: target.ruleset.0,
        ruleset: Some((&ruleset.key).into()),
        from,
        from_before_enabling,
        is_partial: disabled != ruleset.disabled_rules(target.to),
        was_partial: coverage.lacks_rules(segment),
        disabled: v1::RuleRef::entries_of(&disabled),
        disabled_before: v1::RuleRef::entries_of(&disabled_before),
        to: version_ref(ruleset, target.to),
        prior: prior.map(|object| v1::FindingsRef { version: object.version.0, lease: Some(object.lease.into()) }),
        prior_findings: prior.map_or(0, |object| object.findings),
        prior_has_gaps: coverage.rule_failures_of(segment) > 0,
        excepted: repeated.iter().map(|file| file.0).collect(),
        archives: coverage.archives_of(segment).cloned().map(Into::into),
        kept: coverage.excepted_of(segment).filter(|(file, _)| !repeated.contains(file)).map(Into::into).collect(),
        compares: flags.compares,
        has_endings: flags.has_endings,
        is_tracked: flags.is_tracked,
        is_fresh: flags.is_fresh,
        may_restore: !flags.is_fresh && state.has_tracked_losses(target.ruleset),
        follows_renames: follows_renames(state),
        earlier_versions: earlier_versions(ruleset, oldest, target.to),
        is_query: ruleset.is_query(),
        packed: Vec::new(), // the same for all targets, so the caller sets it
        values: dataset_values::request(state.corpus(corpus)?, coverage, segment, target),
    })
}

/// Returns the value of [`v1::ScanTarget::follows_renames`].
pub(crate) fn follows_renames(state: &State) -> bool {
    state.format() >= RENAMES_FORMAT
}

/// Returns the value of [`v1::ScanTarget::earlier_versions`] for results of `oldest` or a later version.
pub(crate) fn earlier_versions(
    ruleset: &Ruleset,
    oldest: Option<RulesetVersion>,
    to: RulesetVersion,
) -> Vec<v1::VersionRef> {
    let Some(oldest) = oldest else { return Vec::new() };
    ruleset.linking_versions(oldest, to).iter().filter_map(|version| version_ref(ruleset, version.number)).collect()
}

pub(crate) fn version_ref(ruleset: &Ruleset, number: RulesetVersion) -> Option<v1::VersionRef> {
    let version = ruleset.version(number)?;
    Some(v1::VersionRef { number: number.0, digest: version.digest.as_bytes().to_vec() })
}

/// Builds the description of a corpus that is sent to workers. Returns `None` if the corpus is deleted or suspended.
pub(crate) fn corpus_ref(state: &State, id: CorpusId) -> Option<v1::CorpusRef> {
    let corpus = state.corpus(id).filter(|_| !state.is_outside_prefixes(id))?;
    let approved_url = match state.clearance(id) {
        Some(Clearance::Suspended) => return None,
        Some(Clearance::Within { url }) => Some(url.as_str()),
        Some(Clearance::Curated) | None => None,
    };
    // The approved location alone cannot isolate tenants: the tenant's own curators choose it, and workers trust
    // symbolic links in its path. Only the allowed prefix isolates tenants. Send the prefix first, because older
    // workers enforce only the first boundary.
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
        index_percent: corpus.spec.index.map_or(0, |index| index.percent.into()),
        backoff: None,
        backup_urls: Vec::new(),
        is_gated: corpus.spec.is_gated(),
        created_at_ms: corpus.created_at.0,
        identity_level: 0, // only scan and index jobs write identities
        dataset_roles: v1::DatasetRoles::if_any(&corpus.spec.dataset_roles),
    })
}

#[cfg(test)]
mod tests {
    use scheduling::Priority;
    use types::{Conventions, CorpusSelection, Digest, Engine, RulesetId};

    use super::*;
    use crate::testing::fixtures::{commit, scan_segment, state_with};

    fn push(state: &mut State, number: u32) {
        let digest = Digest::of(&number.to_le_bytes());
        let command = Command::PutRuleset {
            key: state.ruleset(RulesetId(1)).unwrap().key.clone(),
            digest,
            units: vec![digest],
            corpora: CorpusSelection::All,
            source_bytes: 1,
            priority: Priority::default(),
            engine: Engine::default(),
            conventions: Conventions::default(),
            uses_known_bad: false,
            by: None,
        };
        commit(state, u64::from(number) * 100, command);
    }

    fn listed(state: &State, segment: u32, from: Option<u32>) -> Vec<u32> {
        let to = state.ruleset(RulesetId(1)).unwrap().current().number;
        let target = Target { ruleset: RulesetId(1), from: from.map(RulesetVersion), to };
        let target = scan_target(state, CorpusId(1), SegmentOrdinal(segment), &target).unwrap();
        target.earlier_versions.iter().map(|version| version.number).collect()
    }

    #[test]
    fn scan_gets_the_versions_that_earlier_findings_must_follow() {
        let mut state = state_with(&[("default", 3)]);
        assert_eq!(listed(&state, 0, None), [0; 0]);
        for (number, segment) in [(2, 0), (3, 1)] {
            push(&mut state, number);
            scan_segment(&mut state, u64::from(number) * 100 + 1, SegmentOrdinal(segment), None);
        }
        (4..=5).for_each(|number| push(&mut state, number));
        assert_eq!(listed(&state, 1, Some(3)), [3, 4]);
        assert_eq!(listed(&state, 2, None), [2, 3, 4], "a new file may continue one in any segment");

        (6..=200).for_each(|number| push(&mut state, number));
        assert_eq!(listed(&state, 0, Some(2)), [2].into_iter().chain(101..200).collect::<Vec<_>>());
    }
}
