//! An S3 server behind one proxy for each program, so that requests are counted by caller.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::Value;
use testcluster::{Checkout, Delays, RequestKind, S3Proxy, S3Server, Traffic};

use crate::cluster::{Cluster, Environments};
use crate::machine;
use crate::synthetic::{BUCKET, Files, Segments};

const DELAY: Duration = Duration::from_millis(30);
/// The prefix of the cluster's own objects.
const STORAGE: &str = "storage";
/// Background work has ended if `dragnet status` lists none, and the worker has sent no request for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(3);
const MAX_QUIET_PERIODS: u32 = 1200;

pub(super) struct Bucket {
    pub(super) leader: S3Proxy,
    pub(super) worker: S3Proxy,
    pub(super) server: S3Server,
}

/// The requests of each program during one measurement.
pub(super) struct Requests {
    pub(super) leader: Traffic,
    pub(super) worker: Traffic,
}

impl Bucket {
    /// Starts the server and its proxies, without delays.
    pub(super) fn start() -> Result<Self> {
        Checkout::find()?.s3_server()?;
        let server = S3Server::start_with_keep_alive_or_skip(BUCKET).context("failed to start the S3 server")?;
        Ok(Self { leader: S3Proxy::start(server.address())?, worker: S3Proxy::start(server.address())?, server })
    }

    /// Starts a cluster that keeps its objects in the bucket.
    pub(super) fn start_cluster(&self) -> Result<Cluster> {
        let (orchestrator, worker) = (&self.leader_environment(), &self.worker.environment());
        let environments = Environments { orchestrator, worker };
        Cluster::start_prepared(machine::cores()?, &[], Some(&url(STORAGE)), environments, |_| Ok(()))
    }

    /// Like [`Self::start_cluster`], but with a synthetic corpus of `total` files.
    pub(super) fn start_synthetic_cluster(&self, files: &Files, total: u32, per_segment: u32) -> Result<Cluster> {
        let put = |key: &str, content: &[u8]| self.server.put(&format!("{STORAGE}/{key}"), content);
        let (orchestrator, worker) = (&self.leader_environment(), &self.worker.environment());
        let segments = Segments::write(files, total, per_segment, put)?;
        segments.start_cluster(&url(STORAGE), Environments { orchestrator, worker })
    }

    /// Turns the scrub off, because its reads would be counted with those of alerts.
    fn leader_environment(&self) -> Vec<(&'static str, String)> {
        self.leader.environment().into_iter().chain([("DRAGNET_VERIFY_OBJECTS_PER_S", "0".to_owned())]).collect()
    }

    /// Gives later requests the delays of a cloud bucket, or none.
    pub(super) fn set_delayed(&self, is_delayed: bool) {
        for proxy in [&self.leader, &self.worker] {
            proxy.set_delays(if is_delayed { Delays::cloud(DELAY) } else { Delays::default() });
        }
    }

    /// Runs `work`, and returns the requests that were sent meanwhile.
    pub(super) fn observe<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(T, Requests)> {
        let take = || Requests { leader: self.leader.take_traffic(), worker: self.worker.take_traffic() };
        take();
        Ok((work()?, take()))
    }

    /// Waits until the worker has finished its merges and indexes. Returns the number of objects that it wrote.
    pub(super) fn wait_for_background_work(&self, cluster: &Cluster) -> Result<usize> {
        let mut written = 0;
        for _ in 0..MAX_QUIET_PERIODS {
            sleep(QUIET_PERIOD);
            let traffic = self.worker.take_traffic();
            written += traffic.count(RequestKind::Put, "");
            let is_idle = |status: &Value| status["background"].is_null();
            if traffic.requests.is_empty() && cluster.dragnet(&["status"])?.iter().all(is_idle) {
                return Ok(written);
            }
        }
        bail!("background work did not end within {:?}", QUIET_PERIOD * MAX_QUIET_PERIODS)
    }
}

/// Returns the URL of a prefix of the bucket.
pub(super) fn url(prefix: &str) -> String {
    format!("s3://{BUCKET}/{prefix}")
}

/// Returns the path with which a request names the cluster's object `key`.
pub(super) fn storage_path(key: &str) -> String {
    format!("/{BUCKET}/{STORAGE}/{key}")
}
