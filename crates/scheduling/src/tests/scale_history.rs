//! Generates the commands of key ranges, look-ups, merges and content indexes for random histories.

use std::collections::BTreeSet;

use testkit::Rng;
use types::{
    CorpusId, CorpusSpec, Digest, EventSource, IndexSpec, LeaseId, Mount, SegmentDescriptor, SegmentOrdinal, Skipped,
    Timestamp,
};

use crate::{
    BucketReads, Command, CompactionCommand, CompactionResult, Corpus, Grant, IndexReport, IndexResult, ListedRange,
    ListingResult, MergeTarget, MergedResult, NewRange, ScanDone, State, ValuesObject, Work,
};

/// Adds random settings of log format 11 to most specs. A few are invalid.
pub(super) fn with_scale_settings(spec: CorpusSpec, rng: &mut Rng) -> CorpusSpec {
    if rng.one_in(4) {
        return spec;
    }
    let queue = EventSource::Sqs { queue_url: "https://sqs.test/1/queue".to_owned() };
    let events = if rng.one_in(40) { queue } else { rng.pick(&[EventSource::Webhook, EventSource::Inotify]) };
    let percent = if rng.one_in(40) { 9 } else { rng.pick(&[2, 4]) };
    CorpusSpec {
        exclude: vec!["*.tmp".to_owned(); rng.index(2)],
        adaptive_listing: rng.one_in(3),
        events: rng.one_in(2).then_some(events),
        index: rng.one_in(2).then_some(IndexSpec { percent }),
        no_compaction: rng.one_in(10),
        ..spec
    }
}

/// Adds bucket reads or a report about the content index to some results. The report is occasionally inconsistent.
pub(super) fn report_index(done: &mut ScanDone, files: u32, rng: &mut Rng) {
    let clean = files.saturating_sub(done.matched).saturating_sub(u32::try_from(done.excepted.len()).unwrap());
    if rng.one_in(3) {
        done.index_excluded = if rng.one_in(15) { clean + 1 } else { rng.below_u32(clean + 1) };
    }
    let choice = rng.below_u32(12);
    if choice == 2 {
        done.bucket_reads = BucketReads { requests: files.into(), bytes: done.scanned_bytes };
    }
    done.index = match choice {
        0 => Some(IndexReport::Lost),
        1 => Some(IndexReport::Written { format: rng.below_u32(3) }),
        _ => None,
    };
}

/// Grants a job without asking the planner, so that it may conflict with running ones. Prefers merges, which the planner
/// rarely chooses in a short history.
pub(super) fn grant_job(state: &State, rng: &mut Rng) -> Option<Command> {
    let session = rng.try_pick(&state.sessions().map(|(id, _)| id).collect::<Vec<_>>())?;
    let corpora: Vec<_> = state.corpora().collect();
    let merges = (0..12).filter_map(|_| {
        let (id, corpus) = rng.try_pick(&corpora)?;
        let sources = some_segments(corpus, rng);
        let is_valid = !corpus.has_exclusive_job() && state.check_merge_grant(id, &sources).is_ok();
        is_valid.then_some(Work::Compact { corpus: id, sources })
    });
    let work = match merges.last().filter(|_| !rng.one_in(8)) {
        Some(merge) => merge,
        None => rng.try_pick(&corpora).map(|(id, corpus)| any_job(id, corpus, rng))?,
    };
    Some(Command::GrantLeases { grants: vec![Grant { session, work }] })
}

fn any_job(id: CorpusId, stored: &Corpus, rng: &mut Rng) -> Work {
    let corpus = if rng.one_in(30) { CorpusId(u32::MAX) } else { id };
    let segment = SegmentOrdinal(rng.below_u32(stored.next_ordinal().0 + 1));
    match rng.below_u32(8) {
        0 => Work::Compact { corpus, sources: some_segments(stored, rng) },
        1 => Work::Compact { corpus, sources: vec![segment, SegmentOrdinal(rng.below_u32(8))] },
        2 => Work::Index { corpus, segment },
        3 => Work::LookUp { corpus },
        4..7 if stored.discovery.has_ranges() => {
            let starts: Vec<_> = stored.discovery.ranges().map(|it| it.start.to_vec()).chain([key(rng)]).collect();
            Work::ListRange { corpus, start: rng.pick(&starts), end: rng.one_in(2).then(|| rng.pick(&starts)) }
        }
        _ => Work::List { corpus },
    }
}

/// Picks up to 3 live segments, in ascending order.
fn some_segments(corpus: &Corpus, rng: &mut Rng) -> Vec<SegmentOrdinal> {
    let live: Vec<_> = corpus.segments().map(|(ordinal, _)| ordinal).collect();
    let picked: BTreeSet<_> = (0..=rng.below_u32(3)).filter_map(|_| rng.try_pick(&live)).collect();
    picked.into_iter().collect()
}

/// Ends a merge or an index job. Occasionally uses the lease of another kind of job.
pub(super) fn settle_job(state: &State, rng: &mut Rng) -> Option<Command> {
    let is_any = rng.one_in(20);
    let live = state.leases().filter(|(_, it)| is_any || matches!(it.work, Work::Compact { .. } | Work::Index { .. }));
    let (lease, job) = rng.try_pick(&live.collect::<Vec<_>>())?;
    let reason = "x".repeat(rng.pick(&[1, 600]));
    if matches!(job.work, Work::Index { .. }) != (is_any && rng.one_in(2)) {
        let done = IndexResult::Done { format: rng.pick(&[0, 1, 1, 1, 1, 2]), identity_level: None };
        return Some(Command::SettleIndex {
            lease,
            result: if rng.one_in(4) { IndexResult::Failed { reason } } else { done },
        });
    }
    let result =
        merge_result(state, lease, rng).filter(|_| !rng.one_in(8)).unwrap_or(CompactionResult::Failed { reason });
    Some(Command::Compaction(CompactionCommand::Settle { lease, result }))
}

