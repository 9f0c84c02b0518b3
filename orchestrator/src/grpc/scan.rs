//! The `Scan` service: corpora, rulesets, hunts and findings.

use std::{collections::BTreeSet, pin::Pin, sync::Arc, time::Duration};

use admission::reserve;
use auth::identity::Role;
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use protocol::{
    ConvertError,
    v1::{self, scan_server},
};
use scheduling::{AUTHORS_FORMAT, Command, Event, Priority, RescanScope, RulesetState, location};
use service::budget::{self, UNMETERED_BYTES};
use tokio::time::{Instant, timeout};
use tonic::{Request, Response, Status};
use types::{CorpusKey, CorpusPatch, CorpusSelection, Name, RulesetArtifact, RulesetKey, RulesetVersion, Timestamp};

use super::{
    author, catch_up::Behind, corpora::Change, datasets, earlier, findings, findings_list, footprint, gate,
    redact::Redactor, replaced_findings, rules_role, ruleset, segments, views,
};
use crate::{
    artifacts::{self, VersionOptions},
    audit,
    auth::{Caller, admit},
    maintenance::rescan,
    metrics::ProgressSnapshot,
    node::Node,
};

const DEFAULT_WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// Interval at which an idle watch checks that this node is still the leader, and that [`Unlogged`] is current.
const WATCH_LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which a watch delays a message while the memory budget is full.
const WATCH_MEMORY_WAIT: Duration = Duration::from_secs(60);
const DAY_MS: u64 = 86_400_000;

pub(crate) struct Service(pub(crate) Arc<Node>);

type Responses<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The inputs of a watch's last message that can change without a log entry.
struct Unlogged {
    datasets_revision: u64,
    reports_revision: u64,
    stalls_revision: u64,
    progress: ProgressSnapshot,
}

impl Unlogged {
    fn is_current(&self, node: &Node) -> bool {
        let sessions = &node.metrics.sessions;
        sessions.datasets_revision() == self.datasets_revision
            && node.dataset_warnings.revision() == self.reports_revision
            && sessions.stalls.revision() == self.stalls_revision
            && sessions.progress.is_current(&self.progress)
    }
}

#[tonic::async_trait]
impl scan_server::Scan for Service {
    type ListSegmentsStream = Responses<v1::ListSegmentsResponse>;
    type WatchHuntsStream = Responses<v1::ListHuntsResponse>;
    type ListFindingsStream = Responses<v1::FindingsObject>;
    type ReadFindingsStream = Responses<v1::ReadFindingsResponse>;
    type ListExceptionsStream = Responses<v1::SegmentExceptions>;
    type ReadRulesetStream = Responses<v1::ReadRulesetResponse>;
    type ListAuditStream = Responses<v1::AuditRecord>;

    async fn put_corpus(
        &self,
        request: Request<v1::PutCorpusRequest>,
    ) -> Result<Response<v1::PutCorpusResponse>, Status> {
        let is_operator = author::is_anonymous_operator(&request)?;
        let (caller, request) = admit(request)?;
        let key = CorpusKey::try_from(request.key.clone().ok_or_else(ConvertError::missing("key"))?)?;
        check_url(&self.0, &request.url)?;
        Change::run(&self.0, caller, key, |change| Box::pin(change.put(request, is_operator))).await.map(Response::new)
    }

    async fn update_corpus(
        &self,
        request: Request<v1::UpdateCorpusRequest>,
    ) -> Result<Response<v1::UpdateCorpusResponse>, Status> {
        let (caller, request) = admit(request)?;
        let key = CorpusKey::try_from(request.key.clone().ok_or_else(ConvertError::missing("key"))?)?;
        let patch = CorpusPatch::try_from(request)?;
        Change::run(&self.0, caller, key, |change| Box::pin(change.update(patch))).await.map(Response::new)
    }

