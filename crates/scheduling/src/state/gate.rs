//! The gate that every command passes through. It checks whether this cell may act on the command's tenants.
//!
//! A tenant is *fenced* if it is frozen, suspended, on hold, or not served by this cell. The gate rejects changes and
//! job grants for fenced tenants.
//!
//! The `match` over commands has no wildcard arm, so a new command does not compile until its tenants are declared
//! here.

use types::{CorpusId, CorpusKey, RulesetId, RulesetKey, Tenant};

use super::State;
use crate::{
    ApprovalCommand, CellCommand, Command, Event, PinFindings, PolicyCommand, Rejection, SetTriage, Tenancy,
    TokenCommand, UpdateTriage,
};

impl State {
    /// Checks that this cell may serve reads for a tenant. Reads for an unknown tenant are allowed and return empty
    /// results.
    pub fn check_read(&self, tenant: &Tenant) -> Result<(), Rejection> {
        if self.tenancy(tenant).is_none_or(Tenancy::allows_reads) { Ok(()) } else { Err(self.not_here(tenant)) }
    }

    /// Checks that this cell accepts writes for a tenant. A standalone cluster accepts them unless the tenant is on
    /// hold.
    pub fn check_write(&self, tenant: &Tenant) -> Result<(), Rejection> {
        self.check_not_held(tenant)?;
        if self.allows(tenant, Tenancy::allows_writes) { Ok(()) } else { Err(self.not_here(tenant)) }
    }

    /// Checks that a tenant's API tokens can be revoked. A hold does not prevent that, because it may last for weeks
    /// while the tokens can read.
    pub fn check_token_revocation(&self, tenant: &Tenant) -> Result<(), Rejection> {
        if self.is_held(tenant) { Ok(()) } else { self.check_write(tenant) }
    }

    /// Returns whether a tenant's jobs may start.
    pub fn grants_work(&self, tenant: &Tenant) -> bool {
        self.allows(tenant, Tenancy::allows_grants)
    }

    /// Returns whether this cell accepts writes for the tenant that owns a corpus. Returns true for an unknown corpus.
    pub fn is_corpus_writable(&self, corpus: CorpusId) -> bool {
        self.allows_corpus(corpus, Tenancy::allows_writes)
    }

    /// Returns whether this cell may start jobs for the tenant that owns a corpus.
    pub fn is_corpus_active(&self, corpus: CorpusId) -> bool {
        self.allows_corpus(corpus, Tenancy::allows_grants)
    }

    /// Returns whether a corpus passes the tenant-level checks for a new job. The tenant's jobs must be allowed to
    /// start, and the corpus must be within the tenant's allowed prefixes.
    pub(super) fn admits_grant(&self, corpus: CorpusId) -> bool {
        self.is_corpus_active(corpus) && !self.is_outside_prefixes(corpus)
    }

    /// Returns whether jobs may start for a corpus. The corpus must pass the tenant-level checks in `admits_grant`, and
    /// must not be suspended.
    pub(crate) fn is_schedulable(&self, corpus: CorpusId) -> bool {
        self.admits_grant(corpus) && !self.is_suspended(corpus)
    }

    /// Filters fenced tenants out of a command, and returns what remains. Emits a rejection if anything was removed.
    ///
    /// A tenant is fenced if this cell rejects changes to it. Filtering keeps such a tenant from blocking other tenants
    /// in the same command.
    #[inline]
    pub(super) fn admit(&self, mut command: Command, events: &mut Vec<Event>) -> Option<Command> {
        if !self.may_fence() {
            return Some(command);
        }
        let checked = self.check_command(&mut command, events);
        checked.map_err(|rejection| events.push(Event::Rejected { rejection })).ok().map(|()| command)
    }

