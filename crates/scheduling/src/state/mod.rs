//! The replicated state, and the dispatch of commands to their handlers.

mod access;
mod advance;
mod alerts;
mod approvals;
mod archives;
mod audit;
mod budget;
mod catch_up;
mod cell;
mod compaction;
mod datasets;
mod deleted;
mod disabled;
mod discovery;
mod effects;
mod expiry;
mod feeds;
mod gaps;
mod gate;
mod grant;
mod hash_index;
mod hold;
mod identities;
mod index;
mod lifecycle;
mod listing;
mod missing;
mod moves;
mod outbox;
mod policy;
mod predecessors;
mod prefixes;
mod queries;
mod quiet;
mod repair;
mod replacements;
mod reports;
mod rescan;
mod restore;
mod retention;
mod returns;
mod rewind;
mod settle;
mod slice;
mod tokens;
mod transfer;
mod triage;
mod unit_changes;
mod verdicts;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use types::{
    CorpusId, CorpusKey, CorpusSpec, FindingPolicy, LeaseId, MAX_DATASETS, NodeId, RulesetId, RulesetKey, SessionId,
    Tenant, Timestamp,
};

use crate::{
    Alerts, AuditArchive, Command, Corpus, Coverage, DISABLED_RULES_FORMAT, Event, Lease, Ledger, Priority, Rejection,
    Ruleset, RulesetState, Session, Share, Stamp, Triage, audit::AuditLog, feed::Feeds, lifecycle::Chains,
    location::MAX_URL_BYTES, ruleset::Push, token::Tokens, triage::check_user,
};
pub(crate) use cell::conflict;
pub use hash_index::MissingHashCauses;
pub use hold::HOLD_FORMAT;
pub(crate) use rescan::{TRANSIENT_EXCEPTIONS, retry_delay_ms};
pub use returns::{OutlivedScan, RETURNS_FORMAT, ReturnedJobs};

/// Number of non-transient failures after which a segment is abandoned for a ruleset.
pub const FAILED_ATTEMPTS_LIMIT: u32 = 3;
/// Number of lost workers after which a segment is abandoned for a ruleset. At this point, the scheduler assumes that
/// the segment causes workers to crash.
///
/// This is much higher than [`FAILED_ATTEMPTS_LIMIT`], because workers are usually lost through host or network
/// failures.
pub const LOST_ATTEMPTS_LIMIT: u32 = 10;

const MAX_WORKER_NAME_BYTES: usize = 253;
const MAX_ERROR_CHARS: usize = 500;

