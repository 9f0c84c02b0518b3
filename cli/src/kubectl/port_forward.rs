//! Reaches the members of an Orchestrator from outside Kubernetes, with one `kubectl port-forward` per pod.
//!
//! A forward starts when a member is first dialled and starts again if kubectl has exited. Commands can therefore
//! follow a new leader, or ask a follower, by the in-cluster addresses that members advertise.

use std::{
    collections::BTreeMap,
    fs::File,
    io,
    os::unix::{fs::FileExt as _, process::CommandExt as _},
    process::{Child, Stdio},
    sync::{Mutex, PoisonError},
    task::Poll,
    time::Duration,
};

use futures::future::BoxFuture;
use protocol::dialer::Tunnel;
use rustix::{
    fs::{MemfdFlags, memfd_create},
    process::{Pid, Signal, kill_process_group},
};
use tokio::time::Instant;

use crate::kubectl::Kubectl;

/// The gRPC port of every member.
const PORT: u16 = 7601;
/// Timeout for starting a forward. Allows for a kubectl credential plugin and a slow API server.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum kubectl output to read. The port or the startup error is in the first lines.
const MAX_OUTPUT_BYTES: usize = 16 << 10;

/// The port forwards to the pods of one Orchestrator. The forwards end when this value is dropped or the process dies.
#[derive(Debug)]
pub(super) struct PortForwards {
    kubectl: Kubectl,
    namespace: String,
    orchestrator: String,
    by_pod: Mutex<BTreeMap<String, Forward>>,
}

impl PortForwards {
    pub(super) fn new(kubectl: Kubectl, namespace: &str, orchestrator: &str) -> Self {
        let (namespace, orchestrator) = (namespace.to_owned(), orchestrator.to_owned());
        Self { kubectl, namespace, orchestrator, by_pod: Mutex::default() }
    }

    /// Returns the address that the member in `pod` advertises.
    pub(super) fn address_of(&self, pod: &str) -> String {
        format!("{pod}.{}-orchestrator-peers.{}.svc:{PORT}", self.orchestrator, self.namespace)
    }

    /// Starts the forward to `pod` and blocks until it listens.
    pub(super) fn start(&self, pod: &str) -> io::Result<()> {
        while self.poll(pod)?.is_pending() {
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Returns the name of the pod at `address`, or `None` if that is not a pod of this Orchestrator. The host name may
    /// be complete, or may omit trailing DNS labels.
    fn pod_at<'a>(&self, address: &'a str) -> Option<&'a str> {
        let host = address.strip_suffix(&format!(":{PORT}"))?;
        let pod = host.split('.').next()?;
        pod.strip_prefix(&format!("{}-orchestrator-", self.orchestrator))?.parse::<u32>().ok()?;
        let full = self.address_of(pod);
        let labels = full.split([':', '.']).take(4);
        host.split('.').zip(labels).all(|(given, expected)| given == expected).then_some(pod)
    }

    /// Returns the local port for `pod`, starting kubectl if it is not running. A failed forward is discarded.
    fn poll(&self, pod: &str) -> io::Result<Poll<u16>> {
        let mut by_pod = self.by_pod.lock().unwrap_or_else(PoisonError::into_inner);
        let mut forward = match by_pod.remove(pod).and_then(Forward::unless_exited) {
            Some(forward) => forward,
            None => Forward::spawn(&self.kubectl, pod)?,
        };
        let failed = |error| io::Error::other(format!("kubectl cannot forward a port to pod {pod}: {error}"));
        let port = forward.poll().map_err(failed)?;
        by_pod.insert(pod.to_owned(), forward);
        Ok(port)
    }
}

impl Tunnel for PortForwards {
    fn open<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<String>> {
        Box::pin(async move {
            let Some(pod) = self.pod_at(address) else { return Ok(address.to_owned()) };
            loop {
                match self.poll(pod)? {
                    Poll::Ready(port) => return Ok(format!("127.0.0.1:{port}")),
                    Poll::Pending => tokio::time::sleep(POLL_INTERVAL).await,
                }
            }
        })
    }
}

