//! Tests of bootstrap, scaling, and lost, retained and expanded volumes.

use crd::{RetainPolicy, reason};

use super::{
    super::plan::{Step, plan},
    BACKUPS, Simulation,
};

const GIB: u128 = 1 << 30;
const MIB: u128 = 1 << 20;

#[test]
fn bootstraps_three_members() {
    let mut sim = Simulation::new(3);
    let last = sim.run();
    assert_eq!(
        sim.history,
        [
            "set 3",
            "choose",
            "bootstrap 0",
            "record",
            "join 1",
            "learner 1",
            "promote 1",
            "join 2",
            "learner 2",
            "promote 2"
        ]
    );
    assert_eq!(last.step, Step::Nothing);
    assert_eq!(sim.bootstraps, 1);
}

#[test]
fn bootstraps_a_single_member() {
    let mut sim = Simulation::new(1);
    assert_eq!(sim.run().step, Step::Nothing);
    assert_eq!(sim.history, ["set 1", "choose", "bootstrap 0", "record"]);
}

#[test]
fn scale_out_adds_one_member_at_a_time() {
    let mut sim = Simulation::settled(3);
    sim.resource.spec.replicas = 5;
    assert_eq!(sim.run().step, Step::Nothing);
    assert_eq!(sim.history, ["set 5", "join 3", "learner 3", "promote 3", "join 4", "learner 4", "promote 4"]);
}

#[test]
fn scale_in_removes_members_before_their_pods() {
    let mut sim = Simulation::settled(5);
    sim.resource.spec.replicas = 3;
    assert_eq!(sim.run().step, Step::Nothing);
    assert_eq!(sim.history, ["remove x-orchestrator-4", "set 4", "remove x-orchestrator-3", "set 3"]);
    assert_eq!(sim.voter_ordinals(), [0, 1, 2].into());
}

#[test]
fn scale_in_transfers_leadership_first() {
    let mut sim = Simulation::settled(5);
    sim.leader = sim.disks[&4].node_id;
    sim.resource.spec.replicas = 3;
    assert_eq!(sim.run().step, Step::Nothing);
    assert_eq!(sim.history[..2], ["transfer x-orchestrator-0", "remove x-orchestrator-4"]);
}

#[test]
fn change_is_progressing_from_the_first_reconcile() {
    let changes: [fn(&mut Simulation); 4] = [
        |sim| sim.change_template("t2"),
        |sim| sim.resource.spec.replicas = 5,
        |sim| sim.resource.spec.replicas = 1,
        |sim| sim.resource.spec.volume.size.0 = "20Gi".to_owned(),
    ];
    for (what, change) in changes.into_iter().enumerate() {
        let mut sim = Simulation::settled(3);
        assert_eq!(sim.condition("Progressing").0, "False", "{what}");
        change(&mut sim);
        sim.reconcile();
        assert_eq!(sim.condition("Progressing").0, "True", "{what}");
    }
}

#[test]
fn a_lost_volume_comes_back_as_a_new_member() {
    let mut sim = Simulation::settled(3);
    let before = sim.disks[&2].node_id;
    sim.lose_volume(2);
    assert_eq!(sim.run().step, Step::Nothing);
    assert_eq!(sim.history, ["remove x-orchestrator-2", "join 2", "learner 2", "promote 2"]);
    assert_ne!(sim.disks[&2].node_id, before);
}

#[test]
fn leader_with_a_lost_volume_is_replaced() {
    let mut sim = Simulation::settled(3);
    sim.lose_volume(0);
    sim.tick();
    assert_eq!(sim.run().step, Step::Nothing);
    assert_eq!(sim.history, ["remove x-orchestrator-0", "join 0", "learner 0", "promote 0"]);
}

#[test]
fn retained_volumes_are_adopted_before_scaling_in() {
    let mut before = Simulation::settled(3);
    let mut sim = Simulation::new(1);
    (sim.disks, sim.members) = (std::mem::take(&mut before.disks), std::mem::take(&mut before.members));
    sim.next_id = 4;
    assert_eq!(sim.run().step, Step::Nothing, "{:?}", sim.history);
    let all = ["set 3", "record", "remove x-orchestrator-2", "set 2", "remove x-orchestrator-1", "set 1"];
    assert_eq!((sim.history, sim.bootstraps), (all.map(str::to_owned).to_vec(), 0));
}

