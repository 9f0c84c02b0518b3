//! Keeps the hash indexes of large corpora up to date.
//!
//! The leader has workers build runs for uncovered segments and merge runs, one short step at a time for the whole
//! cluster. The steps take no scan slot, and never start a worker. Builds go first, so a long merge delays nothing.

pub(crate) mod counts;
mod exclusion;
mod find;

use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};

use corpus::hash_index::Run;
use protocol::v1::{self, OrderKind, hash_index_order::Task, scan_done_report::Result as Report, scan_order::Part};
use scheduling::{Command, Corpus, HASH_INDEX_FORMAT, HashIndexCommand, IndexedSegment, Lacking, RunMerge, State};
use store::Store;
use tokio::time::Instant;
use tonic::Status;
use types::{CorpusId, CorpusKey, FileOrdinal, SegmentOrdinal, Tenant};

pub(crate) use self::{
    exclusion::WantedHashes,
    find::{find_rows, segments_without},
};
use crate::{
    jobs::{Failure, Pass},
    leader::{LookUps, job, on_demand::Dispatcher, orders},
    proposer::Proposer,
    storage::Storage,
};

/// Time limit for one step, which normally takes about a second.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Time after which a build tries an unreadable segment again.
const UNREADABLE_RETRY_DELAY: Duration = Duration::from_secs(300);
/// A build starts once this many segments are waiting, or [`BUILD_INTERVAL`] after the previous one.
const MIN_BUILD_SEGMENTS: usize = 8;
const BUILD_INTERVAL: Duration = Duration::from_secs(3);
/// Limits of one build. Its rows then fit in about one part.
const MAX_BUILD_SEGMENTS: usize = 512;
const MAX_BUILD_FILES: u32 = 1 << 18;
/// Number of runs from which merges go before builds.
const MAX_RUNS: usize = 32;

/// Takes the next step of each index. Leader only.
pub(crate) async fn step(
    storage: &Storage,
    proposer: &Proposer,
    dispatcher: &Dispatcher,
    look_ups: &LookUps,
    corpora: &mut BTreeMap<CorpusId, Progress>,
    pass: &mut Pass,
) -> Result<(), Failure> {
    let indexer = Indexer { storage, proposer, dispatcher };
    let wanted = indexer.indexable_corpora(look_ups);
    corpora.retain(|id, _| wanted.contains_key(id));
    if wanted.is_empty() {
        return Ok(());
    }
    if storage.health.last_error().as_deref() != Some("") || !proposer.can_propose(HASH_INDEX_FORMAT).await {
        pass.defer();
        return Ok(());
    }
    for (id, key) in wanted {
        let progress = corpora.entry(id).or_default();
        match Box::pin(indexer.step(id, progress, pass)).await {
            Ok(true) => pass.next_in(Duration::ZERO),
            Ok(false) => {}
            Err(status) => {
                // A worker may stop at any time.
                pass.fail(Failure::transient(format!("corpus {key}: {}", status.message())));
                progress.paused_until = Some(Instant::now() + RETRY_DELAY);
            }
        }
        if progress.paused_until.is_some() || !progress.unreadable.is_empty() {
            pass.defer();
        }
    }
    Ok(())
}

/// Returns the status of a corpus's index, or `None` if it needs none.
pub(crate) fn status(corpus: &Corpus) -> Option<v1::HashIndexStatus> {
    corpus.wants_hash_index().then(|| {
        let index = &corpus.hash_index;
        let segments = u32::try_from(index.covered().len()).unwrap_or(u32::MAX);
        v1::HashIndexStatus {
            segments,
            runs: u32::try_from(index.runs().len()).unwrap_or(u32::MAX),
            caught_up: segments == corpus.segment_count() && index.merges().is_empty() && index.next_merge().is_none(),
        }
    })
}

/// Returns the message that tells a worker to run `task`.
pub(crate) fn order(store: &Store, corpus: v1::CorpusRef, task: Task) -> Part {
    Part::HashIndex(v1::HashIndexOrder {
        storage_url: store.url().to_owned(),
        storage_marker: store.marker().unwrap_or_default().to_owned(),
        corpus: Some(corpus),
        task: Some(task),
    })
}

/// Uncovers the segments that depend on a damaged run or pack, so that they are indexed again.
pub(crate) async fn discard(proposer: &Proposer, corpus: CorpusId, id: u64) -> Result<(), Status> {
    let command = HashIndexCommand::Discard { ids: vec![id] };
    Box::pin(proposer.propose(Command::HashIndex { corpus, command }, None)).await.map(drop)
}

/// A leader's memory of its work on one index. A new leader repeats the running merges from their first part.
#[derive(Default)]
pub(crate) struct Progress {
    paused_until: Option<Instant>,
    /// The time of the last build, unless it left segments waiting.
    built_at: Option<Instant>,
    /// The segments that a build could not read, each with the time of its next attempt.
    unreadable: BTreeMap<SegmentOrdinal, Instant>,
    /// The next part of each running merge.
    next_parts: BTreeMap<u64, u32>,
}

