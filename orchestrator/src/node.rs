//! Assembles the components of a running member.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, atomic::AtomicU64},
};

use outbound::Keyring;
use scheduling::{PendingWork, PendingWorkCache, State, WorkClass};
use store::Store;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use types::{Lock as _, Tenant};

use crate::{
    alerts::Alerts,
    artifacts::Artifacts,
    audit::{AuditLog, ReadAudit},
    auth::{Approvals, Authenticator},
    cell::Cell,
    cluster::{
        FindingsJournals, LogVersions, Membership, Observations, Readiness, Replica, StateDigests,
        log_version::NegotiatedVersion,
    },
    config::Config,
    disk::Disks,
    feeds::Feeds,
    jobs::Jobs,
    leader::{self, Driver, dataset_warnings::DatasetWarnings, on_demand::Dispatcher},
    maintenance::{AddedHashes, BackupRunner, ConsistencyCheck, DatasetChecks, LedgerKeeper, Pins, Rescans, Retention},
    metrics::Metrics,
    proposer::{Proposer, actions::ActionPreparer, corpus_locks::CorpusLocks},
    raft::Term,
    read_budget::ReadBudgets,
    records::Records,
    rule_test::matches::TestMatches,
    storage::Storage,
};

/// The components of a running member, for use by its services and background tasks.
///
/// Each component holds references to the components that it needs. No component refers back to the node.
pub(crate) struct Node {
    pub(crate) replica: Arc<Replica>,
    pub(crate) log_versions: Arc<LogVersions>,
    pub(crate) membership: Membership,
    pub(crate) readiness: Readiness,
    pub(crate) digests: StateDigests,
    pub(crate) findings_journals: FindingsJournals,
    pending_work: Mutex<PendingWorkCache>,
    pub(crate) observations: Arc<Observations>,

    pub(crate) driver: leader::Handle,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) corpus_locks: CorpusLocks,
    pub(crate) on_demand: Arc<Dispatcher>,
    pub(crate) dataset_warnings: DatasetWarnings,
    pub(crate) test_matches: TestMatches,
    /// The keys of the unscanned files that responses name as examples.
    pub(crate) example_keys: types::WeightedCache<Vec<u8>, { 1 << 20 }>,

    /// Name of the authentication mode.
    pub(crate) auth_mode: &'static str,
    pub(crate) approvals: Approvals,
    pub(crate) ledger: Arc<LedgerKeeper>,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) read_audit: ReadAudit,

    pub(crate) disks: Arc<Disks>,
    pub(crate) storage: Arc<Storage>,
    pub(crate) artifacts: Arc<Artifacts>,

    pub(crate) cell: Arc<Cell>,

    pub(crate) alerts: Alerts,
    pub(crate) feeds: Feeds,
    pub(crate) read_budgets: ReadBudgets,
    pub(crate) records: Arc<Records>,
    pub(crate) keyring: Keyring,
    /// Serializes changes to destinations and feeds. Held from reading the stored value until the change is committed.
    pub(crate) outbound_writes: tokio::sync::Mutex<()>,
    /// Held from the choice of a query's name until its commit.
    pub(crate) query_starts: tokio::sync::Mutex<()>,

    pub(crate) added_hashes: AddedHashes,
    pub(crate) backups: BackupRunner,
    pub(crate) consistency_check: ConsistencyCheck,
    pub(crate) dataset_checks: Arc<DatasetChecks>,
    pub(crate) pins: Arc<Pins>,
    pub(crate) rescans: Arc<Rescans>,
    pub(crate) retention: Retention,

    pub(crate) jobs: Jobs,
    pub(crate) verdicts: crate::verdicts::Shared,
    pub(crate) metrics: Arc<Metrics>,
    /// Cancelled on shutdown to end every stream and task.
    pub(crate) stop: CancellationToken,
    /// Per-connection tasks, which are joined on shutdown.
    pub(crate) tasks: TaskTracker,
}