    async fn delete_corpus(
        &self,
        request: Request<v1::DeleteCorpusRequest>,
    ) -> Result<Response<v1::DeleteCorpusResponse>, Status> {
        let (caller, request) = admit(request)?;
        let v1::DeleteCorpusRequest { key, keep_ms, discard_kept } = request;
        let key = CorpusKey::try_from(key.ok_or_else(ConvertError::missing("key"))?)?;
        if discard_kept {
            return Change::run(&self.0, caller, key, |change| Box::pin(change.discard())).await.map(Response::new);
        }
        Change::run(&self.0, caller, key, |change| Box::pin(change.delete(keep_ms))).await.map(Response::new)
    }

    async fn list_corpora(
        &self,
        request: Request<v1::ListCorporaRequest>,
    ) -> Result<Response<v1::ListCorporaResponse>, Status> {
        let (_, v1::ListCorporaRequest { tenant }) = admit(request)?;
        let (_, state) = gate::read_snapshot(&self.0, &tenant).await?;
        reserve(footprint::corpora(&state, &tenant)).await?;
        let corpora = state.corpora().filter(|(_, corpus)| gate::is_listed(&state, &tenant, &corpus.key.tenant));
        let mut corpora: Vec<_> = corpora.map(|(id, corpus)| views::corpus(&self.0, &state, id, corpus)).collect();
        Box::pin(datasets::describe_corpora(&self.0, &state, &mut corpora)).await;
        super::gaps::limit_paths(&mut corpora);
        let deleted =
            state.deleted_corpora().filter(|deleted| gate::is_listed(&state, &tenant, &deleted.corpus().key.tenant));
        let deleted = deleted.map(super::corpora::describe_deleted).collect();
        Ok(Response::new(v1::ListCorporaResponse { corpora, deleted }))
    }

    async fn list_segments(
        &self,
        request: Request<v1::ListSegmentsRequest>,
    ) -> Result<Response<Self::ListSegmentsStream>, Status> {
        let (caller, request) = admit(request)?;
        if let Some(probed) = self.0.cell.probed_segments.list(&request) {
            return Ok(Response::new(stream::iter([Ok(probed)]).boxed()));
        }
        // Do not redirect a worker if the tenant has moved. Workers belong to this cell, so they should see the
        // tenant's corpora as deleted.
        let followed = if caller.role() == Some(Role::Worker) { "" } else { &request.tenant };
        let (_, state) = gate::read_snapshot(&self.0, followed).await?;
        reserve(segments::memory(&state, &request)?).await?;
        Ok(Response::new(stream::iter(segments::list(&state, request)?.into_iter().map(Ok)).boxed()))
    }

    async fn find_earlier(
        &self,
        request: Request<v1::FindEarlierRequest>,
    ) -> Result<Response<v1::FindEarlierResponse>, Status> {
        let (caller, request) = admit(request)?;
        self.0.replica.ensure_leader().await?;
        Box::pin(earlier::wait_for_comparison(&self.0.replica, &request)).await;
        let now = self.0.replica.view.time();
        self.0.replica.view.read(|state| earlier::find(state, caller.tenant(), &request, now)).map(Response::new)
    }

    async fn put_ruleset(
        &self,
        request: Request<v1::PutRulesetRequest>,
    ) -> Result<Response<v1::PutRulesetResponse>, Status> {
        let author = author::name(&request)?;
        let (caller, request) = admit(request)?;
        self.put(&caller, author, request, None, None).await
    }

    async fn list_rulesets(
        &self,
        request: Request<v1::ListRulesetsRequest>,
    ) -> Result<Response<v1::ListRulesetsResponse>, Status> {
        let (caller, v1::ListRulesetsRequest { tenant, with_left_out }) = admit(request)?;
        // Compile errors reveal rule contents, which viewers may not read.
        let is_viewer = matches!(caller.role(), Some(Role::Viewer | Role::Rules));
        let with_left_out = if is_viewer { String::new() } else { with_left_out };
        let (_, state) = gate::read_snapshot(&self.0, &tenant).await?;
        rules_role::check(&caller, &state, self.0.replica.view.cluster_time())?;
        reserve(footprint::rulesets(&state, &tenant)).await?;
        let rulesets = state.rulesets().filter(|(_, ruleset)| gate::is_listed(&state, &tenant, &ruleset.key.tenant));
        let rulesets =
            rulesets.filter(|(_, ruleset)| !ruleset.is_hidden() && !rules_role::hides(&caller, &state, &ruleset.key));
        let mut rulesets: Vec<_> = rulesets.map(|(id, ruleset)| views::ruleset(id, ruleset)).collect();
        for ruleset in &mut rulesets {
            // The URL of a feed may hold a key, and a version keeps it after the feed has changed.
            for feed in ruleset.versions.iter_mut().filter_map(|version| version.feed.as_mut()) {
                feed.source =
                    if is_viewer { types::mask_for_viewer(&feed.source) } else { types::mask_keys(&feed.source) };
            }
            if ruleset.key.as_ref().is_some_and(|key| key.name == with_left_out) {
                ruleset.left_out = artifacts::skipped_sources(&self.0.storage.store, ruleset).await?;
            }
        }
        Ok(Response::new(v1::ListRulesetsResponse { rulesets, knows_quiet_versions: true }))
    }

