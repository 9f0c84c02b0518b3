//! The list of background jobs. `docs/reference/monitoring.md` describes each for users.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use protocol::causes::STORAGE_PROBE_JOB;

use super::tasks::Tasks;
use crate::{
    config::Config,
    disk,
    jobs::{Failure, Job, Pass, Scope, Spec},
    leader::watches::tenants_needing_workers,
    maintenance::{
        dataset_checks, effects, failed_lookups, hash_index, reopen, reports, retention, scrub, shared_segments,
        too_large,
    },
    node::Node,
    records, storage,
};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

type Step<'a> = BoxFuture<'a, Result<(), Failure>>;

/// A job whose progress is a value of type `S`.
struct NodeJob<S, F> {
    node: Arc<Node>,
    progress: S,
    step: F,
    /// Forgets the progress that the job shares with the services.
    reset: fn(&Node),
}

impl<S, F> Job for NodeJob<S, F>
where
    S: Default + Send,
    F: for<'a> Fn(&'a Node, &'a mut S, &'a mut Pass) -> Step<'a> + Send,
{
    fn step<'a>(&'a mut self, pass: &'a mut Pass) -> Step<'a> {
        (self.step)(&self.node, &mut self.progress, pass)
    }

    fn reset(&mut self) {
        self.progress = S::default();
        (self.reset)(&self.node);
    }
}

/// Spawns all background jobs.
pub(super) fn spawn(tasks: &mut Tasks, node: &Arc<Node>, config: &Config) {
    let mut list = List { tasks, node };
    list.add_cluster_jobs(config);
    list.add_access_jobs();
    list.add_storage_jobs(config);
    list.add_hunt_jobs(config);
    list.add_gate_jobs();
    list.add_loops();
}

fn leader(name: &'static str, interval: Duration) -> Spec {
    Spec::new(name, Scope::Leader, interval)
}

fn members(name: &'static str, interval: Duration) -> Spec {
    Spec { first_delay: Duration::ZERO, ..Spec::new(name, Scope::Members, interval) }
}

struct List<'t> {
    tasks: &'t mut Tasks,
    node: &'t Arc<Node>,
}

