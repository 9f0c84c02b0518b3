//! A gated corpus whose scans the tests perform. A segment's verdicts are written as their first letters.
//!
//! Each segment has 4 files. A member of the first matches the rule `common`, the second matches `rareN` in segment N,
//! the third is releasable, and the last is clean.

use std::{collections::BTreeMap, sync::Mutex};

use bytes::Bytes;
use corpus::{Contents, FileEntry, Identities, Identity, Manifest};
use findings::{Finding, RuleFailureRecord};
use scheduling::{
    AttemptResult, Command, CompactionCommand, CompactionResult, Event, Gate, Grant, ListingResult, MergedResult, Pin,
    PinFindings, PolicyChange, PolicyCommand, Priority, RescanScope, RulesetState, ScanDone, SegmentGrant, SetTriage,
    Stamp, State, TriageState, VerdictCommand, Work,
};
use store::{Store, keys};
use testbucket::Bucket;
use types::{
    ContentHashes, CorpusId, CorpusKey, CorpusSelection, CorpusSpec, Digest, Engine, Exception, FileOrdinal,
    IdentityLevel, LeaseId, Member, OverrideSpec, RuleFailures, RuleRef, RulesetId, RulesetKey, RulesetSource,
    RulesetVersion, SegmentDescriptor, SegmentOrdinal, SessionId, Skipped, SuppressionTarget, Tenant, Timestamp,
};

use crate::{
    Answer, KeptObjects, KeyStorage, Place, Queries, SegmentKeys, Tracker, Wanted, WantedPlace, download::Source,
};

const CORPUS: CorpusId = CorpusId(1);
const FILES: u32 = 4;

/// The result that the next scan of a segment reports.
#[derive(Clone, Default)]
pub(super) struct Scan {
    pub(super) rows: Vec<Finding>,
    pub(super) excepted: Vec<(FileOrdinal, Exception)>,
    /// The files on which a rule fails.
    pub(super) failed: Vec<u32>,
}

/// Keeps the keys of at most `capacity` manifests.
struct LimitedKeys {
    capacity: usize,
    entries: Mutex<BTreeMap<Digest, SegmentKeys>>,
}

impl KeyStorage for LimitedKeys {
    fn get_or_create(&self, manifests: &[(Digest, usize)]) -> Vec<SegmentKeys> {
        let mut entries = self.entries.lock().unwrap();
        let values = manifests.iter().map(|(digest, _)| entries.entry(*digest).or_default().clone()).collect();
        while entries.len() > self.capacity {
            entries.pop_first();
        }
        values
    }
}

pub(super) struct World {
    pub(super) bucket: Bucket,
    pub(super) store: Store,
    pub(super) tracker: Tracker,
    pub(super) now: Timestamp,
    pub(super) scans: Vec<Scan>,
    /// The ruleset that pushes, scans, pauses, rescans and overrides apply to.
    pub(super) ruleset: RulesetId,
    /// For each segment, the listed segments whose files it has.
    parts: Vec<Vec<u32>>,
    scanned: BTreeMap<(RulesetId, u32), Scan>,
    state: State,
}

impl World {
    /// Sets up scanned segments with recorded verdicts.
    pub(super) async fn new(segments: u32) -> Self {
        let scan = |segment| Scan {
            rows: vec![finding(segment, 0), finding(segment, 1)],
            excepted: vec![(FileOrdinal(2), Exception::TooLarge)],
            failed: Vec::new(),
        };
        let bucket = Bucket::in_memory();
        let mut world = Self {
            store: bucket.store(),
            bucket,
            tracker: Tracker::default(),
            now: Timestamp(1_000_000),
            scans: (0..segments).map(scan).collect(),
            ruleset: RulesetId(1),
            parts: (0..segments).map(|segment| vec![segment]).collect(),
            scanned: BTreeMap::new(),
            state: State::default(),
        };
        let spec = CorpusSpec {
            url: "file:///files".to_owned(),
            max_file_bytes: 1 << 30,
            listing_interval_ms: 3_600_000,
            gating_rulesets: [ruleset_key(world.ruleset).name].into(),
            ..CorpusSpec::default()
        };
        world.apply(Command::EnableFormat14);
        world.apply(Command::PutCorpus { key: corpus_key(), spec });
        world.list(segments).await;
        world.push(1).await;
        world.scan().await;
        world.settle().await;
        world
    }

    pub(super) fn gate(&self) -> Gate {
        self.state.gate(CORPUS).unwrap()
    }

    pub(super) fn gate_of_all_hunts(&self) -> Gate {
        self.state.gate_of_all_hunts(CORPUS).unwrap()
    }

