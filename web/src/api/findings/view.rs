//! Runs queries on an up-to-date view of a tenant's findings.

use std::{sync::Arc, time::Duration};

use client::{findings::incomplete, names, policy::Policy, text::plural};
use findings_index::{Coverage, Filter, Snapshot, Triage};
use protocol::v1;
use tokio::{
    sync::Semaphore,
    task::spawn_blocking,
    time::{Instant, sleep, timeout_at},
};
use tracing::warn;

use super::types::FindingsCoverage;
use crate::{ApiError, Scope};

/// Largest backlog of unindexed findings that a request waits for, up to `FEW_PENDING_TIMEOUT`. Indexing this many
/// takes under 1 s.
const FEW_PENDING: u64 = 60_000;
const FEW_PENDING_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time to wait for indexing when a request needs every finding.
const COMPLETE_TIMEOUT: Duration = Duration::from_secs(20);
const COMPLETE_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of attempts at a query. Each failed attempt discards one damaged index file.
const MAX_ATTEMPTS: usize = 8;

/// A snapshot of a tenant's findings, triage decisions and policy.
#[derive(Clone)]
pub(super) struct View {
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) triage: Arc<Triage>,
    pub(super) policy: Policy,
    pub(super) hunts: Arc<[v1::Hunt]>,
    failure: Option<String>,
    queries: Arc<Semaphore>,
}

/// Runs `query` on the findings that have been indexed so far.
pub(super) async fn query<T: Send + 'static>(
    scope: &Scope,
    query: impl FnOnce(&View) -> findings_index::Result<T> + Clone + Send + 'static,
) -> Result<T, ApiError> {
    query_with_retries(scope, Wait::SmallBacklog, query).await
}

/// Like [`query()`], but waits at most `limit` for indexing.
pub(super) async fn query_within<T: Send + 'static>(
    scope: &Scope,
    limit: Duration,
    query: impl FnOnce(&View) -> findings_index::Result<T> + Clone + Send + 'static,
) -> Result<T, ApiError> {
    query_with_retries(scope, Wait::AtMost(limit), query).await
}

/// Waits until all pending findings are indexed, and then runs `query`. Fails if the wait exceeds 20 s.
pub(super) async fn query_complete<T: Send + 'static>(
    scope: &Scope,
    query: impl FnOnce(&View) -> findings_index::Result<T> + Clone + Send + 'static,
) -> Result<T, ApiError> {
    query_with_retries(scope, Wait::Complete, query).await
}

/// Returns warnings about the values of a user's filter that select nothing, such as a misspelled name.
pub(super) async fn check_filter(scope: &Scope, filter: &Filter) -> Result<Vec<String>, ApiError> {
    scope.require("Scan/ListFindings")?;
    let unknown = names::unknown(scope.cluster(), &filter.rulesets, &filter.corpora, filter.inbox).await?;
    let mut warnings: Vec<_> = unknown.iter().map(ToString::to_string).chain(filter.severity_warnings()).collect();
    let expects_hunt = unknown.is_empty() && filter.rulesets.len() + filter.corpora.len() > 0;
    if expects_hunt || !filter.hosts.is_empty() {
        let mut filter = filter.clone();
        let unmatched = query(scope, move |view| {
            let is_selected = |hunt| incomplete::is_selected(hunt, &filter.rulesets, &filter.corpora);
            let lacks_hunt = expects_hunt && !view.hunts.iter().any(is_selected);
            if !lacks_hunt && filter.hosts.is_empty() {
                return Ok((false, Vec::new()));
            }
            // A survey reads manifests, so it covers only the hosts without findings.
            let facets = view.snapshot.facets(&filter, &view.triage)?;
            filter.hosts.retain(|name| facets.hosts.iter().all(|(host, _)| host != name));
            Ok((lacks_hunt && facets.total == 0, filter.hosts))
        });
        let (lacks_hunt, hosts) = Box::pin(unmatched).await?;
        warnings.extend(lacks_hunt.then(|| "no hunt matches the selected rulesets and corpora".to_owned()));
        match scope.cluster().host_warnings(&hosts, true).await {
            Ok(reasons) => warnings.extend(reasons),
            Err(error) => warnings.push(telemetry::chain(&error)),
        }
    }
    Ok(warnings)
}

impl FindingsCoverage {
    /// Puts the warnings of [`check_filter`] before the others.
    pub(super) fn with_warnings(self, warnings: Vec<String>) -> Self {
        Self { warnings: [warnings, self.warnings].concat(), ..self }
    }
}

/// The time for which a query waits for pending findings to be indexed.
#[derive(Clone, Copy)]
enum Wait {
    AtMost(Duration),
    SmallBacklog,
    Complete,
}

