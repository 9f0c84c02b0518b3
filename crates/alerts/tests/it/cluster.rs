//! An engine with one corpus and one ruleset, whose results the tests commit.

use std::{collections::BTreeSet, path::PathBuf, sync::Arc};

use alerts::{Engine, Host as _, Status};
use corpus::{FileEntry, Manifest};
use findings::{Finding, Match};
use outbound::{DestinationSecrets, Keyring, Proxy, SecretsChange};
use scheduling::{
    AlertCommand, AttemptResult, Command, Event, Grant, ListingResult, Priority, QuietPush, RulesetResult, ScanDone,
    Target, VersionPush, Work,
};
use store::{Store, keys};
use tempfile::TempDir;
use testkit::{asynchronous::eventually, receiver::Receiver};
use tokio::task::JoinSet;
use types::{
    AlertFormat, CorpusId, CorpusKey, CorpusSelection, CorpusSpec, DestinationKey, DestinationSpec, Digest, Exception,
    FileOrdinal, LeaseId, RulesetKey, SegmentOrdinal, Skipped, Tenant,
    lifecycle::{Change, Comparison, EndReason, Ended, Fate, Step},
};

use crate::host::Member;

/// The path of every receiver's URL, which is secret.
pub(crate) const PATH: &str = "/hunter2";
pub(crate) const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
const FILES_PER_SEGMENT: u32 = 1_000;
const KEY_HASH: u64 = 7;

pub(crate) struct Cluster {
    pub(crate) member: Arc<Member>,
    pub(crate) engine: Arc<Engine>,
    pub(crate) store: Store,
    /// Takes effect at the next restart.
    pub(crate) proxy: Proxy,
    keyring: Keyring,
    corpus: CorpusId,
    running: JoinSet<()>,
    dir: TempDir,
}

/// A committed result.
pub(crate) struct Scanned {
    /// The IDs of the findings, in the order of the arguments.
    pub(crate) ids: Vec<String>,
    pub(crate) object: String,
}

pub(crate) fn key(name: &str) -> DestinationKey {
    DestinationKey { tenant: Tenant::default(), name: name.parse().unwrap() }
}

fn corpus_key() -> CorpusKey {
    CorpusKey { tenant: Tenant::default(), name: "files".parse().unwrap() }
}

fn ruleset_key() -> RulesetKey {
    RulesetKey { tenant: Tenant::default(), name: "rules".parse().unwrap() }
}