    /// Pushes the rules that match, and `unused` others.
    pub(super) async fn push(&mut self, unused: u32) {
        let rare = (0..self.scans.len()).map(|number| format!("rare{number}"));
        let names = rare.chain((0..unused).map(|number| format!("unused{number}"))).chain(["common".to_owned()]);
        let text = Vec::from_iter(names.map(|name| format!("rule {name} {{ condition: filesize > 1 }}"))).join("\n");
        let artifact = rules::split(vec![RulesetSource { namespace: "main".to_owned(), text }]);
        let (digest, mut units) = (artifact.digest(), artifact.unit_digests());
        units.sort_unstable();
        self.put(&keys::ruleset(&digest), serde_json::to_vec(&artifact).unwrap()).await;
        self.apply(Command::PutRuleset {
            key: ruleset_key(self.ruleset),
            digest,
            units,
            corpora: CorpusSelection::All,
            source_bytes: 100,
            priority: Priority::default(),
            engine: Engine::Libyara,
            conventions: types::Conventions::Dragnet,
            uses_known_bad: false,
            by: None,
        });
    }

    /// Commits [`Self::scans`] for the pending segments, unless the ruleset is paused.
    pub(super) async fn scan(&mut self) {
        if self.gate().hunts[self.ruleset.0 as usize - 1].obstacle.is_some() {
            return;
        }
        let (session, version) = (self.session(), self.state.ruleset(self.ruleset).unwrap().current().number);
        let pending = self.state.coverage(CORPUS, self.ruleset).unwrap().pending(version, &self.gate().corpus);
        for segment in pending.into_iter().map(SegmentOrdinal) {
            let grants = vec![SegmentGrant { session, corpus: CORPUS, segment, rulesets: vec![self.ruleset] }];
            let lease = self.grant(Command::GrantSegments { grants });
            let parts = self.parts[segment.0 as usize].iter().map(|part| (&self.scans[*part as usize], 1));
            let scan = Scan::join(self.ruleset, segment, parts);
            let done = scan.report(self.scanned.insert((self.ruleset, segment.0), scan.clone()));
            self.put_results((self.ruleset, version), segment, lease).await;
            let events =
                self.apply(Command::SettleCompact { lease, outcome: AttemptResult::Done(done), others: Vec::new() });
            assert!(events.iter().any(|it| matches!(it, Event::SegmentDone { .. })), "{events:?}");
        }
        self.apply(Command::EndSessions { sessions: vec![session] });
    }

    /// Adds a second gating ruleset, and selects it.
    pub(super) async fn add_ruleset(&mut self) {
        self.ruleset = RulesetId(2);
        self.push(1).await;
        let mut spec = self.gate().corpus.spec.clone();
        spec.gating_rulesets.extend([ruleset_key(self.ruleset).name]);
        self.apply(Command::PutCorpus { key: corpus_key(), spec });
    }

    /// Completes both rulesets' scans, and merges the two oldest segments.
    pub(super) async fn merge(&mut self) {
        let rulesets = [RulesetId(1), RulesetId(2)];
        for ruleset in rulesets {
            self.ruleset = ruleset;
            self.pause(false);
            self.scan().await;
        }
        let (corpus, mut results) = (self.gate().corpus, Vec::new());
        let sources: Vec<_> = corpus.live().iter().take(2).map(SegmentOrdinal).collect();
        let work = Work::Compact { corpus: CORPUS, sources: sources.clone() };
        let grants = vec![Grant { session: self.session(), work }];
        let (lease, merged) = (self.grant(Command::GrantLeases { grants }), corpus.next_ordinal());
        let parts = sources.iter().flat_map(|source| &self.parts[source.0 as usize]).copied().collect();
        self.parts.push(parts);
        for ruleset in rulesets {
            let parts = sources.iter().map(|it| (&self.scanned[&(ruleset, it.0)], self.parts[it.0 as usize].len()));
            let scan = Scan::join(ruleset, merged, parts);
            let ScanDone { matched, findings, .. } = scan.report(None);
            let rule_failures = scan.failed.len() as u64;
            results.push(MergedResult { matched, findings, rule_failures, ..MergedResult::empty(ruleset) });
            self.scanned.insert((ruleset, merged.0), scan);
            let version = self.state.ruleset(ruleset).unwrap().current().number;
            self.put_results((ruleset, version), merged, lease).await;
        }
        let (segment, identity_level) = (self.put_segment(merged.0).await, Some(IdentityLevel::WRITTEN));
        let result = CompactionResult::Done { segment, results, index_format: 0, identity_level };
        let events = self.apply(Command::Compaction(CompactionCommand::Settle { lease, result }));
        assert!(events.iter().any(|it| matches!(it, Event::SegmentsMerged { .. })), "{events:?}");
    }