    async fn set_ruleset_state(
        &self,
        request: Request<v1::SetRulesetStateRequest>,
    ) -> Result<Response<v1::SetRulesetStateResponse>, Status> {
        let (caller, request) = admit(request)?;
        let state = match request.state() {
            v1::RulesetState::Active => RulesetState::Active,
            v1::RulesetState::Paused => RulesetState::Paused,
            v1::RulesetState::Retired => RulesetState::Retired,
            v1::RulesetState::Unspecified => {
                return Err(ConvertError::Unknown { field: "state", value: request.state }.into());
            }
        };
        let key = RulesetKey::try_from(request.key.ok_or_else(ConvertError::missing("key"))?)?;
        gate::ensure_writable(&self.0, &key.tenant).await?;
        let action = caller.audit_action("Scan/SetRulesetState").about(&key.tenant, &key.name);
        self.0.proposer.propose(Command::SetRulesetState { key, state }, Some(action)).await?;
        Ok(Response::new(v1::SetRulesetStateResponse {}))
    }

    async fn hunt_again(
        &self,
        request: Request<v1::HuntAgainRequest>,
    ) -> Result<Response<v1::HuntAgainResponse>, Status> {
        let (caller, request) = admit(request)?;
        let v1::HuntAgainRequest { ruleset, corpus, exceptions_only, answered_before_ms, datasets_only } = request;
        let ruleset = RulesetKey::try_from(ruleset.ok_or_else(ConvertError::missing("ruleset"))?)?;
        let corpus = Some(corpus).filter(|name| !name.is_empty()).map(Name::new).transpose();
        let corpus = corpus.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let corpus = corpus.map(|name| CorpusKey { tenant: ruleset.tenant.clone(), name });
        self.0.replica.ensure_leader().await?;
        self.0.cell.prefilter_misses.expect_change();
        let action = caller.audit_action("Scan/HuntAgain").about(&ruleset.tenant, &ruleset.name);
        let hunts = self.0.replica.view.read(|state| {
            gate::check_write(state, &ruleset.tenant)?;
            rescan::select_hunts(state, &ruleset, corpus)
        })?;
        if datasets_only {
            let segments = self.0.rescans.check_datasets(hunts, action).await?;
            return Ok(Response::new(v1::HuntAgainResponse { segments, checks_datasets: true }));
        }
        let scope = match (exceptions_only, answered_before_ms) {
            (true, _) => self.0.rescans.widest_exception_scope().await,
            (false, 0) => RescanScope::Everything { before: Timestamp(u64::MAX) },
            // Clamp the timestamp, allowing one day of clock skew. A timestamp far in the future would block other
            // rescans until that time.
            (false, before) => {
                RescanScope::Everything { before: Timestamp(before).min(self.0.replica.view.time().plus_ms(DAY_MS)) }
            }
        };
        let segments = self.0.rescans.request(hunts, scope, Some(action)).await?;
        Ok(Response::new(v1::HuntAgainResponse { segments, checks_datasets: false }))
    }

