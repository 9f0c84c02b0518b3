//! Adds objects to a bucket, sends their events, and times their alerts.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use futures::future::try_join_all;
use protocol::client::channel;
use protocol::v1::{self, discovery_client::DiscoveryClient};
use testcluster::{Deadline, S3Server, eventually};
use testkit::receiver::Receiver;

use crate::cluster::Cluster;
use crate::scheduler::control;

/// Name of the corpus that receives the events.
pub(crate) const CORPUS: &str = "incoming";
pub(crate) const INTERVAL: Duration = Duration::from_millis(150);
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// The location of [`CORPUS`], and the receiver of its alerts.
pub(crate) struct Arrivals<'a> {
    pub(crate) server: &'a S3Server,
    pub(crate) prefix: &'a str,
    /// Text that a rule matches.
    pub(crate) marker: &'a str,
    pub(crate) receiver: &'a Receiver,
}

impl Arrivals<'_> {
    /// Adds a matching object for each of `numbers`, at a fixed rate. Returns the time from each event to its first
    /// alert, in milliseconds, sorted.
    pub(crate) fn latencies(&self, cluster: &Cluster, numbers: Range<u32>) -> Result<Vec<f64>> {
        let mut waiting = self.send(cluster, numbers)?;
        let mut times = Vec::new();
        eventually("every alert has arrived", Deadline::after(TIMEOUT), || {
            for alert in self.receiver.take() {
                let body = alert.body;
                for (_, sent_at) in waiting.extract_if(.., |(key, _)| body.contains(key.as_str())) {
                    times.push(alert.arrived_at.duration_since(sent_at)?.as_secs_f64() * 1e3);
                }
            }
            Ok(waiting.is_empty().then_some(()))
        })?;
        times.sort_by(f64::total_cmp);
        Ok(times)
    }

    /// Returns the key of each object, and the time of its event.
    fn send(&self, cluster: &Cluster, numbers: Range<u32>) -> Result<Vec<(String, SystemTime)>> {
        let Self { server, prefix, marker, .. } = self;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let client = DiscoveryClient::new(channel(cluster.address())?);
            let events = (0..).zip(numbers).map(|(position, number)| {
                let mut client = client.clone();
                async move {
                    tokio::time::sleep(INTERVAL * position).await;
                    let key = format!("new-{number}.bin");
                    server.put(&format!("{prefix}/{key}"), format!("{marker}{number}").as_bytes())?;
                    let sent_at = SystemTime::now();
                    client.notify_changes(event(&key)).await.context("failed to send an event")?;
                    anyhow::Ok((key, sent_at))
                }
            });
            try_join_all(events).await
        })
    }
}

pub(crate) fn event(key: &str) -> v1::NotifyChangesRequest {
    v1::NotifyChangesRequest {
        corpus: Some(control::key(CORPUS)),
        changes: Some(v1::Changes { keys: vec![key.as_bytes().to_vec()], ..Default::default() }),
        may_queue: true,
        ..Default::default()
    }
}
