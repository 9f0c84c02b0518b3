//! `CLUSTER` subcommands, which clients use to find the node for a key. Without a topology, this node serves all slots.

use std::{fmt::Write as _, ops::ControlFlow};

use resp::{HASH_SLOTS, Reply, Request, hash_slot, parse_integer};

use super::{
    Flow, Lane,
    executor::Context,
    keyspace::{KeyList, MAX_SCANNED_KEYS, ScanError, count_slot, scan_slot},
};
use crate::cluster::{Node, Topology};

/// A primary and its replicas.
struct Group {
    primary: Node,
    replicas: Vec<Node>,
}

fn groups(context: &Context<'_>) -> Vec<Group> {
    if let Some(topology) = context.topology {
        let group = |(primary, replicas): (&Node, Vec<&Node>)| Group {
            primary: primary.clone(),
            replicas: replicas.into_iter().cloned().collect(),
        };
        return topology.groups().map(group).collect();
    }
    // By default, advertise the address that the client connected to, which it is known to reach.
    let local = context.session.local;
    let (host, port) =
        context.view.announce.clone().unwrap_or_else(|| (local.ip().to_canonical().to_string(), local.port()));
    let slots = vec![(0, HASH_SLOTS - 1)];
    vec![Group { primary: Node { id: context.view.id.clone(), host, port, slots, replica_of: None }, replicas: vec![] }]
}

pub(super) fn slots(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let groups = groups(context);
    let mut reply = context.reply();
    let mut ranges: Vec<_> =
        groups.iter().flat_map(|group| group.primary.slots.iter().map(move |range| (*range, group))).collect();
    ranges.sort_by_key(|(range, _)| *range);
    reply.array(ranges.len());
    for ((first, last), group) in ranges {
        reply.array(3 + group.replicas.len());
        reply.integer(first.into());
        reply.integer(last.into());
        for node in std::iter::once(&group.primary).chain(&group.replicas) {
            reply.array(4);
            reply.bulk(node.host.as_bytes());
            reply.integer(node.port.into());
            reply.bulk(node.id.as_bytes());
            reply.array(0);
        }
    }
    Flow::Done
}

pub(super) fn shards(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let groups = groups(context);
    let mut reply = context.reply();
    reply.array(groups.len());
    for group in groups {
        reply.map(2);
        reply.bulk(b"slots");
        reply.array(group.primary.slots.len() * 2);
        for (first, last) in &group.primary.slots {
            reply.integer((*first).into());
            reply.integer((*last).into());
        }
        reply.bulk(b"nodes");
        reply.array(1 + group.replicas.len());
        for node in std::iter::once(&group.primary).chain(&group.replicas) {
            shard_node(&mut reply, node);
        }
    }
    Flow::Done
}

fn shard_node(reply: &mut Reply<'_>, node: &Node) {
    let role = if node.replica_of.is_some() { "replica" } else { "master" };
    reply.map(7);
    reply.bulk(b"id");
    reply.bulk(node.id.as_bytes());
    reply.bulk(b"port");
    reply.integer(node.port.into());
    for name in ["ip", "endpoint"] {
        reply.bulk(name.as_bytes());
        reply.bulk(node.host.as_bytes());
    }
    reply.bulk(b"role");
    reply.bulk(role.as_bytes());
    reply.bulk(b"replication-offset");
    reply.integer(0);
    reply.bulk(b"health");
    reply.bulk(b"online");
}

/// Handles `CLUSTER NODES`. Each line is `<id> <host>:<port>@<bus port> <flags> <primary> <ping> <pong> <epoch> <link>
/// <slots>`.
pub(super) fn nodes(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let me = my_id(context);
    let epoch = context.topology.map_or(0, |topology| topology.epoch);
    let mut lines = String::new();
    for group in groups(context) {
        for node in std::iter::once(&group.primary).chain(&group.replicas) {
            let myself = if node.id == me { "myself," } else { "" };
            let (role, primary) = match &node.replica_of {
                Some(primary) => ("slave", primary.as_str()),
                None => ("master", "-"),
            };
            // There is no cluster bus, but the field is required and clients expect the port plus 10,000.
            let bus = u32::from(node.port) + 10_000;
            let Node { id, host, port, slots, .. } = node;
            let _ = write!(lines, "{id} {host}:{port}@{bus} {myself}{role} {primary} 0 0 {epoch} connected");
            for (first, last) in slots {
                let _ = if first == last { write!(lines, " {first}") } else { write!(lines, " {first}-{last}") };
            }
            lines.push('\n');
        }
    }
    context.reply().text(&lines);
    Flow::Done
}