    async fn read_ruleset(
        &self,
        request: Request<v1::ReadRulesetRequest>,
    ) -> Result<Response<Self::ReadRulesetStream>, Status> {
        let (caller, v1::ReadRulesetRequest { key, version, held }) = admit(request)?;
        self.0.replica.ensure_leader().await?;
        let key = RulesetKey::try_from(key.ok_or_else(ConvertError::missing("key"))?)?;
        let now = self.0.replica.view.cluster_time();
        let version = self.0.replica.view.read(|state| {
            gate::check_read(state, key.tenant.0.as_str())?;
            rules_role::check(&caller, state, now)?;
            if rules_role::hides(&caller, state, &key) {
                Err(Status::not_found(format!("there is no ruleset {key}")))
            } else if held {
                ruleset::StoredVersion::find_held(state, &key)
            } else {
                ruleset::StoredVersion::find(state, &key, version.map(RulesetVersion))
            }
        })?;
        let messages = ruleset::read(&self.0.storage.store, version).await?;
        Ok(Response::new(messages.take_until(self.0.stop.clone().cancelled_owned()).boxed()))
    }

    async fn list_hunts(
        &self,
        request: Request<v1::ListHuntsRequest>,
    ) -> Result<Response<v1::ListHuntsResponse>, Status> {
        let (caller, v1::ListHuntsRequest { tenant, include_superseded, count_without_action }) = admit(request)?;
        let (index, state) = gate::read_snapshot(&self.0, &tenant).await?;
        reserve(footprint::hunts(&state, &tenant)).await?;
        let mut response = views::hunts(index, &state, &tenant, include_superseded);
        super::overrides::flag_hunts_without_rules(&self.0, &state, &mut response.hunts).await;
        views::explain_waits(&state, self.0.replica.view.time(), &mut response.hunts);
        views::flag_outdated_workers(&state, &self.0.metrics.sessions, &mut response.hunts);
        views::flag_awaited_datasets(&state, &self.0.metrics.sessions, &mut response.hunts);
        datasets::describe_hunts(&self.0, &state, &mut response.hunts);
        super::attention::flag_overdue_listings(&self.0.metrics.sessions.stalls, &mut response.hunts);
        super::attention::count_changing_files(&self.0.metrics.changing_files, &mut response.hunts);
        if count_without_action {
            Box::pin(super::gaps::review_unscanned(&self.0, &state, &mut response.hunts)).await;
        }
        self.0.read_budgets.explain(&mut response.hunts);
        self.0.metrics.sessions.progress.add_to(&state, &mut response.hunts);
        Redactor::new(&caller).hunts(&state, &mut response.hunts);
        Ok(Response::new(response))
    }

    async fn watch_hunts(
        &self,
        request: Request<v1::WatchHuntsRequest>,
    ) -> Result<Response<Self::WatchHuntsStream>, Status> {
        let (caller, v1::WatchHuntsRequest { tenant, interval_ms, include_superseded, as_viewer, expedite_caught_up }) =
            admit(request)?;
        let redactor = if as_viewer { Redactor::VIEWER } else { Redactor::new(&caller) };
        gate::read_snapshot(&self.0, &tenant).await?;
        let interval = match interval_ms {
            0 => DEFAULT_WATCH_INTERVAL,
            ms => Duration::from_millis(ms.clamp(20, 3_600_000)),
        };
        let node = Arc::clone(&self.0);
        let applied = node.replica.view.watch_applied();
        let stop = node.stop.clone();
        let hunts = stream::unfold((node, applied, None::<(Unlogged, Behind)>), move |(node, mut applied, seen)| {
            let tenant = tenant.clone();
            async move {
                if let Some((seen, behind)) = &seen {
                    behind.wait(&node.replica, interval).await;
                    // A leader that is cut off applies nothing more, so the watch must notice that by itself.
                    while timeout(WATCH_LEADER_CHECK_INTERVAL, applied.changed()).await.is_err()
                        && node.replica.raft.is_leader()
                        && !node.replica.is_isolated()
                        && seen.is_current(&node)
                    {}
                }
                let datasets_revision = node.metrics.sessions.datasets_revision();
                let reports_revision = node.dataset_warnings.revision();
                let stalls_revision = node.metrics.sessions.stalls.revision();
                applied.borrow_and_update();
                let (index, state) = match gate::read_snapshot(&node, &tenant).await {
                    Ok(snapshot) => snapshot,
                    Err(status) => return Some((Err(status), (node, applied, seen))),
                };
                // The message is charged by its size once it is encoded.
                let bytes = footprint::hunts(&state, &tenant);
                let account = budget::Account::current().with_max_wait(WATCH_MEMORY_WAIT);
                let _memory = match account.charge(if bytes > UNMETERED_BYTES { bytes } else { 0 }).await {
                    Ok(charge) => charge,
                    Err(busy) => return Some((Err(admission::busy(busy)), (node, applied, seen))),
                };
                let mut hunts = views::hunts(index, &state, &tenant, include_superseded);
                views::flag_outdated_workers(&state, &node.metrics.sessions, &mut hunts.hunts);
                views::flag_awaited_datasets(&state, &node.metrics.sessions, &mut hunts.hunts);
                datasets::describe_hunts(&node, &state, &mut hunts.hunts);
                super::attention::flag_overdue_listings(&node.metrics.sessions.stalls, &mut hunts.hunts);
                super::attention::count_changing_files(&node.metrics.changing_files, &mut hunts.hunts);
                node.read_budgets.explain(&mut hunts.hunts);
                let progress = node.metrics.sessions.progress.add_to(&state, &mut hunts.hunts);
                redactor.hunts(&state, &mut hunts.hunts);
                let behind = if expedite_caught_up { Behind::new(&state, &hunts.hunts) } else { Behind::default() };
                let seen = Unlogged { datasets_revision, reports_revision, stalls_revision, progress };
                Some((Ok(hunts), (node, applied, Some((seen, behind)))))
            }
        });
        Ok(Response::new(hunts.take_until(stop.cancelled_owned()).boxed()))
    }

