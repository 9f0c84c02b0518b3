//! Starts a real `redis-server`, standalone or as a 2-node cluster.

use std::array::from_fn;
use std::process::Command;

use tempfile::TempDir;
use testkit::{Process, eventually, free_port};

use crate::process::program;
use crate::scenario::{Data, Pair};
use crate::wire::{Connection, request};

pub(crate) struct Redis {
    pub(crate) port: u16,
    process: Process,
    _dir: TempDir,
}

impl Redis {
    /// Starts a server, or returns `None` if `redis-server` is not installed.
    fn start(port: u16, extra: &[&str]) -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new(program("redis-server")?);
        // An empty `save` is the only way to disable snapshots.
        command.args(["--bind", "127.0.0.1", "--save", "", "--appendonly", "no", "--port", &port.to_string()]);
        command.arg("--dir").arg(dir.path()).args(extra);
        let process = Process::spawn(&mut command);
        let mut redis = Self { port, process, _dir: dir };
        redis.process.wait_until("Redis responds", || {
            Connection::open(port).and_then(|mut connection| connection.call(&["PING"])).is_ok()
        });
        Some(redis)
    }

    /// Starts a server with `data` that refuses writes like kv-server, by making it a replica of an unreachable master.
    pub(crate) fn with_data(data: &Data, password: Option<&str>) -> Option<Self> {
        let port = free_port();
        let redis = Self::start(port, &[])?;
        let mut connection = Connection::open(port).unwrap();
        for pair in data.all() {
            set(&mut connection, pair);
        }
        call_ok(&mut connection, &["SELECT", &data.other_db.db.to_string()]);
        set(&mut connection, &data.other_db.pair);
        call_ok(&mut connection, &["REPLICAOF", "127.0.0.1", "1"]); // nothing listens on port 1
        if let Some(password) = password {
            call_ok(&mut connection, &["CONFIG", "SET", "requirepass", password]);
        }
        Some(redis)
    }

    /// Starts 2 servers with half of the hash slots each.
    pub(crate) fn cluster(data: &Data) -> Option<[Self; 2]> {
        let [first, second, first_bus, second_bus] = from_fn(|_| free_port());
        let start = |port, bus: u16| {
            // The long node timeout prevents false failure detection on a slow machine, so all slots stay served.
            let bus = bus.to_string();
            Self::start(port, &["--cluster-enabled", "yes", "--cluster-port", &bus, "--cluster-node-timeout", "60000"])
        };
        let nodes = [start(first, first_bus)?, start(second, second_bus)?];
        let mut connections = [first, second].map(|port| Connection::open(port).unwrap());
        let [one, two] = &mut connections;
        call_ok(one, &["CLUSTER", "SET-CONFIG-EPOCH", "1"]);
        call_ok(two, &["CLUSTER", "SET-CONFIG-EPOCH", "2"]);
        call_ok(one, &["CLUSTER", "ADDSLOTSRANGE", "0", "8191"]);
        call_ok(two, &["CLUSTER", "ADDSLOTSRANGE", "8192", "16383"]);
        call_ok(one, &["CLUSTER", "MEET", "127.0.0.1", &second.to_string(), &second_bus.to_string()]);
        eventually("the Redis cluster forms", || {
            connections.iter_mut().all(|connection| {
                let info = connection.call(&["CLUSTER", "INFO"]).unwrap().text();
                let slots = connection.call(&["CLUSTER", "SLOTS"]).unwrap();
                info.contains("cluster_state:ok") && slots.items().len() == 2
            })
        });
        let [one, two] = &mut connections;
        for pair in data.all() {
            let parts = [b"SET".as_slice(), &pair.key.0, &pair.value.0];
            let is_elsewhere = one.call(&parts).unwrap().text().starts_with("MOVED");
            assert!(!is_elsewhere || !two.call(&parts).unwrap().is_error());
        }
        Some(nodes)
    }
}

fn set(connection: &mut Connection, pair: &Pair) {
    connection.send(&request(&[b"SET".as_slice(), &pair.key.0, &pair.value.0])).unwrap();
    assert_eq!(connection.reply().unwrap().text(), "OK");
}

fn call_ok(connection: &mut Connection, parts: &[&str]) {
    let reply = connection.call(parts).unwrap();
    assert!(!reply.is_error(), "{parts:?}: {}", reply.text());
}