    fn check_command(&self, command: &mut Command, events: &mut Vec<Event>) -> Result<(), Rejection> {
        let tenant = match command {
            Command::PutCorpus { key: CorpusKey { tenant, .. }, .. }
            | Command::DeleteCorpus { key: CorpusKey { tenant, .. } }
            | Command::Deletion { key: CorpusKey { tenant, .. }, .. }
            | Command::PutRuleset { key: RulesetKey { tenant, .. }, .. }
            | Command::SetRulesetState { key: RulesetKey { tenant, .. }, .. }
            | Command::SkipDisabledRules { key: RulesetKey { tenant, .. } }
            | Command::SetShare { tenant, .. }
            | Command::SetTriage(SetTriage { tenant, .. })
            | Command::UpdateTriage(UpdateTriage { tenant, .. })
            | Command::PinFindings(PinFindings { tenant, .. })
            | Command::Policy(PolicyCommand { tenant, .. })
            | Command::Cell(CellCommand::SetAllowedPrefixes { tenant, .. })
            | Command::Approvals(
                ApprovalCommand::PutCorpus { key: CorpusKey { tenant, .. }, .. }
                | ApprovalCommand::DeleteAnalystCorpus { key: CorpusKey { tenant, .. } }
                | ApprovalCommand::Approve { tenant, .. }
                | ApprovalCommand::Revoke { tenant, .. },
            ) => Some(&*tenant),
            Command::PushChanges(changes) => return self.check_command(&mut changes.push, events),
            Command::PushVersion(version) => return self.check_command(&mut version.push, events),
            Command::Effects(command) => Some(&command.tenant),
            Command::Tokens(TokenCommand::Revoke { tenant, .. }) => return self.check_token_revocation(tenant),
            Command::Tokens(command) => Some(command.tenant()),
            Command::Alerts(command) => Some(&command.key().tenant),
            Command::Feeds(command) => Some(&command.key().tenant),
            Command::Budget(command) => Some(&command.key.tenant),
            Command::Query(command) => Some(&command.key.tenant),
            Command::Report(command) => Some(&command.key.tenant),
            Command::AdvanceSegments(advance) => self.owner_of(advance.corpus),
            Command::Repair { corpus, .. }
            | Command::RescanArchives { corpus, .. }
            | Command::Relist { corpus }
            | Command::HashIndex { corpus, .. }
            | Command::Verdicts { corpus, .. }
            | Command::Datasets { corpus, .. }
            | Command::Gaps { corpus, .. }
            | Command::ReplaceManifests { corpus, .. }
            | Command::RecordLostManifests { corpus, .. }
            | Command::RaiseArchiveFormats { corpus, .. } => self.owner_of(*corpus),
            Command::Rescan { hunts, .. } | Command::RecordEnded { hunts } => {
                self.remove_fenced(hunts, |(corpus, _)| self.owner_of(*corpus), events);
                None
            }
            Command::DeleteExpired { hunts, versions } => {
                self.remove_fenced(hunts, |(corpus, _)| self.owner_of(*corpus), events);
                self.remove_fenced(versions, |(ruleset, _)| self.owner_of_ruleset(*ruleset), events);
                None
            }
            Command::Approvals(ApprovalCommand::Adopt { corpora }) => {
                self.remove_fenced(corpora, |(corpus, _)| self.owner_of(*corpus), events);
                None
            }
            // Grants are checked individually in `grant_each`, because each has its own ID slot and event.
            Command::GrantLeases { .. } | Command::GrantSegments { .. } => None,
            // These act only through leases, and a fenced tenant has none.
            Command::SettleAttempt { .. }
            | Command::SettleCompact { .. }
            | Command::AppendSegments { .. }
            | Command::AppendTracked { .. }
            | Command::SettleListing { .. }
            | Command::SettleIndex { .. }
            | Command::ReturnJobs(_)
            | Command::EndSessions { .. } => None,
            // This acts through a lease, or skips the corpora of fenced tenants itself.
            Command::Compaction(_) => None,
            // The ledger belongs to the cluster, and must record revocations for fenced tenants too.
            Command::Access(_) => None,
            // These concern no tenant, or are conditional on the tenancy itself.
            Command::OpenSession { .. }
            | Command::AllocateNode
            | Command::EnableTriage
            | Command::EnableAlerts
            | Command::EnableScale
            | Command::EnableRecovery
            | Command::EnableFormat13
            | Command::EnableFormat14
            | Command::EnableFormat15
            | Command::EnableFormat(_)
            | Command::EnableLifecycle
            | Command::Rewind { .. }
            | Command::Cell(
                CellCommand::JoinSite { .. }
                | CellCommand::ClaimTenant { .. }
                | CellCommand::Advance { .. }
                | CellCommand::Stage { .. }
                | CellCommand::SuspendTenants
                | CellCommand::SetHeld { .. },
            ) => None,
        };
        tenant.map_or(Ok(()), |tenant| self.check_write(tenant))
    }

    /// Removes each item whose tenant is fenced, meaning that this cell rejects the tenant's writes. Emits at most one
    /// rejection per command, for the first fenced tenant.
    fn remove_fenced<'a, T>(
        &self,
        items: &mut Vec<T>,
        owner: impl Fn(&T) -> Option<&'a Tenant>,
        events: &mut Vec<Event>,
    ) {
        items.retain(|item| {
            let Some(rejection) = owner(item).and_then(|tenant| self.check_write(tenant).err()) else { return true };
            if events.is_empty() {
                events.push(Event::Rejected { rejection });
            }
            false
        });
    }

    pub(super) fn owner_of(&self, corpus: CorpusId) -> Option<&Tenant> {
        self.corpus(corpus).map(|corpus| &corpus.key.tenant)
    }

    fn owner_of_ruleset(&self, ruleset: RulesetId) -> Option<&Tenant> {
        self.ruleset(ruleset).map(|ruleset| &ruleset.key.tenant)
    }

    /// Returns whether any tenant can be fenced. Most clusters skip the gate.
    fn may_fence(&self) -> bool {
        self.cell.is_some() || !self.held.is_empty()
    }

    fn allows(&self, tenant: &Tenant, is_allowed: fn(&Tenancy) -> bool) -> bool {
        match &self.cell {
            Some(cell) => cell.tenancies.get(tenant).is_some_and(is_allowed),
            None => !self.is_held(tenant),
        }
    }

    fn allows_corpus(&self, corpus: CorpusId, is_allowed: fn(&Tenancy) -> bool) -> bool {
        !self.may_fence() || self.owner_of(corpus).is_none_or(|tenant| self.allows(tenant, is_allowed))
    }

    fn not_here(&self, tenant: &Tenant) -> Rejection {
        let moved_to = self.tenancy(tenant).and_then(Tenancy::moved_to).cloned();
        Rejection::NotHere { tenant: tenant.clone(), moved_to }
    }
}
