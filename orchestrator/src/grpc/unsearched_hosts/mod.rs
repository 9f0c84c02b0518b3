//! Names the hosts and files that a report, a look-up, a search or the hunts did not cover.
//!
//! [`State::unsearched_files`] finds the files, and [`scheduling::EvidenceGroup::is_unsearched`] decides. This module
//! reads the paths and sizes for that from the manifests.

mod part;
mod tally;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use protocol::v1::{self, CoverageGapKind as Kind};
use scheduling::{Corpus, State};
use store::Store;
use tokio::time::{Instant, timeout_at};
use types::{CorpusId, RulesetId, SegmentOrdinal};

use self::{
    part::{ENTRY_BYTES, Part, Summary},
    tally::Tally,
};
use crate::{
    leader::job,
    node::Node,
    records::{Record, Subject},
};

/// Maximum number of a corpus's manifests that are read for unsearched files, and again for their neighbors.
const MAX_MANIFESTS: usize = 256;
/// Maximum number of hosts whose skipped contents a list of hosts has.
const MAX_LISTED_HOSTS: usize = 10_000;
const CONCURRENT_READS: usize = 32;
/// Timeout for a set of manifests. The files of the remaining ones are counted without names.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Time to wait for the record to find new uploads of deleted files. Their hosts stay unsearched until then.
const UPDATE_WAIT: Duration = Duration::from_secs(2);

/// Adds the unsearched hosts, their gaps and the progress of running scans to a report's status.
pub(super) async fn add(
    node: &Node,
    state: &State,
    ruleset: RulesetId,
    corpora: &[CorpusId],
    response: &mut v1::GetReportResponse,
) {
    response.scanning_bytes = node.metrics.sessions.progress.bytes_of(state, ruleset, corpora);
    let Some(subject) = Subject::new(state, ruleset) else { return };
    // Reading the record first keeps it in memory, so that the update does not depend on what was evicted.
    let mut record = read_record(node, subject).await;
    if !response.searching && node.records.cached(subject).is_some_and(|record| record.may_lack_replacements(subject)) {
        node.records.request(&node.jobs, ruleset);
        _ = timeout_at(Instant::now() + UPDATE_WAIT, node.records.wait_for(&[ruleset])).await;
        record = read_record(node, subject).await;
    }
    let record = record.unwrap_or_else(|| {
        response.gaps.get_or_insert_default().add(v1::CoverageGap::new(Kind::Unfinished, "", 0));
        Arc::default()
    });
    for corpus in corpora.iter().filter_map(|id| state.corpus(*id)) {
        add_archives_off(response, corpus);
    }
    response.recorded_hits = record.is_settled.then(|| record.hit_count());
    Box::pin(add_hosts(&node.storage.store, state, (Some(ruleset), &*record), corpora, response)).await;
}

/// Adds an open gap for a corpus of hosts that opens no archives, because a collection is often a single archive.
fn add_archives_off(response: &mut v1::GetReportResponse, corpus: &Corpus) {
    let present = corpus.files.saturating_sub(corpus.gone_files);
    if corpus.spec.host_pattern.is_none() || corpus.spec.archives.is_some() || present == 0 {
        return;
    }
    let name = corpus.key.name.as_str();
    let coverage = response.gaps.get_or_insert_default();
    coverage.gaps.retain(|gap| gap.kind() != Kind::ArchivesOff || gap.corpus != name);
    coverage.add(v1::CoverageGap { permanent: false, ..v1::CoverageGap::new(Kind::ArchivesOff, name, present) });
}

/// Returns a report's record, or `None` if it cannot be read in time.
async fn read_record(node: &Node, subject: Subject<'_>) -> Option<Arc<Record>> {
    let record = timeout_at(Instant::now() + READ_TIMEOUT, Box::pin(node.records.get(subject))).await;
    record.ok().and_then(Result::ok)
}

/// Returns what the active hunts have skipped in `corpora`, for a look-up or a search.
pub(super) async fn skipped(store: &Store, state: &State, corpora: &[CorpusId]) -> Option<v1::SkippedEvidence> {
    let mut response = v1::GetReportResponse::default();
    Box::pin(add_hosts(store, state, (None, &Record::default()), corpora, &mut response)).await;
    response.gaps?.skipped
}