    async fn list_findings(
        &self,
        request: Request<v1::ListFindingsRequest>,
    ) -> Result<Response<Self::ListFindingsStream>, Status> {
        let (caller, request) = admit(request)?;
        let v1::ListFindingsRequest { tenant, ruleset, corpus, replaced, .. } = &request;
        let (_, state) = gate::read_snapshot(&self.0, tenant).await?;
        self.0.read_audit.record_read(caller.audit_action("Scan/ListFindings"), tenant, ruleset, corpus).await?;
        if *replaced {
            let (store, filter) = (self.0.storage.store.clone(), views::HuntFilter { tenant, ruleset, corpus });
            let objects = Box::pin(replaced_findings::list(state, store, &filter)).await?;
            return Ok(Response::new(audit::until_stopped(objects, self.0.stop.clone()).boxed()));
        }
        Ok(Response::new(findings_list::list(self.0.clone(), state, request).await?))
    }

    async fn read_findings(
        &self,
        request: Request<v1::ReadFindingsRequest>,
    ) -> Result<Response<Self::ReadFindingsStream>, Status> {
        let (caller, request) = admit(request)?;
        self.0.replica.ensure_leader().await?;
        let object = self.0.replica.view.read(|state| findings::find(state, request))?;
        let findings::Object { ruleset: RulesetKey { tenant, name }, corpus, .. } = &object;
        let action = caller.audit_action("Scan/ReadFindings");
        self.0.read_audit.record_object_read(action, tenant.0.as_str(), name.as_str(), corpus.as_str()).await?;
        let chunks = Box::pin(object.read(self.0.storage.store.clone())).await?;
        Ok(Response::new(audit::until_stopped(chunks, self.0.stop.clone()).boxed()))
    }

    async fn list_exceptions(
        &self,
        request: Request<v1::ListExceptionsRequest>,
    ) -> Result<Response<Self::ListExceptionsStream>, Status> {
        let (caller, v1::ListExceptionsRequest { tenant, ruleset, corpus }) = admit(request)?;
        let (_, state) = gate::read_snapshot(&self.0, &tenant).await?;
        let store = self.0.storage.store.clone();
        let mut ids = views::HuntFilter { tenant: &tenant, ruleset: &ruleset, corpus: &corpus }.with_exceptions(&state);
        ids.retain(|(.., id)| !Redactor::new(&caller).withholds(&state, *id));
        reserve(size_of_val(ids.as_slice())).await?;
        let segments = ids.into_iter().filter_map(move |id| {
            Some(Redactor::new(&caller).exceptions(&state, views::exceptions(&state, store.url(), id, false)?))
        });
        Ok(Response::new(stream::iter(segments.map(Ok)).boxed()))
    }