/// The state that results from applying the log. Large parts are copy-on-write, so a clone is a cheap, immutable view
/// for a snapshot or query.
#[derive(Clone, Debug, PartialEq, Default, Serialize, Deserialize)]
#[serde(remote = "Self")] // `missing` implements the traits, to rebuild derived counts
pub struct State {
    now: Timestamp,
    /// The last allocated node ID. ID 1 belongs to the bootstrap node.
    last_node: u64,
    corpora: BTreeMap<CorpusId, Arc<Corpus>>,
    /// The largest ID of a deleted corpus. Corpus IDs are never reused, because workers use the IDs as cache keys.
    #[serde(default, skip_serializing_if = "is_zero")]
    last_deleted_corpus: u32,
    corpus_ids: BTreeMap<CorpusKey, CorpusId>,
    rulesets: BTreeMap<RulesetId, Arc<Ruleset>>,
    ruleset_ids: BTreeMap<RulesetKey, RulesetId>,
    coverage: BTreeMap<(CorpusId, RulesetId), Arc<Coverage>>,
    sessions: BTreeMap<SessionId, Session>,
    leases: BTreeMap<LeaseId, Lease>,
    /// The fair-share weight and quota of each tenant that does not use the defaults.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    shares: BTreeMap<Tenant, Share>,
    #[serde(default, skip_serializing_if = "approvals::Approvals::is_empty")]
    approvals: approvals::Approvals,
    /// The newest log format of any applied command. Formats below 4 are not recorded, because releases before format 4
    /// do not have this field.
    #[serde(default, skip_serializing_if = "is_zero")]
    format: u32,
    /// Recorded end times of hunts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    ended: BTreeMap<(CorpusId, RulesetId), Timestamp>,
    #[serde(default, skip_serializing_if = "AuditLog::is_empty")]
    audit: AuditLog,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    audit_archive: Option<AuditArchive>,
    /// The highest ID among removed rulesets. A ruleset is removed when its tenant moves to another cell.
    #[serde(default, skip_serializing_if = "is_zero")]
    last_deleted_ruleset: u32,
    #[serde(default, skip_serializing_if = "prefixes::Prefixes::is_empty")]
    prefixes: prefixes::Prefixes,
    /// State that exists only if this cluster is a cell of a site. `None` in a standalone cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cell: Option<Arc<cell::Cell>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    triage: BTreeMap<Tenant, Arc<Triage>>,
    /// The API tokens of each tenant that has any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    tokens: BTreeMap<Tenant, Arc<Tokens>>,
    /// The destinations and the outbox of each tenant that has a destination.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    alerts: BTreeMap<Tenant, Arc<Alerts>>,
    /// Rule feeds by tenant. Tenants without feeds have no entry.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    feeds: BTreeMap<Tenant, Arc<Feeds>>,
    /// The suppressions and rule overrides of each tenant that has any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    policies: BTreeMap<Tenant, Arc<FindingPolicy>>,
    #[serde(default, skip_serializing_if = "Ledger::is_default")]
    access: Arc<Ledger>,
    /// Whether findings are tracked across the versions of their files. Added in log format 14.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_lifecycle: bool,
    /// The chains of each tenant whose scans have reported a step. Added in log format 14.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    chains: BTreeMap<Tenant, Arc<Chains>>,
    /// The effects of each tenant's versions and results. Added in log format 15.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    effects: BTreeMap<Tenant, Arc<crate::Effects>>,
    /// The restored tenants that wait for confirmation. Always empty in a cell. Added in log format 15.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    held: BTreeSet<Tenant>,
    /// The deleted corpora whose results are kept, by key and URL. Added in log format 16.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    deleted: BTreeMap<(CorpusKey, String), Arc<crate::DeletedCorpus>>,
}

