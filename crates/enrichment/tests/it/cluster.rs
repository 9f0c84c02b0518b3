use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use enrichment::{Datasets, Limits, Lookup, Options, Reason};
use testkit::asynchronous::eventually;

use crate::{
    fake::{Fake, slots, values},
    server::{Server, datasets, found, lookup_until, metrics, missing, name, options},
};

/// Waits until the debug form of a command's reply contains `text`.
async fn wait_for_reply(node: &Server, command: &[&str], text: &str) {
    eventually(&format!("{command:?} returns {text}"), async || {
        let reply = format!("{:?}", node.command::<redis::Value>(command).await);
        reply.contains(text).then_some(()).ok_or(reply)
    })
    .await;
}

/// Two real nodes that each own half of the slots.
struct Cluster {
    nodes: [Server; 2],
}

impl Cluster {
    async fn start() -> Self {
        let flags = ["--cluster-require-full-coverage", "no"];
        let nodes = [Server::start_node(&flags).await, Server::start_node(&flags).await];
        let () = nodes[0].command(&["CLUSTER", "ADDSLOTSRANGE", "0", "8191"]).await;
        let () = nodes[1].command(&["CLUSTER", "ADDSLOTSRANGE", "8192", "16383"]).await;
        nodes[0].meet(&nodes[1]).await;
        for node in &nodes {
            wait_for_reply(node, &["CLUSTER", "INFO"], "cluster_slots_assigned:16384").await;
            wait_for_reply(node, &["CLUSTER", "INFO"], "cluster_state:ok").await;
        }
        Self { nodes }
    }

