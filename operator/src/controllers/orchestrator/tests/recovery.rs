//! Tests of a lost quorum and of restoring from a backup.

use crd::reason;
use jiff::SignedDuration;

use super::{
    super::{
        observed::{Observed, RECOVER_FROM},
        plan::{Step, plan},
        status,
    },
    BACKUPS, Simulation,
};

#[test]
fn lost_quorum_is_reported_without_changes() {
    let mut sim = Simulation::settled(3);
    sim.lose_volume(0);
    sim.lose_volume(1);
    let last = sim.run();
    let Step::Stuck { reason: reason::QUORUM_LOST, message } = &last.step else { panic!("{last:?}") };
    assert!(message.contains("1 of 3 voters respond") && message.contains(RECOVER_FROM), "{message}");
    assert_eq!((sim.history.len(), sim.bootstraps), (0, 1));
}

#[test]
fn partitioned_cluster_recovers_by_itself() {
    let mut sim = Simulation::settled(3);
    for ordinal in [0, 1] {
        sim.pods.get_mut(&ordinal).unwrap().unresponsive = true;
    }
    sim.leader = 0;
    assert!(matches!(sim.run().step, Step::Stuck { reason: reason::QUORUM_LOST, .. }));
    for ordinal in [0, 1] {
        sim.pods.get_mut(&ordinal).unwrap().unresponsive = false;
    }
    sim.tick();
    assert_eq!(sim.run().step, Step::Nothing);
    assert_eq!(sim.history, [""; 0]);
}

#[test]
fn lost_cluster_is_restored_on_request() {
    let mut sim = Simulation::lost();
    sim.annotate(Some(BACKUPS));
    let last = sim.run();
    assert_eq!(last.step, Step::Nothing, "{:?}", sim.history);
    assert_eq!(
        sim.history[..8],
        [
            "start recovery",
            "delete set",
            "delete claim 0",
            "delete claim 1",
            "delete claim 2",
            "set 3",
            "restore 0",
            "record"
        ]
    );
    assert_eq!(sim.bootstraps, 2);
    assert_eq!(sim.voter_ordinals(), [0, 1, 2].into());
    assert_eq!(sim.status().recovered_from.as_deref(), Some(BACKUPS));
    // The annotation remains but has no further effect.
    sim.history.clear();
    assert_eq!(sim.run().step, Step::Nothing);
    assert_eq!(sim.history, [""; 0]);
}

#[test]
fn annotation_does_not_destroy_a_healthy_cluster() {
    let mut sim = Simulation::settled(3);
    sim.annotate(Some(BACKUPS));
    let last = sim.run();
    assert!(matches!(last.step, Step::Stuck { reason: reason::RECOVERY_FAILED, .. }), "{last:?}");
    assert_eq!(sim.history, [""; 0]);
    // An election or one failed poll is not a lost quorum.
    sim.leader = 0;
    let elects = sim.reconcile();
    assert!(matches!(elects.step, Step::Wait { reason: reason::NO_LEADER, .. }), "{elects:?}");
    sim.pods.values_mut().for_each(|pod| pod.unresponsive = true);
    let unreachable = sim.reconcile();
    assert!(matches!(unreachable.step, Step::Wait { reason: reason::WAITING_FOR_PODS, .. }), "{unreachable:?}");
    assert_eq!(sim.condition("QuorumHealthy").0, "Unknown");
    sim.pods.values_mut().for_each(|pod| pod.unresponsive = false);
    sim.run();
    assert_eq!(sim.history, [""; 0]);
    // Other work still proceeds.
    sim.lose_volume(2);
    sim.run();
    assert_eq!(sim.history, ["remove x-orchestrator-2", "join 2", "learner 2", "promote 2"]);
}

#[test]
fn nothing_is_deleted_until_the_loss_was_reported_for_a_minute() {
    let mut sim = Simulation::settled(3);
    sim.annotate(Some(BACKUPS));
    sim.lose_volume(0);
    sim.lose_volume(1);
    sim.run_until("start recovery");
    let conditions = &sim.status().conditions;
    let reported = conditions.iter().find(|condition| condition.type_ == "QuorumHealthy").unwrap();
    let reported_at = reported.last_transition_time.0;
    assert!(sim.now.duration_since(reported_at) >= SignedDuration::from_secs(60), "{reported_at} {}", sim.now);
}

#[test]
fn ready_but_unreachable_pods_count_as_a_live_cluster() {
    let mut sim = Simulation::settled(3);
    sim.annotate(Some(BACKUPS));
    sim.pods.values_mut().for_each(|pod| pod.unresponsive = true);
    // The first run reports the lost quorum. The second lets a minute pass after that report.
    for _ in 0..2 {
        sim.run();
    }
    let mut observed = sim.observe();
    assert!(matches!(plan(&observed).step, Step::Stuck { reason: reason::RECOVERY_FAILED, .. }), "{observed:?}");
    // As when a NetworkPolicy blocks the operator.
    observed.pods.get_mut(&1).unwrap().ready = true;
    let planned = plan(&observed);
    assert!(matches!(planned.step, Step::Wait { reason: reason::NO_LEADER, .. }), "{planned:?}");
}

