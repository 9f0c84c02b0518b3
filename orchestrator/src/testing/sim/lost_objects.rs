//! Simulates a corpus whose storage loses manifests, hashes, identities and findings. The simulation tracks every file
//! in the corpus.
//!
//! The leader's real code decides which objects are needed and how to repair them. Simulated workers behave like real
//! workers, and report a match for every file.
//!
//! At the end, each existing file must have exactly one finding. The object with that finding must exist in storage,
//! and the state must refer to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use openraft::{Instant as _, async_runtime::AsyncRuntime as _};
use protocol::v1::{self, grant::Job, ruleset_result::Verdict, worker_message::Message};
use scheduling::{Command, Corpus, Priority, RulesetState, State};
use store::keys;
use testkit::Rng;
use types::{
    CorpusId, CorpusKey, CorpusSelection, CorpusSpec, Digest, Exception, FileOrdinal, LeaseId, Lock as _, RulesetKey,
    RulesetVersion, SegmentOrdinal,
};

use super::{runtime::Runtime, tally, world::Shared};
use crate::{
    raft::Instant,
    storage::{object::Object, repair},
};

const TENANT: &str = "lossy";
const FILES_PER_SEGMENT: usize = 3;
const REBUILT: &str = "a lost manifest was rebuilt";
const STORED_AGAIN: &str = "the files of a lost manifest were stored in a new segment";
const RESCANNED: &str = "a segment with lost findings was scanned again";
const REHASHED: &str = "a segment with lost hashes was hashed again";

#[derive(Default)]
pub(super) struct Storage(Mutex<Contents>);

#[derive(Default)]
struct Contents {
    /// The files of the corpus, by number.
    files: BTreeSet<u64>,
    files_created: u64,
    /// The files that each object holds, by key.
    objects: BTreeMap<String, Vec<u64>>,
    /// The former contents of lost objects.
    lost: BTreeMap<String, Vec<u64>>,
}

pub(super) fn corpus_key() -> CorpusKey {
    CorpusKey { tenant: TENANT.parse().unwrap(), name: "files".parse().unwrap() }
}

fn ruleset_key() -> RulesetKey {
    RulesetKey { tenant: TENANT.parse().unwrap(), name: "rules".parse().unwrap() }
}

fn find_corpus(state: &State) -> Option<(CorpusId, &Corpus)> {
    let id = state.corpus_id(&corpus_key())?;
    Some((id, state.corpus(id)?))
}

fn segments(corpus: &Corpus) -> impl Iterator<Item = (SegmentOrdinal, Digest)> {
    corpus.segments().map(|(ordinal, segment)| (ordinal, segment.manifest))
}

/// Injects faults until `end`, and simulates the leader's scrub indefinitely.
pub(super) async fn run(shared: Arc<Shared>, mut rng: Rng, end: Instant) {
    loop {
        Runtime::sleep(rng.millis(500, 2_500)).await;
        let commands = shared.cluster.with_state(|state| {
            let mut contents = shared.storage.0.locked();
            let mut commands = maintain_hunt(state, &shared);
            if Instant::now() < end {
                contents.change(&mut rng);
                commands.extend(rng.one_in(8).then(|| push(rng.next_u64())));
            }
            commands.extend(repair::plan(state, contents.damaged(state)));
            commands
        });
        for command in commands {
            shared.cluster.propose(command).await;
        }
    }
}

fn push(version: u64) -> Command {
    let digest = Digest::of(&version.to_le_bytes());
    let (corpora, priority) = (CorpusSelection::All, Priority::Sweep);
    Command::PutRuleset {
        key: ruleset_key(),
        digest,
        units: vec![digest],
        corpora,
        source_bytes: 1,
        priority,
        engine: types::Engine::Libyara,
        conventions: types::Conventions::Dragnet,
        uses_known_bad: false,
        by: None,
    }
}

/// Returns the commands that keep the simulated hunt running. They create the hunt, resume it if paused, and retry
/// abandoned segments as the leader does.
fn maintain_hunt(state: &State, shared: &Shared) -> Vec<Command> {
    let mut commands = Vec::new();
    if find_corpus(state).is_none() {
        let spec = CorpusSpec {
            url: "file:///lossy".to_owned(),
            max_file_bytes: 1 << 20,
            listing_interval_ms: 10_000,
            ..shared.plain_spec()
        };
        commands.push(Command::PutCorpus { key: corpus_key(), spec });
    }
    let ruleset = state.ruleset_id(&ruleset_key()).and_then(|id| state.ruleset(id));
    if ruleset.is_none_or(|ruleset| ruleset.state != RulesetState::Active) {
        commands.push(push(0));
    }
    let (mut hunts, scope) = state.due_retries(state.now(), 0);
    hunts.retain(|(corpus, _)| Some(*corpus) == state.corpus_id(&corpus_key()));
    commands.extend((!hunts.is_empty()).then_some(Command::Rescan { hunts, scope }));
    commands
}

