//! The clocks and status requests of a simulated member.

use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering},
};

use futures::future::{BoxFuture, pending};
use openraft::Instant as _;
use protocol::v1;

use super::{
    cluster::{Cluster, wall_clock},
    runtime::is_frozen,
};
use crate::{
    cluster::monitor::Remote,
    raft::{Instant, clock::Host, quorum},
};

pub(super) struct Clocks {
    pub(super) member: u64,
    pub(super) skew: Arc<AtomicI64>,
}

impl Host for Clocks {
    fn wall(&self) -> v1::ClockReading {
        let now_ms = wall_clock().0.saturating_add_signed(self.skew.load(Ordering::Relaxed));
        v1::ClockReading { now_ms, machine: self.member }
    }

    fn uptime_ms(&self) -> u64 {
        Instant::now().since_start().as_millis().try_into().unwrap()
    }
}

pub(super) struct Peers {
    pub(super) cluster: Arc<Cluster>,
    pub(super) from: u64,
}

impl Remote for Peers {
    fn status(&self, member: u64) -> BoxFuture<'_, Option<v1::StatusResponse>> {
        Box::pin(async move {
            self.cluster.network.transmit(self.from, member).await;
            if is_frozen(member) {
                return pending().await;
            }
            let status = self.cluster.process(member).map(|process| v1::StatusResponse {
                node_id: member,
                leader_id: process.leader().unwrap_or_default(),
                isolated: quorum::is_isolated(&process.raft),
                cluster_time_ms: process.view.clock().now().unwrap_or_default().0,
                clock: Some(process.view.clock().host.wall()),
                has_stranded_workers: process.observations.has_stranded_workers(),
                ..v1::StatusResponse::default()
            });
            self.cluster.network.transmit(member, self.from).await;
            status
        })
    }

    fn storage_clock(&self) -> BoxFuture<'_, Option<v1::ClockReading>> {
        Box::pin(async { None })
    }
}