#[test]
fn recovery_is_cancelled_if_the_cluster_returns() {
    let mut sim = Simulation::settled(3);
    for ordinal in [0, 1] {
        sim.pods.get_mut(&ordinal).unwrap().unresponsive = true;
    }
    sim.leader = 0;
    sim.annotate(Some(BACKUPS));
    let cluster = sim.status().cluster_id.clone();
    sim.run_until("start recovery");
    assert_ne!(sim.status().cluster_id, cluster);
    for ordinal in [0, 1] {
        sim.pods.get_mut(&ordinal).unwrap().unresponsive = false;
    }
    sim.tick();
    let last = sim.run();
    assert!(matches!(last.step, Step::Stuck { reason: reason::RECOVERY_FAILED, .. }), "{last:?}");
    assert_eq!(sim.history, ["start recovery", "cancel recovery"]);
    assert_eq!((sim.status().cluster_id.clone(), sim.bootstraps), (cluster, 1));
    assert_eq!(sim.condition("QuorumHealthy").0, "True");
}

#[test]
fn request_for_a_missing_backup_deletes_nothing() {
    for typo in ["yes", "s3://bucket/bakcups"] {
        let mut sim = Simulation::lost();
        sim.annotate(Some(typo));
        for _ in 0..20 {
            sim.reconcile();
        }
        assert!(sim.history.iter().all(|done| *done == format!("no backup at {typo}")), "{:?}", sim.history);
        assert!(!sim.history.is_empty() && sim.disks[&2].node_id != 0, "the surviving volume is kept");
        // Removing the annotation leaves the cluster untouched, and a corrected annotation starts the recovery.
        sim.annotate(None);
        sim.history.clear();
        let last = sim.run();
        assert!(matches!(last.step, Step::Stuck { reason: reason::QUORUM_LOST, .. }), "{last:?}");
        assert_eq!((sim.history.len(), sim.bootstraps), (0, 1));
        sim.annotate(Some(BACKUPS));
        assert_eq!(sim.run().step, Step::Nothing);
        assert_eq!(sim.history[..2], ["start recovery", "delete set"]);
    }
}

#[test]
fn withdrawn_request_never_leaves_an_empty_cluster() {
    let steps = ["delete set", "delete claim 0", "delete claim 2", "set 3", "restore 0"];
    for after in steps {
        let mut sim = Simulation::lost();
        sim.annotate(Some(BACKUPS));
        sim.run_until(after);
        sim.annotate(None);
        assert_eq!(sim.run().step, Step::Nothing, "{after}: {:?}", sim.history);
        assert!(sim.history.iter().all(|done| !done.starts_with("bootstrap")), "{after}: {:?}", sim.history);
        assert!(sim.history.contains(&"restore 0".to_owned()), "{after}: {:?}", sim.history);
    }
    // Recovery can be cancelled until something is deleted.
    let mut sim = Simulation::lost();
    sim.annotate(Some(BACKUPS));
    sim.run_until("start recovery");
    sim.annotate(None);
    let last = sim.run();
    assert!(matches!(last.step, Step::Stuck { reason: reason::QUORUM_LOST, .. }), "{last:?}");
    assert_eq!(sim.history, ["start recovery", "cancel recovery"]);
}

#[test]
fn corrected_request_is_verified_first() {
    let mut sim = Simulation::lost();
    sim.annotate(Some(BACKUPS));
    sim.run_until("set 3");
    sim.annotate(Some("s3://bucket/backups/other.backup"));
    assert_eq!(sim.run().step, Step::Nothing, "{:?}", sim.history);
    let done: Vec<&str> = sim.history.iter().map(String::as_str).skip_while(|done| *done != "set 3").collect();
    assert_eq!(done[..4], ["set 3", "start recovery", "restore 0", "record"]);
    assert_eq!(sim.status().recovered_from.as_deref(), Some("s3://bucket/backups/other.backup"));
}

#[test]
fn repeated_request_recovers_again() {
    let mut sim = Simulation::lost();
    sim.annotate(Some(BACKUPS));
    sim.run();
    let second = sim.status().cluster_id.clone();
    sim.lose_volume(0);
    sim.lose_volume(1);
    sim.history.clear();
    let last = sim.run();
    let Step::Stuck { reason: reason::QUORUM_LOST, message } = &last.step else { panic!("{last:?}") };
    assert!(message.contains("remove it and set it again"), "{message}");
    assert_eq!(sim.history, [""; 0]);
    sim.annotate(None);
    sim.run();
    sim.annotate(Some(BACKUPS));
    assert_eq!(sim.run().step, Step::Nothing, "{:?}", sim.history);
    assert_eq!((sim.bootstraps, sim.voter_ordinals()), (3, [0, 1, 2].into()));
    assert_ne!(sim.status().cluster_id, second, "the recovered cluster has a new ID");
}

