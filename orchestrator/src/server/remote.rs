//! Connects the monitor to the other members and to the object storage.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use futures::future::BoxFuture;
use protocol::{Channel, v1};
use types::Lock as _;

use crate::{
    cluster::{Replica, monitor::Remote},
    maintenance::retention::storage_time,
    storage::Storage,
};

pub(super) struct GrpcRemote {
    replica: Arc<Replica>,
    storage: Arc<Storage>,
    /// The connections whose last request succeeded, by member.
    channels: Mutex<BTreeMap<u64, Channel>>,
}

impl GrpcRemote {
    pub(super) fn new(replica: Arc<Replica>, storage: Arc<Storage>) -> Self {
        Self { replica, storage, channels: Mutex::default() }
    }
}

impl Remote for GrpcRemote {
    fn status(&self, member: u64) -> BoxFuture<'_, Option<v1::StatusResponse>> {
        Box::pin(async move {
            let known = self.channels.locked().remove(&member);
            let channel = known.or_else(|| self.replica.dialer.channel(&self.replica.member(member)?.address).ok())?;
            let request = v1::StatusRequest { brief: true, ..Default::default() };
            let status = channel.send(request).await.ok()?.into_inner();
            if (status.node_id, &status.cluster_id) != (member, &self.replica.identity.cluster_id) {
                return None; // another node has taken over the address
            }
            let mut channels = self.channels.locked();
            channels.retain(|member, _| self.replica.member(*member).is_some());
            channels.insert(member, channel);
            Some(status)
        })
    }

    fn storage_clock(&self) -> BoxFuture<'_, Option<v1::ClockReading>> {
        Box::pin(async move {
            let now = storage_time(&self.storage).await?;
            let is_local = self.storage.store.url().starts_with("file:");
            Some(v1::ClockReading { now_ms: now.0, machine: if is_local { service::clock::machine_id() } else { 0 } })
        })
    }
}
