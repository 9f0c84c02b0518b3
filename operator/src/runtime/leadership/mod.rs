//! Leader election with a Lease. A replica that loses leadership exits, so that it cannot act on stale state.

mod election;
#[cfg(test)]
mod model;

use std::{pin::pin, time::Duration};

use crd::CommonMetadata;
use futures::StreamExt as _;
use k8s_openapi::{
    api::coordination::v1::{Lease, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::MicroTime,
};
use kube::{
    Api, Client, ResourceExt as _,
    api::{ObjectMeta, PostParams},
    runtime::watcher,
};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::metadata::Additions;
use election::{Election, LeaseState, Step, Timeouts};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("leadership was lost; exiting so that two replicas never act at once")]
    Lost,
}

/// Leader election state of one operator replica.
pub struct Leadership {
    leases: Api<Lease>,
    name: String,
    identity: String,
    election: Election,
    additions: Additions,
    /// Origin of the election's clock.
    started_at: Instant,
}

impl Leadership {
    /// Creates the election state for a Lease of duration `term`. The replica's identity is `pod` plus a unique suffix.
    /// The suffix distinguishes a restarted container from its predecessor in the same pod.
    pub fn new(
        client: Client,
        namespace: &str,
        name: &str,
        pod: &str,
        term: Duration,
        metadata: &CommonMetadata,
    ) -> Self {
        let since_epoch = jiff::Timestamp::now().as_nanosecond();
        let identity = format!("{pod}_{:x}", since_epoch ^ (i128::from(std::process::id()) << 64));
        Self {
            leases: Api::namespaced(client, namespace),
            name: name.to_owned(),
            election: Election::new(identity.clone(), Timeouts::from_term(term)),
            identity,
            additions: Additions::new(metadata),
            started_at: Instant::now(),
        }
    }

    pub fn identity(&self) -> &str {
        &self.identity
    }

    /// Waits until this replica is the leader. Returns `false` if `stop` is cancelled first.
    pub async fn acquire(&mut self, stop: &CancellationToken) -> bool {
        let mut watch = pin!(watcher::watch_object(self.leases.clone(), &self.name));
        // Read once, so that a free Lease is acquired without waiting for the watch.
        self.read().await;
        loop {
            if self.election.is_leader(self.now()) {
                info!(identity = self.identity, lease = self.name, "acquired leadership");
                return true;
            }
            let until = match self.election.step(self.now()) {
                Step::Wait { until } => until,
                step => {
                    self.write(&step).await;
                    if self.election.is_leader(self.now()) {
                        continue;
                    }
                    self.now() + self.timeouts().retry
                }
            };
            tokio::select! {
                () = stop.cancelled() => return false,
                () = sleep_until(self.started_at + until) => {}
                event = watch.next() => match event {
                    Some(Ok(lease)) => { let now = self.now(); self.election.record_read(now, lease.as_ref().map(lease_state)); }
                    Some(Err(error)) => { warn!(%error, "failed to watch the lease"); sleep(self.timeouts().retry).await; }
                    None => sleep(self.timeouts().retry).await,
                },
            }
        }
    }

    /// Renews the Lease until `stop` is cancelled. On an error, leadership is lost and the caller must exit
    /// immediately.
    pub async fn hold(&mut self, stop: &CancellationToken) -> Result<(), Error> {
        loop {
            let until = match self.election.step(self.now()) {
                Step::Lost => return Err(Error::Lost),
                Step::Wait { until } => until,
                step => {
                    let before = self.now();
                    self.write(&step).await;
                    match self.election.step(self.now()) {
                        Step::Wait { until } => until,
                        Step::Lost => return Err(Error::Lost),
                        Step::Create | Step::Write { .. } => before + self.timeouts().retry,
                    }
                }
            };
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                () = sleep_until(self.started_at + until) => {}
            }
        }
    }

    /// Releases the Lease so that another replica can take over immediately. This replica must not act as the leader
    /// after this call.
    pub async fn release(&mut self) {
        if let Step::Lost = self.election.step(self.now()) {
            return;
        }
        let Ok(Ok(Some(mut lease))) = timeout(self.timeouts().write, self.leases.get_opt(&self.name)).await else {
            return;
        };
        let Some(spec) = lease.spec.as_mut().filter(|spec| spec.holder_identity.as_deref() == Some(&self.identity))
        else {
            return;
        };
        spec.holder_identity = None;
        if let Ok(Ok(_)) =
            timeout(self.timeouts().write, self.leases.replace(&self.name, &PostParams::default(), &lease)).await
        {
            info!(lease = self.name, "released leadership");
        }
    }

    async fn read(&mut self) {
        match timeout(self.timeouts().write, self.leases.get_opt(&self.name)).await {
            Ok(Ok(lease)) => {
                let now = self.now();
                self.election.record_read(now, lease.as_ref().map(lease_state));
            }
            Ok(Err(error)) => warn!(%error, lease = self.name, "failed to read the lease"),
            Err(_) => warn!(lease = self.name, "request to read the lease timed out"),
        }
    }

    /// Performs one write and records the result.
    async fn write(&mut self, step: &Step) {
        let sent = self.now();
        let params = PostParams::default();
        let written = match step {
            Step::Create => {
                let lease = self.lease(None, 0);
                timeout(self.timeouts().write, self.leases.create(&params, &lease)).await
            }
            Step::Write { version, transitions } => {
                let lease = self.lease(Some(version.clone()), *transitions);
                timeout(self.timeouts().write, self.leases.replace(&self.name, &params, &lease)).await
            }
            Step::Wait { .. } | Step::Lost => return,
        };
        match written {
            Ok(Ok(lease)) => self.election.record_write(sent, lease_state(&lease)),
            Ok(Err(kube::Error::Api(status))) if matches!(status.code, 404 | 409) => self.read().await,
            Ok(Err(error)) => warn!(%error, lease = self.name, "failed to write the lease"),
            Err(_) => warn!(lease = self.name, "request to write the lease timed out"),
        }
    }

    fn lease(&self, version: Option<String>, transitions: i32) -> Lease {
        let now = MicroTime(jiff::Timestamp::now());
        let metadata = ObjectMeta { name: Some(self.name.clone()), resource_version: version, ..ObjectMeta::default() };
        Lease {
            metadata: self.additions.add_to(metadata),
            spec: Some(LeaseSpec {
                holder_identity: Some(self.identity.clone()),
                lease_duration_seconds: i32::try_from(self.timeouts().term.as_secs()).ok(),
                lease_transitions: Some(transitions),
                // Informational only: replicas do not compare clocks.
                renew_time: Some(now),
                ..LeaseSpec::default()
            }),
        }
    }

    fn now(&self) -> Duration {
        self.started_at.elapsed()
    }

    fn timeouts(&self) -> Timeouts {
        self.election.timeouts()
    }
}

fn lease_state(lease: &Lease) -> LeaseState {
    let spec = lease.spec.as_ref();
    let seconds = spec.and_then(|spec| u64::try_from(spec.lease_duration_seconds?).ok());
    LeaseState {
        holder: spec.and_then(|spec| spec.holder_identity.clone()).unwrap_or_default(),
        version: lease.resource_version().unwrap_or_default(),
        transitions: spec.and_then(|spec| spec.lease_transitions).unwrap_or(0),
        term: seconds.map(Duration::from_secs),
    }
}
