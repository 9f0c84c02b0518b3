//! Builds the versions of the demo's datasets, and observes the 2 servers that serve them.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use dataset::{
    Repository, VersionId,
    build::{Build, Format, OnDuplicate, SourceFile, Value},
    manifest::Builder,
};
use serde_json::Value as Json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::{Instant, sleep, timeout},
};
use types::{Name, Timestamp};
use url::Url;

use crate::up::{kv::KvConfig, layout::Layout};

/// Number of shards. There is one shard per server, so each server stores only the keys that it serves.
pub(super) const SHARDS: u16 = 2;
/// Memory limit for a build. A typical machine's package data is tens of megabytes.
const BUILD_MEMORY: usize = 64 << 20;
/// Timeout for the servers to download and open a dataset version. It is long enough for a few megabytes on a fully
/// loaded machine.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(60);
const HTTP_TIMEOUT: Duration = Duration::from_secs(5);

/// A dataset in the demo's directory, keyed by SHA-256.
#[derive(Debug)]
pub(super) struct Dataset {
    name: Name,
    repository: Repository,
    /// The directory for the builds' input files.
    dir: PathBuf,
}

/// The worker's dataset lookup counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Lookups {
    pub(super) lookups: u64,
    pub(super) hits: u64,
    pub(super) unavailable: u64,
}

impl Dataset {
    pub(super) fn create(layout: &Layout, name: &str) -> Result<Self> {
        let dir = layout.root().join("datasets");
        let dataset_dir = dir.join(name);
        std::fs::create_dir_all(&dataset_dir).with_context(|| format!("failed to create {}", dataset_dir.display()))?;
        let url = Url::from_file_path(&dataset_dir).ok().context("failed to convert the path to a URL")?;
        let repository = Repository::open(url.as_str()).context("failed to open the dataset's directory")?;
        Ok(Self { name: name.parse()?, repository, dir })
    }

    pub(super) fn url(&self) -> &str {
        self.repository.url()
    }

    /// Returns the path for the input of the version with this number.
    pub(super) fn input_path(&self, number: u32) -> PathBuf {
        self.dir.join(format!("{}-{number}.jsonl", self.name))
    }

    /// Builds a version from rows in JSON Lines, like `dragnet dataset build --no-announce`.
    pub(super) async fn build(&self, input: &Path) -> Result<VersionId> {
        let build = Build {
            name: self.name.clone(),
            sources: vec![SourceFile::new(input.to_owned(), Format::Jsonl)],
            listing: None,
            partitioned: false,
            key: "sha256".to_owned(),
            value: Value::Json,
            shards: SHARDS,
            // The servers form a Redis Cluster, which has one database for all datasets.
            key_prefix: format!("{}:", self.name),
            on_duplicate: OnDuplicate::Error,
            memory: BUILD_MEMORY,
            temp_dir: None,
            announce: false,
            builder: Builder { program: format!("dragnet {}", env!("CARGO_PKG_VERSION")), host: "demo".to_owned() },
            now: Timestamp(service::clock::unix_millis()),
        };
        let built = build.run(&self.repository, Arc::new(|_| {})).await.context("failed to build the dataset")?;
        Ok(built.manifest().version)
    }

    pub(super) async fn announce(&self, version: VersionId) -> Result<()> {
        self.repository.announce(version).await.context("failed to announce the dataset's version")?;
        Ok(())
    }
}

/// Waits until every server serves `version` of the dataset `name`.
pub(super) async fn wait_until_served(kv: &KvConfig, name: &str, version: VersionId) -> Result<()> {
    let started = Instant::now();
    let expected = version.to_string();
    for admin in kv.admin_addresses() {
        while serving_version(&admin, name).await.as_ref() != Some(&expected) {
            if started.elapsed() > SWITCH_TIMEOUT {
                bail!(
                    "version {expected} of {name} was not served by all servers within {} s",
                    SWITCH_TIMEOUT.as_secs()
                );
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(())
}

/// Returns the version that a server is serving, or `None` while it starts.
async fn serving_version(admin: &str, name: &str) -> Option<String> {
    let response: Json = serde_json::from_str(&get(admin, "/datasets").await.ok()?).ok()?;
    let is_match = |dataset: &&Json| dataset.get("name").and_then(Json::as_str) == Some(name);
    let dataset = response.get("datasets")?.as_array()?.iter().find(is_match)?;
    Some(dataset.get("serving")?.as_str()?.to_owned())
}

/// Reads the lookup counters from the worker's metrics.
pub(super) async fn lookups(kv: &KvConfig) -> Result<Lookups> {
    let port = kv.metrics_port(0).context("the worker has no metrics port")?;
    let text = get(&format!("127.0.0.1:{port}"), "/metrics").await?;
    let sum = |name: &str| -> u64 {
        let is_match = |line: &&str| line.starts_with(&format!("dragnet_enrichment_{name}_total{{"));
        let value = |line: &str| line.rsplit_once(' ').and_then(|(_, value)| value.parse::<u64>().ok());
        text.lines().filter(is_match).filter_map(value).sum()
    };
    Ok(Lookups { lookups: sum("lookups"), hits: sum("hits"), unavailable: sum("unavailable") })
}

/// Returns the body of an HTTP GET response. This minimal client is only for our own local processes.
async fn get(address: &str, path: &str) -> Result<String> {
    let request = async {
        let mut stream = TcpStream::connect(address).await?;
        // With HTTP/1.0 the response ends when the connection closes.
        stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        anyhow::Ok(response)
    };
    let response = timeout(HTTP_TIMEOUT, request).await;
    let response =
        response.ok().context("timed out").flatten().with_context(|| format!("request to {address} failed"))?;
    let (head, body) =
        response.split_once("\r\n\r\n").with_context(|| format!("invalid HTTP response from {address}"))?;
    if !head.lines().next().is_some_and(|status| status.contains(" 200 ")) {
        bail!("{address}{path}: {}", head.lines().next().unwrap_or_default());
    }
    Ok(body.to_owned())
}
