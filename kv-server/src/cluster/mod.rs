//! The cluster topology, which assigns hash slots to nodes.
//!
//! Nodes do not communicate with each other. The topology is read from a file or pushed over HTTP. A new topology must
//! have a higher epoch than the current topology.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;
use resp::{HASH_SLOTS, hash_slot};
use serde::{Deserialize, Serialize};
use types::Lock as _;

/// Maximum number of nodes in a topology. Larger than any cluster needs.
const MAX_NODES: usize = 4096;

/// An unvalidated topology, as read from a file or an HTTP request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TopologySpec {
    pub epoch: u64,
    pub nodes: Vec<Node>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Node {
    /// The node ID: 40 hex digits, stored in lowercase.
    pub id: String,
    /// A stable host name that survives replacement of the machine.
    pub host: String,
    pub port: u16,
    /// Inclusive hash slot ranges. Empty for a replica, which serves its primary's slots.
    #[serde(default)]
    pub slots: Vec<(u16, u16)>,
    #[serde(default)]
    pub replica_of: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to read the topology in {path}")]
    Read { path: PathBuf, source: std::io::Error },
    #[error("failed to parse the topology")]
    Json(#[from] serde_json::Error),
    #[error("the topology has {count} nodes; the maximum is {MAX_NODES}")]
    TooManyNodes { count: usize },
    #[error("invalid topology node {id:?}: {reason}")]
    Node { id: String, reason: &'static str },
    #[error("hash slot {slot} belongs to both {first} and {second}")]
    DuplicateSlot { slot: u16, first: String, second: String },
    #[error("this node's ID {id} is not in the topology")]
    NodeNotInTopology { id: String },
    #[error("epoch {offered} is not newer than {current}, the current epoch")]
    NotNewer { offered: u64, current: u64 },
    #[error("this server cannot join a topology because it was started without --cluster-node")]
    NoNodeId,
}

/// A validated topology, as seen from one of its nodes.
#[derive(Debug)]
pub struct Topology {
    pub(crate) epoch: u64,
    pub(crate) nodes: Vec<Node>,
    me: usize,
    /// Index of the primary that this node replicates. If this node is a primary, its own index.
    primary: usize,
    /// Index of the node that owns each hash slot, or `UNASSIGNED`.
    owners: Box<[u16]>,
}

const UNASSIGNED: u16 = u16::MAX;

impl Topology {
    pub fn validate(spec: TopologySpec, me: &str) -> Result<Self, Error> {
        let TopologySpec { epoch, nodes } = spec;
        if nodes.len() > MAX_NODES {
            return Err(Error::TooManyNodes { count: nodes.len() });
        }
        let mut owners = vec![UNASSIGNED; usize::from(HASH_SLOTS)].into_boxed_slice();
        for (number, (index, node)) in (0u16..).zip(nodes.iter().enumerate()) {
            validate_node(node, &nodes, index)?;
            for (first, last) in &node.slots {
                for slot in *first..=*last {
                    let owner = &mut owners[usize::from(slot)];
                    if *owner != UNASSIGNED {
                        let first = nodes[usize::from(*owner)].id.clone();
                        return Err(Error::DuplicateSlot { slot, first, second: node.id.clone() });
                    }
                    *owner = number;
                }
            }
        }
        let position = |id: &str| nodes.iter().position(|node| node.id == id);
        let me = position(me).ok_or_else(|| Error::NodeNotInTopology { id: me.to_owned() })?;
        let primary = nodes[me].replica_of.as_deref().and_then(position).unwrap_or(me);
        Ok(Self { epoch, nodes, me, primary, owners })
    }

    pub(crate) fn is_replica(&self) -> bool {
        self.me != self.primary
    }

    pub(crate) fn me(&self) -> &Node {
        &self.nodes[self.me]
    }

    /// Returns this node's primary, or this node if it is a primary.
    pub(crate) fn primary(&self) -> &Node {
        &self.nodes[self.primary]
    }

    /// Returns each primary with its replicas.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (&Node, Vec<&Node>)> {
        self.nodes.iter().filter(|node| node.replica_of.is_none()).map(|node| {
            let replicas = self.nodes.iter().filter(|it| it.replica_of.as_ref() == Some(&node.id));
            (node, replicas.collect())
        })
    }

    pub(crate) fn assigned_slots(&self) -> usize {
        self.owners.iter().filter(|owner| **owner != UNASSIGNED).count()
    }

    /// Returns whether this node serves `slot`.
    pub(crate) fn serves(&self, slot: u16, reads_from_replicas: bool) -> bool {
        let owner = usize::from(self.owners[usize::from(slot)]); // `UNASSIGNED` matches no node index
        owner == self.me || (owner == self.primary && reads_from_replicas)
    }

    /// Returns the error reply if this node does not serve `keys`, or `None` if it does.
    pub(crate) fn routing_error<'a>(
        &self,
        mut keys: impl Iterator<Item = &'a [u8]>,
        reads_from_replicas: bool,
    ) -> Option<String> {
        let slot = hash_slot(keys.next()?);
        if keys.any(|key| hash_slot(key) != slot) {
            return Some("CROSSSLOT Keys in request don't hash to the same slot".to_owned());
        }
        if self.serves(slot, reads_from_replicas) {
            return None;
        }
        let owner = self.owners[usize::from(slot)];
        if owner == UNASSIGNED {
            return Some("CLUSTERDOWN Hash slot not served".to_owned());
        }
        let Node { host, port, .. } = &self.nodes[usize::from(owner)];
        Some(format!("MOVED {slot} {host}:{port}"))
    }
}

