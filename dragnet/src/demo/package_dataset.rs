//! The demo's dataset of installed packages. It is built, served by 2 servers, and replaced by a new version during a
//! query.

use std::{path::PathBuf, sync::Arc, time::Duration};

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

use super::packages::Packages;
use crate::up::{kv::KvConfig, layout::Layout};

pub(super) const NAME: &str = "packages";
/// Number of shards. There is one shard per server, so each server stores only the keys that it serves.
pub(super) const SHARDS: u16 = 2;
/// Memory limit for the build. A typical machine's package data is tens of megabytes.
const BUILD_MEMORY: usize = 64 << 20;
/// Timeout for the servers to download and open a dataset version. It is long enough for a few megabytes on a fully
/// loaded machine.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(60);
const HTTP_TIMEOUT: Duration = Duration::from_secs(5);

/// The demo's dataset.
#[derive(Debug)]
pub(super) struct Dataset {
    repository: Repository,
    packages: Arc<Packages>,
    /// The directory for the build's input files.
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
    pub(super) fn new(layout: &Layout, packages: Packages) -> Result<Self> {
        let dir = layout.root().join("datasets");
        let dataset_dir = dir.join(NAME);
        std::fs::create_dir_all(&dataset_dir).with_context(|| format!("failed to create {}", dataset_dir.display()))?;
        let url = Url::from_file_path(&dataset_dir).ok().context("failed to convert the path to a URL")?;
        let repository = Repository::open(url.as_str()).context("failed to open the dataset's directory")?;
        Ok(Self { repository, packages: Arc::new(packages), dir })
    }

    pub(super) fn url(&self) -> &str {
        self.repository.url()
    }

    pub(super) fn packages(&self) -> &Packages {
        &self.packages
    }

    /// Builds a dataset version, like `dragnet dataset build`.
    ///
    /// `prevalence` adds a column that counts how many packaged files have the row's hash. The demo enables this column
    /// for its second dataset version.
    pub(super) async fn build(&self, prevalence: bool, announce: bool) -> Result<VersionId> {
        let path = self.dir.join(if prevalence { "packages-2.jsonl" } else { "packages-1.jsonl" });
        let (packages, to) = (Arc::clone(&self.packages), path.clone());
        tokio::task::spawn_blocking(move || packages.write(&to, prevalence))
            .await
            .context("failed to write the dataset's rows")??;
        let build = Build {
            name: Name::new(NAME).context("invalid dataset name")?,
            sources: vec![SourceFile::new(path, Format::Jsonl)],
            listing: None,
            partitioned: false,
            key: "sha256".to_owned(),
            value: Value::Json,
            shards: SHARDS,
            key_prefix: String::new(),
            on_duplicate: OnDuplicate::Error,
            memory: BUILD_MEMORY,
            temp_dir: None,
            announce,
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

/// Waits until every server serves `version`.
pub(super) async fn wait_until_served(kv: &KvConfig, version: VersionId) -> Result<()> {
    let started = Instant::now();
    let expected = version.to_string();
    for admin in kv.admin_addresses() {
        while serving_version(&admin).await.as_ref() != Some(&expected) {
            if started.elapsed() > SWITCH_TIMEOUT {
                bail!(
                    "version {expected} of {NAME} was not served by all servers within {} s",
                    SWITCH_TIMEOUT.as_secs()
                );
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(())
}

/// Returns the version that a server is serving, or `None` while it starts.
async fn serving_version(admin: &str) -> Option<String> {
    let response: Json = serde_json::from_str(&get(admin, "/datasets").await.ok()?).ok()?;
    let is_match = |dataset: &&Json| dataset.get("name").and_then(Json::as_str) == Some(NAME);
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