async fn query_with_retries<T: Send + 'static>(
    scope: &Scope,
    wait: Wait,
    query: impl FnOnce(&View) -> findings_index::Result<T> + Clone + Send + 'static,
) -> Result<T, ApiError> {
    for _ in 0..MAX_ATTEMPTS {
        let view = match wait {
            Wait::AtMost(limit) => View::open(scope, Some(Instant::now() + limit)).await?,
            Wait::SmallBacklog => View::open(scope, None).await?,
            Wait::Complete => View::open_complete(scope).await?,
        };
        match view.run(query.clone()).await? {
            Ok(answer) => return Ok(answer),
            Err(error) => warn!(error = telemetry::chain(&error), "rebuilding part of the findings index"),
        }
    }
    Err(ApiError::unavailable("the findings index is damaged and is being rebuilt; try again"))
}

impl View {
    /// Opens a view for a request. Checks the user's permission, records the read in the audit log, and updates the
    /// index from the cluster.
    ///
    /// Waits for indexing until `deadline`, or without one only briefly and for a small backlog.
    async fn open(scope: &Scope, deadline: Option<Instant>) -> Result<Self, ApiError> {
        scope.require("Scan/ListFindings")?;
        let indexes = &scope.state().features.findings;
        let cache = indexes.tenant(scope.tenant());
        let (triage, policy) = Box::pin(cache.decisions(scope.cluster())).await?;
        let (indexer, hunts) = Box::pin(cache.refresh(scope)).await?;
        let pending = indexer.index.snapshot().coverage().pending;
        let deadline = deadline.or_else(|| (pending <= FEW_PENDING).then(|| Instant::now() + FEW_PENDING_TIMEOUT));
        if let Some(deadline) = deadline.filter(|_| pending > 0) {
            _ = timeout_at(deadline, indexer.idle()).await;
        }
        let (snapshot, failure) = (indexer.index.snapshot(), indexer.failure());
        Ok(Self { snapshot, triage, policy, hunts, failure, queries: indexes.queries.clone() })
    }

    async fn open_complete(scope: &Scope) -> Result<Self, ApiError> {
        let deadline = Instant::now() + COMPLETE_TIMEOUT;
        let mut has_relisted = false;
        loop {
            // Waiting without listing again lets the index catch up while a hunt keeps replacing objects.
            let view = Self::open(scope, Some(deadline)).await?;
            match view.pending_warning() {
                // An unreadable object may have been replaced and deleted since it was listed.
                None if view.snapshot.coverage().unreadable > 0 && !has_relisted => {
                    has_relisted = true;
                    scope.state().features.findings.tenant(scope.tenant()).invalidate().await;
                }
                None => return Ok(view),
                Some(warning) if Instant::now() >= deadline => {
                    return Err(ApiError::conflict(format!("{warning}; try again later")));
                }
                Some(_) => sleep(COMPLETE_POLL_INTERVAL).await,
            }
        }
    }

    /// Runs `work` on a blocking thread.
    pub(super) async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = self.queries.clone().acquire_owned().await.map_err(|error| ApiError::internal(&error))?;
        let work = move || {
            let _permit = permit;
            work(&self)
        };
        Ok(spawn_blocking(work).await?)
    }

    /// Reports whether the results for `filter` may be incomplete, and why.
    pub(super) fn coverage(&self, filter: &Filter) -> FindingsCoverage {
        let Coverage { indexed, pending, unreadable } = self.snapshot.coverage();
        let mut warnings = self.missing();
        let hunts = self.hunts.iter().filter(|hunt| incomplete::is_selected(hunt, &filter.rulesets, &filter.corpora));
        warnings.extend(incomplete::reasons(&hunts.cloned().collect::<Vec<_>>()));
        FindingsCoverage {
            complete: pending + unreadable == 0,
            indexed,
            pending,
            unreadable,
            warnings,
            hints: Vec::new(),
        }
    }

    /// Returns the reasons why the index lacks findings that the cluster has recorded.
    pub(super) fn missing(&self) -> Vec<String> {
        let unreadable = Some(self.snapshot.coverage().unreadable).filter(|findings| *findings > 0);
        let unreadable =
            unreadable.map(|it| format!("{} could not be read from object storage", plural(it, "finding")));
        self.pending_warning().into_iter().chain(unreadable).collect()
    }

    fn pending_warning(&self) -> Option<String> {
        let pending = self.snapshot.coverage().pending;
        let reason = self.failure.as_ref().map_or(String::new(), |failure| format!(": {failure}"));
        (pending > 0).then(|| format!("{} not indexed yet{reason}", plural(pending, "finding")))
    }
}
