//! Triage and API tokens in the reference model. Limits and command size checks are shared with the core
//! implementation.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use types::{Digest, HostPattern, Name, Tenant, Timestamp};

use super::{Model, commands::malformed};
use crate::{
    Decision, Event, Pin, PinFindings, Rejection, SetTriage, State, TRIAGE_FORMAT, Token, TokenCommand, Triage,
    TriageChange, TriageEntry, TriageState, UpdateTriage,
    lifecycle::Chains,
    token::{MAX_TOKENS, MAX_TOKENS_PER_OWNER},
    triage::{
        MAX_TRIAGE_TEXT_BYTES, MAX_TRIAGED_FINDINGS,
        history::{MAX_HISTORY_ENTRIES, MAX_HISTORY_PER_FINDING, MAX_HISTORY_TEXT_BYTES},
    },
};

type Result<T> = std::result::Result<T, Rejection>;

/// The model's tables for triage and API tokens, which were added in log format 9.
#[derive(Default)]
pub(super) struct TriageTables {
    /// Whether a command of log format 9 has been applied.
    pub(super) is_enabled: bool,
    pub(super) tenants: BTreeMap<Tenant, TriageRows>,
    pub(super) has_lifecycle: bool,
    pub(super) chains: BTreeMap<Tenant, Chains>,
    pub(super) effects: BTreeMap<Tenant, super::effects::EffectsRow>,
    pub(super) tokens: BTreeMap<(Tenant, Digest), Token>,
}

#[derive(Clone, Default)]
pub(super) struct TriageRows {
    pub(super) started_at: Timestamp,
    pub(super) revision: u64,
    pub(super) purged_at: u64,
    /// The revision and the decision of each finding.
    pub(super) findings: BTreeMap<u128, (u64, Arc<Decision>)>,
    /// The earlier decisions, by finding and revision.
    pub(super) history: BTreeMap<(u128, u64), Arc<Decision>>,
    /// The pinned object of each started finding that has one.
    pub(super) pins: BTreeMap<u128, Pin>,
    /// The last host patterns of removed corpora.
    pub(super) removed_patterns: BTreeMap<Name, HostPattern>,
}

impl TriageTables {
    pub(super) fn from_state(state: &State) -> Self {
        let mut tables = Self {
            is_enabled: state.format() >= TRIAGE_FORMAT,
            has_lifecycle: state.has_lifecycle(),
            effects: super::effects::effects_rows(state),
            ..Self::default()
        };
        for tenant in state.tenants() {
            tables.tokens.extend(state.tokens(tenant).map(|(digest, it)| ((tenant.clone(), *digest), it.clone())));
            tables.tenants.extend(state.triage(tenant).map(|triage| (tenant.clone(), TriageRows::of(triage))));
            tables.chains.extend(state.chains(tenant).map(|chains| (tenant.clone(), chains.clone())));
        }
        tables
    }

    pub(super) fn remove_tenant(&mut self, tenant: &Tenant) {
        self.tenants.remove(tenant);
        self.chains.remove(tenant);
        self.effects.remove(tenant);
        self.tokens.retain(|(owner, _), _| owner != tenant);
    }
}

impl TriageRows {
    pub(super) fn of(triage: &Triage) -> Self {
        let mut shared = BTreeMap::new();
        let findings = triage.rows().map(|(finding, revision, decision)| {
            (finding, (revision, Arc::clone(shared.entry(revision).or_insert_with(|| Arc::new(decision.clone())))))
        });
        let (started_at, revision, purged_at) = (triage.started_at(), triage.revision(), triage.oldest_revision());
        let mut rows = Self { started_at, revision, purged_at, findings: findings.collect(), ..Self::default() };
        rows.removed_patterns.clone_from(triage.removed_patterns());
        for (pin, findings) in triage.pins() {
            rows.pins.extend(findings.iter().map(|finding| (*finding, pin.clone())));
        }
        for (key, decision) in triage.history_rows() {
            rows.history.insert(key, Arc::clone(shared.entry(key.1).or_insert_with(|| Arc::new(decision.clone()))));
        }
        rows
    }

    pub(super) fn header(&self) -> (Timestamp, u64, u64) {
        (self.started_at, self.revision, self.purged_at)
    }

    /// Returns the decisions that a replay sends.
    pub(super) fn current_changes(&self) -> Vec<TriageChange> {
        let mut rows: Vec<_> = self.findings.iter().filter(|(_, (_, decision))| !is_reset(decision)).collect();
        rows.sort_by_key(|(_, (revision, _))| *revision);
        let changes = rows.chunk_by(|(_, a), (_, b)| a.0 == b.0).map(|group| {
            let (revision, decision) = group[0].1;
            let findings = group.iter().map(|(finding, _)| **finding).collect();
            TriageChange { revision: *revision, decision: Decision::clone(decision), findings, alerts: Vec::new() }
        });
        changes.collect()
    }