#[test]
fn undersized_stateful_set_grows_to_regain_a_quorum() {
    let mut sim = Simulation::settled(3);
    let set = sim.set.as_mut().unwrap();
    set.replicas = 1;
    sim.resource.spec.replicas = 1;
    sim.pods.retain(|ordinal, _| *ordinal == 0);
    sim.leader = 0;
    assert_eq!(sim.run().step, Step::Nothing, "{:?}", sim.history);
    assert_eq!(sim.voter_ordinals(), [0].into());
    assert_eq!(sim.history[0], "set 3");
}

#[test]
fn retained_volumes_are_adopted() {
    let mut before = Simulation::settled(3);
    let mut sim = Simulation::new(3);
    sim.resource.metadata.uid = Some("another".to_owned());
    (sim.disks, sim.members) = (std::mem::take(&mut before.disks), std::mem::take(&mut before.members));
    sim.next_id = 4;
    let last = sim.run();
    assert_eq!(last.step, Step::Nothing);
    assert_eq!(sim.history, ["set 3", "record"]);
    assert_eq!(sim.bootstraps, 0);
}

#[test]
fn terminating_pods_of_a_deleted_orchestrator_are_not_adopted() {
    let sim = Simulation::settled(3);
    let mut observed = sim.observe();
    observed.resource.status = None;
    observed.pods.values_mut().for_each(|pod| pod.terminating = true);
    assert!(matches!(plan(&observed).step, Step::Wait { .. }), "the volumes may be deleted too");
    observed.pods.values_mut().for_each(|pod| pod.terminating = false);
    assert!(matches!(plan(&observed).step, Step::RecordCluster { adopted: true, .. }));
}

#[test]
fn volumes_grow_and_pods_stay() {
    let mut sim = Simulation::settled(3);
    sim.resource.spec.volume.size = k8s_openapi::apimachinery::pkg::api::resource::Quantity("20Gi".to_owned());
    assert_eq!(sim.run().step, Step::Nothing);
    assert_eq!(sim.history, ["orphan", "grow 0", "grow 1", "grow 2", "set 3"]);
    assert!(sim.disks.values().all(|disk| disk.bytes == 20 * GIB));
    assert_eq!(sim.set.unwrap().claim_bytes, 20 * GIB);
}

#[test]
fn unsatisfiable_size_can_be_reverted() {
    let mut sim = Simulation::settled(3);
    let sized = |size: &str| k8s_openapi::apimachinery::pkg::api::resource::Quantity(size.to_owned());
    sim.resource.spec.volume.size = sized("100Ti");
    sim.run();
    assert!(sim.disks.values().all(|disk| (disk.bytes, disk.capacity) == (100 * 1024 * GIB, 10 * GIB)));
    sim.history.clear();
    sim.resource.spec.volume.size = sized("20Gi");
    assert_eq!(sim.run().step, Step::Nothing);
    assert_eq!(sim.history, ["grow 0", "grow 1", "grow 2", "orphan", "set 3"]);
    assert!(sim.disks.values().all(|disk| (disk.bytes, disk.capacity) == (20 * GIB, 20 * GIB)));
    assert_eq!(sim.set.unwrap().claim_bytes, 20 * GIB);
}

#[test]
fn unprovisioned_volumes_are_recreated_with_a_corrected_size() {
    let mut sim = Simulation::new(3);
    let sized = |size: &str| k8s_openapi::apimachinery::pkg::api::resource::Quantity(size.to_owned());
    sim.resource.spec.volume.size = sized("100Ti");
    assert!(matches!(sim.run().step, Step::Wait { .. }));
    sim.history.clear();
    sim.resource.spec.volume.size = sized("10Gi");
    assert_eq!(sim.run().step, Step::Nothing);
    assert_eq!(sim.history[..5], ["orphan", "set 3", "recreate 0", "recreate 1", "recreate 2"]);
    assert!(sim.disks.values().all(|disk| (disk.bytes, disk.capacity) == (10 * GIB, 10 * GIB)));
    assert_eq!(sim.bootstraps, 1);
}

#[test]
fn size_can_be_reverted_to_the_current_capacity() {
    let mut sim = Simulation::settled(3);
    let sized = |size: &str| k8s_openapi::apimachinery::pkg::api::resource::Quantity(size.to_owned());
    sim.resource.spec.volume.size = sized("100Ti");
    sim.run();
    sim.history.clear();
    sim.resource.spec.volume.size = sized("10Gi");
    assert_eq!(sim.run().step, Step::Nothing);
    assert_eq!(sim.history, ["grow 0", "grow 1", "grow 2", "orphan", "set 3"]);
    assert!(sim.disks.values().all(|disk| (disk.bytes, disk.capacity) == (10 * GIB + MIB, 10 * GIB + MIB)));
    assert_eq!(sim.set.unwrap().claim_bytes, 10 * GIB);
}