enum Step {
    Build(Vec<SegmentOrdinal>),
    BeginMerge(u64, RunMerge),
    MergePart(Run),
}

impl Progress {
    fn next_step(&mut self, corpus: &Corpus) -> Option<Step> {
        let (index, now) = (&corpus.hash_index, Instant::now());
        self.paused_until.take_if(|until| *until <= now);
        if self.paused_until.is_some() {
            return None;
        }
        self.unreadable.retain(|segment, retry_at| now < *retry_at && corpus.segment(*segment).is_some());
        self.next_parts.retain(|id, _| index.merges().contains_key(id));
        let merge = || match index.next_merge() {
            Some((sources, rows)) => {
                let Run { id, buckets } = Run::new(random_id(), rows);
                Some(Step::BeginMerge(id, RunMerge { sources, buckets }))
            }
            None => {
                let merges = index.merges().iter().map(|(id, merge)| Run { id: *id, buckets: merge.buckets });
                merges.min_by_key(|run| run.buckets).map(Step::MergePart)
            }
        };
        let build = || self.next_build(corpus).map(Step::Build);
        if index.runs().len() < MAX_RUNS { build().or_else(merge) } else { merge().or_else(build) }
    }

    fn next_build(&self, corpus: &Corpus) -> Option<Vec<SegmentOrdinal>> {
        let waiting = corpus.segments_to_cover().into_iter().map(SegmentOrdinal);
        let (mut segments, mut files) = (Vec::new(), 0);
        for segment in waiting.filter(|segment| !self.unreadable.contains_key(segment)) {
            if segments.len() >= MAX_BUILD_SEGMENTS || files >= MAX_BUILD_FILES {
                break;
            }
            files += corpus.segment(segment).map_or(0, |segment| segment.files);
            segments.push(segment);
        }
        let is_due = self.built_at.is_none_or(|at| at.elapsed() >= BUILD_INTERVAL);
        (segments.len() >= if is_due { 1 } else { MIN_BUILD_SEGMENTS }).then_some(segments)
    }
}

fn random_id() -> u64 {
    RandomState::new().hash_one(())
}

struct Indexer<'n> {
    storage: &'n Storage,
    proposer: &'n Proposer,
    dispatcher: &'n Dispatcher,
}