    pub(super) fn discard_results(&mut self) {
        let scope = RescanScope::Everything { before: Timestamp(u64::MAX) };
        self.apply(Command::Rescan { hunts: vec![(CORPUS, self.ruleset)], scope });
    }

    /// Scans all segments again, and records their verdicts.
    pub(super) async fn rescan(&mut self) {
        self.discard_results();
        self.scan().await;
        self.settle().await;
    }

    pub(super) fn pause(&mut self, is_paused: bool) {
        let state = if is_paused { RulesetState::Paused } else { RulesetState::Active };
        self.apply(Command::SetRulesetState { key: ruleset_key(self.ruleset), state });
    }

    /// Adds a suppression for 10 s, or removes the one that exists.
    pub(super) fn toggle_suppression(&mut self, target: SuppressionTarget) {
        let (id, expires_at) = (target.id(), Some(self.now.plus_ms(10_000)));
        let change = match self.gate().policy.is_some_and(|policy| policy.suppressions.contains_key(&id)) {
            true => PolicyChange::Unsuppress { id },
            false => PolicyChange::Suppress { target, reason: "test".to_owned(), expires_at },
        };
        self.change_policy(change);
    }

    pub(super) fn disable_only(&mut self, rule: Option<String>) {
        let spec = OverrideSpec { disabled: true, severity: None, reason: "noisy".to_owned() };
        let set = Vec::from_iter(rule.map(|rule| (RuleRef { rule, namespace: None }, spec)));
        self.change_policy(PolicyChange::SetOverrides {
            ruleset: ruleset_key(self.ruleset).name,
            set,
            clear: Vec::new(),
            managed: true,
        });
    }

    pub(super) fn triage(&mut self, finding: &Finding, state: TriageState) {
        let (tenant, findings) = (Tenant::default(), vec![u128::from(finding.id())]);
        self.apply(Command::SetTriage(SetTriage { tenant, findings, state, note: None, user: "ada".to_owned() }));
    }

    /// Sets a finding to in progress, and pins its current object.
    pub(super) fn start_work(&mut self, finding: &Finding) {
        self.triage(finding, TriageState::InProgress);
        let segment = SegmentOrdinal(finding.segment);
        let object = self.state.coverage(CORPUS, self.ruleset).unwrap().findings_of(segment).unwrap();
        let ruleset = ruleset_key(self.ruleset).name;
        let pin = Pin { corpus: corpus_key().name, segment, ruleset, version: object.version, lease: object.lease };
        let findings = vec![(u128::from(finding.id()), pin)];
        self.apply(Command::PinFindings(PinFindings { tenant: Tenant::default(), findings }));
    }

    pub(super) fn kept_objects(&self, places: &[WantedPlace]) -> KeptObjects {
        KeptObjects::new(&self.state, &self.gate().corpus, places.to_vec())
    }

    /// Releases a segment's releasable file, or withdraws its release.
    pub(super) fn release(&mut self, segment: u32, is_released: bool) {
        let sha256 = hash_of(segment, 2);
        let command = match is_released {
            true => VerdictCommand::Release { sha256, by: "ada".to_owned(), reason: "known sender".to_owned() },
            false => VerdictCommand::Withdraw { sha256 },
        };
        self.apply(Command::Verdicts { corpus: CORPUS, command });
    }

    pub(super) async fn put_identities(&self, segment: u32, first_seen: Option<Timestamp>) {
        let parts = &self.parts[segment as usize];
        let identity = |key: String| {
            let hashes = ContentHashes::new(Digest::of(key.as_bytes()));
            Some(Identity { hashes, first_seen, modified_at: None, contents: Contents::Unknown })
        };
        let identities = Identities::new(keys_of(parts).map(identity).collect());
        let (digest, _) = manifest(parts);
        self.put(&keys::identities(&Tenant::default(), &digest), identities.encode(&digest)).await;
    }

    pub(super) fn findings_key(&self, segment: u32) -> String {
        Source::all(&self.gate(), SegmentOrdinal(segment)).remove(0).key
    }

    pub(super) async fn put(&self, key: &str, content: impl Into<Bytes>) {
        Box::pin(self.store.put(key, content.into())).await.unwrap();
    }

