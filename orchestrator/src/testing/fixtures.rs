//! Test fixtures: small states and logs.

use openraft::{EntryPayload, alias::LeaderIdOf, entry::RaftEntry as _, vote::RaftLeaderId as _};
use scheduling::{
    AlertCommand, AttemptResult, BlockKind, Command, Event, FeedCommand, Grant, HeldReview, ListingResult, Priority,
    ScanDone, SegmentGrant, Stamp, State, Work, WorkerDatasets,
};
use store::keys;
use types::{
    AlertFormat, CorpusId, CorpusKey, CorpusSelection, CorpusSpec, DestinationKey, DestinationSpec, Digest, Exception,
    FeedSource, FeedSpec, FileOrdinal, IdentityLevel, LeaseId, Name, RulesetId, RulesetKey, RulesetVersion, Sealed,
    SegmentDescriptor, SegmentOrdinal, SessionId, Skipped, Tenant, Timestamp,
};

use crate::raft::{Entry, LogEntry, LogId, Term, TypeConfig};

/// The session of the fixture's only worker.
pub(crate) const SESSION: SessionId = SessionId { index: 1, slot: 0 };

/// Returns the term of the fixture's only leader.
pub(crate) fn term() -> Term {
    LeaderIdOf::<TypeConfig>::new(1, 1).to_committed()
}

/// Builds a log from `entries`.
pub(crate) fn log_with(entries: &[LogEntry]) -> Vec<Entry> {
    let entry =
        |(index, entry): (u64, &LogEntry)| Entry::new(LogId::new(term(), index), EntryPayload::Normal(entry.clone()));
    (0..).zip(entries).map(entry).collect()
}

/// Returns the manifest digest of a tenant's segment.
pub(crate) fn manifest(tenant: &str, segment: u8) -> Digest {
    Digest::of(format!("{tenant} {segment}").as_bytes())
}

/// Builds a state in which each tenant has a ruleset and a corpus with the given number of single-file segments.
pub(crate) fn state_with(tenants: &[(&str, u8)]) -> State {
    let (mut state, mut index) = (State::default(), 0);
    let mut commit = |command| {
        index += 1;
        commit(&mut state, index, command)
    };
    commit(Command::OpenSession { worker: "w".to_owned() });
    for (tenant, segments) in tenants {
        let (owner, name) = (tenant.parse::<Tenant>().unwrap(), Name::new("things").unwrap());
        let spec = CorpusSpec {
            url: format!("file:///{tenant}"),
            max_file_bytes: 1,
            listing_interval_ms: u64::MAX,
            ..CorpusSpec::default()
        };
        let key = CorpusKey { tenant: owner.clone(), name: name.clone() };
        let Some(Event::CorpusPut { corpus, .. }) = commit(Command::PutCorpus { key, spec }) else { panic!() };
        let grants = vec![Grant { session: SESSION, work: Work::List { corpus } }];
        let Some(Event::LeaseGranted { lease, .. }) = commit(Command::GrantLeases { grants }) else { panic!() };
        let segment = |number| SegmentDescriptor { manifest: manifest(tenant, number), files: 1, bytes: 1 };
        commit(Command::AppendSegments { lease, segments: (0..*segments).map(segment).collect(), gone: Vec::new() });
        commit(Command::SettleListing { lease, result: ListingResult::Done { skipped: Skipped::default() } });
        commit(Command::PutRuleset {
            key: RulesetKey { tenant: owner, name },
            digest: Digest::of(b"rules"),
            units: vec![Digest::of(b"unit")],
            corpora: CorpusSelection::All,
            source_bytes: 1,
            priority: Priority::default(),
            engine: types::Engine::Libyara,
            conventions: types::Conventions::Dragnet,
            uses_known_bad: false,
            by: None,
        });
    }
    state
}

/// Sets the datasets of the first corpus, at the log index `index`.
pub(crate) fn set_datasets(state: &mut State, index: u64, names: &[&str]) {
    let corpus = state.corpus(CorpusId(1)).unwrap().clone();
    let datasets = names.iter().map(|name| Name::new(*name).unwrap()).collect();
    commit(state, index, Command::PutCorpus { key: corpus.key, spec: CorpusSpec { datasets, ..corpus.spec } });
}

pub(crate) fn worker_datasets(ready: &[&str], starting: &[&str]) -> WorkerDatasets {
    let [ready, starting] = [ready, starting].map(|names| names.iter().map(|name| Name::new(*name).unwrap()).collect());
    WorkerDatasets { ready, starting }
}