impl Indexer<'_> {
    /// Returns the corpora that need an index and have a worker.
    fn indexable_corpora(&self, look_ups: &LookUps) -> BTreeMap<CorpusId, CorpusKey> {
        let lists = look_ups.lists();
        self.storage.replica.view.read(|state| {
            let lists: Vec<_> = lists.iter().filter_map(|key| state.ruleset(state.ruleset_id(key)?)).collect();
            let has_list = |corpus: &Corpus| lists.iter().any(|it| !it.is_search() && state.hunts_in(it, corpus));
            let follows_hashes = |corpus: &Corpus| !corpus.spec.datasets.is_empty() || has_list(corpus);
            let wanted = state.corpora().filter(|(id, corpus)| {
                (corpus.wants_hash_index() || (corpus.wants_hash_index_for_lists() && follows_hashes(corpus)))
                    && state.is_corpus_active(*id)
                    && job::corpus_ref(state, *id).is_some()
                    && self.dispatcher.supports(&corpus.key.tenant, kind_of(corpus))
            });
            wanted.map(|(id, corpus)| (id, corpus.key.clone())).collect()
        })
    }

    /// Takes the next step for a corpus, and returns whether there was one.
    async fn step(&self, id: CorpusId, progress: &mut Progress, pass: &mut Pass) -> Result<bool, Status> {
        let step = self.storage.replica.view.read(|state| progress.next_step(state.corpus(id)?));
        match step {
            None => return Ok(false),
            Some(Step::Build(segments)) => self.build(id, segments, progress, pass).await?,
            Some(Step::BeginMerge(run, merge)) => {
                self.propose(id, HashIndexCommand::BeginMerge { id: run, merge }).await?
            }
            Some(Step::MergePart(run)) => self.merge_part(id, run, progress).await?,
        }
        Ok(true)
    }

    async fn build(
        &self,
        id: CorpusId,
        segments: Vec<SegmentOrdinal>,
        progress: &mut Progress,
        pass: &mut Pass,
    ) -> Result<(), Status> {
        let run = random_id();
        self.propose(id, HashIndexCommand::BeginBuild { id: run, segments: segments.clone() }).await?;
        // From here on, the state notices any change to the segments.
        let task = |state: &State, corpus: &Corpus| {
            let segments = segments.iter().filter_map(|ordinal| {
                let mut segment = v1::SearchSegment {
                    segment: Some(v1::Segment::new(*ordinal, corpus.segment(*ordinal)?)),
                    gone: corpus.gone_of(*ordinal).map(|file| file.0).collect(),
                    ..Default::default()
                };
                orders::explain_missing_hashes(state, id, *ordinal, &mut segment);
                Some(segment)
            });
            Task::Build(v1::BuildHashRun { id: run, segments: segments.collect() })
        };
        let report = self.run(id, &task).await?;
        if let Some(segment) = report.unreadable.first()
            && let Some(key) = self.storage.replica.view.read(|state| Some(state.corpus(id)?.key.clone()))
        {
            pass.fail(format!("corpus {key}: a worker failed to read the objects of segment {segment}"));
        }
        let retry_at = Instant::now() + UNREADABLE_RETRY_DELAY;
        progress.unreadable.extend(report.unreadable.iter().map(|segment| (SegmentOrdinal(*segment), retry_at)));
        let records: Vec<_> = report.segments.into_iter().map(|segment| record_of(run, segment)).collect();
        let is_empty = records.is_empty();
        self.propose(id, HashIndexCommand::FinishBuild { id: run, buckets: report.buckets, segments: records }).await?;
        // The rest of a backlog need not wait for more segments.
        progress.built_at = (segments.len() < 2 * MIN_BUILD_SEGMENTS).then(Instant::now);
        if is_empty { Err(Status::unavailable("the worker could not read any of the segments")) } else { Ok(()) }
    }

    async fn merge_part(&self, id: CorpusId, output: Run, progress: &mut Progress) -> Result<(), Status> {
        let part = progress.next_parts.get(&output.id).copied().unwrap_or(0);
        if part >= output.parts() {
            return self.propose(id, HashIndexCommand::FinishMerge { id: output.id }).await;
        }
        let task = |_: &State, corpus: &Corpus| {
            let index = &corpus.hash_index;
            let sources = index.merges().get(&output.id).into_iter().flat_map(|merge| &merge.sources);
            let sources = sources.filter_map(|source| {
                let run = index.runs().get(source)?;
                Some(v1::HashRun { id: *source, buckets: run.buckets, segments: run.segments.iter().collect() })
            });
            let output = Some(v1::HashRun { id: output.id, buckets: output.buckets, segments: Vec::new() });
            Task::Merge(v1::MergeHashRuns { output, part, sources: sources.collect() })
        };
        self.run(id, &task).await?;
        progress.next_parts.insert(output.id, part + 1);
        Ok(())
    }

    /// Has a worker run the task that `task` derives from the current state.
    async fn run(
        &self,
        id: CorpusId,
        task: &(dyn Fn(&State, &Corpus) -> Task + Sync),
    ) -> Result<v1::HashIndexReport, Status> {
        let prepare = |state: &State| -> Option<(Tenant, OrderKind, Part)> {
            let corpus = state.corpus(id)?;
            let reference =
                v1::CorpusRef { identity_level: corpus.spec.identity_level().0, ..job::corpus_ref(state, id)? };
            Some((
                corpus.key.tenant.clone(),
                kind_of(corpus),
                order(&self.storage.store, reference, task(state, corpus)),
            ))
        };
        let prepared = self.storage.replica.view.read(prepare);
        let (tenant, kind, part) = prepared.ok_or_else(|| Status::not_found("the corpus was deleted or suspended"))?;
        let started = self.dispatcher.start_background(&tenant, kind, part);
        let (worker, result) = started.ok_or_else(|| Status::unavailable("no worker is connected"))?;
        let Report::HashIndex(report) = orders::wait(&worker, result, STEP_TIMEOUT).await? else {
            return Err(orders::unexpected_result(&worker));
        };
        if let Some(damaged) = report.damaged {
            discard(self.proposer, id, damaged).await?;
        }
        if report.error.is_empty() {
            Ok(report)
        } else {
            Err(Status::unavailable(format!("worker {worker}: {}", report.error)))
        }
    }

    async fn propose(&self, corpus: CorpusId, command: HashIndexCommand) -> Result<(), Status> {
        Box::pin(self.proposer.propose(Command::HashIndex { corpus, command }, None)).await.map(drop)
    }
}

/// Returns the kind of order that builds a corpus's index. An older worker would record containers as too large.
fn kind_of(corpus: &Corpus) -> OrderKind {
    orders::kind_for_corpus(OrderKind::HashIndex, &corpus.spec)
}

fn record_of(pack: u64, segment: v1::IndexedSegment) -> (SegmentOrdinal, IndexedSegment) {
    let v1::IndexedSegment { ordinal, start, rows, coverage, gaps, lacking, many_lacking } = segment;
    let lacking = match (many_lacking, lacking.is_empty()) {
        (true, _) => Lacking::Many,
        (false, true) => Lacking::Nothing,
        (false, false) => Lacking::Files(lacking.into_iter().map(FileOrdinal).collect()),
    };
    let counts = counts::encode(&coverage.unwrap_or_default(), &gaps.unwrap_or_default());
    (SegmentOrdinal(ordinal), IndexedSegment { pack, start, rows, counts, lacking })
}
