//! Adds, changes and removes corpora for the `Scan` service.
//!
//! [`CorpusPatch`] computes and validates the new settings. This module adds the checks that depend on the caller and
//! on the cluster.

use std::{ffi::OsString, os::unix::ffi::OsStringExt as _, path::PathBuf, sync::Arc};

use auth::identity::Role;
use futures::future::BoxFuture;
use protocol::v1;
use scheduling::{
    ARCHIVES_FORMAT, AuditAction, CONTAINERS_FORMAT, Command, DATASETS_FORMAT, DELETION_FORMAT, DeletedCorpus,
    DeletionCommand, Event, FORMATS_RESCAN_FORMAT, HOSTS_FORMAT, IDENTITIES_FORMAT, LARGE_FILES_FORMAT,
    READ_BUDGET_FORMAT, SCALE_FORMAT, Stamp, State, VERDICTS_FORMAT, location::normalize,
};
use tonic::{Code, Status};
use tracing::Instrument as _;
use types::{
    ArchivePatch, CorpusId, CorpusKey, CorpusPatch, CorpusSpec, DEFAULT_CONTAINER_BYTES, EventSource, ReadBudget,
};

use super::{
    alerts::{location, tags},
    datasets, gate, known_bad, views,
};
use crate::{auth::Caller, leader::FollowUp, metrics::WorkerFeature, node::Node};

/// Maximum time for which the results of a deleted corpus are kept.
const MAX_KEEP_DAYS: u64 = 90;

/// A caller's change to one corpus.
pub(super) struct Change {
    node: Arc<Node>,
    caller: Caller,
    key: CorpusKey,
}