#[test]
fn retained_volumes_of_removed_members_are_not_resized() {
    let mut sim = Simulation::settled(5);
    sim.resource.spec.volume.policy.when_scaled = RetainPolicy::Retain;
    sim.resource.spec.replicas = 3;
    sim.run();
    assert_eq!((sim.disks.len(), sim.pods.len()), (5, 3));
    sim.history.clear();
    sim.resource.spec.volume.size = k8s_openapi::apimachinery::pkg::api::resource::Quantity("20Gi".to_owned());
    sim.run();
    assert_eq!(sim.history, ["orphan", "grow 0", "grow 1", "grow 2", "set 3"]);
}

#[test]
fn bootstrap_waits_while_a_volume_may_hold_a_cluster() {
    let mut sim = Simulation::new(3);
    let planned = plan(&sim.observe());
    sim.execute_plan(&planned);
    sim.tick();
    sim.pods.get_mut(&2).unwrap().unresponsive = true;
    let last = sim.run();
    assert!(
        matches!(&last.step, Step::Wait { reason: reason::WAITING_FOR_PODS, message } if message.contains("x-orchestrator-2"))
    );
    assert_eq!((sim.history.as_slice(), sim.bootstraps), (["set 3".to_owned()].as_slice(), 0));
}

/// Runs while pods of this template never respond, as with a missing image or Secret key.
fn run_with_broken_pods(sim: &mut Simulation, template: &str) {
    for _ in 0..20 {
        sim.reconcile();
        sim.pods.values_mut().filter(|pod| pod.template == template).for_each(|pod| pod.unresponsive = true);
    }
}

#[test]
fn broken_pods_are_replaced_after_the_spec_is_corrected() {
    let mut sim = Simulation::new(3);
    run_with_broken_pods(&mut sim, "t1");
    assert_eq!(sim.history, ["set 3"], "up-to-date pods are not replaced");
    sim.change_template("t2");
    assert_eq!(sim.run().step, Step::Nothing, "{:?}", sim.history);
    assert_eq!(sim.history[1..6], ["replace 0", "replace 1", "replace 2", "choose", "bootstrap 0"]);
    assert_eq!((sim.bootstraps, sim.voter_ordinals()), (1, [0, 1, 2].into()));
}

#[test]
fn broken_pods_are_replaced_during_a_recovery() {
    let mut sim = Simulation::lost();
    sim.annotate(Some(BACKUPS));
    sim.run_until("delete set");
    sim.change_template("broken");
    run_with_broken_pods(&mut sim, "broken");
    assert_eq!(sim.history.last().unwrap(), "set 3");
    sim.change_template("t3");
    assert_eq!(sim.run().step, Step::Nothing, "{:?}", sim.history);
    assert!(sim.history.contains(&"restore 0".to_owned()), "{:?}", sim.history);
    assert_eq!((sim.bootstraps, sim.voter_ordinals()), (2, [0, 1, 2].into()));
}

#[test]
fn outdated_pods_are_replaced_before_bootstrap() {
    let mut sim = Simulation::new(3);
    for _ in 0..2 {
        sim.reconcile();
    }
    assert!((0..3).all(|ordinal| sim.up(ordinal)), "the pods are waiting for bootstrap");
    sim.pods.get_mut(&2).unwrap().unresponsive = true;
    sim.change_template("t2");
    sim.run_until("record");
    assert_eq!(sim.history, ["set 3", "replace 2", "replace 0", "replace 1", "choose", "bootstrap 0", "record"]);
    assert_eq!(sim.run().step, Step::Nothing);
}

/// A new operator must reach the same result after a crash at any step.
#[test]
fn operator_crash_at_any_step_converges() {
    for crash_at in 0..12 {
        let mut sim = Simulation::new(3);
        for round in 0..40 {
            let planned = plan(&sim.observe());
            let status = sim.resource.status.clone();
            sim.execute_plan(&planned);
            // The crash loses the status update, but not the action.
            if round == crash_at {
                sim.resource.status = status;
            }
            sim.tick();
        }
        sim.resource.spec.replicas = 5;
        for _ in 0..crash_at {
            sim.reconcile();
        }
        sim.resource.spec.replicas = 3;
        sim.change_template("t2");
        assert_eq!(sim.run().step, Step::Nothing, "{:?}", sim.history);
        assert_eq!((sim.bootstraps, sim.voter_ordinals()), (1, [0, 1, 2].into()), "{:?}", sim.history);
        assert_eq!(sim.set.as_ref().unwrap().replicas, 3);
    }
}