/// One `kubectl port-forward`.
#[derive(Debug)]
struct Forward {
    kubectl: Child,
    /// The file that receives kubectl's standard output and error. kubectl prints a line per connection, so it would
    /// die on a closed pipe and block on a full one. Draining a pipe would need a thread, which would receive the
    /// signals that CLI commands block in order to handle them later. A file has neither problem.
    output: File,
    started: Instant,
    port: Option<u16>,
}

impl Forward {
    fn spawn(kubectl: &Kubectl, pod: &str) -> io::Result<Self> {
        let output = File::from(memfd_create("kubectl-output", MemfdFlags::CLOEXEC)?);
        let mut command = service::parent_death::external("kubectl");
        command.args(&kubectl.options);
        command.args(["port-forward", "--address=127.0.0.1", &format!("pod/{pod}"), &format!(":{PORT}")]);
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output.try_clone()?);
        // Use a separate process group, because Ctrl-C signals the whole foreground group and the SQL shell survives
        // it.
        let kubectl = command.process_group(0).spawn()?;
        Ok(Self { kubectl, output, started: Instant::now(), port: None })
    }

    /// Returns `None` if the forward was established and kubectl has since exited. kubectl exits when it loses its
    /// connection to the pod.
    fn unless_exited(mut self) -> Option<Self> {
        (self.port.is_none() || self.is_running()).then_some(self)
    }

    fn is_running(&mut self) -> bool {
        matches!(self.kubectl.try_wait(), Ok(None))
    }

    fn poll(&mut self) -> io::Result<Poll<u16>> {
        if let Some(port) = self.port {
            return Ok(Poll::Ready(port));
        }
        let is_running = self.is_running();
        let mut output = vec![0; MAX_OUTPUT_BYTES];
        let length = self.output.read_at(&mut output, 0)?;
        let output = String::from_utf8_lossy(&output[..length]);
        if !is_running {
            let reason = output.trim();
            return Err(io::Error::other(if reason.is_empty() { "it exited without a message" } else { reason }));
        }
        self.port = local_port(&output);
        match self.port {
            Some(port) => Ok(Poll::Ready(port)),
            None if self.started.elapsed() < START_TIMEOUT => Ok(Poll::Pending),
            None => Err(io::Error::other(format!("no port after {} s. {}", START_TIMEOUT.as_secs(), output.trim()))),
        }
    }
}

impl Drop for Forward {
    fn drop(&mut self) {
        if self.is_running() {
            // The group includes the real kubectl if `kubectl` is a wrapper script.
            let _ = kill_process_group(Pid::from_child(&self.kubectl), Signal::KILL);
            let _ = self.kubectl.wait();
        }
    }
}

/// Finds the port in the line `Forwarding from 127.0.0.1:PORT -> 7601`.
fn local_port(output: &str) -> Option<u16> {
    output.lines().find_map(|line| line.strip_prefix("Forwarding from 127.0.0.1:")?.split_once(' ')?.0.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pods_of_this_orchestrator_are_forwarded() {
        let forwards = PortForwards::new(Kubectl::default(), "red", "main");
        let advertised = forwards.address_of("main-orchestrator-2");
        assert_eq!(advertised, "main-orchestrator-2.main-orchestrator-peers.red.svc:7601");
        let qualified = advertised.replace(".svc", ".svc.cluster.local");
        for address in [&advertised, &qualified, "main-orchestrator-2:7601"] {
            assert_eq!(forwards.pod_at(address), Some("main-orchestrator-2"), "{address}");
        }
        let other_namespace = advertised.replace(".red.", ".blue.");
        for address in [&other_namespace, "other-orchestrator-2:7601", "main-orchestrator-2:80", "127.0.0.1:7601"] {
            assert_eq!(forwards.pod_at(address), None, "{address}");
        }
    }

    #[test]
    fn port_is_parsed_after_warnings_once_complete() {
        assert_eq!(local_port("Warning: 127.0.0.1:1 is old\nForwarding from 127.0.0.1:40123 -> 7601\n"), Some(40123));
        assert_eq!(local_port("Forwarding from 127.0.0.1:401"), None);
    }
}
