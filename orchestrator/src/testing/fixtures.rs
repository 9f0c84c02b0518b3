//! Test fixtures: small states and logs.

use openraft::{EntryPayload, alias::LeaderIdOf, entry::RaftEntry as _, vote::RaftLeaderId as _};
use scheduling::{Command, Event, Grant, ListingResult, Priority, Stamp, State, Work};
use types::{
    CorpusKey, CorpusSelection, CorpusSpec, Digest, Name, RulesetKey, SegmentDescriptor, SessionId, Skipped, Tenant,
    Timestamp,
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
        let mut events = state.apply(Stamp { index, at: Timestamp(1), first_slot: 0 }, command);
        assert!(!events.iter().any(|event| matches!(event, Event::Rejected { .. })), "{events:?}");
        events.pop()
    };
    commit(Command::OpenSession { worker: "w".to_owned() });
    for (tenant, segments) in tenants {
        let (owner, name) = (tenant.parse::<Tenant>().unwrap(), Name::new("things").unwrap());
        let spec = CorpusSpec {
            url: format!("file:///{tenant}"),
            max_file_bytes: 1,
            listing_interval_ms: u64::MAX,
            datasets: Vec::new(),
            include: Vec::new(),
            exclude: Vec::new(),
            archives: None,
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
        });
    }
    state
}
