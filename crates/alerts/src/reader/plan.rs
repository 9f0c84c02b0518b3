//! Chooses the outbox entries to read next.

use std::{collections::BTreeMap, sync::Arc};

use findings::Matcher;
use scheduling::{Cursor, Outbox, OutboxEntry, State};
use types::{AlertFilter, CorpusKey, DestinationKey, DestinationSpec, RulesetKey, Tenant};

use crate::replacements::{Predecessors, Replacements};

/// Maximum number of outbox entries in one read plan. A plan also stops growing once its entries could produce
/// `MAX_ALERTS` alerts.
const MAX_ENTRIES: usize = 64;
const MAX_ALERTS: u64 = 4_000;
/// Maximum number of outbox entries to examine per read plan. This bounds how long the replicated state is locked.
const MAX_VISITED: usize = 4_096;

/// A copy of the outbox entries to read next for one destination. Entries that cannot have alerts for the destination
/// are omitted.
pub(crate) struct ReadPlan {
    pub(super) tenant: Tenant,
    pub(super) filter: Arc<AlertFilter>,
    /// The tenant's policy, whose severity overrides apply before `filter`.
    pub(super) matcher: Arc<Matcher>,
    pub(super) unscanned: bool,
    pub(super) from: Cursor,
    pub(crate) end: Cursor,
    pub(super) entries: Vec<Arc<OutboxEntry>>,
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
        let (mut entries, mut alerts, mut end) = (Vec::new(), 0, None);
        for entry in outbox.entries_from(from.sequence).take(MAX_VISITED) {
            end = Some(Cursor::at(entry.sequence + 1));
            if entry.is_for(&key.name, spec) {
                entries.push(Arc::new(entry.clone()));
                alerts += entry.max_alerts(spec);
            }
            if entries.len() >= MAX_ENTRIES || alerts >= MAX_ALERTS {
                break;
            }
        }
        let (end, filter) = (end?, Arc::new(spec.filter.clone()));
        Some(Self {
            tenant: key.tenant.clone(),
            filter,
            matcher: Arc::clone(matcher),
            unscanned: spec.unscanned,
            from,
            end,
            entries,
            predecessors: BTreeMap::new(),
        })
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