impl Node {
    /// Creates the node and the leader's event loop (the driver), which the caller must run. The driver never leads in
    /// `startup_term`, the last Raft term on disk at process start.
    pub(crate) fn new(
        config: &Config,
        replica: Replica,
        startup_term: Option<Term>,
        store: Store,
        authenticator: &Authenticator,
        stop: CancellationToken,
    ) -> (Self, Driver) {
        let replica = Arc::new(replica);
        let metrics = Arc::<Metrics>::default();
        let negotiated = Arc::<NegotiatedVersion>::default();
        let archived_through = Arc::<AtomicU64>::default();
        let tasks = TaskTracker::new();

        let observations = Arc::new(Observations::new(replica.view.clone()));
        let disks = Arc::new(Disks::new(config, replica.clone(), observations.clone(), &store));

        let (look_ups, advances) = leader::LookUps::new();
        let driver_config = leader::Config {
            ruleset_wait: config.ruleset_wait,
            session_ttl: config.session_ttl,
            heartbeat: config.session_ttl / 3,
            storage_url: config.storage_url.clone(),
            storage_marker: store::keys::marker(&replica.identity.cluster_id),
            backup_urls: config.backup_urls(),
            advance_look_ups: Some(look_ups.clone()),
            is_disk_full: disks.pause_flag(),
        };
        let (raft, view) = (replica.raft.clone(), replica.view.clone());
        let (driver, handle) =
            Driver::new(raft, view, driver_config, startup_term, negotiated.clone(), metrics.clone());

        let log_versions = Arc::new(LogVersions::new(replica.clone(), negotiated));
        let actions =
            ActionPreparer::new(replica.clone(), log_versions.clone(), archived_through.clone(), store.clone());
        let proposer = Arc::new(Proposer::new(replica.clone(), handle.clone(), log_versions.clone(), actions));
        let audit = Arc::new(AuditLog::new(replica.clone(), proposer.clone(), log_versions.clone(), archived_through));
        let cell = Arc::new(Cell::new(replica.clone(), proposer.clone(), log_versions.clone(), store.clone()));
        let storage = Arc::new(Storage::new(replica.clone(), store, disks.clone(), &config.dir));
        let rescans = Arc::new(Rescans::new(replica.clone(), proposer.clone(), log_versions.clone()));
        let pins = Arc::new(Pins::new(replica.clone(), proposer.clone(), storage.store.clone()));
        let has_certificates = authenticator.accepts_certificates();
        let keyring = Keyring::new(config.keyring.clone());
        let alerts = Alerts::new(replica.clone(), proposer.clone(), &storage, keyring.clone(), config);
        let on_demand = Arc::new(Dispatcher::new(config.external_autoscaler, config.worker_start_timeout));
        let dataset_checks = Arc::new(DatasetChecks::new(storage.clone(), proposer.clone(), on_demand.clone()));
        let artifacts = Arc::new(Artifacts::new(
            replica.clone(),
            storage.clone(),
            rescans.clone(),
            log_versions.clone(),
            look_ups.clone(),
            dataset_checks.variables.clone(),
        ));
        let feeds = Feeds::new(
            replica.clone(),
            proposer.clone(),
            on_demand.clone(),
            artifacts.clone(),
            storage.store.clone(),
            keyring.clone(),
            config.proxy.clone(),
        );

        let read_budgets =
            ReadBudgets::new(replica.clone(), proposer.clone(), on_demand.clone(), storage.store.clone());

        let node = Self {
            records: Arc::new(Records::new(
                replica.clone(),
                proposer.clone(),
                on_demand.clone(),
                storage.store.clone(),
            )),
            added_hashes: AddedHashes::new(
                advances,
                look_ups,
                handle.clone(),
                storage.clone(),
                proposer.clone(),
                on_demand.clone(),
            ),
            membership: Membership::new(replica.clone(), log_versions.clone(), tasks.clone(), stop.clone()),
            readiness: Readiness::new(replica.clone()),
            digests: StateDigests::default(),
            pending_work: Mutex::default(),
            observations,
            findings_journals: FindingsJournals::default(),
            driver: handle,
            corpus_locks: CorpusLocks::default(),
            on_demand,
            dataset_warnings: DatasetWarnings::default(),
            test_matches: TestMatches::default(),
            example_keys: types::WeightedCache::default(),
            auth_mode: authenticator.mode_name(),
            approvals: Approvals::new(replica.clone(), proposer.clone(), log_versions.clone(), has_certificates),
            ledger: cell.ledger.clone(),
            read_audit: ReadAudit::new(audit.clone()),
            artifacts,
            backups: BackupRunner::new(replica.clone(), storage.clone(), audit.clone(), metrics.clone(), config),
            consistency_check: ConsistencyCheck::new(replica.clone(), metrics.clone()),
            retention: Retention::new(
                replica.clone(),
                proposer.clone(),
                audit.clone(),
                storage.clone(),
                cell.deletions.clone(),
                pins.clone(),
                metrics.clone(),
            ),
            feeds,
            read_budgets,
            query_starts: tokio::sync::Mutex::default(),
            outbound_writes: tokio::sync::Mutex::default(),
            alerts,
            keyring,
            replica,
            log_versions,
            proposer,
            audit,
            disks,
            storage,
            cell,
            dataset_checks,
            pins,
            rescans,
            jobs: Jobs::default(),
            verdicts: crate::verdicts::Shared::default(),
            metrics,
            stop,
            tasks,
        };
        (node, driver)
    }

    /// Returns the health of this member's background jobs, as a caller that is limited to `tenant` may see it.
    pub(crate) fn job_health(&self, tenant: Option<&Tenant>) -> Vec<protocol::v1::BackgroundJob> {
        // An isolated leader may have a successor without knowing it.
        let mut jobs = if self.replica.is_isolated() { Vec::new() } else { self.jobs.health(&*self.replica) };
        protocol::causes::attribute_jobs(&mut jobs);
        // An error can name the objects of any tenant.
        for error in jobs.iter_mut().filter(|_| tenant.is_some()).filter_map(|job| job.error.as_mut()) {
            "ask an administrator of the cluster for the cause".clone_into(error);
        }
        jobs
    }

    /// Returns [`State::pending_work`], at a cost that depends on what has changed since the last call.
    pub(crate) fn pending_work(&self, state: &State) -> BTreeMap<(Tenant, WorkClass), PendingWork> {
        self.pending_work.locked().update(state)
    }
}
