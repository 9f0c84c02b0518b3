//! Computes the Redis Cluster topology, which assigns hash slots to servers.
//!
//! A dataset with one shard has no topology: every server has all keys, so a Service is enough.

use serde::{Deserialize, Serialize};

use super::names;

/// The number of hash slots of Redis Cluster.
const HASH_SLOTS: u32 = 16_384;

/// A topology in the format of `kv-server --cluster-topology`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Topology {
    pub(crate) epoch: u64,
    pub(crate) nodes: Vec<Node>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Node {
    pub(crate) id: String,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) slots: Vec<(u16, u16)>,
    pub(crate) replica_of: Option<String>,
}

/// Returns the topology for `shards` shards with `replicas` servers each. Pod `n` holds shard `n % shards`.
///
/// Clients read from primaries, so an unready primary is replaced by its shard's first ready server. Any change from
/// the previous topology, `before`, increases the epoch.
pub(crate) fn topology(
    key: (&str, &str),
    shards: u16,
    replicas: u16,
    is_ready: impl Fn(&str) -> bool,
    before: Option<&Topology>,
    epoch_before: u64,
) -> Option<Topology> {
    if shards < 2 {
        return None;
    }
    let (namespace, dataset) = key;
    let mut nodes = Vec::new();
    for shard in 0..shards {
        let pods: Vec<String> = (0..replicas).map(|replica| names::pod(dataset, shard + replica * shards)).collect();
        let was_primary = |pod: &&String| {
            let id = names::node_id(pod);
            before.is_some_and(|before| before.nodes.iter().any(|node| node.id == id && node.replica_of.is_none()))
        };
        let primary = pods
            .iter()
            .find(|pod| was_primary(pod) && is_ready(pod))
            .or_else(|| pods.iter().find(|pod| is_ready(pod)))
            .or_else(|| pods.iter().find(was_primary))
            .or_else(|| pods.first())?
            .clone();
        for pod in &pods {
            let is_primary = *pod == primary;
            nodes.push(Node {
                id: names::node_id(pod),
                host: names::host(namespace, dataset, pod),
                port: u16::try_from(names::REDIS_PORT).unwrap_or(6379),
                slots: if is_primary { vec![slots(shard, shards)] } else { Vec::new() },
                replica_of: (!is_primary).then(|| names::node_id(&primary)),
            });
        }
    }
    let last = before.map_or(0, |before| before.epoch).max(epoch_before);
    let is_same = before.is_some_and(|before| before.nodes == nodes);
    Some(Topology { epoch: if is_same { last } else { last + 1 }, nodes })
}

/// Returns a shard's inclusive range of Redis hash slots. The range starts at `shard * 16384 / shards`, to match the
/// dataset format.
fn slots(shard: u16, shards: u16) -> (u16, u16) {
    let start = |shard: u16| {
        let slot = u32::from(shard) * HASH_SLOTS / u32::from(shards);
        u16::try_from(slot).unwrap_or(u16::MAX)
    };
    (start(shard), start(shard + 1) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topology_for(shards: u16, replicas: u16, down: &[&str], before: Option<&Topology>) -> Option<Topology> {
        topology(("team", "facts"), shards, replicas, |pod| !down.contains(&pod), before, 0)
    }

    fn primaries(topology: &Topology) -> Vec<&str> {
        let primaries = topology.nodes.iter().filter(|node| node.replica_of.is_none());
        primaries.map(|node| node.host.split('.').next().unwrap()).collect()
    }

    #[test]
    fn single_shard_needs_no_topology() {
        assert_eq!(topology_for(1, 3, &[], None), None);
    }

    #[test]
    fn shards_cover_all_slots_and_have_replicas() {
        let topology = topology_for(3, 2, &[], None).unwrap();
        assert_eq!(topology.epoch, 1);
        let slots: Vec<_> = topology.nodes.iter().flat_map(|node| node.slots.clone()).collect();
        assert_eq!(slots, [(0, 5460), (5461, 10_921), (10_922, 16_383)]);
        assert_eq!(topology.nodes[1].host, "facts-kv-3.facts-kv-nodes.team.svc");
        assert_eq!(topology.nodes[1].replica_of, Some(names::node_id("facts-kv-0")));
    }

    #[test]
    fn epoch_increases_only_when_nodes_change() {
        let first = topology_for(2, 2, &[], None).unwrap();
        assert_eq!(topology_for(2, 2, &[], Some(&first)).unwrap(), first);
        let larger = topology_for(2, 3, &[], Some(&first)).unwrap();
        assert_eq!((larger.epoch, larger.nodes.len()), (2, 6));
        let rebuilt = topology(("team", "facts"), 2, 2, |_| true, None, 7).unwrap();
        assert_eq!(rebuilt.epoch, 8, "the status keeps the epoch if the ConfigMap is lost");
    }

    #[test]
    fn ready_replica_replaces_an_unready_primary_permanently() {
        let first = topology_for(2, 2, &[], None).unwrap();
        let moved = topology_for(2, 2, &["facts-kv-0"], Some(&first)).unwrap();
        assert_eq!((moved.epoch, primaries(&moved)), (2, vec!["facts-kv-2", "facts-kv-1"]));
        let back = topology_for(2, 2, &[], Some(&moved)).unwrap();
        assert_eq!(back, moved, "the former primary does not take over again");
        let all_down = topology_for(2, 2, &["facts-kv-0", "facts-kv-2"], Some(&moved)).unwrap();
        assert_eq!(all_down, moved, "the primary stays if no server is ready");
    }
}