impl Change {
    /// Runs `write` after all earlier changes to the corpus have finished.
    pub(super) async fn run<T: Send + 'static>(
        node: &Arc<Node>,
        caller: Caller,
        key: CorpusKey,
        write: impl FnOnce(Self) -> BoxFuture<'static, Result<T, Status>>,
    ) -> Result<T, Status> {
        let guard = node.corpus_locks.lock(&key).await;
        let write = write(Self { node: Arc::clone(node), caller, key });
        // Use a separate task, so that a caller that disconnects does not release the lock before the commit.
        let task = async move {
            let _guard = guard;
            write.await
        };
        node.tasks.spawn(task.in_current_span()).await.map_err(|error| Status::internal(error.to_string()))?
    }

    /// Adds the corpus, or changes its settings if it exists. A deleted corpus with the same URL returns with its
    /// results, and the request changes the settings that it had.
    pub(super) async fn put(
        self,
        request: v1::PutCorpusRequest,
        is_anonymous_operator: bool,
    ) -> Result<v1::PutCorpusResponse, Status> {
        let url = request.url.clone();
        let existing = self.current_spec().await?;
        let is_new = existing.is_none();
        let kept_spec = |state: &State| Some(state.deleted_corpus(&self.key, &url)?.corpus().spec.clone());
        let before = existing.or_else(|| self.node.replica.view.read(kept_spec));
        // The state machine rejects a changed URL.
        let base = match before.clone() {
            Some(before) => CorpusSpec { url, ..before },
            None => CorpusSpec::new(url),
        };
        let spec = self.resolve(request.into_patch(before.as_ref())?, base, before.as_ref()).await?;
        if is_new {
            self.node.replica.view.read(|state| self.authorize_addition(state, &spec))?;
        }
        let mut action = self.audit_action("Scan/PutCorpus");
        if is_anonymous_operator {
            action.caller = auth::managed::OPERATOR.to_owned();
        }
        let command =
            self.node.approvals.put_corpus_command(&self.caller, &action, self.key.clone(), spec.clone()).await?;
        if is_new {
            Box::pin(location::pin(&self.node, &self.key)).await?;
        }
        let (id, created) = self.commit(command, action, before.as_ref(), &spec).await?;
        if is_anonymous_operator {
            Box::pin(self.node.approvals.attribute_to_operator(id)).await?;
        }
        Ok(v1::PutCorpusResponse {
            id: id.0,
            created,
            dataset_notes: datasets::notes(&self.node, &self.key.tenant, &spec),
            archives: Some(spec.archives.into()),
            features: Some((&spec).into()),
        })
    }

    /// Changes the settings of an existing corpus.
    pub(super) async fn update(self, patch: CorpusPatch) -> Result<v1::UpdateCorpusResponse, Status> {
        let Self { node, caller, key } = &self;
        let not_found = || Status::not_found(format!("there is no corpus {}", key.name));
        let before = self.current_spec().await?.ok_or_else(not_found)?;
        let repeats_backfill = before.all_hashes && patch.all_hashes == Some(true);
        let spec = self.resolve(patch, before.clone(), Some(&before)).await?;
        let action = self.audit_action("Scan/UpdateCorpus");
        let command = match caller.role() {
            Some(Role::Analyst) => {
                node.approvals.put_corpus_command(caller, &action, key.clone(), spec.clone()).await?
            }
            // Record no author, because that would resume a suspended corpus and approve its location.
            Some(_) | None => Command::PutCorpus { key: key.clone(), spec: spec.clone() },
        };
        let (id, _) = self.commit(command, action, Some(&before), &spec).await?;
        if repeats_backfill {
            node.rescans.repeat_backfill(id).await?;
        }
        let (_, state) = node.replica.view.clone_state();
        gate::check_read(&state, key.tenant.0.as_str())?;
        let mut corpus = views::corpus(node, &state, id, state.corpus(id).ok_or_else(not_found)?);
        Box::pin(datasets::describe_corpora(node, &state, std::slice::from_mut(&mut corpus))).await;
        Ok(v1::UpdateCorpusResponse { corpus: Some(corpus) })
    }

    /// Removes the corpus, and keeps its results for `keep_ms`. Succeeds if it does not exist.
    pub(super) async fn delete(self, keep_ms: u64) -> Result<v1::DeleteCorpusResponse, Status> {
        let Self { node, caller, key } = &self;
        if keep_ms > MAX_KEEP_DAYS * 24 * 3_600_000 {
            return Err(Status::invalid_argument(format!("results can be kept for at most {MAX_KEEP_DAYS} days")));
        }
        if keep_ms > 0 {
            self.authorize_kept_results()?;
        }
        let before = self.current_spec().await?;
        authorize_settings(caller, before.as_ref(), None)?;
        let has_had_files = |state: &State| Some(state.corpus(state.corpus_id(key)?)?.next_ordinal().0 > 0);
        let command = if keep_ms > 0 && node.replica.view.read(has_had_files) == Some(true) {
            let explain = |status| explain("keep the results of a deleted corpus", status);
            node.log_versions.require_format(DELETION_FORMAT).await.map_err(explain)?;
            Command::Deletion { key: key.clone(), command: DeletionCommand::Keep { keep_ms } }
        } else {
            node.approvals.delete_corpus_command(caller, key.clone()).await?
        };
        if before.is_some() {
            Box::pin(location::pin(node, key)).await?;
        }
        let events = node.proposer.propose(command, Some(self.audit_action("Scan/DeleteCorpus"))).await?;
        let deleted = events.iter().any(|event| matches!(event, Event::CorpusDeleted { .. }));
        let kept_until_ms =
            node.replica.view.read(|state| Some(state.deleted_corpus(key, &before?.url)?.kept_until().0));
        Ok(v1::DeleteCorpusResponse { deleted, suspended: node.approvals.affected_corpora(&events), kept_until_ms })
    }

    /// Deletes the kept results of the deleted corpora that had this key. Succeeds if there are none.
    pub(super) async fn discard(self) -> Result<v1::DeleteCorpusResponse, Status> {
        let Self { node, key, .. } = &self;
        self.authorize_kept_results()?;
        gate::ensure_writable(node, &key.tenant).await?;
        let deleted = node.replica.view.read(|state| state.deleted_with_key(key).next().is_some());
        if deleted {
            let command = Command::Deletion { key: key.clone(), command: DeletionCommand::Discard };
            node.proposer.propose(command, Some(self.audit_action("Scan/DeleteCorpus"))).await?;
        }
        Ok(v1::DeleteCorpusResponse { deleted, ..v1::DeleteCorpusResponse::default() })
    }

    fn authorize_kept_results(&self) -> Result<(), Status> {
        if self.caller.role() == Some(Role::Analyst) {
            return Err(Status::permission_denied(
                "keeping or deleting the results of a deleted corpus requires the curator role",
            ));
        }
        Ok(())
    }

    fn audit_action(&self, call: &str) -> AuditAction {
        self.caller.audit_action(call).about(&self.key.tenant, &self.key.name)
    }

    /// Returns the committed settings, or `None` if the corpus does not exist.
    async fn current_spec(&self) -> Result<Option<CorpusSpec>, Status> {
        self.node.replica.ensure_leader().await?;
        self.node.replica.view.read(|state| {
            let spec = || Some(state.corpus(state.corpus_id(&self.key)?)?.spec.clone());
            gate::check_write(state, &self.key.tenant).map(|()| spec())
        })
    }

    /// Applies `patch` to `base`, and checks that the caller may choose the result and that every member can read it.
    /// `before` is `None` for a new corpus.
    async fn resolve(
        &self,
        patch: CorpusPatch,
        base: CorpusSpec,
        before: Option<&CorpusSpec>,
    ) -> Result<CorpusSpec, Status> {
        let log_versions = &self.node.log_versions;
        let requests_archives = matches!(patch.archives, Some(ArchivePatch::On(_)));
        let uses_default_hashes = before.is_none() && patch.all_hashes.is_none();
        let wants_default_containers = patch.default_containers;
        let mut spec = patch.apply(base).map_err(Status::invalid_argument)?;
        if let Some(queue @ EventSource::Sqs { .. }) = &spec.events
            && before.is_some_and(|before| before.events != spec.events)
        {
            self.node.replica.view.read(|state| self.authorize_queue(state, queue))?;
        }
        authorize_settings(&self.caller, before, Some(&spec))?;
        if spec.read_budget != before.and_then(|before| before.read_budget) {
            log_versions.require_format(READ_BUDGET_FORMAT).await.map_err(|it| explain("set a read budget", it))?;
        }
        protocol::corpus_settings::check_gating(&spec).map_err(Status::invalid_argument)?;
        if spec.is_gated() {
            log_versions.require_format(VERDICTS_FORMAT).await.map_err(|it| explain("set gating rulesets", it))?;
        }
        if !spec.dataset_roles.is_empty() {
            let explain = |status| explain("declare a dataset good or bad", status);
            log_versions.require_format(DATASETS_FORMAT).await.map_err(explain)?;
        }
        if spec.host_pattern.is_some() {
            log_versions.require_format(HOSTS_FORMAT).await.map_err(|it| explain("set a host pattern", it))?;
        }
        if spec.scans_large_files() {
            let explain = |status| explain("scan large files", status);
            log_versions.require_format(LARGE_FILES_FORMAT).await.map_err(explain)?;
        }
        if spec.has_collection_settings() {
            let change =
                if spec.max_container_bytes() > 0 { "set a container size limit" } else { "set several host patterns" };
            log_versions.require_format(CONTAINERS_FORMAT).await.map_err(|it| explain(change, it))?;
        }
        if requests_archives {
            log_versions.require_format(ARCHIVES_FORMAT).await.map_err(|it| explain("turn archives on", it))?;
        } else if before.is_none() && spec.archives.is_some() && !log_versions.supports_archives().await? {
            tracing::warn!(corpus = %self.key, "new corpus does not open archives: a member runs an older release");
            spec.archives = None;
        }
        if uses_default_hashes && !log_versions.is_readable(IDENTITIES_FORMAT).await {
            tracing::warn!(corpus = %self.key, "new corpus does not store all hashes: a member may run an older release");
            spec.all_hashes = false;
        } else if spec.all_hashes {
            log_versions.require_format(IDENTITIES_FORMAT).await.map_err(|it| explain("store all hashes", it))?;
        }
        if spec.events.is_some() || spec.index.is_some() || spec.no_compaction {
            let explain = |status| explain("configure events, the content index or compaction", status);
            log_versions.require_format(SCALE_FORMAT).await.map_err(explain)?;
        } else if spec.adaptive_listing {
            spec.adaptive_listing = log_versions.is_readable(SCALE_FORMAT).await;
        }
        if wants_default_containers
            && !spec.is_gated()
            && let Some(limits) = &mut spec.archives
        {
            limits.max_container_bytes = self.default_container_bytes().await;
        }
        Ok(spec)
    }

    /// Returns the container size limit for a new corpus, or 0 if a member or one of the tenant's workers is too old.
    async fn default_container_bytes(&self) -> u64 {
        let has_old_worker = self.node.metrics.sessions.any_lacks_for(WorkerFeature::Containers, &self.key.tenant);
        if has_old_worker || !self.node.log_versions.is_readable(CONTAINERS_FORMAT).await {
            tracing::warn!(corpus = %self.key, "new corpus skips large containers: a member or worker may be too old");
            return 0;
        }
        DEFAULT_CONTAINER_BYTES
    }

    /// Checks a new or returning corpus against the other corpora and the destinations.
    fn authorize_addition(&self, state: &State, spec: &CorpusSpec) -> Result<(), Status> {
        if let Some(queue @ EventSource::Sqs { .. }) = &spec.events {
            self.authorize_queue(state, queue)?;
        }
        self.authorize_overlap(state, &spec.url)?;
        tags::check_new_corpus(state, &self.caller, &self.key, &spec.url)
    }

    /// Checks that an analyst's new corpus does not overlap one with a read budget, whose held rules it would run.
    fn authorize_overlap(&self, state: &State, url: &str) -> Result<(), Status> {
        // Paths, unlike URLs, are equal however they are escaped.
        let path = |url: &str| PathBuf::from(OsString::from_vec(crate::cell::path_of(&normalize(url), b"")));
        let contains = |outer: &str, inner: &str| path(inner).starts_with(path(outer));
        let mut own = state.corpora().map(|(_, it)| it).filter(|it| it.key.tenant == self.key.tenant);
        match own
            .find(|it| it.spec.read_budget.is_some() && (contains(&it.spec.url, url) || contains(url, &it.spec.url)))
        {
            Some(other) if self.caller.role() == Some(Role::Analyst) => Err(Status::permission_denied(format!(
                "the location overlaps corpus {}, which has a read budget, so adding it requires the curator role",
                other.key.name
            ))),
            _ => Ok(()),
        }
    }

    /// Checks that the caller may configure the corpus to receive change events from `queue`. This is restricted
    /// because workers read and delete the queue's messages.
    fn authorize_queue(&self, state: &State, queue: &EventSource) -> Result<(), Status> {
        if self.caller.role().is_some_and(|role| role != Role::Admin) {
            return Err(Status::permission_denied(
                "choosing an SQS queue requires the admin role, because workers consume it with their own credentials",
            ));
        }
        if self.caller.tenant().is_some() && state.allowed_prefixes(&self.key.tenant).is_some() {
            return Err(Status::permission_denied(
                "the tenant is restricted to allowed prefixes, so only an admin of all tenants can choose its SQS queues",
            ));
        }
        if state.corpora().any(|(_, other)| other.key != self.key && other.spec.events.as_ref() == Some(queue)) {
            return Err(Status::failed_precondition(
                "another corpus uses this queue, and the two would delete each other's events; create a queue for each corpus",
            ));
        }
        Ok(())
    }

    /// Commits `command`, which stores `spec`, together with the rescans that changed limits require and the ruleset
    /// for a bad set. Returns the corpus's ID and whether the corpus was created.
    async fn commit(
        &self,
        command: Command,
        action: AuditAction,
        before: Option<&CorpusSpec>,
        spec: &CorpusSpec,
    ) -> Result<(CorpusId, bool), Status> {
        let is_raised = before.is_some_and(|before| {
            before.max_file_bytes < spec.max_file_bytes
                || before.max_stored_bytes() < spec.max_stored_bytes()
                || (spec.scans_large_files() && !before.scans_large_files())
        });
        self.enable_dataset_checks(before, spec).await?;
        let commands = if is_raised || before.is_some_and(|before| before.archives != spec.archives) {
            self.node.rescans.plan_rescans(&command, is_raised).unwrap_or_default()
        } else {
            Vec::from_iter(self.enable_formats(before.is_none() && spec.archives.is_some()).await)
        };
        let mut follow_ups: Vec<_> = commands.into_iter().map(FollowUp::from).collect();
        let mut saves = None;
        // Follow-ups also run after a rejection.
        if known_bad::is_declared(before, spec) && self.is_acceptable(&command) {
            saves = Some(self.node.artifacts.ruleset_saves.write().await);
            follow_ups.extend(Box::pin(known_bad::follow_ups(&self.node, &self.key, &action)).await?);
        }
        let events = self.node.proposer.propose_followed_by(command, Some(action), follow_ups).await?;
        drop(saves);
        let put = events.iter().find_map(|event| match event {
            Event::CorpusPut { corpus, created } => Some((*corpus, *created)),
            _ => None,
        });
        put.ok_or_else(|| Status::internal("the command did not create or update the corpus"))
    }

    /// Returns whether the current state would accept `command`.
    fn is_acceptable(&self, command: &Command) -> bool {
        let (index, mut state) = self.node.replica.view.clone_state();
        let events = state.apply(Stamp { index, at: state.now(), first_slot: 0 }, command.clone());
        !events.iter().any(|event| matches!(event, Event::Rejected { .. }))
    }

    /// Enables the log format for dataset values before a corpus gets other datasets, so that the change is noticed and
    /// the first scans record their values. Does nothing while a member or all of the tenant's workers are too old.
    async fn enable_dataset_checks(&self, before: Option<&CorpusSpec>, spec: &CorpusSpec) -> Result<(), Status> {
        let node = &self.node;
        let is_due = before.map_or(&[][..], |before| &before.datasets) != spec.datasets
            && node.replica.view.read(|state| {
                let sessions = state.sessions().map(|(id, _)| id);
                state.format() < DATASETS_FORMAT
                    && !node.metrics.sessions.all_lack(WorkerFeature::DatasetValues, sessions, &self.key.tenant)
            });
        if is_due && node.log_versions.is_readable(DATASETS_FORMAT).await {
            node.proposer.propose(Command::EnableFormat(DATASETS_FORMAT), None).await?;
        }
        Ok(())
    }

    /// Returns a command that enables the log format for archive formats, if `is_needed` and every member reads it.
    ///
    /// The leader can then record a new corpus's formats before its first scan, even if a member has stopped responding
    /// by then. Otherwise the results would count as those of an older release, and be rescanned.
    async fn enable_formats(&self, is_needed: bool) -> Option<Command> {
        let is_due = is_needed && self.node.replica.view.read(State::format) < FORMATS_RESCAN_FORMAT;
        (is_due && self.node.log_versions.is_readable(FORMATS_RESCAN_FORMAT).await).then_some(Command::EnableRecovery)
    }
}

