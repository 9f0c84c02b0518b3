//! Starts kv-server, standalone or as a 2-node cluster, with datasets built from Parquet files.

use std::array::from_fn;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use arrow_array::{ArrayRef, BinaryArray, RecordBatch};
use dataset::Repository;
use dataset::build::{Build, Format, OnDuplicate, SourceFile, Value};
use dataset::manifest::Builder;
use parquet::arrow::ArrowWriter;
use tempfile::TempDir;
use testkit::{Process, free_port, http};
use types::{Name, Timestamp};

use crate::scenario::{Data, Pair};

/// IDs of the 2 cluster nodes.
const NODES: [&str; 2] = ["1111111111111111111111111111111111111111", "2222222222222222222222222222222222222222"];

/// Datasets in object storage, for any number of servers.
pub(crate) struct Datasets {
    main: String,
    other: String,
    dir: TempDir,
}

pub(crate) struct KvServer {
    pub(crate) port: u16,
    admin: String,
    _process: Process,
    _dir: TempDir,
}

impl Datasets {
    pub(crate) fn new(data: &Data) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let main = build(dir.path(), "main", &data.all().collect::<Vec<_>>());
        let other = build(dir.path(), "other", &[&data.other_db.pair]);
        Self { main, other, dir }
    }

    /// Starts one server with both datasets, as databases 0 and 1.
    pub(crate) fn serve(&self, extra: &[&str]) -> KvServer {
        let [port, admin] = from_fn(|_| free_port());
        let other = format!("{},db=1", self.other);
        let mut arguments = vec!["--dataset", &self.main, "--dataset", &other];
        arguments.extend(extra);
        KvServer::start(port, admin, &arguments)
    }

    /// Starts 2 servers with one shard of the main dataset each.
    pub(crate) fn serve_as_cluster(&self, extra: &[&str]) -> [KvServer; 2] {
        let [first, second, first_admin, second_admin] = from_fn(|_| free_port());
        let topology = serde_json::json!({ "epoch": 1, "nodes": [
            { "id": NODES[0], "host": "127.0.0.1", "port": first, "slots": [[0, 8191]] },
            { "id": NODES[1], "host": "127.0.0.1", "port": second, "slots": [[8192, 16383]] },
        ]});
        let file = self.dir.path().join(format!("topology-{first}.json"));
        fs::write(&file, topology.to_string()).unwrap();
        let start = |node: usize, port, admin| {
            let shard = node.to_string();
            let mut arguments = vec!["--dataset", &self.main, "--shards", &shard];
            arguments.extend(["--cluster-topology", file.to_str().unwrap(), "--cluster-node", NODES[node]]);
            arguments.extend(extra);
            KvServer::start(port, admin, &arguments)
        };
        [start(0, first, first_admin), start(1, second, second_admin)]
    }

    /// Writes a file for `--password-file` and returns its path.
    pub(crate) fn password_file(&self, password: &str) -> String {
        let file = self.dir.path().join("password");
        fs::write(&file, password).unwrap();
        file.to_str().unwrap().to_owned()
    }
}

impl KvServer {
    fn start(port: u16, admin: u16, arguments: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let admin = format!("127.0.0.1:{admin}");
        let mut command = Command::new(env!("CARGO_BIN_EXE_kv-server"));
        command.args(arguments).arg("--data-dir").arg(dir.path().join("data"));
        command.args(["--listen", &format!("127.0.0.1:{port}"), "--admin-listen", &admin]);
        let mut process = Process::spawn(&mut command);
        process.wait_until("kv-server is ready", || http::get(&admin, "/readyz").filter(|(status, _)| *status == 200));
        Self { port, admin, _process: process, _dir: dir }
    }

    /// Starts a server for a RocksDB directory.
    pub(crate) fn for_directory(dir: &Path) -> Self {
        let [port, admin] = from_fn(|_| free_port());
        Self::start(port, admin, &["--rocksdb", &format!("{},name=records", dir.display())])
    }

    /// Returns the number of refused writes, according to the server's metrics.
    pub(crate) fn refused(&self) -> u64 {
        let (_, metrics) = http::get(&self.admin, "/metrics").expect("the metrics endpoint responds");
        let lines = metrics.lines().filter(|line| line.contains("refused_mutations_total") && !line.starts_with('#'));
        let counts: Vec<f64> = lines.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect();
        assert!(!counts.is_empty(), "no such metric:\n{metrics}");
        let sum: f64 = counts.iter().sum();
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "the value is a small non-negative integer"
        )]
        let sum = sum as u64;
        sum
    }
}

/// Builds and announces a dataset of `pairs` with 2 shards, and returns its URL.
fn build(dir: &Path, name: &str, pairs: &[&Pair]) -> String {
    let source = dir.join(format!("{name}.parquet"));
    let column = |bytes: fn(&Pair) -> &[u8]| -> ArrayRef {
        Arc::new(BinaryArray::from_iter_values(pairs.iter().map(|pair| bytes(pair))))
    };
    let rows =
        RecordBatch::try_from_iter([("key", column(|pair| &pair.key.0)), ("value", column(|pair| &pair.value.0))]);
    let rows = rows.unwrap();
    let mut writer = ArrowWriter::try_new(File::create(&source).unwrap(), rows.schema(), None).unwrap();
    writer.write(&rows).unwrap();
    writer.close().unwrap();

    let url = format!("file://{}", dir.join(name).display());
    fs::create_dir(dir.join(name)).unwrap();
    let build = Build {
        name: Name::new(name).unwrap(),
        sources: vec![SourceFile::new(source, Format::Parquet)],
        listing: None,
        partitioned: false,
        key: "key".to_owned(),
        value: Value::Column("value".to_owned()),
        shards: 2,
        key_prefix: String::new(),
        on_duplicate: OnDuplicate::Error,
        memory: 64 << 20,
        temp_dir: None,
        announce: true,
        builder: Builder { program: "conformance".to_owned(), host: "here".to_owned() },
        now: Timestamp(1_700_000_000_000),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let repository = Repository::open(&url).unwrap();
    runtime.block_on(build.run(&repository, Arc::new(|_step| {}))).unwrap();
    url
}