impl List<'_> {
    fn add_cluster_jobs(&mut self, config: &Config) {
        self.add(members("upgrade", SECOND), |node, (), pass| {
            Box::pin(async move {
                if node.log_versions.negotiate(pass).await >= scheduling::APPROVALS_FORMAT {
                    node.approvals.migrate().await?;
                }
                Ok(())
            })
        });
        self.add(leader("membership", SECOND), |node, (), _| Box::pin(node.membership.finish_change()));
        let spec = Spec { stuck_after: HOUR, ..members("tenant_import", Duration::from_secs(1)) };
        self.add(spec, |node, (), pass| Box::pin(node.cell.assemble_final_copies(pass)));
        self.add(members("worker_demand", SECOND), |node, (), _| Box::pin(renew_demand(node)));
        if let Some(interval) = config.check_interval {
            self.node.metrics.set_check_interval(interval);
            // A member must be checked even if it restarts often.
            let spec = Spec::new("consistency_check", Scope::Followers, interval);
            self.add(Spec { first_delay: interval.min(HOUR), stuck_after: HOUR, ..spec }, move |node, last, pass| {
                Box::pin(node.consistency_check.step(interval, last, pass))
            });
        }
    }

    /// Adds the jobs of the audit log and the access ledger. They are separate, so that a storage outage delays no
    /// revocation.
    fn add_access_jobs(&mut self) {
        let spec = Spec { max_backoff: SECOND, ..members("audit_delivery", SECOND) };
        self.add(spec, |node, (), pass| Box::pin(node.audit.deliver_queued(pass)));
        // The state holds 20,000 records, so this interval keeps up with 80,000 per second.
        let spec = Spec { max_backoff: 2 * SECOND, ..leader("audit_archive", SECOND / 4) };
        self.add(spec, |node, since, pass| Box::pin(node.audit.archive(&node.storage.store, since, pass)));
        self.add(leader("ledger_copy", SECOND), |node, (), _| {
            Box::pin(node.ledger.maintain_copy(&node.storage.damage))
        });
        self.add(leader("ledger_roles", SECOND), |node, (), _| Box::pin(node.ledger.record_roles()));
        self.add(leader("revocations", SECOND), |node, last, _| Box::pin(node.ledger.enforce(last)));
        // An import may read the whole audit archive.
        let spec = Spec { max_backoff: MINUTE, stuck_after: HOUR, ..leader("ledger_import", SECOND) };
        self.add(spec, |node, (), _| Box::pin(node.ledger.import_if_due()));
    }

    fn add_storage_jobs(&mut self, config: &Config) {
        let spec = Spec { max_backoff: SECOND, ..members("disk_space", SECOND) };
        self.add(spec, |node, pending, pass| Box::pin(node.disks.check(pending, pass)));
        let spec = Spec { stuck_after: HOUR, ..members("disk_usage", disk::COUNT_INTERVAL) };
        self.add(spec, |node, last, pass| Box::pin(node.disks.count_usage(last, pass)));
        self.add(members(STORAGE_PROBE_JOB, SECOND), |node, (), pass| Box::pin(probe_storage(node, pass)));
        let interval = config.storage_heartbeat;
        let spec = leader("storage_heartbeat", interval.min(10 * SECOND));
        self.add(spec, move |node, old_versions, pass| {
            Box::pin(retention::heartbeat(&node.storage, interval, old_versions, pass))
        });
        let mode = scrub::Mode::new(config.verify_objects_per_s);
        self.add_with_reset(
            Spec { stuck_after: 10 * MINUTE, ..leader("scrub", scrub::TICK) },
            move |node, scrub: &mut scrub::Scrub, pass| Box::pin(scrub.step(&node.storage, &node.proposer, mode, pass)),
            |node| {
                node.storage.damage.clear();
                node.storage.rounds.clear();
            },
        );
        let spec = Spec { max_backoff: 30 * SECOND, stuck_after: HOUR, ..leader("pins", 2 * SECOND) };
        self.add(spec, |node, (), _| Box::pin(node.pins.step()));
        if let Some(period) = config.retention {
            let spec =
                Spec { stuck_after: 6 * HOUR, ..leader("garbage_collection", (period / 10).clamp(SECOND, HOUR)) };
            self.add(spec, move |node, progress, _| Box::pin(node.retention.step(period, progress)));
        }
        let spec = Spec { max_backoff: HOUR, stuck_after: 6 * HOUR, ..leader("replaced_objects", MINUTE) };
        self.add(spec, |node, (), pass| Box::pin(node.retention.delete_replaced(pass)));
        if let Some(schedule) = config.backup.clone() {
            let spec = Spec { stuck_after: HOUR, must_finish: true, ..leader("backup", SECOND) };
            self.add(spec, move |node, next, pass| {
                let schedule = schedule.clone();
                Box::pin(async move {
                    if node.disks.is_backup_disk_full().await {
                        return Err("the disk of the backups is full: No space left on device".to_owned().into());
                    }
                    node.backups.step(schedule, next, pass).await
                })
            });
        }
    }

    fn add_hunt_jobs(&mut self, config: &Config) {
        self.add(leader("prefilter_rescans", 5 * SECOND), |node, last, _| {
            Box::pin(node.cell.prefilter_misses.step(last))
        });
        self.add(Spec { stuck_after: HOUR, ..leader("size_limit_rescans", SECOND) }, |node, checked, pass| {
            Box::pin(too_large::step(&node.replica, &node.storage.store, &node.rescans, checked, pass))
        });
        let spec = Spec { stuck_after: HOUR, ..leader("shared_segments", SECOND) };
        self.add(spec, |node, repair: &mut shared_segments::Repair, _| {
            Box::pin(repair.step(&node.replica, &node.storage.store, &node.proposer, &node.metrics))
        });
        self.add(Spec { stuck_after: HOUR, ..leader("hash_index", SECOND) }, |node, corpora, pass| {
            if node.disks.is_paused() {
                pass.defer();
                return Box::pin(std::future::ready(Ok(())));
            }
            let look_ups = &node.added_hashes.look_ups;
            Box::pin(hash_index::step(&node.storage, &node.proposer, &node.on_demand, look_ups, corpora, pass))
        });
        self.add(leader("added_hashes", SECOND / 4), |node, (), pass| Box::pin(node.added_hashes.step(pass)));
        if let Some(delay) = config.retry_failed_after {
            // A failure's timer starts at the next step, so a short delay needs several.
            let spec = leader("file_retries", (delay / 4).clamp(SECOND / 10, MINUTE));
            self.add(spec, move |node, timers, _| Box::pin(node.rescans.retry_failed_files(delay, timers)));
            self.add(leader("dataset_retries", SECOND), |node, retries: &mut failed_lookups::Retries, _| {
                Box::pin(retries.step(&node.replica, &node.dataset_warnings, &node.rescans))
            });
        }
        let spec = Spec { max_backoff: SECOND, ..leader("dataset_versions", SECOND / 10) };
        self.add(spec, |node, progress: &mut dataset_checks::Progress, pass| {
            node.dataset_checks.step(&node.dataset_warnings, progress, pass);
            Box::pin(std::future::ready(Ok(())))
        });
        self.add(leader("corpus_expiry", SECOND), |node, (), pass| {
            Box::pin(crate::maintenance::deleted_corpora::expire(&node.replica, &node.proposer, pass))
        });
        self.add(leader("query_expiry", MINUTE), |node, (), pass| {
            Box::pin(crate::maintenance::queries::expire(&node.replica, &node.proposer, &node.storage.store, pass))
        });
        let spec = Spec { max_backoff: SECOND, stuck_after: HOUR, ..leader("effects", SECOND / 10) };
        self.add(spec, |node, comparer: &mut effects::Comparer, pass| {
            Box::pin(comparer.step(&node.replica, &node.proposer, &node.storage.store, pass))
        });
        let spec = Spec { stuck_after: HOUR, ..leader("reopen_findings", 5 * SECOND) };
        self.add(spec, |node, reopener: &mut reopen::Reopener, pass| {
            Box::pin(reopener.step(&node.replica, &node.proposer, &node.storage.store, pass))
        });
        self.add(leader("reports", SECOND), |node, searches, pass| {
            Box::pin(reports::step(&node.replica, &node.proposer, searches, pass))
        });
        self.add_with_reset(
            leader(records::JOB, SECOND),
            |node, recorder: &mut records::Recorder, pass| {
                recorder.step(&node.records, node.jobs.waker(records::JOB), pass);
                Box::pin(std::future::ready(Ok(())))
            },
            |node| node.records.clear(),
        );
    }

    fn add_gate_jobs(&mut self) {
        self.add_with_reset(
            leader("gate_health", SECOND),
            |node, (), _| Box::pin(node.verdicts.gates.step(&node.replica, &node.storage.store, &node.on_demand)),
            |node| node.verdicts.gates.clear(),
        );
    }

    /// Adds the jobs that have their own loops, because they react to events or run many tasks at once. Their steps
    /// only report their health.
    fn add_loops(&mut self) {
        self.tasks.spawn_loop(self.node, |node| async move { Box::pin(node.alerts.run()).await });
        self.add(leader("alerts", SECOND), |node, (), _| Box::pin(async move { Ok(node.alerts.check()?) }));
        self.tasks.spawn_loop(self.node, |node| async move {
            Box::pin(crate::verdicts::run(&node.replica, &node.proposer, &node.storage.store, &node.verdicts)).await
        });
        self.add(leader("verdicts", SECOND), |node, (), _| Box::pin(node.verdicts.health.check()));
        self.tasks.spawn_loop(self.node, |node| async move { Box::pin(node.feeds.run()).await });
        self.add(leader("feeds", SECOND), |node, (), _| Box::pin(node.feeds.health.check()));
        self.tasks.spawn_loop(self.node, |node| async move { Box::pin(node.read_budgets.run()).await });
        self.add(leader("read_estimates", SECOND), |node, (), _| Box::pin(node.read_budgets.health.check()));
        self.add(leader("deferred_rules", SECOND / 4), |node, (), pass| Box::pin(node.read_budgets.resume(pass)));
    }

    fn add<S, F>(&mut self, spec: Spec, step: F)
    where
        S: Default + Send + 'static,
        F: for<'a> Fn(&'a Node, &'a mut S, &'a mut Pass) -> Step<'a> + Send + 'static,
    {
        self.add_with_reset(spec, step, |_| {});
    }

    fn add_with_reset<S, F>(&mut self, spec: Spec, step: F, reset: fn(&Node))
    where
        S: Default + Send + 'static,
        F: for<'a> Fn(&'a Node, &'a mut S, &'a mut Pass) -> Step<'a> + Send + 'static,
    {
        let job = NodeJob { node: Arc::clone(self.node), progress: S::default(), step, reset };
        self.tasks.spawn_job(Arc::clone(self.node), spec, Box::new(job));
    }
}

/// Probes the storage. At the end of an outage, retries the failed jobs, which would otherwise each need attention.
async fn probe_storage(node: &Node, pass: &mut Pass) -> Result<(), Failure> {
    let is_unavailable = || node.storage.health.last_error().is_some_and(|error| !error.is_empty());
    let was_unavailable = is_unavailable();
    Box::pin(storage::probe(&node.storage, pass)).await?;
    if was_unavailable && !is_unavailable() {
        node.jobs.retry_after_outage();
    }
    Ok(())
}

/// Records the demand for workers that events cause, and drops expired demand.
async fn renew_demand(node: &Node) -> Result<(), Failure> {
    node.on_demand.prune_demand();
    if node.replica.raft.is_leader() {
        for tenant in &node.replica.view.read(|state| tenants_needing_workers(state, &node.metrics.events)) {
            node.on_demand.wake(tenant);
        }
    }
    Ok(())
}