/// Returns what the active hunts have skipped of each host in `corpora`, or of the host `only`.
pub(super) async fn skipped_by_host(
    store: &Store,
    state: &State,
    corpora: &[CorpusId],
    only: Option<&[u8]>,
) -> Vec<v1::HostSkipped> {
    let record = Record::default();
    let mut unused = v1::GetReportResponse::default();
    let tallies = Box::pin(weigh_corpora(store, state, (None, &record), corpora, &mut unused)).await;
    tallies.into_iter().flat_map(|tally| tally.into_hosts(only)).take(MAX_LISTED_HOSTS).collect()
}

async fn add_hosts(
    store: &Store,
    state: &State,
    search: (Option<RulesetId>, &Record),
    corpora: &[CorpusId],
    response: &mut v1::GetReportResponse,
) {
    let tallies = Box::pin(weigh_corpora(store, state, search, corpora, response)).await;
    tally::finish(tallies, response);
}

/// Weighs the groups of each corpus. Adds the gaps for the containers' own bytes to `response`.
async fn weigh_corpora<'s>(
    store: &Store,
    state: &'s State,
    (report, record): (Option<RulesetId>, &Record),
    corpora: &[CorpusId],
    response: &mut v1::GetReportResponse,
) -> Vec<Tally<'s>> {
    let mut tallies = Vec::new();
    for id in corpora {
        let Some(corpus) = state.corpus(*id) else { continue };
        let found = state.unsearched_files(*id, report);
        let containers = found.containers.len() as u64;
        add_gap(response, v1::CoverageGap::new(Kind::ContainerBytes, corpus.key.name.as_str(), containers));
        let is_suspended = job::corpus_ref(state, *id).is_none();
        let mut later = BTreeSet::<SegmentOrdinal>::new();
        if let (Some(report), Some(_)) = (report, &corpus.spec.host_pattern) {
            later.extend(state.later_segments(*id, report).into_iter().map(SegmentOrdinal));
        }
        let mut files = found.files;
        for ordinal in &later {
            files.entry(*ordinal).or_default();
        }
        let mut parts = Vec::new();
        for (ordinal, files) in files {
            let Some(&segment) = corpus.segment(ordinal) else { continue };
            parts.push(Part { corpus, ordinal, segment, files, is_later: later.contains(&ordinal), is_suspended });
        }
        let mut tally = Box::pin(weigh(store, corpus, parts, record)).await;
        if !is_suspended {
            for (key, file) in record.part(corpus).into_iter().flat_map(|part| &part.unopened.files) {
                tally.add_deleted(key, v1::SkippedFile { causes: file.causes.clone(), ..Default::default() });
            }
        }
        tallies.push(tally);
    }
    tallies
}

/// Weighs the unsearched files in `parts` against the other files of their groups.
///
/// Files in manifests that are not read do not count as searched, so a limit can only make the answer unknown.
async fn weigh<'s>(store: &Store, corpus: &'s Corpus, mut parts: Vec<Part<'s>>, record: &Record) -> Tally<'s> {
    if parts.is_empty() {
        return Tally::new(corpus, 0);
    }
    let sizes = corpus.live().into_iter().filter_map(|ordinal| Some(corpus.segment(SegmentOrdinal(ordinal))?.bytes));
    let mut tally = Tally::new(corpus, sizes.fold(0, u64::saturating_add));
    parts.sort_by_cached_key(|part| (part.is_later, Reverse(part.known_skipped())));
    let summaries = read(store, &parts[..parts.len().min(MAX_MANIFESTS)]).await;
    for (index, part) in parts.iter().enumerate() {
        tally.add_skipped(part, summaries.get(index).and_then(Option::as_deref), record);
    }
    for (part, summary) in parts.iter().zip(summaries) {
        if !part.is_later
            && let Some(summary) = summary
        {
            tally.add_searched(&summary);
        }
    }
    if tally.has_unsearched() {
        let others = neighbors(corpus, &parts);
        for summary in read(store, &others).await.into_iter().flatten() {
            tally.add_searched(&summary);
        }
    }
    tally
}