impl Storage {
    /// Simulates a job and returns the messages that the worker would send. Returns `None` if the job is not for this
    /// corpus.
    pub(super) fn work(
        &self,
        state: &State,
        lease: LeaseId,
        job: &Job,
        last_request: &mut u64,
    ) -> Option<Vec<Message>> {
        let (id, corpus) = find_corpus(state)?;
        let is_ours = |corpus: &Option<v1::CorpusRef>| corpus.as_ref().is_some_and(|corpus| corpus.id == id.0);
        let mut request = || {
            *last_request += 1;
            *last_request
        };
        let wire_lease = Some(lease.into());
        match job {
            Job::Scan(scan) if is_ours(&scan.corpus) => {
                let (segment, mut contents) = (scan.segment.as_ref().unwrap(), self.0.locked());
                let results = scan.targets.iter().map(|target| {
                    let (ruleset_id, to) = (target.ruleset_id, target.to.as_ref().unwrap().number);
                    let verdict = Some(contents.scan(corpus, segment, target, lease));
                    v1::RulesetResult { ruleset_id, to, verdict }
                });
                let (request, results) = (request(), results.collect());
                Some(vec![Message::Settle(v1::Settle {
                    request,
                    lease: wire_lease,
                    results,
                    ask: 1,
                    ..Default::default()
                })])
            }
            Job::List(list) if is_ours(&list.corpus) => {
                let append =
                    v1::AppendSegments { request: request(), lease: wire_lease, ..self.0.locked().list(corpus, lease) };
                let mut settle =
                    v1::SettleListing { request: request(), lease: wire_lease, ask: 1, ..Default::default() };
                settle.result.replace(v1::settle_listing::Result::Done(v1::Skipped::default()));
                Some(vec![Message::AppendSegments(append), Message::SettleListing(settle)])
            }
            _ => None,
        }
    }

    /// Stores the identities object that a scan or index job writes. Does nothing if the job is not for this corpus.
    pub(super) fn write_identities(&self, job: &Job) {
        if let Job::Scan(v1::ScanJob { corpus: Some(corpus), segment: Some(segment), .. })
        | Job::Index(v1::IndexJob { corpus: Some(corpus), segment: Some(segment), .. }) = job
            && corpus.key.as_ref().is_some_and(|key| key.tenant == TENANT)
        {
            let key = keys::identities(&corpus_key().tenant, &segment.manifest().unwrap());
            self.0.locked().objects.insert(key, Vec::new());
        }
    }

    /// Returns whether all losses have been repaired. Every needed object must exist. A file must have a current
    /// finding if and only if the file still exists.
    pub(super) fn is_repaired(&self, state: &State) -> bool {
        let contents = self.0.locked();
        let Some((id, corpus)) = find_corpus(state) else { return false };
        if !contents.damaged(state).is_empty() {
            return false;
        }
        let mut found: Vec<&u64> = Vec::new();
        for (segment, manifest) in segments(corpus).filter(|(segment, _)| !corpus.is_all_gone(*segment)) {
            let live = live_files(corpus, segment, &contents.objects[&keys::manifest(&manifest)]);
            let objects = Object::of_segment(state, id, segment).into_iter();
            for object in objects.filter(|object| matches!(object, Object::Findings(_))) {
                let files = &contents.objects[&object.key(state).unwrap()];
                found.extend(files.iter().filter(|file| live.values().any(|live| live == *file)));
            }
        }
        found.sort_unstable();
        found == contents.files.iter().collect::<Vec<_>>()
    }
}

/// Returns a manifest's files, keyed by index. Skips files that a listing reported as gone.
fn live_files(corpus: &Corpus, segment: SegmentOrdinal, files: &[u64]) -> BTreeMap<u32, u64> {
    let gone: BTreeSet<_> = corpus.gone_of(segment).map(|file| file.0).collect();
    (0..).zip(files.iter().copied()).filter(|(index, _)| !gone.contains(index)).collect()
}

