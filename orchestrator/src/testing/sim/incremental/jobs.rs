//! Dispatches each job of the simulated incremental corpus to its handler. Implements the scan, compaction and index
//! jobs.

use protocol::v1::{self, grant::Job, ruleset_result::Verdict, settle_job::Result as Outcome, worker_message::Message};
use scheduling::State;
use types::{CorpusKey, Digest, Exception, FileOrdinal, LeaseId, Lock as _, SegmentOrdinal};

use super::{Bucket, Contents, File, find_corpus, is_match};
use crate::testing::sim::{identities, verdicts::is_too_large, worker::JobContext};

impl Bucket {
    /// Simulates a job and returns the messages that the worker would send. Returns `None` if the job belongs to
    /// another corpus.
    pub(in crate::testing::sim) fn work(
        &self,
        state: &State,
        job: &Job,
        context: &mut JobContext<'_>,
    ) -> Option<Vec<Message>> {
        let (_, corpus) = find_corpus(state).filter(|(_, corpus)| corpus.key == corpus_of(job))?;
        let is_plain = matches!(job, Job::Scan(_) | Job::List(_));
        assert!(is_plain || context.capabilities.incremental, "a worker of an earlier release got {job:?}");
        let mut contents = self.0.locked();
        let messages = match job {
            Job::Scan(job) => vec![contents.scan(job, context)],
            Job::List(job) => contents.list(corpus, job, context),
            Job::ListRange(job) => contents.list_ranges(corpus, job, context),
            Job::LookUp(job) => contents.look_up(corpus, job, context),
            Job::Compact(job) => vec![settle(Outcome::Compacted(contents.merge(job, context.lease)), context)],
            Job::Index(job) => {
                let done = v1::IndexDone { format: u32::from(!job.skip_content_index), ..Default::default() };
                vec![settle(Outcome::Indexed(done), context)]
            }
        };
        Some(identities::report(messages, identities::wanted(job).filter(|_| context.capabilities.identities)))
    }
}

fn corpus_of(job: &Job) -> CorpusKey {
    let key = match job {
        Job::Scan(v1::ScanJob { corpus, .. })
        | Job::List(v1::ListJob { corpus, .. })
        | Job::ListRange(v1::ListRangeJob { corpus, .. })
        | Job::LookUp(v1::LookUpJob { corpus, .. })
        | Job::Index(v1::IndexJob { corpus, .. }) => &corpus.as_ref().unwrap().key,
        Job::Compact(job) => &job.corpus,
    };
    key.clone().unwrap().try_into().unwrap()
}

fn settle(outcome: Outcome, context: &mut JobContext<'_>) -> Message {
    let outcome =
        if context.rng.one_in(15) { Outcome::Failed("the bucket is unavailable".to_owned()) } else { outcome };
    let (request, lease) = (context.next_request(), Some(context.lease.into()));
    Message::SettleJob(v1::SettleJob { request, lease, result: Some(outcome), ask: 1 })
}

fn count<T>(items: &[T]) -> u32 {
    u32::try_from(items.len()).unwrap()
}

impl Contents {
    /// Writes a manifest in which every file is 1 byte long.
    pub(super) fn write_manifest(&mut self, lease: LeaseId, files: Vec<File>) -> v1::Segment {
        let listed: Vec<_> = files.iter().map(|File { key, version }| (key, version)).collect();
        let manifest = Digest::of(&rmp_serde::to_vec(&(lease, listed)).unwrap());
        let count = count(&files);
        self.manifests.insert(manifest, files);
        v1::Segment { ordinal: 0, manifest: manifest.as_bytes().to_vec(), files: count, bytes: count.into() }
    }