/// Returns the fully searched segments that are closest to `parts`. A listing puts a host's files next to each other.
fn neighbors<'s>(corpus: &'s Corpus, parts: &[Part<'_>]) -> Vec<Part<'s>> {
    let known: BTreeSet<u32> = parts.iter().map(|part| part.ordinal.0).collect();
    let mut others: Vec<u32> = corpus.live().into_iter().filter(|ordinal| !known.contains(ordinal)).collect();
    others.sort_by_cached_key(|ordinal| {
        let nearest = known.range(..*ordinal).next_back().into_iter().chain(known.range(*ordinal..).next());
        nearest.map(|other| other.abs_diff(*ordinal)).min()
    });
    let others = others.into_iter().take(MAX_MANIFESTS).map(SegmentOrdinal).filter_map(|ordinal| {
        let segment = *corpus.segment(ordinal)?;
        Some(Part { corpus, ordinal, segment, files: BTreeMap::new(), is_later: false, is_suspended: false })
    });
    others.collect()
}

async fn read(store: &Store, parts: &[Part<'_>]) -> Vec<Option<Arc<Summary>>> {
    // The answer must not depend on the load, so this is not refused, and the timeout starts after the wait.
    let account = service::budget::Account::current().without_refusals();
    let _memory = account.charge(memory_for(parts)).await;
    let deadline = Instant::now() + READ_TIMEOUT;
    let mut summaries = Vec::new();
    for batch in parts.chunks(CONCURRENT_READS) {
        let reads: Vec<_> = batch.iter().map(|part| part.summary(store, deadline)).collect();
        summaries.extend(join_all(reads).await);
    }
    summaries
}

/// Estimates the memory for the entries of all `parts`, and for the largest batch of manifests.
fn memory_for(parts: &[Part<'_>]) -> usize {
    let files: usize = parts.iter().map(|part| part.files.len()).sum();
    let batches = parts.chunks(CONCURRENT_READS).map(|batch| batch.iter().map(Part::download_bytes).sum::<usize>());
    3 * ENTRY_BYTES * files + batches.max().unwrap_or(0)
}

fn add_gap(response: &mut v1::GetReportResponse, gap: v1::CoverageGap) {
    if gap.count > 0 {
        response.gaps.get_or_insert_default().add(gap);
    }
}

#[cfg(test)]
mod tests {
    use corpus::{FileEntry, Manifest};
    use scheduling::{AttemptResult, Command, Grant, ScanDone, SegmentGrant, Work};
    use testbucket::Bucket;
    use types::{
        ArchiveLimits, ArchiveProblem, CorpusSpec, Digest, Exception, FileOrdinal, LeaseId, ListedArchive,
        SegmentArchives, SegmentDescriptor, UnpackSettings, Unpacker,
    };

    use super::*;
    use crate::testing::fixtures::{SESSION, commit, state_with};

    const CORPUS: CorpusId = CorpusId(1);
    /// The key and the archive problem of each file. Those without a problem are too large, and file 0 is gone.
    const FILES: [(&str, Option<ArchiveProblem>); 6] = [
        ("a/gone.zip", None),
        ("b/complete.zip", Some(ArchiveProblem::ContainerBytes)),
        ("c/damaged.zip", Some(ArchiveProblem::Damaged)),
        ("d/damaged.zip", Some(ArchiveProblem::Damaged)),
        ("d/large.zip", None),
        ("no-host.zip", None),
    ];

    fn result() -> ScanDone {
        let unpacker = Unpacker { formats_version: 1, passwords_id: 0 };
        let settings = UnpackSettings { limits: ArchiveLimits::DEFAULT, max_member_bytes: 1, unpacker };
        let (mut archives, mut excepted) = (SegmentArchives::default(), Vec::new());
        for (file, (_, problem)) in (0..).map(FileOrdinal).zip(FILES) {
            excepted.push((file, problem.map_or(Exception::TooLarge, ArchiveProblem::exception)));
            if let Some(problem) = problem {
                let (problems, detail) = ([problem].into(), String::new());
                archives.listed.insert(
                    file,
                    ListedArchive { members: 9, expanded_bytes: 90, problems, detail, settings, evidence: None },
                );
            }
        }
        ScanDone { excepted, archives: Some(archives), ..ScanDone::default() }
    }

    fn scanned(manifest: &Manifest) -> State {
        let mut state = state_with(&[("red", 0)]);
        let stored = state.corpus(CORPUS).unwrap().clone();
        let (host_pattern, archives) = (Some("{host}/".parse().unwrap()), Some(ArchiveLimits::DEFAULT));
        let (lease, segment) = (|index| LeaseId { index, slot: 0 }, SegmentOrdinal(0));
        let scan = SegmentGrant { session: SESSION, corpus: CORPUS, segment, rulesets: vec![RulesetId(1)] };
        let commands = [
            Command::PutCorpus { key: stored.key, spec: CorpusSpec { host_pattern, archives, ..stored.spec } },
            Command::GrantLeases { grants: vec![Grant { session: SESSION, work: Work::List { corpus: CORPUS } }] },
            Command::AppendSegments { lease: lease(101), segments: vec![manifest.descriptor()], gone: Vec::new() },
            Command::GrantSegments { grants: vec![scan] },
            Command::SettleCompact { lease: lease(103), outcome: AttemptResult::Done(result()), others: Vec::new() },
            Command::AppendSegments {
                lease: lease(101),
                segments: Vec::new(),
                gone: vec![(segment, vec![FileOrdinal(0)])],
            },
        ];
        for (index, command) in (100..).zip(commands) {
            commit(&mut state, index, command);
        }
        state
    }

    async fn describe(store: &Store, state: &State) -> Vec<String> {
        let mut response = v1::GetReportResponse::default();
        add_hosts(store, state, (Some(RulesetId(1)), &Record::default()), &[CORPUS], &mut response).await;
        let gap = |it: &v1::CoverageGap| format!("{} {} [{}] {}", it.kind().name(), it.count, it.detail, it.permanent);
        let host = |it: &v1::UnsearchedHost| format!("{} {} {}", it.path.escape_ascii(), it.causes[0], it.partly);
        let mut lines: Vec<_> = response.gaps.unwrap().gaps.iter().map(gap).collect();
        lines.extend(response.unsearched_hosts.iter().map(host));
        lines.push(format!("unnamed {}", response.unnamed_files));
        lines
    }

    #[tokio::test]
    async fn unopened_hosts_are_an_open_gap_even_without_their_manifest() {
        let files = FILES.map(|(key, _)| FileEntry { key: key.into(), size: 100, etag: String::new() });
        let manifest = Manifest { files: files.into(), discriminator: 0 };
        let (state, store) = (scanned(&manifest), Bucket::in_memory().store());
        let containers = "container_bytes 1 [] true";
        assert_eq!(describe(&store, &state).await, [containers, "unopened_hosts 2 [] false", "unnamed 4"]);

        let (digest, bytes) = manifest.encode();
        store.put(&store::keys::manifest(&digest), bytes).await.unwrap();
        let named = [
            containers,
            "unopened_hosts 2 [d] false",
            "/red/d/large.zip too_large false",
            "/red/c/damaged.zip damaged true",
            "unnamed 0",
        ];
        assert_eq!(describe(&store, &state).await, named);
        assert_eq!(describe(&Bucket::in_memory().store(), &state).await, named, "the entries are cached");

        let skipped = skipped(&store, &state, &[CORPUS]).await.unwrap();
        assert_eq!((skipped.files, skipped.bytes, skipped.is_decisive), (4, 220, true));
        assert_eq!(Vec::from_iter(skipped.largest.iter().map(|file| file.bytes)), [100, 100, 10, 10]);

        let hosts = skipped_by_host(&store, &state, &[CORPUS], None).await;
        let decisions = hosts.iter().map(|host| (host.host[0], host.skipped.as_ref().unwrap().is_decisive));
        assert_eq!(Vec::from_iter(decisions), [(b'c', false), (b'd', true)]);
    }

    #[test]
    fn charge_covers_the_largest_batch_of_manifests() {
        let files = FILES.map(|(key, _)| FileEntry { key: key.into(), size: 100, etag: String::new() });
        let state = scanned(&Manifest { files: files.into(), discriminator: 0 });
        let part = |_: usize| Part {
            corpus: state.corpus(CORPUS).unwrap(),
            ordinal: SegmentOrdinal(0),
            segment: SegmentDescriptor { manifest: Digest::of(b"never cached"), files: 4_096, bytes: 0 },
            files: BTreeMap::new(),
            is_later: false,
            is_suspended: false,
        };
        let parts: Vec<_> = (0..=CONCURRENT_READS).map(part).collect();
        assert_eq!(memory_for(&parts[..1]), 256 << 10);
        assert_eq!(memory_for(&parts), 8 << 20);
    }
}
