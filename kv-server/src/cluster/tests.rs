use super::*;

const FIRST: &str = "1111111111111111111111111111111111111111";
const SECOND: &str = "2222222222222222222222222222222222222222";
const THIRD: &str = "3333333333333333333333333333333333333333";

fn node(id: &str, slots: &[(u16, u16)]) -> Node {
    Node { id: id.to_owned(), host: format!("kv-{}", &id[..1]), port: 6379, slots: slots.to_vec(), replica_of: None }
}

fn two_primaries() -> TopologySpec {
    let replica = Node { replica_of: Some(FIRST.to_owned()), ..node(THIRD, &[]) };
    TopologySpec { epoch: 7, nodes: vec![node(FIRST, &[(0, 8191)]), node(SECOND, &[(8192, 16382)]), replica] }
}

fn seen_from(id: &str) -> Topology {
    Topology::validate(two_primaries(), id).unwrap()
}

// Slots: foo is 12182 and bar is 5061. Slot 16383 is unassigned.

#[test]
fn key_of_another_node_gets_moved() {
    let first = seen_from(FIRST);
    assert_eq!(first.routing_error([&b"bar"[..]].into_iter(), false), None);
    assert_eq!(first.routing_error([&b"foo"[..]].into_iter(), false).unwrap(), "MOVED 12182 kv-2:6379");
}

#[test]
fn keys_in_different_slots_get_crossslot() {
    let error = seen_from(FIRST).routing_error([&b"bar"[..], b"foo"].into_iter(), false);
    assert!(error.unwrap().starts_with("CROSSSLOT"));
    assert_eq!(seen_from(FIRST).routing_error([&b"{bar}1"[..], b"{bar}2"].into_iter(), false), None);
}

#[test]
fn replica_serves_reads_only_after_readonly() {
    let replica = seen_from(THIRD);
    assert_eq!(replica.routing_error([&b"bar"[..]].into_iter(), false).unwrap(), "MOVED 5061 kv-1:6379");
    assert_eq!(replica.routing_error([&b"bar"[..]].into_iter(), true), None);
    assert!(replica.is_replica());
}

#[test]
fn unassigned_slot_gets_clusterdown() {
    let orphan = (0u32..).map(|number| number.to_string()).find(|key| hash_slot(key.as_bytes()) == 16383).unwrap();
    let error = seen_from(FIRST).routing_error([orphan.as_bytes()].into_iter(), false);
    assert_eq!(error.unwrap(), "CLUSTERDOWN Hash slot not served");
}

#[test]
fn applies_only_newer_topologies() {
    let cluster = Cluster::new(Some(FIRST.to_owned()), None);
    let json = |epoch| serde_json::to_vec(&TopologySpec { epoch, ..two_primaries() }).unwrap();
    assert_eq!(cluster.apply(&json(7)).unwrap(), 7);
    assert_eq!(cluster.apply(&json(7)).unwrap(), 7);
    assert!(matches!(cluster.apply(&json(6)), Err(Error::NotNewer { offered: 6, current: 7 })));
    let mut other = TopologySpec { epoch: 7, ..two_primaries() };
    other.nodes[0].port = 7000;
    assert!(matches!(cluster.apply(&serde_json::to_vec(&other).unwrap()), Err(Error::NotNewer { .. })));
    assert_eq!(cluster.apply(&json(8)).unwrap(), 8);
    assert_eq!(cluster.generation(), 2);
}

#[test]
fn node_ids_are_case_insensitive() {
    let (first, second) = ("a".repeat(40), "b".repeat(40));
    let replica = Node { replica_of: Some(first.to_uppercase()), ..node(&second.to_uppercase(), &[]) };
    let nodes = vec![node(&first, &[(0, 16383)]), replica];
    let cluster = Cluster::new(Some(second), None);
    cluster.apply(&serde_json::to_vec(&TopologySpec { epoch: 1, nodes }).unwrap()).unwrap();
    assert_eq!(cluster.view().topology().unwrap().primary().id, first);
}

#[test]
fn rejects_invalid_topologies_with_a_reason() {
    let error_for = |change: fn(&mut TopologySpec)| {
        let mut spec = two_primaries();
        change(&mut spec);
        Topology::validate(spec, FIRST).unwrap_err().to_string()
    };
    assert!(error_for(|it| it.nodes[1].slots[0].0 = 8191).contains("slot 8191 belongs to both"));
    assert!(error_for(|it| it.nodes[1].slots[0].1 = 16384).contains("invalid hash slot range"));
    assert!(error_for(|it| it.nodes[1].host = "a b".to_owned()).contains("host"));
    assert!(error_for(|it| it.nodes[1].port = 0).contains("port"));
    assert!(error_for(|it| it.nodes[1].id = FIRST.to_owned()).contains("duplicate node ID"));
    assert!(error_for(|it| it.nodes[2].replica_of = Some(THIRD.to_owned())).contains("must name a primary"));
    assert!(error_for(|it| it.nodes.remove(0).port = 1).contains("must name a primary"));
    let anonymous = Cluster::new(None, None);
    assert!(matches!(anonymous.apply(&serde_json::to_vec(&two_primaries()).unwrap()), Err(Error::NoNodeId)));
    assert!(matches!(anonymous.apply(b"{}"), Err(Error::Json(_))));
}
