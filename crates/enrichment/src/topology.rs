//! The assignment of hash slots to servers.

use std::{collections::BTreeSet, sync::Arc};

use redis::Value;

/// Slot ranges and their servers, sorted by first slot. Unassigned slots are in no range.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Topology {
    ranges: Vec<Range>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Range {
    first: u16,
    last: u16,
    owner: Arc<str>,
    replicas: Vec<Arc<str>>,
}

impl Topology {
    /// Returns a topology in which one server owns all slots.
    pub(crate) fn single(server: Arc<str>) -> Self {
        Self { ranges: vec![Range { first: 0, last: u16::MAX, owner: server, replicas: Vec::new() }] }
    }

    /// Parses a `CLUSTER SLOTS` response from the server `queried`. An empty host in the response refers to the queried
    /// server.
    pub(crate) fn parse(reply: &Value, queried: &str) -> Option<Self> {
        let Value::Array(entries) = reply else { return None };
        let mut ranges = entries.iter().map(|entry| range(entry, queried)).collect::<Option<Vec<_>>>()?;
        ranges.sort();
        Some(Self { ranges })
    }

    pub(crate) fn owner(&self, slot: u16) -> Option<&Arc<str>> {
        let after = self.ranges.partition_point(|range| range.first <= slot);
        let range = self.ranges.get(after.checked_sub(1)?)?;
        (slot <= range.last).then_some(&range.owner)
    }

    /// Returns the servers that own slots.
    pub(crate) fn owners(&self) -> BTreeSet<&Arc<str>> {
        self.ranges.iter().map(|range| &range.owner).collect()
    }

    /// Returns the first slot without an owner.
    pub(crate) fn unowned_slot(&self) -> Option<u16> {
        let after_ranges = self.ranges.iter().filter_map(|range| range.last.checked_add(1));
        std::iter::once(0).chain(after_ranges).find(|slot| *slot < resp::HASH_SLOTS && self.owner(*slot).is_none())
    }

    /// Returns made-up keys that, after `prefix`, lead to one owner each. They look like SHA-256 hashes in hex.
    ///
    /// The search is bounded, because a hash tag in the prefix puts all keys in one slot.
    pub(crate) fn key_per_owner(&self, prefix: &str) -> Vec<String> {
        let mut owners = self.owners();
        let count = owners.len();
        let keys = (0..resp::HASH_SLOTS).map(|number| format!("{number:064x}"));
        let has_new_owner = |key: &String| {
            let slot = resp::hash_slot(format!("{prefix}{key}").as_bytes());
            self.owner(slot).is_some_and(|owner| owners.remove(owner))
        };
        keys.filter(has_new_owner).take(count).collect()
    }

    /// Returns the distinct replicas of an owner.
    pub(crate) fn replicas(&self, owner: &Arc<str>) -> Vec<Arc<str>> {
        let mut replicas: Vec<Arc<str>> = Vec::new();
        for replica in self.ranges.iter().filter(|range| range.owner == *owner).flat_map(|range| &range.replicas) {
            if replica != owner && !replicas.contains(replica) {
                replicas.push(Arc::clone(replica));
            }
        }
        replicas
    }

    /// Returns the owner and replicas of each slot range. A server that serves several ranges appears several times.
    pub(crate) fn servers(&self) -> impl Iterator<Item = &Arc<str>> {
        self.ranges.iter().flat_map(|range| std::iter::once(&range.owner).chain(&range.replicas))
    }
}

/// Parses one entry: first slot, last slot, owner and replicas. Each node has a host and a port.
fn range(entry: &Value, queried: &str) -> Option<Range> {
    let Value::Array(fields) = entry else { return None };
    let [Value::Int(first), Value::Int(last), owner, replicas @ ..] = fields.as_slice() else { return None };
    let owner = server(owner, queried)?;
    // Skip malformed replicas.
    let replicas = replicas.iter().filter_map(|node| server(node, queried)).collect();
    Some(Range { first: u16::try_from(*first).ok()?, last: u16::try_from(*last).ok()?, owner, replicas })
}

fn server(node: &Value, queried: &str) -> Option<Arc<str>> {
    let Value::Array(node) = node else { return None };
    let [host, Value::Int(port), ..] = node.as_slice() else { return None };
    let host = match host {
        Value::BulkString(host) => str::from_utf8(host).ok()?,
        Value::SimpleString(host) => host,
        Value::Nil => "",
        _ => return None,
    };
    let host = if host.is_empty() { queried.rsplit_once(':')?.0 } else { host };
    let needs_brackets = host.contains(':') && !host.starts_with('[');
    Some(if needs_brackets { format!("[{host}]:{port}") } else { format!("{host}:{port}") }.into())
}
