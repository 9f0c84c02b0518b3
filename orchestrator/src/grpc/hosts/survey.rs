//! Counts the existing files of each host by whether they were scanned.
//!
//! The outcomes come from one snapshot of the state, and the keys from manifests. For a single host, the catalogs of a
//! large corpus rule out the segments of the others.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use corpus::Manifest;
use futures::{
    Stream,
    future::{try_join, try_join_all},
    stream,
};
use protocol::v1::{self, CoverageGapKind};
use scheduling::{Corpus, Coverage, Ruleset, RulesetState, State};
use store::{Store, keys};
use tonic::Status;
use types::{ArchiveProblem, Cause, CorpusId, Digest, FileOrdinal, HostPattern, SegmentOrdinal, Tenant};
use verdicts::{ReadError, files_with_failed_rules, has_enabled_rules};

use super::{
    cache::{Cache, ENTRY_BYTES, SegmentHosts},
    catalogs::Catalogs,
};
use crate::{
    cell::path_of,
    grpc::{findings::with_timeout, unsearched_hosts::skipped_by_host, verdicts::unavailable},
    leader::job,
};

/// Number of segments in one message. Their manifests are read concurrently.
const BATCH_SEGMENTS: usize = 32;
const DEFAULT_UNSCANNED_FILES: usize = 100;
/// The largest page of the HTTP API, and one file that shows whether there is another page.
const MAX_UNSCANNED_FILES: usize = 1001;

/// One call of `Search/ListHosts`.
pub(in crate::grpc) struct Survey {
    store: Store,
    cache: Arc<Cache>,
    state: State,
    /// The only host to count.
    host: Option<Vec<u8>>,
    corpora: Vec<v1::HostCorpus>,
    skipped: Vec<v1::HostSkipped>,
    /// The corpora that have a pattern and are left to count.
    remaining: VecDeque<CorpusId>,
    current: Option<Part>,
    /// Number of unscanned files that later messages may name.
    unscanned_left: usize,
    /// The position after which unscanned files are named.
    unscanned_after: Option<(CorpusId, SegmentOrdinal, FileOrdinal)>,
}

/// The corpus that is being counted.
struct Part {
    id: CorpusId,
    corpus: Arc<Corpus>,
    pattern: HostPattern,
    /// The segments that are left, ascending.
    segments: VecDeque<u32>,
    /// The segments that wait for a ruleset.
    pending: BTreeSet<u32>,
    /// The segments that the search of some report ended without reaching.
    later: BTreeSet<u32>,
    /// Whether any of the corpus's rulesets has a rule that is neither disabled nor private.
    has_rules: bool,
}

/// The files of a segment that some ruleset did not scan in full.
#[derive(Default)]
struct Problems {
    files: BTreeMap<FileOrdinal, BTreeSet<Cause>>,
    /// Whether a list of rule failures is lost, so that any file may have one.
    has_lost_list: bool,
}