    pub(super) fn on_corpus_removed(&mut self, corpus: &Name, pattern: Option<HostPattern>) {
        let pinned: BTreeSet<&Name> = self.pins.values().map(|pin| &pin.corpus).collect();
        let has_unpinned = self.findings.iter().any(|(id, (_, it))| it.is_started() && !self.pins.contains_key(id));
        self.removed_patterns.retain(|name, _| name != corpus && pinned.contains(name));
        if let Some(pattern) = pattern.filter(|_| has_unpinned || pinned.contains(corpus)) {
            self.removed_patterns.insert(corpus.clone(), pattern);
        }
    }

    fn unpin_ended(&mut self) {
        self.pins.retain(|finding, _| self.findings.get(finding).is_some_and(|(_, decision)| decision.is_started()));
    }

    fn is_too_large(&self) -> bool {
        let sizes = self.findings.values().map(|(revision, it)| (revision, text_bytes(it)));
        let sizes: BTreeMap<_, _> = sizes.collect();
        self.findings.len() > MAX_TRIAGED_FINDINGS || sizes.values().sum::<usize>() > MAX_TRIAGE_TEXT_BYTES
    }

    /// Sets a finding's decision at the current revision.
    fn replace(&mut self, finding: u128, new: &Arc<Decision>, keeps_history: bool) {
        let Some((revision, old)) = self.findings.insert(finding, (self.revision, Arc::clone(new))) else { return };
        if keeps_history
            && !old.note.is_empty()
            && (Decision { at: new.at, resolved_since: new.resolved_since, ..Decision::clone(&old) }) != **new
        {
            self.history.insert((finding, revision), old);
            self.trim_history(finding, MAX_HISTORY_PER_FINDING);
        }
    }

    /// Keeps only the newest `count` earlier decisions about a finding.
    fn trim_history(&mut self, finding: u128, count: usize) {
        let keys = self.history.range((finding, 0)..=(finding, u64::MAX)).rev().skip(count).map(|(key, _)| *key);
        for key in keys.collect::<Vec<_>>() {
            self.history.remove(&key);
        }
    }

    /// If the history exceeds a limit, keeps only the newest revisions that fit into 7/8 of both limits.
    fn evict_history(&mut self) {
        let mut rows: Vec<_> = self.history.iter().map(|((_, revision), it)| (*revision, text_bytes(it))).collect();
        rows.sort_unstable();
        let (mut entries, mut bytes, mut first_kept) = (0, 0, u64::MAX);
        for group in rows.chunk_by(|a, b| a.0 == b.0).rev() {
            (entries, bytes) = (entries + group.len(), bytes + group[0].1);
            if entries * 8 <= MAX_HISTORY_ENTRIES * 7 && bytes * 8 <= MAX_HISTORY_TEXT_BYTES * 7 {
                first_kept = group[0].0;
            }
        }
        if entries > MAX_HISTORY_ENTRIES || bytes > MAX_HISTORY_TEXT_BYTES {
            self.history.retain(|(_, revision), _| *revision >= first_kept);
        }
    }
}

fn is_reset(decision: &Decision) -> bool {
    decision.state == TriageState::New && decision.note.is_empty() && decision.assignee.is_empty()
}

fn text_bytes(decision: &Decision) -> usize {
    decision.note.len() + decision.user.len() + decision.assignee.len()
}

impl Model {
    pub(super) fn enable_triage(&mut self) -> Result<Vec<Event>> {
        self.triage.is_enabled = true;
        Ok(Vec::new())
    }

    pub(super) fn set_triage(&mut self, command: SetTriage) -> Result<Vec<Event>> {
        command.check().map_err(|what| malformed(&what))?;
        self.change_triage(command.into(), self.is_recovery_enabled)
    }

    pub(super) fn update_triage(&mut self, command: UpdateTriage) -> Result<Vec<Event>> {
        command.check().map_err(|what| malformed(&what))?;
        self.change_triage(command, true)
    }

    pub(super) fn pin_findings(&mut self, command: PinFindings) -> Result<Vec<Event>> {
        command.check().map_err(|what| malformed(&what))?;
        if let Some(rows) = self.triage.tenants.get_mut(&command.tenant) {
            rows.pins.extend(command.findings);
            rows.unpin_ended();
        }
        Ok(Vec::new())
    }