    /// Starts a replica of the second node that keeps serving reads after that node fails.
    async fn start_replica(&self) -> Server {
        // By default, the first sync waits for 5 s, and `CLUSTER SLOTS` omits a replica until a ping after up to 10 s.
        let () = self.nodes[1].command(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]).await;
        let () = self.nodes[1].command(&["CONFIG", "SET", "repl-ping-replica-period", "1"]).await;
        let flags = ["--cluster-allow-reads-when-down", "yes"];
        let replica = Server::start_node(&flags).await;
        replica.meet(&self.nodes[0]).await;
        let id: String = self.nodes[1].command(&["CLUSTER", "MYID"]).await;
        wait_for_reply(&replica, &["CLUSTER", "NODES"], &id).await;
        let () = replica.command(&["CLUSTER", "REPLICATE", &id]).await;
        wait_for_reply(&replica, &["INFO", "replication"], "master_link_status:up").await;
        for node in &self.nodes {
            wait_for_reply(node, &["CLUSTER", "SLOTS"], &format!("int({})", replica.port)).await;
        }
        replica
    }

    /// Stores the keys `k0` to `k99` on their nodes.
    async fn load(&self) -> Vec<String> {
        let keys: Vec<_> = (0..100).map(|number| format!("k{number}")).collect();
        for key in &keys {
            self.nodes[Self::owner_of(key)].set(key, &format!("value of {key}")).await;
        }
        keys
    }

    /// Returns the index of the node that owns a key.
    fn owner_of(key: &str) -> usize {
        usize::from(resp::hash_slot(key.as_bytes()) >= 8192)
    }

    /// Returns a client with only the first node as its seed.
    fn datasets(&self) -> Datasets {
        datasets(&format!("{}?cluster=true", self.nodes[0].address()), options())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_keys_to_their_owner() {
    let cluster = Cluster::start().await;
    let mut keys = cluster.load().await;
    keys.push("nobody".to_owned());
    let datasets = cluster.datasets();
    let results = datasets.lookup(&name(), &keys).await;
    for (key, result) in keys.iter().zip(&results).take(100) {
        assert_eq!(*result, found(&format!("value of {key}")));
    }
    assert_eq!(results[100], missing());
    for node in &cluster.nodes {
        let reply: String = node.command(&["INFO", "errorstats"]).await;
        assert!(!reply.contains("MOVED") && !reply.contains("CROSSSLOT"), "{reply}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_node_affects_only_its_keys() {
    let cluster = Cluster::start().await;
    let keys = cluster.load().await;
    let datasets = cluster.datasets();
    datasets.lookup(&name(), &keys).await;
    let Cluster { nodes: [first, second] } = cluster;
    drop(second);
    for _ in 0..6 {
        let results = datasets.lookup(&name(), &keys).await;
        for (key, result) in keys.iter().zip(results) {
            match Cluster::owner_of(key) {
                0 => assert_eq!(result, found(&format!("value of {key}"))),
                _ => assert!(matches!(result, Lookup::Unavailable(_)), "{key}: {result:?}"),
            }
        }
    }
    drop(first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follows_moved_slots_within_one_lookup() {
    let cluster = Cluster::start().await;
    let keys = cluster.load().await;
    let datasets = cluster.datasets();
    datasets.lookup(&name(), &keys).await;
    // The second node takes over a slot and stores a different value in it.
    let key = keys.iter().find(|key| Cluster::owner_of(key) == 0).unwrap();
    let slot = resp::hash_slot(key.as_bytes()).to_string();
    let id: String = cluster.nodes[1].command(&["CLUSTER", "MYID"]).await;
    let _: i64 = cluster.nodes[0].command(&["DEL", key]).await;
    // A node that is importing a slot ignores the old owner's claims to it.
    let from: String = cluster.nodes[0].command(&["CLUSTER", "MYID"]).await;
    let () = cluster.nodes[1].command(&["CLUSTER", "SETSLOT", &slot, "IMPORTING", &from]).await;
    for node in [1, 0] {
        let () = cluster.nodes[node].command(&["CLUSTER", "SETSLOT", &slot, "NODE", &id]).await;
    }
    cluster.nodes[1].set(key, "moved").await;
    let results = datasets.lookup(&name(), &[key]).await;
    assert_eq!(results, [found("moved")]);
    assert_eq!(datasets.metrics().counts(&name()).unavailable, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unassigned_slot_is_unavailable_until_assigned() {
    let cluster = Cluster::start().await;
    cluster.load().await;
    let slot = resp::hash_slot(b"k1").to_string();
    let owner = Cluster::owner_of("k1");
    let () = cluster.nodes[owner].command(&["CLUSTER", "DELSLOTS", &slot]).await;
    let datasets = datasets(&format!("{}?cluster=true", cluster.nodes[owner].address()), options());
    let results = datasets.lookup(&name(), &["k1"]).await;
    assert!(matches!(results[..], [Lookup::Unavailable(Reason::NotServed { .. })]), "{results:?}");
    let () = cluster.nodes[owner].command(&["CLUSTER", "ADDSLOTS", &slot]).await;
    lookup_until(&datasets, &["k1"], |results| matches!(results, [Lookup::Found { .. }])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_reachable_seed_is_enough() {
    let cluster = Cluster::start().await;
    let keys = cluster.load().await;
    let dead = crate::server::free_port();
    let location = format!("127.0.0.1:{dead},{}?cluster=true", cluster.nodes[1].address());
    let results = datasets(&location, options()).lookup(&name(), &keys).await;
    assert_eq!(results.len(), keys.len());
    assert!(results.iter().all(|result| matches!(result, Lookup::Found { .. })), "{results:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fails_over_to_a_replica() {
    let cluster = Cluster::start().await;
    let keys = cluster.load().await;
    let replica = cluster.start_replica().await;
    let datasets = cluster.datasets();
    datasets.lookup(&name(), &keys).await;
    let reply: String = replica.command(&["INFO", "commandstats"]).await;
    assert!(!reply.contains("cmdstat_mget"), "the replica is not queried while its primary is healthy: {reply}");
    let Cluster { nodes: [first, second] } = cluster;
    drop(second);
    for _ in 0..6 {
        for (key, result) in keys.iter().zip(datasets.lookup(&name(), &keys).await) {
            assert_eq!(result, found(&format!("value of {key}")));
        }
    }
    drop((first, replica));
}

/// Assigns half of the slots to `seed`, and the rest to `owner` and its `replica`.
fn halves(seed: SocketAddr, owner: SocketAddr, replica: SocketAddr, reply: &mut resp::Reply<'_>) {
    slots(&[(0, 8191, &[seed]), (8192, 16383, &[owner, replica])], reply);
}

/// Starts a fake server whose script is set later, once its address is known.
async fn unscripted() -> Fake {
    Fake::start(|_, reply| reply.error("ERR not yet")).await
}

fn key_in_second_half() -> String {
    (0..).map(|number| format!("k{number}")).find(|key| Cluster::owner_of(key) == 1).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_result_carries_the_replica_version() {
    let (seed, replica) = (unscripted().await, unscripted().await);
    let dead = SocketAddr::from(([127, 0, 0, 1], crate::server::free_port()));
    let addresses = (seed.address, replica.address);
    seed.set_script(move |args, reply| match args {
        ["CLUSTER", "SLOTS"] => halves(addresses.0, dead, addresses.1, reply),
        ["KV.VERSION", _] => reply.bulk(b"new"),
        ["MGET", keys @ ..] => values(keys, "of the seed", reply),
        _ => reply.ok(),
    });
    let mut may_read = false;
    let mut versions = ["old", "new"].into_iter();
    replica.set_script(move |args, reply| match args {
        ["READONLY"] => {
            may_read = true;
            reply.ok();
        }
        // Version changes are detected on replicas too.
        ["KV.VERSION", _] => reply.bulk(versions.next().unwrap_or("newer").as_bytes()),
        ["MGET", keys @ ..] if may_read => values(keys, "of the replica", reply),
        _ => reply.error(format!("MOVED 9000 {dead}")),
    });
    let datasets = datasets(&format!("{}?cluster=true", seed.address), options());
    let results = datasets.lookup(&name(), &[key_in_second_half()]).await;
    assert_eq!(results, [Lookup::Found { value: b"of the replica".to_vec(), version: Some("newer".into()) }]);
    assert_eq!(replica.received("MGET"), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_server_loses_its_metrics() {
    let (seed, leaving) = (unscripted().await, unscripted().await);
    let has_left = Arc::new(AtomicBool::new(false));
    let (addresses, left) = ((seed.address, leaving.address), Arc::clone(&has_left));
    seed.set_script(move |args, reply| match args {
        ["CLUSTER", "SLOTS"] if left.load(Ordering::Relaxed) => slots(&[(0, 16383, &[addresses.0])], reply),
        ["CLUSTER", "SLOTS"] => slots(&[(0, 8191, &[addresses.0]), (8192, 16383, &[addresses.1])], reply),
        ["KV.VERSION", _] => reply.bulk(b"one"),
        ["MGET", keys @ ..] => values(keys, "of the seed", reply),
        _ => reply.ok(),
    });
    let breaker = Limits { failures: 1, cool_down: Duration::from_secs(3600) };
    let datasets = datasets(&format!("{}?cluster=true", seed.address), Options { breaker, ..options() });
    let key = key_in_second_half();
    let series = format!("server_left_alone{{dataset=\"packages\",server=\"{}\"}} 1", leaving.address);
    lookup_until(&datasets, &[&key], |results| matches!(results, [Lookup::Unavailable(Reason::CircuitOpen { .. })]))
        .await;
    assert!(metrics(&datasets).contains(&series), "{}", metrics(&datasets));
    has_left.store(true, Ordering::Relaxed);
    lookup_until(&datasets, &[&key], |results| matches!(results, [Lookup::Found { .. }])).await;
    let told = metrics(&datasets);
    assert!(!told.contains(&leaving.address.to_string()), "{told}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_needs_every_shard_and_reset_forgets_failures() {
    let (seed, other) = (unscripted().await, unscripted().await);
    let addresses = (seed.address, other.address);
    let script = |has_other: bool| {
        move |args: &[&str], reply: &mut resp::Reply<'_>| match args {
            ["CLUSTER", "SLOTS"] if has_other => {
                slots(&[(0, 8191, &[addresses.0]), (8192, 16383, &[addresses.1])], reply);
            }
            ["CLUSTER", "SLOTS"] => slots(&[(0, 8191, &[addresses.0])], reply),
            ["KV.VERSION", _] => reply.bulk(b"one"),
            ["MGET", _] => values(&["nobody"], "", reply),
            _ => reply.ok(),
        }
    };
    let breaker = Limits { failures: 1, cool_down: Duration::from_secs(3600) };
    let datasets = datasets(&format!("{}?cluster=true", seed.address), Options { breaker, ..options() });
    seed.set_script(script(false));
    assert_eq!(datasets.check(&name(), None).await, Err(Reason::NotServed { slot: 8192 }));

    seed.set_script(script(true));
    let server: Arc<str> = other.address.to_string().into();
    let rejected = Reason::Rejected { server: Arc::clone(&server), message: "ERR not yet".to_owned() };
    assert_eq!(datasets.check(&name(), None).await, Err(rejected));
    other.set_script(script(true));
    assert_eq!(datasets.check(&name(), None).await, Err(Reason::CircuitOpen { server }));

    datasets.reset(&name()).await;
    assert_eq!(datasets.check(&name(), None).await, Ok(()));
    assert_eq!((seed.received("MGET"), other.received("MGET")), (3, 2));
    assert!(!metrics(&datasets).contains(&other.address.to_string()));
}