fn validate_node(node: &Node, nodes: &[Node], index: usize) -> Result<(), Error> {
    let invalid = |reason| Err(Error::Node { id: node.id.clone(), reason });
    if node.id.len() != 40 || !node.id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return invalid("the ID must be 40 hex digits");
    }
    if nodes[..index].iter().any(|other| other.id == node.id) {
        return invalid("duplicate node ID");
    }
    // The host appears in replies whose fields are separated by spaces, commas and colons.
    if node.host.is_empty() || node.host.bytes().any(|byte| !byte.is_ascii_graphic() || matches!(byte, b',' | b'@')) {
        return invalid("invalid host name or address");
    }
    if node.port == 0 {
        return invalid("the port must not be 0");
    }
    if node.slots.iter().any(|(first, last)| first > last || *last >= HASH_SLOTS) {
        return invalid("invalid hash slot range");
    }
    if let Some(primary) = &node.replica_of {
        if !node.slots.is_empty() {
            return invalid("a replica cannot have its own slots");
        }
        if !nodes.iter().any(|other| other.id == *primary && other.replica_of.is_none()) {
            return invalid("replica_of must name a primary in the topology");
        }
    }
    Ok(())
}

/// This node's view of the cluster, including the current topology, if any. Without a topology, this node serves all
/// slots.
#[derive(Debug)]
pub struct View {
    generation: u64,
    topology: Option<Topology>,
    /// This node's ID, which is set even without a topology.
    pub(crate) id: String,
    /// Address to advertise when there is no topology. Default: the address that the client connected to.
    pub(crate) announce: Option<(String, u16)>,
}

impl View {
    pub fn topology(&self) -> Option<&Topology> {
        self.topology.as_ref()
    }

    /// Returns a counter that increases by 1 with each new topology.
    pub fn generation(&self) -> u64 {
        self.generation
    }
}

/// Holds the current `View` and replaces it when the topology changes.
#[derive(Debug)]
pub struct Cluster {
    view: ArcSwap<View>,
    generation: AtomicU64,
    has_node_id: bool,
    update_lock: Mutex<()>,
}

impl Cluster {
    /// Creates the cluster state. `id` is the value of `--cluster-node`. Without an `id`, the server generates a random
    /// ID and rejects any attempt to set a topology.
    pub fn new(id: Option<String>, announce: Option<(String, u16)>) -> Self {
        let has_node_id = id.is_some();
        let id = id.unwrap_or_else(crate::shared::random_id);
        let view = ArcSwap::from_pointee(View { generation: 0, topology: None, id, announce });
        Self { view, generation: AtomicU64::new(0), has_node_id, update_lock: Mutex::new(()) }
    }

    pub fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Applies the topology in a file and returns its epoch.
    pub fn read(&self, path: &Path) -> Result<u64, Error> {
        let json = std::fs::read(path).map_err(|source| Error::Read { path: path.to_owned(), source })?;
        self.apply(&types::text::to_utf8(&json))
    }

    /// Applies a JSON topology and returns its epoch. Applying the current topology again is not an error.
    pub fn apply(&self, json: &[u8]) -> Result<u64, Error> {
        let mut spec: TopologySpec = serde_json::from_slice(json)?;
        for node in &mut spec.nodes {
            node.id.make_ascii_lowercase();
            node.replica_of.iter_mut().for_each(|id| id.make_ascii_lowercase());
        }
        if !self.has_node_id {
            return Err(Error::NoNodeId);
        }
        let _guard = self.update_lock.locked();
        let view = self.view.load();
        if let Some(current) = &view.topology {
            if current.epoch == spec.epoch && current.nodes == spec.nodes {
                return Ok(current.epoch);
            }
            if current.epoch >= spec.epoch {
                return Err(Error::NotNewer { offered: spec.epoch, current: current.epoch });
            }
        }
        let topology = Topology::validate(spec, &view.id)?;
        let epoch = topology.epoch;
        let generation = view.generation + 1;
        let (id, announce) = (view.id.clone(), view.announce.clone());
        self.view.store(Arc::new(View { generation, topology: Some(topology), id, announce }));
        self.generation.store(generation, Ordering::Release);
        Ok(epoch)
    }
}

#[cfg(test)]
mod tests;