#[test]
fn annotation_on_a_new_resource_neither_bootstraps_nor_deletes() {
    let mut sim = Simulation::new(3);
    sim.annotate(Some(BACKUPS));
    let last = sim.run();
    assert!(matches!(last.step, Step::Stuck { reason: reason::RECOVERY_FAILED, .. }), "{last:?}");
    assert_eq!(sim.history, ["set 3"]);

    // The volumes were retained from an earlier resource of that name, which had been recovered.
    let mut before = Simulation::settled(3);
    let mut sim = Simulation::new(3);
    sim.annotate(Some(BACKUPS));
    (sim.disks, sim.members) = (std::mem::take(&mut before.disks), std::mem::take(&mut before.members));
    let last = sim.run();
    assert!(matches!(last.step, Step::Stuck { reason: reason::RECOVERY_FAILED, .. }), "{last:?}");
    assert_eq!(sim.history, ["set 3", "record"]);
}

#[test]
fn restart_is_not_a_quorum_loss_but_a_long_outage_is() {
    for members in [1, 3] {
        let mut sim = Simulation::settled(members);
        sim.pods.clear();
        sim.leader = 0;
        let mut waited = 0;
        loop {
            let planned = sim.reconcile();
            assert!(!matches!(planned.step, Step::Stuck { .. }), "{members}: {planned:?}");
            assert_ne!(sim.condition("QuorumHealthy").0, "False", "{members}");
            if planned.step == Step::Nothing {
                break;
            }
            waited += 1;
            assert!(waited < 30, "{planned:?}");
        }
        assert!(waited > 0, "{members}: the pods were never down");
        sim.now += SignedDuration::from_hours(1);
        sim.pods.values_mut().for_each(|pod| pod.unresponsive = true);
        sim.leader = 0;
        let last = sim.run();
        let Step::Stuck { reason: reason::QUORUM_LOST, message } = &last.step else { panic!("{last:?}") };
        assert!(message.contains(&format!("0 of {members} voters respond")), "{message}");
        assert_eq!(sim.condition("QuorumHealthy"), ("False".to_owned(), "QuorumLost".to_owned()));
    }
}

#[test]
fn failed_election_is_reported_after_the_grace_period() {
    let mut sim = Simulation::settled(3);
    let leaderless = |sim: &Simulation| {
        let mut observed = sim.observe();
        for report in observed.pods.values_mut().filter_map(|pod| pod.report.as_mut()) {
            (report.ready, report.leader_id) = (false, 0);
        }
        observed.pods.values_mut().for_each(|pod| pod.ready = false);
        observed
    };
    let quorum_condition = |observed: &Observed| {
        let reported = status::status(observed, &plan(observed), None, None);
        let quorum = reported.conditions.into_iter().find(|condition| condition.type_ == "QuorumHealthy").unwrap();
        (quorum.status, quorum.reason)
    };
    assert_eq!(quorum_condition(&leaderless(&sim)), ("Unknown".to_owned(), "NoLeader".to_owned()));
    sim.no_quorum_since = Some(sim.now - SignedDuration::from_secs(60));
    assert_eq!(quorum_condition(&leaderless(&sim)), ("False".to_owned(), "NoLeader".to_owned()));
}

#[test]
fn election_during_scale_out_is_not_a_quorum_loss() {
    let mut sim = Simulation::settled(3);
    sim.resource.spec.replicas = 5;
    sim.run_until("set 5");
    // Both new pods are running and empty when the leader fails.
    for _ in 0..2 {
        sim.tick();
    }
    sim.leader = 0;
    let planned = sim.reconcile();
    assert!(matches!(planned.step, Step::Wait { reason: reason::NO_LEADER, .. }), "{planned:?}");
}

#[test]
fn ignored_bootstrap_backup_is_reported() {
    let mut before = Simulation::settled(3);
    let mut sim = Simulation::new(3);
    let recovery = serde_json::json!({ "recovery": { "url": BACKUPS, "clusterId": "blue" } });
    sim.resource.spec.bootstrap = serde_json::from_value(recovery).unwrap();
    sim.resource.metadata.uid = Some("another".to_owned());
    (sim.disks, sim.members) = (std::mem::take(&mut before.disks), std::mem::take(&mut before.members));
    sim.next_id = 4;
    sim.run();
    assert_eq!(sim.history, ["set 3", "record"]);
    let ready = sim.status().conditions.iter().find(|condition| condition.type_ == "Ready").unwrap().clone();
    assert_eq!(ready.status, "True");
    assert!(ready.message.contains("spec.bootstrap.recovery was ignored"), "{}", ready.message);
}

#[test]
fn new_cluster_can_start_from_a_backup() {
    let mut sim = Simulation::new(3);
    sim.resource.spec.bootstrap =
        serde_json::from_value(serde_json::json!({ "recovery": { "url": "s3://bucket/backups" } })).unwrap();
    assert_eq!(sim.run().step, Step::Nothing);
    assert_eq!(sim.history[..4], ["set 3", "choose", "restore 0", "record"]);
}