    fn change_triage(&mut self, mut command: UpdateTriage, keeps_history: bool) -> Result<Vec<Event>> {
        let (chains, rows) = (self.triage.chains.get(&command.tenant), self.triage.tenants.get(&command.tenant));
        let state_of = |id: u128| Some(rows?.findings.get(&id)?.1.state);
        let silent = chains.map(|it| it.retarget(&mut command, &state_of)).unwrap_or_default();
        let UpdateTriage { tenant, findings, state, note, assignee, forget, user } = command;
        let empty = TriageRows { started_at: self.now, ..TriageRows::default() };
        let mut rows = self.triage.tenants.get(&tenant).cloned().unwrap_or(empty);
        let untriaged = (String::new(), TriageState::New, String::new(), self.triage.has_lifecycle);
        let alerts = self.alerts.tenants.get(&tenant);
        let is_reported = !forget && alerts.is_some_and(|it| it.destinations.values().any(|row| row.spec.triage));
        let (mut changes, mut reported) = (BTreeSet::new(), Vec::new());
        for &finding in &findings {
            let old = rows
                .findings
                .get(&finding)
                .map(|(_, it)| (it.note.clone(), it.state, it.assignee.clone(), it.is_exact));
            let kept = old.clone().filter(|_| !forget).unwrap_or_else(|| untriaged.clone());
            let is_exact = if state.is_some() { self.triage.has_lifecycle } else { kept.3 };
            let new =
                (note.clone().unwrap_or(kept.0), state.unwrap_or(kept.1), assignee.clone().unwrap_or(kept.2), is_exact);
            let is_repeat = old.as_ref() == Some(&new) && rows.findings[&finding].1.user == user;
            if (old.is_some() || new != untriaged) && !(is_reported && is_repeat) {
                let stays_resolved = self.triage.has_lifecycle && new.1 == TriageState::Resolved;
                let since = rows.findings.get(&finding).and_then(|(_, it)| it.resolved_at());
                changes.insert(((new, since.filter(|at| stays_resolved && *at < self.now)), finding));
            }
            if forget {
                rows.trim_history(finding, 0);
            }
        }
        for group in Vec::from_iter(changes).chunk_by(|(first, _), (second, _)| first == second) {
            rows.revision += 1;
            let ((note, state, assignee, is_exact), resolved_since) = group[0].0.clone();
            let decision = Arc::new(Decision {
                state,
                note,
                user: user.clone(),
                at: self.now,
                assignee,
                is_exact,
                resolved_since,
            });
            group.iter().for_each(|(_, finding)| rows.replace(*finding, &decision, keeps_history && !forget));
            if is_reported {
                let findings = group.iter().map(|(_, finding)| *finding).collect();
                reported.push(TriageChange {
                    revision: rows.revision,
                    decision: Decision::clone(&decision),
                    findings,
                    alerts: Vec::new(),
                });
            }
        }
        rows.evict_history();
        rows.unpin_ended();
        if rows.is_too_large() {
            rows.findings.retain(|_, (_, decision)| !is_reset(decision));
            rows.purged_at = rows.revision;
        }
        if rows.is_too_large() {
            return Err(Rejection::TriageFull);
        }
        if let Some(chains) = self.triage.chains.get_mut(&tenant) {
            chains.address(&mut reported, &silent);
            if forget {
                for (head, version) in chains.forget(&findings) {
                    if rows.findings.len() < MAX_TRIAGED_FINDINGS
                        && let Some(reset) = rows.findings.get(&head).cloned()
                    {
                        rows.findings.entry(version).or_insert(reset);
                    }
                }
            }
        }
        if let Some(alerts) = self.alerts.tenants.get_mut(&tenant).filter(|_| !reported.is_empty()) {
            alerts.queue_triage(TriageEntry { at: self.now, changes: reported, replay_for: None, origin: None });
        }
        if rows.revision > 0 {
            self.triage.tenants.insert(tenant, rows);
        }
        self.enable_triage()
    }

    pub(super) fn apply_token(&mut self, command: TokenCommand) -> Result<Vec<Event>> {
        command.check().map_err(|what| malformed(&what))?;
        let mut rows = self.triage.tokens.clone();
        rows.retain(|(tenant, _), token| tenant != command.tenant() || token.expires_at > self.now);
        match command {
            TokenCommand::Revoke { tenant, digest } => {
                rows.remove(&(tenant, digest)).ok_or(Rejection::UnknownToken)?;
            }
            TokenCommand::Create { tenant, digest, name, owner, role, lifetime_ms, ingest_only, verdict_only } => {
                let own: Vec<_> = rows.iter().filter(|(key, _)| key.0 == tenant).map(|(key, it)| (key.1, it)).collect();
                let owned = own.iter().filter(|(_, token)| token.owner == owner).count();
                match own.iter().find(|(other, _)| Token::id(other) == Token::id(&digest)) {
                    Some((other, it))
                        if *other == digest
                            && it.name == name
                            && it.owner == owner
                            && it.role == role
                            && (it.ingest_only, it.verdict_only) == (ingest_only, verdict_only) => {}
                    Some(_) => return Err(malformed("another token has the same ID")),
                    None if own.len() >= MAX_TOKENS || owned >= MAX_TOKENS_PER_OWNER => {
                        return Err(Rejection::TooManyTokens);
                    }
                    None => {
                        let (created_at, expires_at) = (self.now, self.now.plus_ms(lifetime_ms));
                        rows.insert(
                            (tenant, digest),
                            Token { name, owner, role, created_at, expires_at, ingest_only, verdict_only },
                        );
                    }
                }
            }
        }
        self.triage.tokens = rows;
        self.enable_triage()
    }
}