impl Survey {
    pub(in crate::grpc) fn new(store: Store, cache: Arc<Cache>, state: State, tenant: &Tenant, host: Vec<u8>) -> Self {
        let (mut corpora, mut remaining) = (Vec::new(), VecDeque::new());
        for (id, corpus) in state.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant) {
            let has_pattern = corpus.spec.host_pattern.is_some();
            remaining.extend(has_pattern.then_some(id));
            corpora.push(v1::HostCorpus {
                name: corpus.key.name.to_string(),
                has_pattern,
                is_hunted: !hunts(&state, id, corpus).is_empty(),
                next_ordinal: corpus.next_ordinal().0,
            });
        }
        // A removed corpus has no files to count, but its kept findings have hosts.
        for (name, _) in state.kept_host_patterns(tenant) {
            corpora.push(v1::HostCorpus { name: name.to_string(), has_pattern: true, ..Default::default() });
        }
        let unscanned_left = if host.is_empty() { 0 } else { DEFAULT_UNSCANNED_FILES };
        let host = (!host.is_empty()).then_some(host);
        Self {
            store,
            cache,
            state,
            host,
            corpora,
            skipped: Vec::new(),
            remaining,
            current: None,
            unscanned_left,
            unscanned_after: None,
        }
    }

    /// Selects the unscanned files to name, as the fields of [`v1::ListHostsRequest`] do.
    pub(in crate::grpc) fn with_unscanned_page(mut self, limit: u32, after: Option<v1::HostFilePosition>) -> Self {
        if self.host.is_some() && limit > 0 {
            self.unscanned_left = MAX_UNSCANNED_FILES.min(limit as usize);
        }
        self.unscanned_after =
            after.map(|last| (CorpusId(last.corpus_id), SegmentOrdinal(last.segment), FileOrdinal(last.file)));
        self
    }

    /// Adds the skipped contents of the hosts to the answer, weighed as for a report.
    pub(in crate::grpc) async fn weigh_skipped(&mut self) {
        let corpora: Vec<CorpusId> = self.remaining.iter().copied().collect();
        self.skipped = skipped_by_host(&self.store, &self.state, &corpora, self.host.as_deref()).await;
    }

    /// Returns the state, and the corpora in it that have a host pattern.
    pub(in crate::grpc) fn scope(&self) -> (&State, Vec<CorpusId>) {
        (&self.state, self.remaining.iter().copied().collect())
    }

    /// Streams the answer. `gaps` are those in the listings of the corpora.
    pub(in crate::grpc) fn into_stream(
        mut self,
        gaps: v1::AnswerCoverage,
    ) -> impl Stream<Item = Result<v1::ListHostsResponse, Status>> + Send {
        let corpora = std::mem::take(&mut self.corpora);
        let skipped = std::mem::take(&mut self.skipped);
        let first = v1::ListHostsResponse { corpora, skipped, gaps: Some(gaps), ..Default::default() };
        stream::try_unfold(Some((self, Some(first))), |rest| async move {
            let Some((mut survey, first)) = rest else { return Ok(None) };
            let message = match first {
                Some(first) => first,
                None => Box::pin(survey.next_message()).await?,
            };
            let rest = (!message.is_last).then_some((survey, None));
            Ok::<_, Status>(Some((message, rest)))
        })
    }

    async fn next_message(&mut self) -> Result<v1::ListHostsResponse, Status> {
        let mut message = v1::ListHostsResponse::default();
        let Some(mut part) = self.current.take().filter(|part| !part.segments.is_empty()) else {
            match self.remaining.pop_front() {
                Some(id) => {
                    let has_rules = self.has_rules(id).await.map_err(unavailable)?;
                    self.current = self.start(id, has_rules).await;
                }
                None => message.is_last = true,
            }
            return Ok(message);
        };
        let batch: Vec<_> =
            part.segments.drain(..BATCH_SEGMENTS.min(part.segments.len())).map(SegmentOrdinal).collect();
        let reads: Vec<_> =
            batch.iter().map(|it| try_join(self.hosts_of(&part, *it), self.problems_of(&part, *it))).collect();
        let hosts = try_join_all(reads).await?;
        for (segment, (hosts, problems)) in batch.into_iter().zip(hosts) {
            match hosts {
                Ok(hosts) => {
                    let unscanned = self.count(&part, segment, &hosts, &problems, &mut message.counts);
                    self.name_unscanned(&part, segment, unscanned, &mut message.unscanned).await?;
                }
                Err(reason) => {
                    let files = part.corpus.segment(segment).map_or(0, |it| it.files.into());
                    let gap = v1::CoverageGap::new(CoverageGapKind::NotSearched, part.corpus.key.name.as_str(), files);
                    message.gaps.get_or_insert_default().add(gap.with_detail(&reason));
                }
            }
        }
        self.current = Some(part);
        Ok(message)
    }

    async fn has_rules(&self, id: CorpusId) -> Result<bool, ReadError> {
        let Some(corpus) = self.state.corpus(id) else { return Ok(false) };
        let rulesets: Vec<_> = self.state.rulesets().filter(|(_, ruleset)| applies_to(ruleset, corpus)).collect();
        for (_, ruleset) in rulesets {
            let (version, now) = (ruleset.current(), self.state.disabled_rules(&ruleset.key));
            // A paused ruleset gets no new version when its overrides change.
            if has_enabled_rules(&self.store, version, ruleset.disabled_rules(version.number)).await?
                && has_enabled_rules(&self.store, version, now).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn problems_of(&self, part: &Part, segment: SegmentOrdinal) -> Result<Problems, Status> {
        let mut problems = Problems::default();
        for (ruleset, hunt) in hunts(&self.state, part.id, &part.corpus) {
            if hunt.done_version(segment) != Some(ruleset.current().number) {
                continue;
            }
            for (file, cause) in hunt.causes_of(segment) {
                if cause != Cause::TooLarge || !is_opened_container(hunt, segment, file) {
                    problems.files.entry(file).or_default().insert(cause);
                }
            }
            let failed = self.failed_files(&part.corpus, ruleset, hunt, segment).await.map_err(unavailable)?;
            problems.has_lost_list |= failed.is_none();
            for file in failed.into_iter().flatten() {
                problems.files.entry(FileOrdinal(file)).or_insert_with(|| [Cause::Failed].into());
            }
        }
        Ok(problems)
    }

    /// Returns the files of a segment on which a rule failed, or `None` if their list is lost.
    async fn failed_files(
        &self,
        corpus: &Corpus,
        ruleset: &Ruleset,
        hunt: &Coverage,
        segment: SegmentOrdinal,
    ) -> Result<Option<Vec<u32>>, ReadError> {
        let Some(object) = hunt.findings_of(segment).filter(|_| hunt.rule_failures_of(segment) > 0) else {
            return Ok(Some(Vec::new()));
        };
        let list = keys::rule_failures(&ruleset.key, object.version, &corpus.key, segment, object.lease);
        let key = Digest::of(list.as_bytes());
        if let Some(files) = self.cache.failures.get(key) {
            return Ok(Some(files));
        }
        let files = files_with_failed_rules(&self.store, &ruleset.key, &corpus.key, hunt, segment).await?;
        Ok(files.map(|files| {
            let bytes = ENTRY_BYTES + size_of_val(files.as_slice());
            self.cache.failures.get_or_insert(key, files, bytes)
        }))
    }

    /// Selects the segments of a corpus. Returns `None` if it is suspended, which the gaps of its listing report.
    async fn start(&self, id: CorpusId, has_rules: bool) -> Option<Part> {
        job::corpus_ref(&self.state, id)?;
        let corpus = self.state.shared_corpus(id)?;
        let pattern = corpus.spec.host_pattern.clone()?;
        let catalogs = Catalogs { store: &self.store, cache: &self.cache, pattern: &pattern };
        let candidates = match &self.host {
            Some(host) => Box::pin(catalogs.segments_of(&corpus, host)).await,
            None => None,
        };
        let mut segments = candidates.map_or_else(|| corpus.live().into_iter().collect(), VecDeque::from_iter);
        segments.retain(|segment| !corpus.is_all_gone(SegmentOrdinal(*segment)));
        let hunts = hunts(&self.state, id, &corpus);
        // An unchecked result may lack the findings of a dataset's new version.
        let waiting: Vec<_> = hunts
            .iter()
            .map(|(ruleset, hunt)| (hunt.pending(ruleset.current().number, &corpus) | hunt.unchecked(), *hunt))
            .collect();
        let is_all_pending = !has_rules || awaits_full_scan(&self.state, id, &corpus);
        let is_pending = |segment: &u32| {
            is_all_pending
                || waiting
                    .iter()
                    .any(|(all, hunt)| all.contains(*segment) || hunt.lacks_rules(SegmentOrdinal(*segment)))
        };
        let pending = segments.iter().copied().filter(is_pending).collect();
        let mut later = BTreeSet::<u32>::new();
        for (ruleset, _) in self.state.rulesets() {
            later.extend(self.state.later_segments(id, ruleset));
        }
        Some(Part { id, corpus, pattern, segments, pending, later, has_rules })
    }

    /// Returns the hosts of a segment's files. The inner error says that its manifest is missing or corrupt.
    async fn hosts_of(
        &self,
        part: &Part,
        segment: SegmentOrdinal,
    ) -> Result<Result<Arc<SegmentHosts>, String>, Status> {
        let digest = manifest_of(part, segment)?;
        if let Some(hosts) = self.cache.get(&digest, &part.pattern) {
            return Ok(Ok(hosts));
        }
        let pattern = part.pattern.clone();
        let read = read_manifest(&self.store, digest, move |manifest| Arc::new(SegmentHosts::new(&manifest, &pattern)));
        Ok(read.await?.inspect(|hosts| self.cache.insert(&digest, &part.pattern, Arc::clone(hosts))))
    }

    /// Adds the counts of a segment's existing files. Returns the unscanned files among them.
    fn count(
        &self,
        part: &Part,
        segment: SegmentOrdinal,
        hosts: &SegmentHosts,
        problems: &Problems,
        counts: &mut Vec<v1::HostFileCounts>,
    ) -> Vec<(FileOrdinal, BTreeSet<Cause>)> {
        let (mut by_host, mut unscanned) = (BTreeMap::<&[u8], (usize, usize, BTreeSet<Cause>)>::new(), Vec::new());
        let gone: Vec<_> = part.corpus.gone_of(segment).collect();
        for (host, files) in hosts.0.iter().filter(|(host, _)| self.host.as_ref().is_none_or(|only| only == host)) {
            let [first, end] = [files.start, files.end].map(|file| gone.partition_point(|gone| gone.0 < file));
            let (existing, failed, causes) = by_host.entry(host.as_slice()).or_default();
            *existing += files.len() - (end - first);
            causes.extend((!part.has_rules).then_some(Cause::NoRules));
            let own = problems.files.range(FileOrdinal(files.start)..FileOrdinal(files.end));
            for (file, own) in own.filter(|(file, _)| gone.binary_search(*file).is_err()) {
                *failed += 1;
                causes.extend(own);
                unscanned.push((*file, own.clone()));
            }
        }
        for (host, (existing, failed, causes)) in by_host.into_iter().filter(|(_, (existing, ..))| *existing > 0) {
            let (causes, has_rule_failures) = (Cause::codes(&causes), problems.has_lost_list);
            let [others, unscanned] = [existing - failed, failed].map(|files| u32::try_from(files).unwrap_or(u32::MAX));
            let (scanned, pending) = if part.pending.contains(&segment.0) { (0, others) } else { (others, 0) };
            let (corpus, segment, host) = (part.corpus.key.name.to_string(), segment.0, host.to_vec());
            counts.push(v1::HostFileCounts {
                corpus,
                segment,
                host,
                scanned,
                pending,
                unscanned,
                has_rule_failures,
                causes,
                awaits_report: part.later.contains(&segment),
            });
        }
        unscanned
    }

    /// Adds the paths of as many `files` as the limit allows.
    async fn name_unscanned(
        &mut self,
        part: &Part,
        segment: SegmentOrdinal,
        mut files: Vec<(FileOrdinal, BTreeSet<Cause>)>,
        named: &mut Vec<v1::HostUnscannedFile>,
    ) -> Result<(), Status> {
        files.retain(|(file, _)| Some((part.id, segment, *file)) > self.unscanned_after);
        files.sort_by_key(|(file, _)| *file);
        files.truncate(self.unscanned_left);
        if files.is_empty() {
            return Ok(());
        }
        self.unscanned_left -= files.len();
        let ordinals = files.iter().map(|(file, _)| file.0).collect();
        let keys = self.keys_of(manifest_of(part, segment)?, ordinals).await?;
        named.extend(files.into_iter().zip(keys).filter_map(|((file, causes), key)| {
            Some(v1::HostUnscannedFile {
                corpus: part.corpus.key.name.to_string(),
                path: path_of(&part.corpus.spec.url, &key),
                exception: v1::FileException::from(causes.first()?.exception()).into(),
                causes: Cause::codes(&causes),
                position: Some(v1::HostFilePosition { corpus_id: part.id.0, segment: segment.0, file: file.0 }),
            })
        }));
        Ok(())
    }

    /// Returns the keys of some files, or none if their manifest has been lost since they were counted.
    async fn keys_of(&self, manifest: Digest, files: Vec<u32>) -> Result<Vec<Vec<u8>>, Status> {
        let encoded: Vec<u8> = files.iter().copied().flat_map(u32::to_le_bytes).collect();
        let id = Digest::of_parts([manifest.as_bytes().as_slice(), encoded.as_slice()]);
        if let Some(keys) = self.cache.unscanned.get(id) {
            return Ok(keys);
        }
        let select = move |all: Manifest| -> Vec<Vec<u8>> {
            files.into_iter().map_while(|file| Some(all.files.get(file as usize)?.key.clone())).collect()
        };
        let Ok(keys) = read_manifest(&self.store, manifest, select).await? else { return Ok(Vec::new()) };
        let bytes = keys.iter().map(|key| ENTRY_BYTES + key.len()).sum();
        Ok(self.cache.unscanned.get_or_insert(id, keys, bytes))
    }
}

/// Returns whether a container is too large only for a scan of its own bytes, which are not the host's.
fn is_opened_container(hunt: &Coverage, segment: SegmentOrdinal, file: FileOrdinal) -> bool {
    let archive = hunt.archives_of(segment).and_then(|archives| archives.listed.get(&file));
    archive.is_some_and(|archive| {
        let size_problems = archive.problems.iter().filter(|problem| Cause::from(**problem) == Cause::TooLarge);
        size_problems.eq([&ArchiveProblem::ContainerBytes])
    })
}

/// Returns the hunts on which a corpus's findings depend, each with its ruleset. Includes paused hunts.
fn hunts<'s>(state: &'s State, id: CorpusId, corpus: &Corpus) -> Vec<(&'s Ruleset, &'s Coverage)> {
    let all = state.coverage_of(id).filter_map(|(ruleset, coverage)| {
        let ruleset = state.ruleset(ruleset)?;
        applies_to(ruleset, corpus).then_some((ruleset, coverage))
    });
    all.collect()
}