impl State {
    /// Applies one committed command and returns its events.
    ///
    /// The same sequence of commands gives the same state and events on every replica. A command that is no longer
    /// valid changes nothing and yields a rejection event.
    pub fn apply(&mut self, stamp: Stamp, command: Command) -> Vec<Event> {
        self.now = self.now.max(stamp.at); // a new leader with a slow clock must not move time back
        let mut events = Vec::new();
        let Some(command) = self.admit(command, &mut events) else { return events };
        if let Err(rejection) = self.check_not_report(&command) {
            return vec![Event::Rejected { rejection }];
        }
        let (format, format_before) = (command.format(), self.format);
        let may_switch_archives = matches!(
            command,
            Command::PutCorpus { .. }
                | Command::RaiseArchiveFormats { .. }
                | Command::Approvals(_)
                | Command::PutRuleset { .. }
                | Command::SetRulesetState { .. }
                | Command::Feeds(_)
                | Command::Budget(_)
                | Command::Report(_)
                | Command::Query(_)
        );
        let result = match command {
            Command::PutCorpus { key, spec } => self.put_corpus(key, spec, &mut events),
            Command::DeleteCorpus { key } => {
                self.delete_corpus(&key, &mut events);
                Ok(())
            }
            Command::Deletion { key, command } => {
                self.apply_deletion(&key, command, &mut events);
                Ok(())
            }
            Command::PutRuleset {
                key,
                digest,
                units,
                corpora,
                source_bytes,
                priority,
                engine,
                conventions,
                uses_known_bad,
                by,
            } => {
                let push = Push {
                    digest,
                    units,
                    corpora,
                    source_bytes,
                    state: RulesetState::Active,
                    feed: None,
                    engine,
                    conventions,
                    uses_known_bad,
                    by,
                };
                self.put_ruleset(&key, push, &mut events).map(|id| self.set_priority(id, priority))
            }
            Command::PushChanges(changes) => self.push_changes(stamp, *changes, &mut events),
            Command::PushVersion(version) => self.push_version(stamp, *version, &mut events),
            Command::Approvals(command) => self.apply_approval(command, &mut events),
            Command::Cell(command) => self.apply_cell(stamp, command, &mut events),
            Command::SetTriage(command) => self.set_triage(command),
            Command::UpdateTriage(command) => self.update_triage(command),
            Command::Effects(command) => self.apply_effects(*command),
            Command::PinFindings(command) => self.pin_findings(&command),
            Command::Policy(command) => self.apply_policy(&command, &mut events),
            Command::SkipDisabledRules { key } => {
                self.format = self.format.max(DISABLED_RULES_FORMAT);
                self.skip_disabled_rules(&key, &mut events)
            }
            Command::Budget(command) => self.apply_budget(command, &mut events),
            Command::Query(command) => self.apply_query(*command, &mut events),
            Command::Report(command) => self.apply_report(*command, &mut events),
            Command::Tokens(command) => self.apply_token(command),
            Command::Access(command) => self.apply_access(command),
            Command::Alerts(command) => self.apply_alert(stamp, command, &mut events),
            Command::Feeds(command) => self.apply_feed(stamp, command, &mut events),
            Command::Datasets { corpus, command } => self.apply_datasets(corpus, command, &mut events),
            Command::Gaps { corpus, command } => self.apply_gaps(corpus, command),
            Command::Relist { corpus } => self.relist(corpus),
            Command::HashIndex { corpus, command } => self.apply_to_hash_index(corpus, command),
            Command::Verdicts { corpus, command } => self.apply_verdicts(stamp, corpus, command),
            Command::ReplaceManifests { corpus, manifests } => self.replace_manifests(corpus, &manifests, &mut events),
            Command::RecordLostManifests { corpus, segments } => self.record_lost_manifests(corpus, &segments),
            Command::RaiseArchiveFormats { corpus, version } => self.raise_archive_formats(corpus, version),
            Command::SettleIndex { lease, result } => self.settle_index(lease, &result, &mut events),
            Command::Compaction(command) => self.apply_compaction(command, &mut events),
            Command::EnableTriage
            | Command::EnableAlerts
            | Command::EnableScale
            | Command::EnableRecovery
            | Command::EnableFormat13
            | Command::EnableFormat14
            | Command::EnableFormat15
            | Command::EnableFormat(_) => Ok(()),
            Command::EnableLifecycle => {
                self.has_lifecycle = true;
                Ok(())
            }
            Command::AdvanceSegments(advance) => {
                self.advance_segments(&advance, &mut events);
                Ok(())
            }
            Command::SetRulesetState { key, state } => self.set_ruleset_state(&key, state, &mut events),
            Command::OpenSession { worker } => self.open_session(stamp, worker, &mut events),
            Command::EndSessions { sessions } => self.end_sessions(&sessions, &mut events),
            Command::ReturnJobs(jobs) => {
                self.return_jobs(jobs, &mut events);
                Ok(())
            }
            Command::GrantLeases { grants } => {
                self.grant_each(stamp, grants, |it| it.work.corpus(), Self::grant, &mut events)
            }
            Command::SettleAttempt { lease, results } => self.settle_attempt(lease, None, results, &mut events),
            Command::AppendSegments { lease, segments, gone } => {
                self.append_segments(lease, segments, gone, None, &mut events)
            }
            Command::AppendTracked { lease, segments, gone, ended } => {
                self.append_segments(lease, segments, gone, Some(ended), &mut events)
            }
            Command::SettleListing { lease, result } => self.settle_listing(lease, result, &mut events),
            Command::AllocateNode => self.allocate_node(&mut events),
            Command::Rewind { from, to } => {
                self.rewind(from, to);
                Ok(())
            }
            Command::Rescan { hunts, scope } => {
                self.rescan(&hunts, &scope, &mut events);
                Ok(())
            }
            Command::GrantSegments { grants } => {
                self.grant_each(stamp, grants, |it| it.corpus, Self::grant_segment, &mut events)
            }
            Command::SettleCompact { lease, outcome, others } => {
                self.settle_attempt(lease, Some(&outcome), others, &mut events)
            }
            Command::SetShare { tenant, share } => self.set_share(tenant, share, &mut events),
            Command::RecordEnded { hunts } => {
                self.record_ended(hunts);
                Ok(())
            }
            Command::Repair { corpus, rescan, list_now, lost_identities } => {
                self.repair(corpus, &rescan, list_now, &lost_identities, &mut events)
            }
            Command::RescanArchives { corpus, ruleset, segments } => {
                self.rescan_archives(corpus, ruleset, &segments, &mut events);
                Ok(())
            }
            Command::DeleteExpired { hunts, versions } => {
                self.delete_expired(&hunts, &versions, &mut events);
                Ok(())
            }
        };
        if may_switch_archives {
            self.restart_switched_hunts(&mut events);
        }
        match result {
            Ok(()) if format >= 4 => self.format = self.format.max(format),
            Ok(()) => {}
            Err(rejection) => events.push(Event::Rejected { rejection }),
        }
        self.open_records(format_before, &events);
        events
    }