/// Commits a scan of a segment of the first corpus that finds one match, at the log indexes `index` and `index + 1`.
pub(crate) fn scan_segment(
    state: &mut State,
    index: u64,
    segment: SegmentOrdinal,
    identity_level: Option<IdentityLevel>,
) {
    let grant = SegmentGrant { session: SESSION, corpus: CorpusId(1), segment, rulesets: vec![RulesetId(1)] };
    commit(state, index, Command::GrantSegments { grants: vec![grant] });
    let outcome = AttemptResult::Done(ScanDone { matched: 1, findings: 1, identity_level, ..ScanDone::default() });
    commit(state, index + 1, Command::SettleCompact { lease: LeaseId { index, slot: 0 }, outcome, others: Vec::new() });
}

/// Adds a feed that holds a revision for review, and returns the digest of that revision's sources.
pub(crate) fn hold_revision(state: &mut State, tenant: &str) -> Digest {
    let key = RulesetKey { tenant: tenant.parse().unwrap(), name: Name::new("fed").unwrap() };
    let source =
        FeedSource::Git { url: "https://a.test/r".to_owned(), reference: "main".to_owned(), path: String::new() };
    let put = FeedCommand::Put {
        key: key.clone(),
        spec: Box::new(FeedSpec::new(source)),
        by: "ada".to_owned(),
        approve: true,
    };
    commit(state, 100, Command::Feeds(put));
    let (generation, digest) = (state.feed(&key).unwrap().generation, Digest::of(b"held"));
    let (revision, reason) = ("abc".to_owned(), "it matches known-good files".to_owned());
    let review = Some(Box::new(HeldReview::new(digest, Vec::new())));
    let block = FeedCommand::Block { key, generation, revision, kind: BlockKind::Held, reason, review };
    commit(state, 101, Command::Feeds(block));
    digest
}

/// Builds a state with two pending alerts for a deleted corpus. One reports a finding, and the other reports an
/// unscanned file.
///
/// Also returns the storage keys of the objects that the alerts depend on, sorted.
pub(crate) fn state_with_alerts(tenant: &str) -> (State, [String; 2]) {
    let (mut state, key) = (state_with(&[(tenant, 2)]), destination_key(tenant));
    let corpus = CorpusKey { tenant: key.tenant.clone(), name: key.name.clone() };
    let ruleset = RulesetKey { tenant: key.tenant.clone(), name: key.name.clone() };
    commit(&mut state, 100, put_destination(tenant));
    let matched = ScanDone { matched: 1, findings: 1, ..ScanDone::default() };
    let crashed = ScanDone { excepted: vec![(FileOrdinal(0), Exception::Crashed)], ..ScanDone::default() };
    let leases = [101, 103].map(|index| LeaseId { index, slot: 0 });
    for ((segment, lease), done) in (0..).map(SegmentOrdinal).zip(leases).zip([matched, crashed]) {
        let grant = SegmentGrant { session: SESSION, corpus: CorpusId(1), segment, rulesets: vec![RulesetId(1)] };
        commit(&mut state, lease.index, Command::GrantSegments { grants: vec![grant] });
        let settle = Command::SettleCompact { lease, outcome: AttemptResult::Done(done), others: Vec::new() };
        commit(&mut state, lease.index + 1, settle);
    }
    let findings = keys::findings(&ruleset, RulesetVersion(1), &corpus, SegmentOrdinal(0), leases[0]);
    commit(&mut state, 105, Command::DeleteCorpus { key: corpus });
    (state, [findings, keys::manifest(&manifest(tenant, 1))])
}

/// Returns a command that adds an alert destination for all findings and unscanned files. No alerts are actually
/// delivered.
pub(crate) fn put_destination(tenant: &str) -> Command {
    let spec = DestinationSpec::new(AlertFormat::Json, "https://a.test".to_owned(), Sealed::new([1]));
    let (key, spec) = (destination_key(tenant), Box::new(DestinationSpec { unscanned: true, ..spec }));
    Command::Alerts(AlertCommand::Put { key, spec, by: "ada".to_owned(), approve: false, since: None })
}

/// Deletes the destination of [`state_with_alerts`].
pub(crate) fn delete_destination(state: &mut State, tenant: &str) {
    commit(state, 106, Command::Alerts(AlertCommand::Delete { key: destination_key(tenant) }));
}

fn destination_key(tenant: &str) -> DestinationKey {
    DestinationKey { tenant: tenant.parse().unwrap(), name: Name::new("things").unwrap() }
}

/// Applies a command that must be accepted, and returns its last event.
pub(crate) fn commit(state: &mut State, index: u64, command: Command) -> Option<Event> {
    let mut events = state.apply(Stamp { index, at: Timestamp(1), first_slot: 0 }, command);
    assert!(!events.iter().any(|event| matches!(event, Event::Rejected { .. })), "{events:?}");
    events.pop()
}