    /// Runs one step of the tracker, and returns its command without committing it.
    pub(super) async fn step(&mut self) -> Option<VerdictCommand> {
        let gate = self.gate();
        Box::pin(self.tracker.step(&self.store, gate, self.now)).await
    }

    /// Records all changed verdicts, and returns the number of reads that this took.
    pub(super) async fn settle(&mut self) -> usize {
        let before = self.bucket.reads();
        while self.tracker.has_work(&self.gate(), self.now) {
            if let Some(command) = self.step().await {
                self.apply(Command::Verdicts { corpus: CORPUS, command });
            }
        }
        self.bucket.reads() - before
    }

    /// Returns queries that cache the keys of at most `capacity` manifests.
    pub(super) fn queries(&self, capacity: usize) -> Queries {
        Queries::new(self.store.clone(), Box::new(LimitedKeys { capacity, entries: Mutex::default() }))
    }

    /// Searches all segments for the key of a file.
    pub(super) async fn find(&self, queries: &Queries, segment: u32, file: u32) -> Vec<Place> {
        let gate = self.gate();
        let segments = Vec::from_iter(gate.corpus.live());
        let key = key_of(segment, file);
        Box::pin(queries.find(&gate.corpus, segments, key.as_bytes())).await.unwrap()
    }

    pub(super) async fn answer(&self, queries: &Queries, segment: u32, file: u32) -> Answer {
        let wanted = Wanted { key: key_of(segment, file).into_bytes(), ..Wanted::default() };
        let (gate, places) = (self.gate(), [(SegmentOrdinal(segment), FileOrdinal(file))]);
        Box::pin(queries.answer(&gate, &places, &wanted, self.now)).await.unwrap()
    }

    /// Returns a segment's recorded verdicts, and checks that queries give the same.
    pub(super) async fn verdicts(&self, segment: u32) -> String {
        let queries = self.queries(0);
        let mut letters = String::new();
        for file in 0..FILES {
            let recorded = self.gate().corpus.verdicts_of(SegmentOrdinal(segment)).of(FileOrdinal(file));
            assert_eq!(self.answer(&queries, segment, file).await.verdict, recorded, "file {segment}/{file}");
            letters.push_str(&recorded.as_str()[..1]);
        }
        letters
    }

    /// Stores the objects of a ruleset's last scan of a segment.
    async fn put_results(&self, (id, version): (RulesetId, RulesetVersion), segment: SegmentOrdinal, lease: LeaseId) {
        let (ruleset, scan) = (ruleset_key(id), &self.scanned[&(id, segment.0)]);
        if !scan.rows.is_empty() {
            let key = keys::findings(&ruleset, version, &corpus_key(), segment, lease);
            self.put(&key, findings::encode(&scan.rows).unwrap()).await;
        }
        let failures: Vec<_> = scan
            .failed
            .iter()
            .map(|&file| {
                let (path, rule, reason) = (key_of(segment.0, file), "common".to_owned(), "slow".to_owned());
                RuleFailureRecord { file, path, rule, unit: Digest::of(b"unit"), reason }
            })
            .collect();
        let key = keys::rule_failures(&ruleset, version, &corpus_key(), segment, lease);
        self.put(&key, RuleFailureRecord::encode(&failures)).await;
    }

    async fn put_segment(&self, segment: u32) -> SegmentDescriptor {
        let parts = &self.parts[segment as usize];
        let ((manifest, bytes), files) = (manifest(parts), FILES * u32::try_from(parts.len()).unwrap());
        self.put(&keys::manifest(&manifest), bytes).await;
        self.put_identities(segment, Some(self.now)).await;
        SegmentDescriptor { manifest, files, bytes: 100 * u64::from(files) }
    }

    async fn list(&mut self, count: u32) {
        let mut segments = Vec::new();
        for segment in 0..count {
            segments.push(self.put_segment(segment).await);
        }
        let grants = vec![Grant { session: self.session(), work: Work::List { corpus: CORPUS } }];
        let lease = self.grant(Command::GrantLeases { grants });
        self.apply(Command::AppendSegments { lease, segments, gone: Vec::new() });
        self.apply(Command::SettleListing { lease, result: ListingResult::Done { skipped: Skipped::default() } });
    }

    fn session(&mut self) -> SessionId {
        let events = self.apply(Command::OpenSession { worker: format!("worker-{}", self.now.0) });
        let [Event::SessionOpened { session }] = events.as_slice() else { panic!("{events:?}") };
        *session
    }

    fn grant(&mut self, command: Command) -> LeaseId {
        let events = self.apply(command);
        let [Event::LeaseGranted { lease, .. }] = events.as_slice() else { panic!("{events:?}") };
        *lease
    }

