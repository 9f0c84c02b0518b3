//! Chooses the outbox entries to read next.

use std::{collections::BTreeMap, sync::Arc};

use findings::{HostPatterns, Matcher};
use scheduling::{Cursor, Outbox, OutboxEntry, Queued, State, TriageEntry};
use types::{AlertFilter, CorpusKey, DestinationKey, DestinationSpec, RulesetKey, Tenant, Timestamp};

use crate::{
    policy::Policy,
    replacements::{Predecessors, Replacements},
};

/// Maximum number of outbox entries in one read plan. A plan also stops growing once its entries could produce
/// `MAX_ALERTS` alerts.
const MAX_ENTRIES: usize = 64;
const MAX_ALERTS: u64 = 4_000;
/// Maximum number of outbox entries to examine per read plan. This bounds how long the replicated state is locked.
const MAX_VISITED: usize = 4_096;

/// A copy of the outbox entries to read next for one destination. Entries that cannot have alerts for the destination
/// are omitted. A plan has either scan results or triage changes.
pub(crate) struct ReadPlan {
    pub(super) tenant: Tenant,
    pub(super) filter: Arc<AlertFilter>,
    /// The tenant's policy, whose severity overrides apply before `filter`.
    pub(super) matcher: Arc<Matcher>,
    pub(super) hosts: Arc<HostPatterns>,
    pub(super) unscanned: bool,
    /// Whether one event stands for a bulk change of triage.
    pub(super) summarizes: bool,
    pub(super) from: Cursor,
    pub(crate) end: Cursor,
    pub(super) entries: Vec<Arc<OutboxEntry>>,
    /// The triage entries with their sequence numbers.
    pub(super) triage: Vec<(u64, Arc<TriageEntry>)>,
    /// The earlier versions of the changed files in each entry, by sequence number.
    pub(super) predecessors: BTreeMap<u64, Predecessors>,
}

impl ReadPlan {
    /// Selects the next outbox entries to read for a destination, starting at `from`. Returns `None` at the end of the
    /// outbox.
    pub(crate) fn new(
        key: &DestinationKey,
        spec: &DestinationSpec,
        outbox: &Outbox,
        from: Cursor,
        matcher: &Arc<Matcher>,
    ) -> Option<Self> {
        let (mut entries, mut triage, mut alerts, mut end) = (Vec::new(), Vec::new(), 0, None);
        for (sequence, queued) in outbox.queued_from(from.sequence).take(MAX_VISITED) {
            match queued {
                Queued::Result(entry) if !entry.is_for(&key.name, spec) => {}
                Queued::Triage(entry) if !entry.is_for(&key.name, spec) => {}
                Queued::Result(entry) if triage.is_empty() => entries.push(Arc::new(entry.clone())),
                Queued::Triage(entry) if entries.is_empty() => triage.push((sequence, Arc::clone(entry))),
                Queued::Result(_) | Queued::Triage(_) => break,
            }
            end = Some(Cursor::at(sequence + 1));
            alerts += queued.max_alerts(&key.name, spec);
            if entries.len() >= MAX_ENTRIES || alerts >= MAX_ALERTS {
                break;
            }
        }
        let (end, filter) = (end?, Arc::new(spec.filter.clone()));
        Some(Self {
            tenant: key.tenant.clone(),
            filter,
            matcher: Arc::clone(matcher),
            hosts: Arc::default(),
            unscanned: spec.unscanned,
            summarizes: Policy::of(spec).summarizes,
            from,
            end,
            entries,
            triage,
            predecessors: BTreeMap::new(),
        })
    }

    /// Returns the time at which the plan's last triage entry was queued, or `None` if it has none.
    pub(crate) fn last_triage_at(&self) -> Option<Timestamp> {
        self.triage.last().map(|(_, entry)| entry.at)
    }

    /// Copies the host patterns of the tenant's corpora, so that alerts name their hosts.
    pub(crate) fn with_hosts(self, state: &State) -> Self {
        let patterns = state.host_patterns(&self.tenant).into_iter().map(|(name, it)| (name.to_string(), it.clone()));
        let hosts = Arc::new(patterns.collect());
        Self { hosts, ..self }
    }

    /// Looks up the earlier versions of changed files. Replays are exempt, because they resend every finding.
    pub(crate) fn with_predecessors(mut self, state: &State, replacements: &Replacements) -> Self {
        let find = |entry: &Arc<OutboxEntry>| {
            let corpus = state.corpus_id(&CorpusKey { tenant: self.tenant.clone(), name: entry.corpus.clone() })?;
            let ruleset = state.ruleset_id(&RulesetKey { tenant: self.tenant.clone(), name: entry.ruleset.clone() })?;
            Some((entry.sequence, replacements.find(state, (corpus, ruleset), entry)?))
        };
        self.predecessors = self.entries.iter().filter(|entry| entry.replay_for.is_none()).filter_map(find).collect();
        self
    }
}