    fn scan(&mut self, job: &v1::ScanJob, context: &mut JobContext<'_>) -> Message {
        let segment = job.segment.as_ref().unwrap();
        let (present, absent): (Vec<_>, Vec<_>) =
            self.files_of(segment.manifest().unwrap()).partition(|stored| self.exists(&stored.file));
        let is_gated = job.corpus.as_ref().unwrap().is_gated;
        let (large, present): (Vec<_>, Vec<_>) =
            present.into_iter().partition(|stored| is_gated && is_too_large(stored.file.version));
        let mut excepted: Vec<_> = absent.iter().map(|stored| (FileOrdinal(stored.index), Exception::Gone)).collect();
        excepted.extend(large.iter().map(|stored| (FileOrdinal(stored.index), Exception::TooLarge)));
        excepted.sort_by_key(|(file, _)| *file);
        let found: Vec<_> = present.iter().map(|stored| stored.file.version).filter(|it| is_match(*it)).collect();
        let has_index = job.index_format > 0 && context.capabilities.index_format > 0;
        let index_lost = has_index && context.rng.one_in(10);
        // Deleted files keep their findings.
        let prior = job.targets.iter().filter_map(|target| target.prior?.lease);
        let prior = prior.flat_map(|lease| &self.findings[&(SegmentOrdinal(segment.ordinal), LeaseId::from(lease))]);
        let kept = prior.filter(|version| absent.iter().any(|stored| stored.file.version == **version));
        let rows: Vec<_> = found.iter().chain(kept).copied().collect();
        let done = v1::ScanDone {
            matched: count(&found),
            findings: count(&rows),
            excepted: excepted.into_iter().map(Into::into).collect(),
            index_excluded: if has_index && !index_lost { count(&present) - count(&found) } else { 0 },
            index_written: if has_index || context.rng.one_in(4) { 0 } else { context.capabilities.index_format },
            index_lost,
            ..Default::default()
        };
        self.findings.insert((SegmentOrdinal(segment.ordinal), context.lease), rows);
        let results = job.targets.iter().map(|target| {
            let (ruleset_id, to) = (target.ruleset_id, target.to.as_ref().unwrap().number);
            v1::RulesetResult { ruleset_id, to, verdict: Some(Verdict::Done(done.clone())) }
        });
        let (request, lease) = (context.next_request(), Some(context.lease.into()));
        Message::Settle(v1::Settle { request, lease, results: results.collect(), ask: 1, cost_ms: None })
    }

    /// Simulates a compaction job by concatenating its source segments and their findings objects.
    fn merge(&mut self, job: &v1::CompactJob, lease: LeaseId) -> v1::CompactionDone {
        let mut files = Vec::new();
        for source in &job.sources {
            let all = self.files_of(source.segment.as_ref().unwrap().manifest().unwrap());
            files.extend(all.filter(|stored| !source.omit.contains(&stored.index)).map(|stored| stored.file));
        }
        let mut results = Vec::new();
        for target in &job.targets {
            let key = |input: &v1::CompactInput| {
                (SegmentOrdinal(input.segment), LeaseId::from(input.object.unwrap().lease.unwrap()))
            };
            let mut found: Vec<_> = target.inputs.iter().flat_map(|input| self.findings[&key(input)].clone()).collect();
            found.retain(|version| files.iter().any(|file| file.version == *version));
            let excepted = |input: &v1::CompactInput| {
                let mut sources = job.sources.iter().filter_map(|source| source.segment.as_ref());
                let source = sources.find(|source| source.ordinal == input.segment).unwrap();
                let files = &self.manifests[&source.manifest().unwrap()];
                input.excepted.iter().map(|file| files[*file as usize].version).collect::<Vec<_>>()
            };
            let excepted: Vec<_> = target.inputs.iter().flat_map(excepted).collect();
            let matched: Vec<_> = found.iter().filter(|version| !excepted.contains(version)).collect();
            let (ruleset_id, matched) = (target.ruleset_id, count(&matched));
            results.push(v1::CompactedResult { ruleset_id, matched, findings: count(&found), gaps: None, values: 0 });
            self.findings.insert((SegmentOrdinal(job.ordinal), lease), found);
        }
        let segment = v1::Segment { ordinal: job.ordinal, ..self.write_manifest(lease, files) };
        v1::CompactionDone { segment: Some(segment), results, index_format: job.index_format, identity_level: None }
    }
}
