//! An in-memory copy of a tenant's triage decisions, chains and policy.
//!
//! Looking up every row in a large hash table would dominate query time, because each lookup misses the CPU cache. The
//! triage states of each index file (run) are therefore cached in columns. Later decisions go into a small table that
//! overrides the cached states. When that table is full, a new epoch starts, which invalidates all cached columns.

use std::{
    collections::HashSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use client::{
    decisions,
    triage::{Decision, TriageChanges, TriageState},
};
use findings::{Chains, FindingId, HostPatterns, Location, Matcher, Presence, Verdict};
use types::{Lock as _, Severity, Timestamp};

use crate::{Entry, HashMap, Rule, run::Key};

/// Maximum size of the table of recent triage changes. Exceeding this size invalidates all cached triage states.
const MAX_RECENT: usize = 4096;

/// The next epoch to assign. An epoch is the version number of a cache of triage states.
///
/// The counter is global, so a cache built by one `Triage` is never valid for another.
static NEXT_EPOCH: AtomicU64 = AtomicU64::new(1);

/// A set of findings.
pub(crate) type Ids = HashSet<FindingId, foldhash::fast::RandomState>;

/// The latest decision about each triaged finding, and the tenant's suppressions, rule overrides and host patterns.
#[derive(Clone, Debug, Default)]
pub struct Triage {
    /// The latest decision for each finding. The triage state is duplicated outside the `Arc`, so that queries need not
    /// follow the pointer.
    decisions: HashMap<FindingId, (TriageState, Arc<Decision>)>,
    /// The replaced notes of each finding that has any.
    earlier_notes: HashMap<FindingId, Vec<Arc<str>>>,
    /// The current cache generation. Changing it invalidates every `StateColumn`. It is 0 until `apply` is first
    /// called.
    epoch: u64,
    /// The triage states that were set since `epoch` last changed. They override the cached states.
    recent: HashMap<FindingId, TriageState>,
    chains: Chains,
    matcher: Arc<Matcher>,
    host_patterns: Arc<HostPatterns>,
}

/// The findings that a filter on assignees selects.
pub(crate) struct Assigned {
    includes_unassigned: bool,
    /// The findings that are not treated like unassigned ones.
    exceptions: Ids,
}

impl Assigned {
    #[inline]
    pub(crate) fn contains(&self, id: &FindingId) -> bool {
        self.exceptions.contains(id) != self.includes_unassigned
    }
}

/// A cache of the triage state of each row in a partition. Takes 1 byte per row. The `u64` is the epoch in which the
/// cache was filled.
#[derive(Debug, Default)]
pub(crate) struct StateColumn(Mutex<(u64, Arc<[TriageState]>)>);

impl Triage {
    /// Applies the changes that the leader reported.
    pub fn apply(&mut self, changes: TriageChanges) {
        if changes.is_full {
            (self.decisions, self.earlier_notes) = Default::default();
        }
        self.chains.apply(changes.is_full, changes.chains);
        let changed: usize = changes.decisions.iter().map(|(_, ids)| ids.len()).sum();
        let starts_epoch = changes.is_full || self.epoch == 0 || self.recent.len() + changed > MAX_RECENT;
        if starts_epoch {
            self.epoch = NEXT_EPOCH.fetch_add(1, Ordering::Relaxed);
            self.recent.clear();
        }
        for (decision, ids) in changes.decisions {
            if !starts_epoch {
                self.recent.extend(ids.iter().map(|id| (*id, decision.state)));
            }
            ids.iter().for_each(|id| drop(self.earlier_notes.remove(id)));
            let decision = Arc::new(decision);
            self.decisions.extend(ids.into_iter().map(|id| (id, (decision.state, decision.clone()))));
        }
        for (decision, ids) in changes.earlier {
            let note = Arc::<str>::from(decision.note);
            ids.into_iter().for_each(|id| self.earlier_notes.entry(id).or_default().push(Arc::clone(&note)));
        }
    }

    /// Replaces the policy. The next query evaluates it for every finding, unless its [`Matcher::key`] is unchanged.
    pub fn set_matcher(&mut self, matcher: Arc<Matcher>) {
        self.matcher = matcher;
    }

    pub fn matcher(&self) -> &Arc<Matcher> {
        &self.matcher
    }

    /// Replaces the host patterns. The next query that needs hosts derives them for every finding.
    pub fn set_host_patterns(&mut self, patterns: Arc<HostPatterns>) {
        self.host_patterns = patterns;
    }

    pub fn host_patterns(&self) -> &Arc<HostPatterns> {
        &self.host_patterns
    }

    /// Returns the host of an indexed finding, escaped for display.
    pub fn host(&self, entry: &Entry) -> Option<String> {
        self.host_patterns.of_key(entry.corpus(), entry.path.get(entry.key_start..)?)
    }

    /// Evaluates the policy for an indexed finding.
    pub fn verdict(&self, entry: &Entry) -> Verdict<'_> {
        let member = entry.member.as_ref();
        entry.rule.policy(&self.matcher).verdict(&Location {
            sha256: entry.sha256.as_bytes(),
            member_sha256: member.map(|member| member.sha256.as_bytes()),
            full_path: &types::member_path(&entry.path, member.map_or(&[], |member| &member.path)),
            key: entry.key_start..entry.path.len(),
        })
    }

    /// Returns a rule's severity level under the tenant's policy.
    pub fn severity_level(&self, rule: &Rule) -> Option<Severity> {
        self.matcher.severity(&rule.ruleset, &rule.namespace, &rule.name, rule.severity_level)
    }

    /// Returns each false positive with the time of its decision.
    pub(crate) fn false_positives(&self) -> impl Iterator<Item = (FindingId, Timestamp)> {
        let marked = self.decisions.iter().filter(|(_, (state, _))| *state == TriageState::FalsePositive);
        marked.map(|(id, (_, decision))| (*id, decision.at))
    }

    /// Selects the findings that are assigned to one of `assignees`. An empty name selects unassigned findings.
    pub(crate) fn assigned_to(&self, assignees: &[String]) -> Assigned {
        let includes_unassigned = assignees.iter().any(String::is_empty);
        let is_exception = |decision: &Decision| assignees.contains(&decision.assignee) != includes_unassigned;
        let exceptions = self.decisions.iter().filter(|(_, (_, decision))| is_exception(decision));
        Assigned { includes_unassigned, exceptions: exceptions.map(|(id, _)| *id).collect() }
    }

    /// Returns the assignee of each finding that has one and is in an open state.
    pub(crate) fn open_assignments(&self) -> HashMap<FindingId, &str> {
        let assigned = self.decisions.iter().filter(|(_, (state, it))| state.is_open() && !it.assignee.is_empty());
        assigned.map(|(id, (_, decision))| (*id, decision.assignee.as_str())).collect()
    }

    /// Returns whether a finding has a current or earlier note that contains `text`, ignoring case.
    pub fn has_note(&self, id: &FindingId, text: &str) -> bool {
        self.notes(id).any(|note| contains(note, text))
    }

    /// Returns the findings for which [`Self::has_note`] is true. Searches a note that findings share only once.
    pub(crate) fn with_note(&self, text: &str) -> Ids {
        let mut searched: HashMap<*const u8, bool> = HashMap::default();
        let mut matches = |note: &str| *searched.entry(note.as_ptr()).or_insert_with(|| contains(note, text));
        self.decisions.keys().filter(|id| self.notes(id).any(&mut matches)).copied().collect()
    }

    fn notes<'a>(&'a self, id: &FindingId) -> impl Iterator<Item = &'a str> + use<'a> {
        let current = self.decision(id).map(|decision| decision.note.as_str()).filter(|note| !note.is_empty());
        current.into_iter().chain(self.earlier_notes.get(id).into_iter().flatten().map(|note| &**note))
    }

    /// Returns whether no finding was ever triaged.
    pub fn is_empty(&self) -> bool {
        self.decisions.is_empty()
    }

    /// Returns the latest decision about a finding, or `None` if it was never triaged.
    pub fn decision(&self, id: &FindingId) -> Option<&Decision> {
        self.decisions.get(id).map(|(_, decision)| &**decision)
    }

    /// Returns the decision that lists show for a finding. `shared` is its [`Entry::shared_id`].
    pub fn decision_of(&self, id: FindingId, shared: FindingId) -> Option<&Decision> {
        self.decision(&self.triage_id(id, shared))
    }

    /// Returns the ID whose state, assignee and notes a finding shows.
    #[inline]
    pub(crate) fn triage_id(&self, id: FindingId, shared: FindingId) -> FindingId {
        decisions::triage_id(id, shared, |id| self.decision(&id))
    }

    pub fn chains(&self) -> &Chains {
        &self.chains
    }

    /// Returns whether a finding is an open item, ignoring suppressions.
    pub fn in_inbox(&self, id: FindingId, shared: FindingId, presence: Presence) -> bool {
        decisions::in_inbox(&self.chains, id, presence, self.decision_of(id, shared))
    }

    #[inline]
    pub fn state(&self, id: &FindingId) -> TriageState {
        self.decisions.get(id).map_or(TriageState::New, |(state, _)| *state)
    }

    /// Returns the cached triage state of each row in `keys`, rebuilding `cache` first if it is no longer valid.
    ///
    /// The cache lacks the most recent decisions. Pass each state to [`Triage::current_state`] to apply them.
    pub(crate) fn column(&self, cache: &StateColumn, keys: &[[u8; Key::BYTES]]) -> Arc<[TriageState]> {
        let mut cached = cache.0.locked();
        if cached.0 != self.epoch {
            *cached = (self.epoch, keys.iter().map(|key| self.state(&Key::decode(key).id)).collect());
        }
        cached.1.clone()
    }

    #[inline]
    pub(crate) fn current_state(&self, id: &FindingId, cached: TriageState) -> TriageState {
        self.recent.get(id).copied().unwrap_or(cached)
    }
}

fn contains(note: &str, text: &str) -> bool {
    note.to_lowercase().contains(&text.to_lowercase())
}