/// Returns a worker's report on a merge. It is occasionally wrong.
fn merge_result(state: &State, lease: LeaseId, rng: &mut Rng) -> Option<CompactionResult> {
    let job = state.compaction_job(lease)?;
    let omitted: u32 = job.sources.iter().map(|it| u32::try_from(it.omit.len()).unwrap()).sum();
    let bytes = job.sources.iter().map(|it| it.segment.bytes).fold(0, u64::saturating_add);
    let mut segment = SegmentDescriptor {
        manifest: Digest::of(lease.to_string().as_bytes()),
        files: job.sources.iter().map(|it| it.segment.files).sum::<u32>() - omitted,
        bytes: if omitted > 0 { bytes / 2 } else { bytes },
    };
    let mut results: Vec<_> = job.targets.iter().map(|it| merged_result(state, job.corpus, it, omitted, rng)).collect();
    match rng.below_u32(50) {
        0 => segment.files += 1,
        1 => segment.bytes ^= 1,
        2 => segment.manifest = job.sources[0].segment.manifest,
        3 => results.reverse(),
        4 => drop(results.pop()),
        5 => results.iter_mut().for_each(|result| result.findings += 1),
        6 => results.iter_mut().for_each(|result| result.rule_failures += 1),
        _ => {}
    }
    Some(CompactionResult::Done { segment, results, index_format: job.index_format.unwrap_or(0), identity_level: None })
}

fn merged_result(state: &State, corpus: CorpusId, target: &MergeTarget, omitted: u32, rng: &mut Rng) -> MergedResult {
    let coverage = state.coverage(corpus, target.ruleset).unwrap();
    let found = || target.inputs.iter().filter_map(|input| input.findings);
    let matched: u32 = found().map(|object| object.files).sum();
    let failures: u64 = target.inputs.iter().map(|input| coverage.rule_failures_of(input.segment)).sum();
    let removed = matched.min(if rng.one_in(3) { rng.below_u32(omitted + 1) } else { omitted });
    let findings = found().map(|object| object.findings).sum::<u32>() - removed;
    let rule_failures = failures.saturating_sub(omitted.into());
    let objects = [ValuesObject::Written, ValuesObject::Written, ValuesObject::Empty, ValuesObject::Unrecorded];
    let values = if target.values.is_empty() { ValuesObject::Unrecorded } else { rng.pick(&objects) };
    MergedResult { ruleset: target.ruleset, matched: matched - removed, findings, rule_failures, values }
}

/// Returns a command that expires gone files, or occasionally one that requests a listing.
pub(super) fn expire(state: &State, now: Timestamp, rng: &mut Rng) -> Option<Command> {
    let corpus = CorpusId(1 + rng.below_u32(4));
    match rng.below_u32(16) {
        0 if corpus.0.is_multiple_of(2) => Some(Command::EnableRecovery),
        0 | 1 => Some(Command::Relist { corpus }),
        2 => {
            Some(Command::Compaction(CompactionCommand::Expire { corpora: vec![corpus], before: Timestamp(u64::MAX) }))
        }
        _ => state.next_expiry_command(now, rng.pick(&[0, 0, 0, 5_000])),
    }
}

/// Returns the result of a split, a range listing or a look-up. A few are invalid or do not suit the job.
pub(super) fn discovery_result(work: &Work, rng: &mut Rng) -> ListingResult {
    let (start, end) = match work {
        _ if rng.one_in(40) => (&[][..], None),
        Work::ListRange { start, end, .. } if !rng.one_in(40) => (start.as_slice(), end.as_deref()),
        Work::LookUp { .. } => return ListingResult::LookedUp,
        _ if rng.one_in(10) => return ListingResult::Split { boundaries: vec![key(rng), key(rng)] },
        _ => return ListingResult::Split { boundaries: keys_within(&[], None, rng) },
    };
    let mut starts = [vec![start.to_vec()], keys_within(start, end, rng)].concat();
    if rng.one_in(20) {
        starts.push(key(rng));
    }
    let ranges = starts.into_iter().map(|start| NewRange { start, listed: (!rng.one_in(5)).then(|| listed(rng)) });
    let ranges = ranges.collect();
    let mount = |key| Mount { key, inode: 2, created_ns: None };
    ListingResult::Ranges { ranges, mounts: [Vec::new(), key(rng)].into_iter().take(rng.index(3)).map(mount).collect() }
}

fn listed(rng: &mut Rng) -> ListedRange {
    let files = rng.below(4);
    let catalog = (files > 0 && !rng.one_in(30)).then(|| Digest::of(&[rng.byte()]));
    ListedRange { catalog, files, skipped: Skipped { special: rng.below(3), ..Skipped::default() } }
}

/// Picks a few ascending keys that lie strictly between `start` and `end`.
fn keys_within(start: &[u8], end: Option<&[u8]>, rng: &mut Rng) -> Vec<Vec<u8>> {
    let keys: BTreeSet<_> = (0..rng.below_u32(3)).map(|_| key(rng)).collect();
    keys.into_iter().filter(|key| start < key.as_slice() && end.is_none_or(|end| key.as_slice() < end)).collect()
}

fn key(rng: &mut Rng) -> Vec<u8> {
    rng.pick(&["a", "a.", "a/", "a/b", "b", "m", "z"]).into()
}