/// Returns whether the findings of a corpus depend on a ruleset, which may be paused.
fn applies_to(ruleset: &Ruleset, corpus: &Corpus) -> bool {
    let is_selected = ruleset.key.tenant == corpus.key.tenant && ruleset.corpora.contains(&corpus.key.name);
    is_selected && ruleset.state != RulesetState::Retired && !ruleset.is_silent()
}

/// Returns whether some ruleset has yet to start on the corpus, or on its archives.
///
/// A paused ruleset gets its hunt in a new corpus, and its rescan of archives, only when it is resumed.
fn awaits_full_scan(state: &State, id: CorpusId, corpus: &Corpus) -> bool {
    let misses_archives = |coverage: &Coverage| corpus.spec.archives.is_some() && !coverage.opens_archives();
    let mut rulesets = state.rulesets().filter(|(_, ruleset)| applies_to(ruleset, corpus));
    rulesets.any(|(ruleset, _)| state.coverage(id, ruleset).is_none_or(misses_archives))
}

fn manifest_of(part: &Part, segment: SegmentOrdinal) -> Result<Digest, Status> {
    part.corpus.segment(segment).map(|it| it.manifest).ok_or_else(|| Status::internal("a selected segment is not live"))
}

/// Applies `select` to a manifest, in the decoding pool. The inner error says that it is missing or corrupt.
async fn read_manifest<T: Send + 'static>(
    store: &Store,
    digest: Digest,
    select: impl FnOnce(Manifest) -> T + Send + 'static,
) -> Result<Result<T, String>, Status> {
    let object = objects::manifest(digest).map(select);
    let key = object.key.clone();
    let content = with_timeout(&key, Box::pin(store.get_optional(&key))).await?;
    let decoded = object.decode_in_pool(content).await.map_err(|error| Status::internal(error.summary()))?;
    Ok(decoded.map_err(|loss| loss.to_string()))
}