    /// Returns the newest log format that an applied command has used. Formats below 4 are not recorded, and are
    /// reported as 0.
    pub fn format(&self) -> u32 {
        self.format
    }

    /// Returns the last allocated node ID and corpus ID.
    pub(crate) fn last_ids(&self) -> (u64, u32) {
        let last_corpus = self.corpora.keys().next_back().map_or(0, |id| id.0);
        (self.last_node, last_corpus.max(self.last_deleted_corpus))
    }

    /// Returns the last allocated ruleset ID.
    pub(crate) fn last_ruleset(&self) -> u32 {
        self.rulesets.keys().next_back().map_or(0, |id| id.0).max(self.last_deleted_ruleset)
    }

    /// Returns the latest timestamp in the log.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    pub fn corpora(&self) -> impl Iterator<Item = (CorpusId, &Corpus)> {
        self.corpora.iter().map(|(id, corpus)| (*id, corpus.as_ref()))
    }

    pub fn corpus(&self, id: CorpusId) -> Option<&Corpus> {
        self.corpora.get(&id).map(AsRef::as_ref)
    }

    /// Like [`Self::corpus`], but the corpus can outlive the state without being copied.
    pub fn shared_corpus(&self, id: CorpusId) -> Option<Arc<Corpus>> {
        self.corpora.get(&id).cloned()
    }

    pub fn corpus_id(&self, key: &CorpusKey) -> Option<CorpusId> {
        self.corpus_ids.get(key).copied()
    }

    pub fn rulesets(&self) -> impl Iterator<Item = (RulesetId, &Ruleset)> {
        self.rulesets.iter().map(|(id, ruleset)| (*id, ruleset.as_ref()))
    }

    pub fn ruleset(&self, id: RulesetId) -> Option<&Ruleset> {
        self.rulesets.get(&id).map(AsRef::as_ref)
    }

    pub fn ruleset_id(&self, key: &RulesetKey) -> Option<RulesetId> {
        self.ruleset_ids.get(key).copied()
    }

    pub fn coverage(&self, corpus: CorpusId, ruleset: RulesetId) -> Option<&Coverage> {
        self.coverage.get(&(corpus, ruleset)).map(AsRef::as_ref)
    }

    /// Returns each ruleset's coverage of the corpus, sorted by ruleset ID. Includes rulesets that no longer scan the
    /// corpus.
    pub fn coverage_of(&self, corpus: CorpusId) -> impl Iterator<Item = (RulesetId, &Coverage)> {
        let range = (corpus, RulesetId(0))..=(corpus, RulesetId(u32::MAX));
        self.coverage.range(range).map(|((_, ruleset), coverage)| (*ruleset, coverage.as_ref()))
    }

    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        self.sessions.iter().map(|(id, session)| (*id, session))
    }

    pub fn session(&self, id: SessionId) -> Option<&Session> {
        self.sessions.get(&id)
    }

    pub fn leases(&self) -> impl Iterator<Item = (LeaseId, &Lease)> {
        self.leases.iter().map(|(id, lease)| (*id, lease))
    }

    pub fn lease(&self, id: LeaseId) -> Option<&Lease> {
        self.leases.get(&id)
    }

    /// Returns the number of leases.
    pub(crate) fn jobs(&self) -> u64 {
        self.leases.len() as u64
    }

    /// Returns whether the ruleset is active, belongs to the corpus's tenant and selects the corpus.
    pub fn hunts_in(&self, ruleset: &Ruleset, corpus: &Corpus) -> bool {
        ruleset.state == RulesetState::Active && selects(ruleset, corpus)
    }

    fn put_corpus(&mut self, key: CorpusKey, spec: CorpusSpec, events: &mut Vec<Event>) -> Result<(), Rejection> {
        if spec.url.is_empty() || spec.url.len() > MAX_URL_BYTES {
            return Err(malformed(format!("a corpus url has 1 to {MAX_URL_BYTES} bytes")));
        }
        self.check_location(&key.tenant, &spec.url)?;
        let distinct = spec.datasets.iter().collect::<BTreeSet<_>>().len();
        if distinct != spec.datasets.len() || distinct > MAX_DATASETS {
            return Err(malformed(format!("a corpus names at most {MAX_DATASETS} datasets, each once")));
        }
        if !spec.dataset_roles.keys().all(|name| spec.datasets.contains(name)) {
            return Err(malformed("only the datasets of a corpus have roles".to_owned()));
        }
        discovery::check_spec(&spec)?;
        if let Some(id) = self.corpus_id(&key) {
            self.change_corpus(id, spec)?;
            events.push(Event::CorpusPut { corpus: id, created: false });
            return Ok(());
        }
        let id = CorpusId(next_id(self.last_ids().1)?);
        if self.bring_back(id, &key, &spec.url) {
            self.change_corpus(id, spec)?;
            events.push(Event::CorpusPut { corpus: id, created: true });
            self.update_clearances(events);
            return Ok(());
        }
        self.corpus_ids.insert(key.clone(), id);
        self.corpora.insert(id, Arc::new(Corpus::new(key, spec, self.now)));
        self.follow_dataset_settings(id, None);
        self.open_coverage();
        self.record_gating_versions(id);
        events.push(Event::CorpusPut { corpus: id, created: true });
        Ok(())
    }

    fn change_corpus(&mut self, id: CorpusId, spec: CorpusSpec) -> Result<(), Rejection> {
        let corpus = self.corpora.get_mut(&id).ok_or(Rejection::UnknownCorpus)?;
        if corpus.spec.url != spec.url {
            return Err(Rejection::UrlImmutable { url: spec.url });
        }
        let before = corpus.spec.clone();
        Arc::make_mut(corpus).set_spec(spec, self.now);
        self.follow_dataset_settings(id, Some(&before));
        self.record_gating_versions(id);
        Ok(())
    }

    /// Deletes a corpus and its results. Does nothing if it does not exist.
    fn delete_corpus(&mut self, key: &CorpusKey, events: &mut Vec<Event>) {
        let Some(id) = self.corpus_id(key) else { return };
        self.end_jobs_of_corpus(id, events);
        self.queue_corpus_removal(id);
        self.remove_corpus(id, key, events);
    }

    fn end_jobs_of_corpus(&mut self, id: CorpusId, events: &mut Vec<Event>) {
        let of_corpus = |lease: &Lease| lease.work.corpus() == id;
        let leases: Vec<_> =
            self.leases.iter().filter(|(_, lease)| of_corpus(lease)).map(|(lease, _)| *lease).collect();
        for lease in leases {
            self.take_lease(lease, events); // late results will be rejected
        }
    }

    /// Takes a corpus out of the state. It must have no running job.
    fn remove_corpus(&mut self, id: CorpusId, key: &CorpusKey, events: &mut Vec<Event>) {
        self.corpus_ids.remove(key);
        self.forget_alert_history(id, None);
        let pattern = self.corpora.remove(&id).and_then(|corpus| corpus.spec.host_pattern.clone());
        if let Some(triage) = self.triage.get_mut(&key.tenant) {
            Arc::make_mut(triage).on_corpus_removed(&key.name, pattern);
        }
        self.prefixes.outside.remove(&id);
        self.coverage.retain(|(corpus, _), _| *corpus != id);
        self.ended.retain(|(corpus, _), _| *corpus != id);
        self.last_deleted_corpus = self.last_deleted_corpus.max(id.0);
        events.push(Event::CorpusDeleted { corpus: id });
        self.remove_approval_of(id, events);
    }

    fn put_ruleset(&mut self, key: &RulesetKey, push: Push, events: &mut Vec<Event>) -> Result<RulesetId, Rejection> {
        if push.units.is_empty() || !push.units.is_sorted_by(|a, b| a < b) {
            return Err(malformed("units are sorted, unique and at least one".to_owned()));
        }
        push.by.as_deref().map_or(Ok(()), check_user).map_err(malformed)?;
        let id = match self.ruleset_id(key) {
            Some(id) => id,
            None => RulesetId(next_id(self.last_ruleset())?),
        };
        let disabled = self.rules_to_skip(key);
        let new = || Arc::new(Ruleset::new(key.clone(), push.corpora.clone()));
        let ruleset = Arc::make_mut(self.rulesets.entry(id).or_insert_with(new));
        let created = ruleset.push(push, &disabled, self.now);
        let version = ruleset.current().number;
        self.ruleset_ids.insert(key.clone(), id);
        if created {
            self.reset_attempts(id);
        }
        self.open_coverage();
        events.push(Event::RulesetPut { ruleset: id, version, created });
        Ok(id)
    }

    fn set_priority(&mut self, id: RulesetId, priority: Priority) {
        if let Some(ruleset) = self.rulesets.get_mut(&id).filter(|ruleset| ruleset.priority != priority) {
            Arc::make_mut(ruleset).priority = priority;
        }
    }

    fn reset_attempts(&mut self, id: RulesetId) {
        for ((_, ruleset), coverage) in &mut self.coverage {
            if *ruleset == id && !coverage.attempts.is_empty() {
                Arc::make_mut(coverage).reset_attempts();
            }
        }
    }

    /// Ensures that each active ruleset has a hunt in every corpus that the ruleset selects.
    fn open_coverage(&mut self) {
        self.clear_resumed();
        for (ruleset_id, ruleset) in &self.rulesets {
            for (corpus_id, corpus) in &self.corpora {
                if !selects(ruleset, corpus) || ruleset.state != RulesetState::Active {
                    continue;
                }
                let version = ruleset.current().number;
                let coverage =
                    self.coverage.entry((*corpus_id, *ruleset_id)).or_insert_with(|| Arc::new(Coverage::new(corpus)));
                if coverage.hunt(version).is_none() {
                    let coverage = Arc::make_mut(coverage);
                    coverage.open_hunt(version, self.now);
                    let feed = self.feeds.get(&ruleset.key.tenant).and_then(|feeds| feeds.get(&ruleset.key.name));
                    let has_budget = corpus.spec.read_budget.is_some() || feed.is_some_and(|it| it.spec.plans_reads());
                    coverage.await_estimate(version, has_budget);
                    coverage.update_progress(version, corpus, self.now); // a listed, empty corpus is caught up
                }
            }
        }
    }

    fn set_ruleset_state(
        &mut self,
        key: &RulesetKey,
        state: RulesetState,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let id = self.ruleset_id(key).ok_or(Rejection::UnknownRuleset)?;
        let ruleset = self.rulesets.get_mut(&id).ok_or(Rejection::UnknownRuleset)?;
        Arc::make_mut(ruleset).state = state;
        events.push(Event::RulesetStateSet { ruleset: id });
        self.skip_disabled_rules(key, events)?;
        self.open_coverage(); // corpora may have been added while it was paused
        Ok(())
    }

    fn open_session(&mut self, stamp: Stamp, worker: String, events: &mut Vec<Event>) -> Result<(), Rejection> {
        if worker.is_empty() || worker.len() > MAX_WORKER_NAME_BYTES {
            return Err(malformed(format!("a worker's name has 1 to {MAX_WORKER_NAME_BYTES} bytes")));
        }
        let id = SessionId { index: stamp.index, slot: stamp.first_slot };
        let session = Session { worker, opened_at: self.now, leases: Default::default() };
        self.sessions.insert(id, session);
        events.push(Event::SessionOpened { session: id });
        Ok(())
    }

    fn allocate_node(&mut self, events: &mut Vec<Event>) -> Result<(), Rejection> {
        self.last_node = self.last_node.max(1) + 1;
        events.push(Event::NodeAllocated { node: NodeId(self.last_node) });
        Ok(())
    }

    /// Returns a tenant's share, or the default if none was set.
    pub fn share(&self, tenant: &Tenant) -> Share {
        self.shares.get(tenant).copied().unwrap_or_default()
    }

    /// Returns the tenants whose share differs from the default.
    pub fn shares(&self) -> impl Iterator<Item = (&Tenant, Share)> {
        self.shares.iter().map(|(tenant, share)| (tenant, *share))
    }

    fn set_share(&mut self, tenant: Tenant, share: Share, events: &mut Vec<Event>) -> Result<(), Rejection> {
        share.check().map_err(|what| malformed(what.to_owned()))?;
        events.push(Event::ShareSet { tenant: tenant.clone() });
        if share == Share::default() {
            self.shares.remove(&tenant);
        } else {
            self.shares.insert(tenant, share);
        }
        Ok(())
    }

    fn corpus_mut(&mut self, id: CorpusId) -> Option<&mut Corpus> {
        self.corpora.get_mut(&id).map(Arc::make_mut)
    }

    fn coverage_mut(&mut self, corpus: CorpusId, ruleset: RulesetId) -> Option<&mut Coverage> {
        self.coverage.get_mut(&(corpus, ruleset)).map(Arc::make_mut)
    }
}

fn selects(ruleset: &Ruleset, corpus: &Corpus) -> bool {
    ruleset.key.tenant == corpus.key.tenant && ruleset.corpora.contains(&corpus.key.name)
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

fn next_id(last: u32) -> Result<u32, Rejection> {
    last.checked_add(1).ok_or_else(|| malformed("ids are used up".to_owned()))
}

/// Returns the rejection for an invalid command. `what` may be stored in a replicated audit record, so changing its
/// text can make members on different releases diverge.
fn malformed(what: String) -> Rejection {
    Rejection::Malformed { what }
}

/// Truncates an error message for storage in the state.
fn truncate_error(text: &str) -> String {
    text.chars().take(MAX_ERROR_CHARS).collect()
}