    fn change_policy(&mut self, change: PolicyChange) {
        self.apply(Command::Policy(PolicyCommand { tenant: Tenant::default(), user: "ada".to_owned(), change }));
    }

    fn apply(&mut self, command: Command) -> Vec<Event> {
        self.now = self.now.plus_ms(1);
        let events = self.state.apply(Stamp { index: self.now.0, at: self.now, first_slot: 0 }, command);
        assert!(!events.iter().any(|it| matches!(it, Event::Rejected { .. })), "{events:?}");
        events
    }
}

impl Scan {
    /// Concatenates scans, each with the number of listed segments that it covers.
    fn join<'a>(ruleset: RulesetId, segment: SegmentOrdinal, parts: impl Iterator<Item = (&'a Self, usize)>) -> Self {
        let (mut all, mut offset) = (Self::default(), 0_u32);
        for (part, count) in parts {
            for row in &part.rows {
                let ruleset = ruleset_key(ruleset).name.to_string();
                all.rows.push(Finding { ruleset, segment: segment.0, file: row.file + offset, ..row.clone() });
            }
            all.excepted.extend(part.excepted.iter().map(|(file, why)| (FileOrdinal(file.0 + offset), *why)));
            all.failed.extend(part.failed.iter().map(|file| file + offset));
            offset += FILES * u32::try_from(count).unwrap();
        }
        all
    }

    fn report(&self, earlier: Option<Self>) -> ScanDone {
        let matched = self.rows.iter().filter(|row| self.excepted.iter().all(|(file, _)| file.0 != row.file));
        ScanDone {
            matched: u32::try_from(matched.count()).unwrap(),
            findings: u32::try_from(self.rows.len()).unwrap(),
            unchanged: !self.rows.is_empty()
                && earlier.is_some_and(|it| it.rows == self.rows && it.failed == self.failed),
            excepted: self.excepted.clone(),
            rule_failures: RuleFailures { files: self.failed.len().try_into().unwrap(), ..RuleFailures::default() },
            identity_level: Some(IdentityLevel::WRITTEN),
            ..ScanDone::default()
        }
    }
}

pub(super) fn finding(segment: u32, file: u32) -> Finding {
    Finding {
        tenant: "default".to_owned(),
        ruleset: "gate".to_owned(),
        version: 1,
        corpus: "files".to_owned(),
        segment,
        file,
        key: key_of(segment, file).into_bytes(),
        path: format!("/files/{}", key_of(segment, file)).into_bytes(),
        size: 100,
        sha256: hash_of(segment, file),
        member: (file == 0).then(|| Member::new(vec![format!("member{segment}")], 1, member_hash(segment))),
        namespace: "main".to_owned(),
        id_namespace: None,
        rule: if file == 0 { "common".to_owned() } else { format!("rare{segment}") },
        tags: Vec::new(),
        metadata: "[]".to_owned(),
        unit: Digest::of(b"unit"),
        engine: "yara".to_owned(),
        engine_version: "4".to_owned(),
        matches: Vec::new(),
        matches_truncated: false,
        found_in: 1,
        first_found: None,
        enrichment: Vec::new(),
        severity_override: None,
        host: None,
        lifecycle: None,
        gone_reason: None,
    }
}

pub(super) fn hash_of(segment: u32, file: u32) -> Digest {
    Digest::of(key_of(segment, file).as_bytes())
}

pub(super) fn member_hash(segment: u32) -> Digest {
    Digest::of(&segment.to_le_bytes())
}

pub(super) fn identities_key(segment: u32) -> String {
    keys::identities(&Tenant::default(), &manifest(&[segment]).0)
}

fn key_of(segment: u32, file: u32) -> String {
    format!("dir{segment}/file{file}")
}

fn keys_of(parts: &[u32]) -> impl Iterator<Item = String> {
    parts.iter().flat_map(|&part| (0..FILES).map(move |file| key_of(part, file)))
}

fn manifest(parts: &[u32]) -> (Digest, Bytes) {
    let entry = |key: String| FileEntry { key: key.into_bytes(), size: 100, etag: "etag".to_owned() };
    Manifest { files: keys_of(parts).map(entry).collect(), discriminator: 0 }.encode()
}

fn corpus_key() -> CorpusKey {
    CorpusKey { tenant: Tenant::default(), name: "files".parse().unwrap() }
}

fn ruleset_key(id: RulesetId) -> RulesetKey {
    RulesetKey { tenant: Tenant::default(), name: ["gate", "other"][id.0 as usize - 1].parse().unwrap() }
}