    async fn list_audit(
        &self,
        request: Request<v1::ListAuditRequest>,
    ) -> Result<Response<Self::ListAuditStream>, Status> {
        let (_, v1::ListAuditRequest { tenant, after_index }) = admit(request)?;
        self.0.replica.ensure_leader().await?;
        let tenant = Some(tenant).filter(|name| !name.is_empty()).map(|name| name.parse::<types::Tenant>()).transpose();
        let tenant = tenant.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let (index, state) = self.0.replica.view.clone_state();
        let records = audit::read(self.0.storage.store.clone(), (index, &state), tenant, after_index).map(Ok);
        Ok(Response::new(audit::until_stopped(records, self.0.stop.clone()).boxed()))
    }
}

impl Service {
    /// Pushes a ruleset. With `base_version`, does so only if the ruleset has not changed since that version.
    pub(super) async fn put(
        &self,
        caller: &Caller,
        author: String,
        request: v1::PutRulesetRequest,
        base_version: Option<u32>,
        query: Option<Name>,
    ) -> Result<Response<v1::PutRulesetResponse>, Status> {
        let priority = priority(request.priority());
        if priority == Priority::Urgent && caller.role().is_some_and(|role| role != Role::Admin) {
            return Err(Status::permission_denied(
                "urgent priority requires the admin role, because it delays all other hunts",
            ));
        }
        let v1::PutRulesetRequest {
            key,
            artifact,
            corpora,
            priority: _,
            allow_engine_change,
            allow_conventions_change,
            existing,
            accepted_losses,
        } = request;
        let existing = v1::ExistingMatches::try_from(existing)
            .map_err(|_| ConvertError::Unknown { field: "existing", value: existing })?;
        let is_quiet = existing == v1::ExistingMatches::Quiet;
        let options = VersionOptions { is_quiet, accepted_losses, by: author.clone(), query };
        let key = RulesetKey::try_from(key.ok_or_else(ConvertError::missing("key"))?)?;
        let corpora = selection(corpora)?;
        self.0.replica.ensure_leader().await?;
        self.0.replica.view.read(|state| gate::check_write(state, &key.tenant))?;
        let (sent, digest) = self.0.artifacts.parse_version(&key, Bytes::from(artifact)).await?;
        let RulesetArtifact { engine, conventions, .. } = sent;
        if !allow_conventions_change {
            self.0.replica.view.read(|state| ruleset::check_conventions(state, &key, conventions))?;
        }
        if !allow_engine_change {
            self.0.replica.view.read(|state| ruleset::check_engine(state, &key, engine))?;
        }
        // Store the sources before the log references them.
        let artifact = self.0.artifacts.store_hashed(&key, digest, sent).await?;
        let source_bytes = artifact.source_bytes() as u64;
        let units = artifact.unit_digests();
        let uses_known_bad = rules::uses_known_bad(&artifact.sources);
        let call = if base_version.is_some() { "Rules/Save" } else { "Scan/PutRuleset" };
        let action = caller.audit_action(call).about(&key.tenant, &key.name).with_digest(digest);
        let by = self.0.log_versions.is_readable(AUTHORS_FORMAT).await.then_some(author);
        // Pushes run concurrently, but none may be in flight between a save's check and its commit.
        let _guards = match base_version {
            Some(base_version) => {
                let guard = self.0.artifacts.ruleset_saves.write().await;
                self.0.replica.view.read(|state| {
                    gate::check_write(state, &key.tenant)?;
                    ruleset::check_base_version(state, &key, base_version, digest)
                })?;
                (Some(guard), None)
            }
            // The rules that a quiet version covers depend on the version before it.
            None if is_quiet => (Some(self.0.artifacts.ruleset_saves.write().await), None),
            None => (None, Some(self.0.artifacts.ruleset_saves.read().await)),
        };
        let tenant = key.tenant.clone();
        let command = Command::PutRuleset {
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
        };
        let proposed = Instant::now();
        let events = Box::pin(self.0.artifacts.commit(&self.0.proposer, command, &artifact, options, action)).await?;
        tracing::debug!(%tenant, %digest, elapsed = ?proposed.elapsed(), "ruleset version committed");
        let put = events.iter().find_map(|event| match event {
            Event::RulesetPut { ruleset, version, created } => Some((*ruleset, *version, *created)),
            _ => None,
        });
        let (id, number, created) =
            put.ok_or_else(|| Status::internal("the command did not create or update the ruleset"))?;
        // The tenant may have moved since the commit. The client then retries at the new cell, which has the same
        // version.
        let version = self.0.replica.view.read(|state| {
            let version = || state.ruleset(id)?.version(number).cloned();
            gate::check_read(state, tenant.0.as_str()).map(|()| version())
        })?;
        let version = version.ok_or_else(|| Status::internal("the new ruleset version is missing from the state"))?;
        Ok(Response::new(v1::PutRulesetResponse {
            id: id.0,
            version: Some(views::version_ref(&version)),
            created,
            units_new: version.units_new,
            units_carried: version.units_carried,
        }))
    }
}