impl Cluster {
    /// Starts a cluster whose corpus had `segments` segments before the hunt began.
    pub(crate) async fn start(segments: u32) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}/store", dir.path().display())).unwrap();
        let (member, keyring) = (Arc::<Member>::default(), Keyring::create(&dir.path().join("keys")).unwrap());
        let spec = CorpusSpec {
            url: "file:///data".to_owned(),
            max_file_bytes: 1 << 30,
            listing_interval_ms: 3_600_000,
            ..CorpusSpec::default()
        };
        member.apply(Command::PutCorpus { key: corpus_key(), spec });
        let corpus = member.state.lock().unwrap().corpus_id(&corpus_key()).unwrap();
        let engine = Arc::new(Engine::new(
            member.clone(),
            store.clone(),
            keyring.clone(),
            None,
            Proxy::default(),
            "main".to_owned(),
            Some(0),
        ));
        let mut cluster =
            Self { member, engine, store, proxy: Proxy::default(), keyring, corpus, running: JoinSet::new(), dir };
        cluster.list(segments).await;
        cluster.push("first");
        cluster.restart().await;
        cluster
    }

    /// Replaces the engine with one that knows only the replicated state, as a new leader does.
    pub(crate) async fn restart(&mut self) {
        self.running.shutdown().await;
        let web_url = Some("https://dragnet.example".to_owned());
        self.engine = Arc::new(Engine::new(
            self.member.clone(),
            self.store.clone(),
            self.keyring.clone(),
            web_url,
            self.proxy.clone(),
            "main".to_owned(),
            Some(0),
        ));
        let engine = Arc::clone(&self.engine);
        self.running.spawn(async move { engine.run().await });
    }

    /// Stops the engine until the next restart.
    pub(crate) async fn stop(&mut self) {
        self.running.shutdown().await;
    }

    pub(crate) fn path(&self, relative: &str) -> PathBuf {
        self.dir.path().join(relative)
    }

    pub(crate) fn spec(&self, format: AlertFormat, receiver: &Receiver) -> DestinationSpec {
        self.spec_with_headers(format, &receiver.url(PATH), &[])
    }

    /// Returns default settings with secret headers, whose names must be lowercase and sorted.
    pub(crate) fn spec_with_headers(
        &self,
        format: AlertFormat,
        url: &str,
        headers: &[(&str, &str)],
    ) -> DestinationSpec {
        let secret = (format != AlertFormat::Slack).then_some(SECRET);
        let change = SecretsChange { format, url: Some(url), secret, headers: Some(headers), has_role: false };
        let updated = DestinationSecrets::update(None, change, self.member.now()).unwrap();
        let sealed = self.keyring.seal(&Tenant::default(), &updated.secrets).unwrap();
        let header_names = headers.iter().map(|(name, _)| (*name).to_owned()).collect();
        DestinationSpec { header_names, ..DestinationSpec::new(format, updated.origin, sealed) }
    }

    pub(crate) fn put(&self, name: &str, spec: DestinationSpec, approve: bool) {
        let put =
            AlertCommand::Put { key: key(name), spec: Box::new(spec), by: "alice".to_owned(), approve, since: None };
        self.member.apply(Command::Alerts(put));
    }

    /// Adds an approved JSON webhook with the default settings.
    pub(crate) fn add(&self, name: &str, receiver: &Receiver) {
        self.put(name, self.spec(AlertFormat::Json, receiver), true);
    }

    /// Waits until everything is counted, and the receipt is `[delivered, pending, held back, failed]`.
    pub(crate) async fn receipt(&self, name: &str, expected: [u64; 4]) -> Status {
        let is_expected = |it: &Status| [it.delivered, it.pending, it.held_back, it.failed] == expected;
        let status = async || self.engine.status(&key(name)).filter(|it| it.uncounted_entries == 0 && is_expected(it));
        eventually(&format!("{name} has the receipt {expected:?}"), status).await
    }

    /// Waits until the last attempt failed with a message that contains `text`.
    pub(crate) async fn failure(&self, name: &str, text: &str) -> alerts::Failure {
        eventually(text, async || self.engine.status(&key(name))?.failure.filter(|it| it.message.contains(text))).await
    }

    /// Adds a version of the ruleset.
    pub(crate) fn push(&self, source: &str) {
        self.push_with(source, None);
    }

    /// Adds a version of the ruleset, which may be quiet.
    pub(crate) fn push_with(&self, source: &str, quiet: Option<QuietPush>) {
        let (digest, corpora, priority) = (Digest::of(source.as_bytes()), CorpusSelection::All, Priority::default());
        let (key, units) = (ruleset_key(), vec![digest]);
        let push = Command::PutRuleset {
            key,
            digest,
            units,
            corpora,
            source_bytes: 1,
            priority,
            engine: types::Engine::Libyara,
            conventions: types::Conventions::Dragnet,
            uses_known_bad: false,
            by: None,
        };
        self.member.apply(VersionPush { quiet, ..VersionPush::new(push) }.into_command());
    }

    /// Appends segments, whose files are named by their ordinals.
    pub(crate) async fn list(&self, count: u32) {
        let lease = self.lease(Work::List { corpus: self.corpus });
        let file = |ordinal: u32| FileEntry { key: ordinal.to_string().into(), size: 7, etag: "1".to_owned() };
        let first = self.member.state.lock().unwrap().corpus(self.corpus).unwrap().segment_count();
        let mut segments = Vec::new();
        for discriminator in first..first + count {
            let manifest = Manifest { files: (0..FILES_PER_SEGMENT).map(file).collect(), discriminator };
            let (digest, bytes) = manifest.encode();
            self.store.put(&keys::manifest(&digest), bytes).await.unwrap();
            segments.push(manifest.descriptor());
        }
        self.member.apply(Command::AppendSegments { lease, segments, gone: Vec::new() });
        self.member
            .apply(Command::SettleListing { lease, result: ListingResult::Done { skipped: Skipped::default() } });
    }

    /// Appends a segment with the same files as `lost`, as the repair of its manifest does.
    pub(crate) async fn relist(&self, lost: u32) {
        self.member.apply(Command::RecordLostManifests { corpus: self.corpus, segments: vec![SegmentOrdinal(lost)] });
        self.list(1).await;
    }

    /// Reports the first file of a segment as replaced.
    pub(crate) fn replace(&self, segment: u32) {
        self.member.apply(Command::EnableLifecycle);
        let lease = self.lease(Work::List { corpus: self.corpus });
        let (segment, file) = (SegmentOrdinal(segment), FileOrdinal(0));
        let ended = vec![Ended { segment, file, key_hash: KEY_HASH, reason: EndReason::Replaced }];
        let gone = vec![(segment, vec![file])];
        self.member.apply(Command::AppendTracked { lease, segments: Vec::new(), gone, ended });
        let result = ListingResult::Done { skipped: Skipped::default() };
        self.member.apply(Command::SettleListing { lease, result });
    }

    /// Returns the fates that carry the findings of the replaced files.
    fn fates(&self) -> Vec<(u64, Fate)> {
        let state = self.member.state.lock().unwrap();
        let coverage = state.coverage(self.corpus, state.ruleset_id(&ruleset_key()).unwrap()).unwrap();
        coverage.endings(KEY_HASH).iter().map(|ending| (ending.sequence, Fate::Carried)).collect()
    }

    /// Commits a result in which the rule `a` matches the next version of the file that it matched last.
    pub(crate) async fn scan_next_version(&self, segment: u32, change: Change, has_returned: bool) -> Scanned {
        self.member.apply(Command::EnableLifecycle);
        let old = self.member.findings.lock().unwrap().iter().rfind(|row| row.rule == "a").unwrap().clone();
        let is_same = change == Change::SameContent;
        let edit = |row: Finding| if is_same { Finding { segment, ..old.clone() } } else { row };
        let id = u128::from(edit(finding(1, segment, 0, "a")).id());
        let step = Step {
            id,
            earlier: old.id().into(),
            earlier_shared: None,
            earlier_found: old.first_found,
            change,
            has_returned,
        };
        let comparison = match is_same && !has_returned {
            true => Comparison { unchanged: vec![1], fates: self.fates(), ..Comparison::default() },
            false => Comparison { steps: vec![step], fates: self.fates(), ..Comparison::default() },
        };
        self.commit_scan(segment, &["a"], &[], edit, Some(Box::new(comparison))).await
    }

    /// Commits a result in which `rules[n]` matches file `n`, and the `timed_out` files have no result.
    pub(crate) async fn scan(&self, segment: u32, rules: &[&str], timed_out: &[u32]) -> Scanned {
        self.scan_with(segment, rules, timed_out, |row| row).await
    }

    /// Like [`Self::scan`], but passes each finding through `edit`.
    pub(crate) async fn scan_with(
        &self,
        segment: u32,
        rules: &[&str],
        timed_out: &[u32],
        edit: impl Fn(Finding) -> Finding,
    ) -> Scanned {
        self.commit_scan(segment, rules, timed_out, edit, None).await
    }

    async fn commit_scan(
        &self,
        segment: u32,
        rules: &[&str],
        timed_out: &[u32],
        edit: impl Fn(Finding) -> Finding,
        comparison: Option<Box<Comparison>>,
    ) -> Scanned {
        let (segment, target) = (SegmentOrdinal(segment), self.target(SegmentOrdinal(segment)));
        let lease = self.lease(Work::Scan { corpus: self.corpus, segment, targets: vec![target] });
        let rows: Vec<_> =
            (0..).zip(rules).map(|(file, rule)| edit(finding(target.to.0, segment.0, file, rule))).collect();
        let object = keys::findings(&ruleset_key(), target.to, &corpus_key(), segment, lease);
        self.store.put(&object, findings::encode(&rows).unwrap()).await.unwrap();
        self.member.findings.lock().unwrap().extend_from_slice(&rows);
        let count = u32::try_from(rows.len()).unwrap();
        let files: BTreeSet<_> = rows.iter().map(|row| row.file).collect();
        let excepted = timed_out.iter().map(|file| (FileOrdinal(*file), Exception::TimedOut)).collect();
        let outcome = AttemptResult::Done(ScanDone {
            matched: u32::try_from(files.len()).unwrap(),
            findings: count,
            excepted,
            comparison,
            ..ScanDone::default()
        });
        let results = vec![RulesetResult { ruleset: target.ruleset, to: target.to, outcome }];
        self.member.apply(Command::SettleAttempt { lease, results });
        Scanned { ids: rows.iter().map(|row| row.id().to_string()).collect(), object }
    }

    fn target(&self, segment: SegmentOrdinal) -> Target {
        let state = self.member.state.lock().unwrap();
        let ruleset = state.ruleset_id(&ruleset_key()).unwrap();
        let from = state.coverage(self.corpus, ruleset).unwrap().done_version(segment);
        Target { ruleset, from, to: state.ruleset(ruleset).unwrap().current().number }
    }

    fn lease(&self, work: Work) -> LeaseId {
        let opened = self.member.apply(Command::OpenSession { worker: "worker".to_owned() });
        let [.., Event::SessionOpened { session }] = opened[..] else { panic!("{opened:?}") };
        let granted = self.member.apply(Command::GrantLeases { grants: vec![Grant { session, work }] });
        let [Event::LeaseGranted { lease, .. }] = granted[..] else { panic!("{granted:?}") };
        lease
    }
}