fn my_id(context: &Context<'_>) -> String {
    context.topology.map_or_else(|| context.view.id.clone(), |topology| topology.me().id.clone())
}

pub(super) fn info(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let covered = context.topology.map_or(usize::from(HASH_SLOTS), |topology| topology.assigned_slots());
    let state = if covered == usize::from(HASH_SLOTS) { "ok" } else { "fail" };
    let groups = groups(context);
    let known: usize = groups.iter().map(|group| 1 + group.replicas.len()).sum();
    let size = groups.iter().filter(|group| !group.primary.slots.is_empty()).count();
    let epoch = context.topology.map_or(0, |topology| topology.epoch);
    context.reply().text(&format!(
        "cluster_state:{state}\r\ncluster_slots_assigned:{covered}\r\ncluster_slots_ok:{covered}\r\n\
         cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:{known}\r\ncluster_size:{size}\r\n\
         cluster_current_epoch:{epoch}\r\ncluster_my_epoch:{epoch}\r\ncluster_stats_messages_sent:0\r\n\
         cluster_stats_messages_received:0\r\ntotal_cluster_links_buffer_limit_exceeded:0\r\n"
    ));
    Flow::Done
}

pub(super) fn myid(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let id = my_id(context);
    context.reply().bulk(id.as_bytes());
    Flow::Done
}

pub(super) fn keyslot(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    context.integer(hash_slot(request.get(2).unwrap_or_default()).into())
}

/// Handles `ROLE`, which older clients send.
pub(super) fn role(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let primary = context.topology.filter(|topology| topology.is_replica()).map(Topology::primary);
    let mut reply = context.reply();
    if let Some(Node { host, port, .. }) = primary {
        reply.array(5);
        reply.bulk(b"slave");
        reply.bulk(host.as_bytes());
        reply.integer((*port).into());
        reply.bulk(b"connected");
        reply.integer(0);
        return Flow::Done;
    }
    reply.array(3);
    reply.bulk(b"master");
    reply.integer(0);
    reply.array(0);
    Flow::Done
}

pub(super) fn countkeysinslot(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let Some(slot) = slot(request) else { return context.error("ERR Invalid slot") };
    if let Some(flow) = context.require_lane(Lane::ScanPool) {
        return flow;
    }
    match count_slot(context, slot) {
        Ok(Some(count)) => context.integer(i64::try_from(count).unwrap_or(i64::MAX)),
        Ok(None) => context.error("TRYAGAIN this node is running a one-time count of its keys per slot"),
        Err(ScanError::Rejected(text)) => context.error(text),
        Err(ScanError::Read(error)) => {
            context.read_failed(&error);
            Flow::Done
        }
    }
}

pub(super) fn getkeysinslot(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let Some(slot) = slot(request) else { return context.error("ERR Invalid slot or number of keys") };
    let max = request.get(3).and_then(parse_integer).and_then(|max| usize::try_from(max).ok());
    let Some(max) = max else { return context.error("ERR Invalid slot or number of keys") };
    if let Some(flow) = context.require_lane(Lane::ScanPool) {
        return flow;
    }
    let limit = context.shared.settings.output_limit;
    let mut found = KeyList::default();
    let scanned = scan_slot(context, slot, |prefix, key| {
        if found.count() < max {
            found.push(prefix, key, None);
        }
        let has_room = found.bytes() <= limit;
        if found.count() < max && has_room { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    if found.bytes() > limit {
        return Flow::OutputLimit;
    }
    finish(context, scanned, |context| {
        found.reply(&mut context.reply());
        Flow::Done
    })
}

fn slot(request: Request<'_>) -> Option<u16> {
    let slot = request.get(2).and_then(parse_integer)?;
    u16::try_from(slot).ok().filter(|slot| *slot < HASH_SLOTS)
}

fn finish(
    context: &mut Context<'_>,
    scanned: Result<bool, ScanError>,
    write_reply: impl FnOnce(&mut Context<'_>) -> Flow,
) -> Flow {
    match scanned {
        Ok(true) => write_reply(context),
        Ok(false) => {
            context.error(format!("ERR more than {MAX_SCANNED_KEYS} keys would have to be examined, use SCAN instead"))
        }
        Err(ScanError::Rejected(text)) => context.error(text),
        Err(ScanError::Read(error)) => {
            context.read_failed(&error);
            Flow::Done
        }
    }
}