fn priority(priority: v1::RulesetPriority) -> Priority {
    match priority {
        v1::RulesetPriority::Unspecified | v1::RulesetPriority::Sweep => Priority::Sweep,
        v1::RulesetPriority::Background => Priority::Background,
        v1::RulesetPriority::Urgent => Priority::Urgent,
    }
}

/// Checks that `url` names a directory or bucket that can be scanned.
pub(super) fn check_url(node: &Node, url: &str) -> Result<(), Status> {
    if !is_directory(url) && !is_bucket(url) {
        return Err(Status::invalid_argument(format!(
            "unsupported corpus URL {url:?}; use file:///ABSOLUTE/PATH, s3://BUCKET/PREFIX, \
             gs://BUCKET/PREFIX or az://CONTAINER@ACCOUNT.blob.core.windows.net/PREFIX"
        )));
    }
    if node.storage.store.prefix_of(&location::normalize(url)).is_some() {
        return Err(Status::invalid_argument(format!(
            "{url:?} is in Dragnet's own object storage, where a hunt would endlessly scan its own \
             output; choose another location"
        )));
    }
    Ok(())
}

/// Returns whether `url` is a `file:///` URL without backslashes or control characters. URL parsers would alter such a
/// path, by turning backslashes into slashes and dropping control characters.
fn is_directory(url: &str) -> bool {
    url.starts_with("file:///") && !url.contains(|letter: char| letter == '\\' || letter.is_control())
}

/// Returns whether `url` is `s3://` or `gs://` with a bucket name, or `az://` with a container and account host. Checks
/// only the syntax, because only workers can access the bucket.
fn is_bucket(url: &str) -> bool {
    let Some((scheme, rest)) = url.split_once("://") else { return false };
    let id = rest.split('/').next().unwrap_or_default();
    let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-' || byte == b'.';
    let is_name = |name: &str| (3..=63).contains(&name.len()) && name.bytes().all(allowed);
    let is_valid = match scheme {
        "s3" => is_name(id),
        "gs" => is_name(&id.replace('_', "-")),
        "az" => id.split_once('@').is_some_and(|(container, host)| is_name(container) && is_name(host)),
        _ => false,
    };
    is_valid && !rest.contains(['?', '#'])
}

pub(super) fn selection(corpora: Vec<String>) -> Result<CorpusSelection, Status> {
    if corpora.is_empty() {
        return Ok(CorpusSelection::All);
    }
    let names = corpora.into_iter().map(Name::new).collect::<Result<BTreeSet<_>, _>>();
    names.map(CorpusSelection::Named).map_err(|error| Status::invalid_argument(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validates_bucket_urls_by_scheme() {
        for url in ["s3://samples/2026", "gs://acme_samples", "az://samples@acme.blob.core.windows.net/2026?"] {
            assert_eq!(is_bucket(url), !url.ends_with('?'), "{url}");
        }
        for url in ["s3://acme_samples", "az://samples/2026", "http://samples/2026", "samples"] {
            assert!(!is_bucket(url), "{url}");
        }
    }
}