/// Returns a finding. Its severity is high if the rule's name starts with `high`.
fn finding(version: u32, segment: u32, file: u32, rule: &str) -> Finding {
    Finding {
        tenant: "default".to_owned(),
        ruleset: "rules".to_owned(),
        version,
        corpus: "files".to_owned(),
        segment,
        file,
        key: file.to_string().into(),
        path: format!("/data/{file}").into(),
        size: 7,
        sha256: Digest::of(&segment.to_le_bytes()),
        member: None,
        namespace: "default".to_owned(),
        id_namespace: None,
        rule: rule.to_owned(),
        tags: Vec::new(),
        metadata: if rule.starts_with("high") { r#"[["severity","high"]]"# } else { "[]" }.to_owned(),
        unit: Digest::of(rule.as_bytes()),
        engine: "yara".to_owned(),
        engine_version: "4".to_owned(),
        matches: vec![Match { pattern: "$a".to_owned(), offset: 0, length: 7, data: b"payload".into(), xor_key: None }],
        matches_truncated: false,
        found_in: version,
        first_found: Some(findings::now()),
        enrichment: Vec::new(),
        severity_override: None,
        host: None,
        lifecycle: None,
        gone_reason: None,
    }
}

pub(crate) fn sorted(ids: &[&[String]]) -> Vec<String> {
    let mut ids = ids.concat();
    ids.sort();
    ids
}
