//! Replicas, snapshots and frozen views of the state.

use types::Exception;

use crate::{
    State,
    tests::harness::{Scenario, found},
};

fn bytes(state: &State) -> Vec<u8> {
    rmp_serde::to_vec_named(state).unwrap()
}

fn restored(state: &State) -> State {
    rmp_serde::from_slice(&bytes(state)).unwrap()
}

#[test]
fn clone_is_unaffected_by_later_commands() {
    let (mut scenario, corpus, _) = Scenario::with_segments(2);
    let view = scenario.state.clone();
    let before = bytes(&view);
    scenario.finish_all();
    scenario.list(corpus, &[5]);
    scenario.push("rules", &["b"]);
    scenario.grant_to("a").unwrap();
    assert_eq!(bytes(&view), before);
    assert_ne!(bytes(&scenario.state), before);
}

#[test]
fn restored_replica_keeps_exceptions() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let job = scenario.grant_to("a").unwrap();
    scenario.settle(&job, &found(1, 1, &[(3, Exception::Crashed)]));
    let restored = restored(&scenario.state);
    assert_eq!(restored.coverage(corpus, rules).unwrap().excepted_of(job.segment()).count(), 1);
    assert_eq!(restored, scenario.state);
}

#[test]
fn snapshot_bytes_do_not_depend_on_bitmap_representation() {
    // Roaring switches from an array to a bitset above 4,096 members. Snapshots must not depend on the representation.
    let (mut scenario, corpus, _) = Scenario::with_segments(0);
    scenario.list(corpus, &[1; 5_000]);
    let jobs = scenario.grant_many("a", 4_096);
    scenario.grant_many("b", 904);
    let mut replica = restored(&scenario.state);
    assert_eq!(bytes(&replica), bytes(&scenario.state));
    for job in &jobs {
        scenario.finish(job);
        replica = if job.segment().0 % 1_000 == 0 { restored(&scenario.state) } else { replica };
    }
    scenario.lose("b");
    assert_eq!(bytes(&restored(&scenario.state)), bytes(&scenario.state));
    assert_eq!(scenario.finish_all(), 904);
    assert_eq!(bytes(&restored(&scenario.state)), bytes(&scenario.state));
    scenario.push("rules", &["b"]);
    scenario.finish_all();
    assert_eq!(bytes(&restored(&scenario.state)), bytes(&scenario.state));
}
