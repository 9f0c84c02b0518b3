//! Checks that corpus changes use approved locations, and proposes them in a log format that every member can read.
//!
//! The check depends on who created each corpus. Authors are not recorded until all members are upgraded, nor in
//! standalone clusters without certificates. In those cases, the check runs on a copy of the state with inferred
//! authors.

use std::sync::Arc;

use auth::{identity::Role, managed::OPERATOR};
use scheduling::{APPROVALS_FORMAT, ApprovalCommand, AuditAction, Author, Clearance, Command, Event, Stamp, State};
use tonic::Status;
use types::{CorpusId, CorpusKey, CorpusSpec};

use super::Caller;
use crate::{
    cluster::{LogVersions, Replica, authors},
    proposer::{Proposer, rejection_status},
};

/// Authorizes the creation, update and deletion of corpora.
pub(crate) struct Approvals {
    replica: Arc<Replica>,
    proposer: Arc<Proposer>,
    log_versions: Arc<LogVersions>,
    /// Whether callers can authenticate with certificates, and so have roles.
    has_certificates: bool,
}

impl Approvals {
    pub(crate) fn new(
        replica: Arc<Replica>,
        proposer: Arc<Proposer>,
        log_versions: Arc<LogVersions>,
        has_certificates: bool,
    ) -> Self {
        Self { replica, proposer, log_versions, has_certificates }
    }

    /// Builds the command that adds or updates a corpus on behalf of `caller`.
    pub(crate) async fn put_corpus_command(
        &self,
        caller: &Caller,
        action: &AuditAction,
        key: CorpusKey,
        spec: CorpusSpec,
    ) -> Result<Command, Status> {
        let by = match caller.role() {
            Some(Role::Analyst) => Author::Analyst,
            Some(_) | None => Author::Curator { name: action.caller.clone() },
        };
        let command = ApprovalCommand::PutCorpus { key: key.clone(), spec: spec.clone(), by };
        self.choose_command(caller, command, Command::PutCorpus { key, spec }).await
    }

    /// Builds the command that deletes a corpus on behalf of `caller`.
    pub(crate) async fn delete_corpus_command(&self, caller: &Caller, key: CorpusKey) -> Result<Command, Status> {
        if caller.role() != Some(Role::Analyst) {
            return Ok(Command::DeleteCorpus { key });
        }
        let command = ApprovalCommand::DeleteAnalystCorpus { key: key.clone() };
        self.choose_command(caller, command, Command::DeleteCorpus { key }).await
    }

    /// Authorizes a change if the caller is an analyst, and returns the command to propose for it.
    ///
    /// `command` records approvals, and `fallback` is its equivalent in an older log format. The fallback is used if
    /// some member cannot read `command`, or if approvals do not apply: the cluster does not use them and the caller
    /// has no role.
    async fn choose_command(
        &self,
        caller: &Caller,
        command: ApprovalCommand,
        fallback: Command,
    ) -> Result<Command, Status> {
        // Checking before the proposal keeps denied requests out of the log, which would record them a second time.
        if caller.role() == Some(Role::Analyst) {
            self.replica.ensure_leader().await?;
            let events = simulate(&mut self.state_with_authors(), Command::Approvals(command.clone()));
            if let [Event::Rejected { rejection }] = &events[..] {
                return Err(rejection_status(rejection));
            }
        }
        // A router can forward callers with roles to a cell that has no certificates itself.
        let uses_approvals = caller.role().is_some() || self.uses_approvals();
        let is_written = uses_approvals && self.log_versions.is_readable(APPROVALS_FORMAT).await;
        if is_written {
            self.adopt_corpora().await?;
            return Ok(Command::Approvals(command));
        }
        Ok(fallback)
    }

    /// Returns whether this cluster records the author of each corpus, which is needed to restrict analysts to approved
    /// locations.
    ///
    /// A standalone cluster without certificates has no analysts, so it can omit authors. A cell always records them:
    /// inferring them later would take the audit log, which stays behind when a tenant moves.
    fn uses_approvals(&self) -> bool {
        self.has_certificates || self.replica.view.read(|state| has_users_approvals(state) || state.site().is_some())
    }

    /// Records the operator as the author of a corpus that has none. A cluster without certificates records no others.
    pub(crate) async fn attribute_to_operator(&self, corpus: CorpusId) -> Result<(), Status> {
        let has_author = self.replica.view.read(|state| state.clearance(corpus).is_some());
        if !has_author && self.log_versions.is_readable(APPROVALS_FORMAT).await {
            let corpora = vec![(corpus, Author::Curator { name: OPERATOR.to_owned() })];
            self.proposer.propose(Command::Approvals(ApprovalCommand::Adopt { corpora }), None).await?;
        }
        Ok(())
    }

    /// Infers and records the missing authors of corpora.
    pub(crate) async fn adopt_corpora(&self) -> Result<(), Status> {
        self.replica.ensure_leader().await?;
        if let Some(command) = authors::plan(&self.replica.view.clone_state().1) {
            self.proposer.propose(command, None).await?;
            tracing::info!("recorded approvals for existing corpora");
        }
        Ok(())
    }

    /// Returns a copy of the state as it would be after [`Self::adopt_corpora`].
    pub(crate) fn state_with_authors(&self) -> State {
        let (_, mut state) = self.replica.view.clone_state();
        if let Some(command) = authors::plan(&state) {
            simulate(&mut state, command);
        }
        state
    }

    /// Returns the names of the corpora that these events suspended or resumed.
    pub(crate) fn affected_corpora(&self, events: &[Event]) -> Vec<String> {
        let name = |event: &Event| match event {
            Event::CorpusSuspended { corpus } | Event::CorpusResumed { corpus } => {
                self.replica.view.read(|state| Some(state.corpus(*corpus)?.key.name.to_string()))
            }
            _ => None,
        };
        events.iter().filter_map(name).collect()
    }

    /// Records an author for each corpus that lacks one after an upgrade. Does nothing unless the cluster uses
    /// approvals.
    pub(crate) async fn migrate(&self) -> Result<(), Status> {
        if self.uses_approvals() { self.adopt_corpora().await } else { Ok(()) }
    }
}

/// Returns whether the state has approvals or authors other than those of [`Approvals::attribute_to_operator`].
fn has_users_approvals(state: &State) -> bool {
    let is_by_analyst = |id| state.clearance(id).is_some_and(|clearance| *clearance != Clearance::Curated);
    state.approvals().any(|(_, approval)| approval.by != OPERATOR) || state.corpora().any(|(id, _)| is_by_analyst(id))
}

fn simulate(state: &mut State, command: Command) -> Vec<Event> {
    state.apply(Stamp { index: 0, at: state.now(), first_slot: 0 }, command)
}