/// Describes a deleted corpus for a list of corpora.
pub(super) fn describe_deleted(deleted: &DeletedCorpus) -> v1::DeletedCorpus {
    let corpus = deleted.corpus();
    v1::DeletedCorpus {
        key: Some(v1::Key { tenant: corpus.key.tenant.to_string(), name: corpus.key.name.to_string() }),
        url: corpus.spec.url.clone(),
        files: corpus.files,
        kept_until_ms: deleted.kept_until().0,
    }
}

/// Checks the settings that only curators may change. `None` is an absent corpus, so removing a corpus needs the same
/// role as resetting its settings.
fn authorize_settings(caller: &Caller, before: Option<&CorpusSpec>, after: Option<&CorpusSpec>) -> Result<(), Status> {
    let [old_budget, new_budget] = [before, after].map(|spec| spec?.read_budget);
    authorize_budget_change(caller, old_budget.filter(|_| old_budget != new_budget))?;
    // Other settings also decide what is clean, such as the datasets.
    let affects_verdicts = before != after && before.into_iter().chain(after).any(CorpusSpec::is_gated);
    if affects_verdicts && caller.role() == Some(Role::Analyst) {
        return Err(Status::permission_denied(
            "choosing gating rulesets, or changing or removing a corpus that has any, requires the curator role",
        ));
    }
    Ok(())
}

/// Checks that the caller may replace the read budget `before`. Otherwise an analyst could approve expensive rules.
pub(super) fn authorize_budget_change(caller: &Caller, before: Option<ReadBudget>) -> Result<(), Status> {
    match before.filter(|_| caller.role() == Some(Role::Analyst)) {
        Some(budget) => Err(Status::permission_denied(format!(
            "changing or removing the read budget of {budget} requires the curator role"
        ))),
        None => Ok(()),
    }
}

/// Adds the prefix `cannot {change}: ` to the `FailedPrecondition` error that reports an unsupported log format.
/// Returns redirects and all other errors unchanged.
fn explain(change: &str, status: Status) -> Status {
    let is_redirect = status.metadata().contains_key(protocol::LEADER_METADATA);
    if status.code() != Code::FailedPrecondition || is_redirect {
        return status;
    }
    Status::failed_precondition(format!("cannot {change}: {}", status.message()))
}