impl Contents {
    fn change(&mut self, rng: &mut Rng) {
        for _ in 0..rng.below(3) {
            self.files_created += 1;
            self.files.insert(self.files_created);
        }
        if rng.one_in(3) {
            self.files.remove(&rng.below(self.files_created + 1));
        }
        // Occasionally lose many objects at once.
        let odds = if rng.one_in(10) { 2 } else { 12 };
        self.lost.extend(self.objects.extract_if(.., |_, _| rng.one_in(odds)));
    }

    fn damaged(&self, state: &State) -> Vec<Object> {
        let Some((id, corpus)) = find_corpus(state) else { return Vec::new() };
        let needed = segments(corpus).flat_map(|(segment, _)| Object::of_segment(state, id, segment));
        needed.filter(|object| !self.objects.contains_key(&object.key(state).unwrap())).collect()
    }

    fn scan(&mut self, corpus: &Corpus, segment: &v1::Segment, target: &v1::ScanTarget, lease: LeaseId) -> Verdict {
        let (ordinal, manifest) = (SegmentOrdinal(segment.ordinal), segment.manifest().unwrap());
        let gone = |index: u32| v1::ExceptedFile::from((FileOrdinal(index), Exception::Gone));
        let Some(listed) = self.objects.get(&keys::manifest(&manifest)).cloned() else {
            if !corpus.is_all_gone(ordinal) {
                return Verdict::Hindered("the manifest is lost".to_owned());
            }
            return Verdict::Done(v1::ScanDone {
                excepted: (0..segment.files).map(gone).collect(),
                ..Default::default()
            });
        };
        let key = |version, lease| keys::findings(&ruleset_key(), RulesetVersion(version), &corpus.key, ordinal, lease);
        if target.prior.is_some_and(|prior| self.lost.contains_key(&key(prior.version, prior.lease.unwrap().into()))) {
            tally::count(RESCANNED);
        }
        if self.lost.remove(&keys::hashes(&manifest)).is_some() {
            tally::count(REHASHED);
        }
        let excepted = (0..).zip(&listed).filter(|(_, file)| !self.files.contains(file)).map(|(index, _)| gone(index));
        let excepted = excepted.collect();
        let found: Vec<_> = listed.iter().copied().filter(|file| self.files.contains(file)).collect();
        let matched = u32::try_from(found.len()).unwrap();
        self.objects.insert(keys::hashes(&manifest), found.clone());
        self.objects.insert(key(target.to.as_ref().unwrap().number, lease), found);
        Verdict::Done(v1::ScanDone { matched, findings: matched, excepted, ..Default::default() })
    }

    fn list(&mut self, corpus: &Corpus, lease: LeaseId) -> v1::AppendSegments {
        let (mut new, mut append) = (self.files.clone(), v1::AppendSegments::default());
        for (segment, manifest) in segments(corpus).filter(|(segment, _)| !corpus.is_all_gone(*segment)) {
            let key = keys::manifest(&manifest);
            if !self.objects.contains_key(&key) && self.lost[&key].iter().all(|file| new.contains(file)) {
                tally::count(REBUILT);
                self.objects.insert(key.clone(), self.lost[&key].clone());
            }
            let files = match self.objects.get(&key) {
                Some(listed) => {
                    let live = live_files(corpus, segment, listed).into_iter();
                    live.filter(|(_, file)| !new.remove(file)).map(|(index, _)| index).collect()
                }
                None => {
                    tally::count(STORED_AGAIN);
                    (0..corpus.segment(segment).unwrap().files).collect()
                }
            };
            append.gone.push(v1::SegmentFiles { ordinal: segment.0, files });
        }
        for files in new.into_iter().collect::<Vec<_>>().chunks(FILES_PER_SEGMENT) {
            let manifest = Digest::of(&rmp_serde::to_vec(&(lease, files)).unwrap());
            self.objects.insert(keys::manifest(&manifest), files.to_vec());
            let (manifest, files) = (manifest.as_bytes().to_vec(), u32::try_from(files.len()).unwrap());
            append.segments.push(v1::Segment { ordinal: 0, manifest, files, bytes: files.into() });
        }
        append
    }
}

#[test]
fn every_kind_of_lost_object_is_repaired() {
    tally::assert_all_occur(&[1], &[REBUILT, STORED_AGAIN, RESCANNED, REHASHED]);
}
