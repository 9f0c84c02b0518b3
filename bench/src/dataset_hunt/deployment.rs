//! A cluster with the synthetic corpus and a KV server. One proxy counts the reads of files, and another one the
//! requests to the cluster's storage.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::client::channel;
use protocol::v1::{self, scan_client::ScanClient};
use serde_json::json;
use service::clock::unix_millis;
use testcluster::{Deadline, S3Proxy, S3Server, Traffic, eventually};
use testkit::free_address;
use tokio::runtime::Runtime;
use types::Digest;

use super::Args;
use super::set::{NAME, Set};
use crate::cluster::{Cluster, Corpora, Environments, Receipt};
use crate::hash_hunt::bucket::Bucket;
use crate::measure::timed;
use crate::programs::{ChildProcess, binary_dir};
use crate::synthetic::{BUCKET, CORPUS, Files, PREFIX, Segments};

/// The ruleset that declaring a set bad creates.
pub(super) const RULESET: &str = "known-bad";
const WARM_UP_RULESET: &str = "warm-up";
const STORAGE_BUCKET: &str = "storage";
const TIMEOUT: Duration = Duration::from_secs(3600);

pub(super) struct Deployment {
    // Fields are dropped in order: the cluster stops before the servers that it uses.
    pub(super) cluster: Cluster,
    files: S3Proxy,
    storage: S3Proxy,
    runtime: Runtime,
    _kv_server: ChildProcess,
    _file_server: Bucket,
    _storage_server: S3Server,
}

/// The traffic of the orchestrator and the worker.
pub(super) struct Requests {
    pub(super) files: Traffic,
    pub(super) storage: Traffic,
}

impl Deployment {
    /// Starts the programs, and waits until the corpus is hashed and indexed, and has the set without a role.
    pub(super) fn start(files: &Files, args: &Args, set: &Set) -> Result<Self> {
        let kv_address = free_address();
        let kv_server = start_kv_server(set, &kv_address)?;
        let storage_server =
            S3Server::start_with_keep_alive_or_skip(STORAGE_BUCKET).context("failed to start the S3 server")?;
        let put = |key: &str, content: &[u8]| storage_server.put(&format!("objects/{key}"), content);
        let (segments, time) = timed(|| Segments::write(files, args.files, args.segment_files, put))?;
        println!("wrote the segments of {} files in {time:.1?}", args.files);

        let file_server = Bucket::start()?;
        let file_proxy = S3Proxy::start(file_server.address())?;
        let storage_proxy = S3Proxy::start(storage_server.address())?;
        let mut environment = storage_proxy.environment();
        environment.extend([
            ("DRAGNET_STORAGE_PROFILES", write_profile(set, &file_proxy)?),
            ("DRAGNET_KV_DATASETS", format!("{NAME}=redis://{kv_address}")),
            // The scrub's reads would be counted.
            ("DRAGNET_VERIFY_OBJECTS_PER_S", "0".to_owned()),
        ]);
        let url = format!("s3://{STORAGE_BUCKET}/objects");
        let deployment = Self {
            cluster: segments.start_cluster(&url, Environments::same(&environment))?,
            files: file_proxy,
            storage: storage_proxy,
            runtime: tokio::runtime::Builder::new_current_thread().enable_all().build()?,
            _kv_server: kv_server,
            _file_server: file_server,
            _storage_server: storage_server,
        };
        let ((), time) = timed(|| deployment.warm_up(set, args.files))?;
        println!("hashed and indexed the corpus in {time:.1?}");
        Ok(deployment)
    }

    /// Hunts one absent hash, so that the leader learns that all hashes are stored, as after a first scan.
    fn warm_up(&self, set: &Set, total: u32) -> Result<()> {
        let list = set.path("warm-up.txt");
        fs::write(&list, Digest::of(b"absent").to_string()).context("failed to write a hash list")?;
        self.cluster.dragnet(&["rules", "push", &list.to_string_lossy(), "--name", WARM_UP_RULESET])?;
        self.catch_up(WARM_UP_RULESET, total)?;
        self.cluster.retire(WARM_UP_RULESET)?;
        self.cluster.dragnet(&["corpus", "set", CORPUS, "--dataset", NAME])?;
        self.wait_for_version_after("")?;
        self.wait_for_index()?;
        rustix::fs::sync(); // so that writing back the index does not disturb the measurement
        Ok(())
    }

    /// Waits until `ruleset` has a result for all `total` files. Returns its receipt, and the time in Unix milliseconds.
    pub(super) fn catch_up(&self, ruleset: &str, total: u32) -> Result<(Receipt, u64)> {
        let (receipt, _) = self.cluster.catch_up(ruleset, &Corpora::named(CORPUS), 0)?;
        let ended = unix_millis();
        ensure!(receipt.matched + receipt.clean == u64::from(total), "expected {total} results: {receipt:?}");
        Ok((receipt, ended))
    }

    /// Waits until the leader has recorded another version of the set than `previous`, which may be empty.
    pub(super) fn wait_for_version_after(&self, previous: &str) -> Result<v1::DatasetInUse> {
        eventually("the leader records a version", Deadline::after(TIMEOUT), || {
            let datasets = self.corpus()?.dataset_state.unwrap_or_default().datasets;
            Ok(datasets.into_iter().find(|dataset| !dataset.version.is_empty() && dataset.version != previous))
        })
    }

    pub(super) fn wait_for_index(&self) -> Result<()> {
        eventually("the hash index is built", Deadline::after(TIMEOUT), || {
            // A corpus with few segments has none.
            let is_built = self.corpus()?.hash_index.is_none_or(|index| index.caught_up);
            Ok(is_built.then_some(()))
        })
    }

    /// Returns the traffic since the previous call.
    pub(super) fn take_traffic(&self) -> Requests {
        Requests { files: self.files.take_traffic(), storage: self.storage.take_traffic() }
    }

    fn corpus(&self) -> Result<v1::Corpus> {
        self.runtime.block_on(async {
            let mut client = ScanClient::new(channel(self.cluster.address())?);
            let response = client.list_corpora(v1::ListCorporaRequest::default()).await?;
            response.into_inner().corpora.pop().context("the cluster has no corpus")
        })
    }
}

fn start_kv_server(set: &Set, address: &str) -> Result<ChildProcess> {
    let mut command = Command::new(binary_dir()?.join("dragnet"));
    command.args(["kv-server", "--dataset", &set.url(), "--listen", address, "--admin-listen", &free_address()]);
    command.args(["--prepare-rate", "0"]).arg("--data-dir").arg(set.path("served"));
    ChildProcess::start(command, &set.path("kv-server.log"))
}

/// Writes the storage profile that sends the reads of the corpus's files to `proxy`, and returns its path.
fn write_profile(set: &Set, proxy: &S3Proxy) -> Result<String> {
    let profile = json!({
        "prefix": format!("s3://{BUCKET}/{PREFIX}"),
        "tenants": ["default"],
        "region": "us-east-1",
        "endpoint": format!("http://{}", proxy.address()),
        "allow_http": true,
        "anonymous": true,
    });
    let path = set.path("profiles.json");
    fs::write(&path, json!({ "profiles": [profile] }).to_string()).context("failed to write the storage profile")?;
    Ok(path.to_string_lossy().into_owned())
}
