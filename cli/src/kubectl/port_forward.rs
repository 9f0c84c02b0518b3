//! Reaches the members of an Orchestrator, or a Site's router, from outside Kubernetes with `kubectl port-forward`.
//!
//! A port forward starts on the first connection to a member, and restarts if kubectl has exited. Commands can
//! therefore use any in-cluster address that a member advertises, for example to follow a new leader.

use std::{
    collections::BTreeMap,
    fs::File,
    io,
    os::unix::{fs::FileExt as _, process::CommandExt as _},
    process::{Child, Stdio},
    sync::Mutex,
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
use types::Lock as _;

use crate::kubectl::{Kubectl, target::Site};

/// The gRPC port of every member and router.
const PORT: u16 = 7601;
/// Timeout for starting a forward. Allows for a kubectl credential plugin and a slow API server.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum kubectl output to read. The port or the startup error is in the first lines.
const MAX_OUTPUT_BYTES: usize = 16 << 10;

/// The port forwards to one Orchestrator or Site. The forwards end when this value is dropped or the process dies.
#[derive(Debug)]
pub(super) struct PortForwards {
    kubectl: Kubectl,
    namespace: String,
    servers: Servers,
    by_name: Mutex<BTreeMap<String, Forward>>,
}

#[derive(Debug)]
enum Servers {
    /// The pods of an Orchestrator, with one forward each.
    Members { orchestrator: String },
    /// The Service of a Site's routers. kubectl chooses a pod each time it starts.
    Routers { service: String },
}

impl PortForwards {
    pub(super) fn new(kubectl: Kubectl, namespace: &str, orchestrator: &str) -> Self {
        let servers = Servers::Members { orchestrator: orchestrator.to_owned() };
        Self { kubectl, namespace: namespace.to_owned(), servers, by_name: Mutex::default() }
    }

    /// Starts a port forward to a Site's routers. Returns the port forward and the routers' address.
    pub(super) fn to_routers(mut kubectl: Kubectl, site: &Site) -> io::Result<(Self, String)> {
        // kubectl uses the last `--namespace` option, so this overrides one that the user passed.
        kubectl.options.push(format!("--namespace={}", site.namespace).into());
        let service = format!("{}-router", site.name);
        let servers = Servers::Routers { service: service.clone() };
        let forwards = Self { kubectl, namespace: site.namespace.clone(), servers, by_name: Mutex::default() };
        forwards.start(&service)?;
        let address = forwards.address_of(&service);
        Ok((forwards, address))
    }

    /// Returns the address that `server` advertises. `server` is the name of a member's pod or of the routers' Service.
    pub(super) fn address_of(&self, server: &str) -> String {
        match &self.servers {
            Servers::Members { orchestrator } => {
                format!("{server}.{orchestrator}-orchestrator-peers.{}.svc:{PORT}", self.namespace)
            }
            Servers::Routers { .. } => format!("{server}.{}.svc:{PORT}", self.namespace),
        }
    }

    /// Starts the forward to `server` and blocks until it listens.
    pub(super) fn start(&self, server: &str) -> io::Result<()> {
        while self.poll(server)?.is_pending() {
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Returns the name of the pod or Service at `address`, or `None` if the address belongs to another Orchestrator or
    /// Site. The host name may omit trailing DNS labels.
    fn server_at<'a>(&self, address: &'a str) -> Option<&'a str> {
        let host = address.strip_suffix(&format!(":{PORT}"))?;
        let server = host.split('.').next()?;
        let is_ours = match &self.servers {
            Servers::Members { orchestrator } => {
                server.strip_prefix(&format!("{orchestrator}-orchestrator-"))?.parse::<u32>().is_ok()
            }
            Servers::Routers { service } => server == service,
        };
        let full = self.address_of(server);
        let labels = full.split(':').next()?.split('.');
        (is_ours && host.split('.').zip(labels).all(|(given, expected)| given == expected)).then_some(server)
    }

    /// Returns the local port for `server`, starting kubectl if it is not running. A failed forward is discarded.
    fn poll(&self, server: &str) -> io::Result<Poll<u16>> {
        let kind = match self.servers {
            Servers::Members { .. } => "pod",
            Servers::Routers { .. } => "service",
        };
        let mut by_name = self.by_name.locked();
        let mut forward = match by_name.remove(server).and_then(Forward::unless_exited) {
            Some(forward) => forward,
            None => Forward::spawn(&self.kubectl, &format!("{kind}/{server}"), None, PORT)?,
        };
        let failed = |error| io::Error::other(format!("kubectl cannot forward a port to {kind} {server}: {error}"));
        let port = forward.poll().map_err(failed)?;
        by_name.insert(server.to_owned(), forward);
        Ok(port)
    }
}

impl Tunnel for PortForwards {
    fn open<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<String>> {
        Box::pin(async move {
            let Some(server) = self.server_at(address) else { return Ok(address.to_owned()) };
            loop {
                match self.poll(server)? {
                    Poll::Ready(port) => return Ok(format!("127.0.0.1:{port}")),
                    Poll::Pending => tokio::time::sleep(POLL_INTERVAL).await,
                }
            }
        })
    }
}

/// One `kubectl port-forward`.
#[derive(Debug)]
pub(super) struct Forward {
    kubectl: Child,
    /// The file that receives kubectl's standard output and error.
    ///
    /// kubectl prints a line per connection, so a pipe would need a thread to drain it, or kubectl would block or die.
    /// That thread would then receive the signals that commands block in order to handle them later.
    output: File,
    started: Instant,
    port: Option<u16>,
}

impl Forward {
    /// Starts forwarding the port `local` of 127.0.0.1, or else a free one, to the port `remote` of `resource`.
    pub(super) fn spawn(kubectl: &Kubectl, resource: &str, local: Option<u16>, remote: u16) -> io::Result<Self> {
        let local = local.map(|port| port.to_string()).unwrap_or_default();
        let output = File::from(memfd_create("kubectl-output", MemfdFlags::CLOEXEC)?);
        let mut command = service::parent_death::external("kubectl");
        command.args(&kubectl.options);
        command.args(["port-forward", "--address=127.0.0.1", resource, &format!("{local}:{remote}")]);
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output.try_clone()?);
        // Use a separate process group, because Ctrl-C signals the whole foreground group. The SQL shell keeps running
        // after Ctrl-C and still needs the forward.
        let kubectl = command.process_group(0).spawn()?;
        Ok(Self { kubectl, output, started: Instant::now(), port: None })
    }

    /// Returns `self`, or `None` if kubectl has exited after establishing the port forward. kubectl exits when it loses
    /// its connection to the pod.
    fn unless_exited(mut self) -> Option<Self> {
        (self.port.is_none() || self.is_running()).then_some(self)
    }

    /// Waits until kubectl listens, and returns the local port.
    pub(super) async fn listening(&mut self) -> io::Result<u16> {
        loop {
            match self.poll()? {
                Poll::Ready(port) => return Ok(port),
                Poll::Pending => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    pub(super) fn is_running(&mut self) -> bool {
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
            None => Err(io::Error::other(format!("timed out after {} s. {}", START_TIMEOUT.as_secs(), output.trim()))),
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
            assert_eq!(forwards.server_at(address), Some("main-orchestrator-2"), "{address}");
        }
        let other_namespace = advertised.replace(".red.", ".blue.");
        for address in [&other_namespace, "other-orchestrator-2:7601", "main-orchestrator-2:80", "127.0.0.1:7601"] {
            assert_eq!(forwards.server_at(address), None, "{address}");
        }
    }

    #[test]
    fn only_the_router_of_a_site_is_forwarded() {
        let servers = Servers::Routers { service: "main-router".to_owned() };
        let forwards = PortForwards { servers, ..PortForwards::new(Kubectl::default(), "shared", "") };
        for address in ["main-router.shared.svc:7601", "main-router.shared.svc.cluster.local:7601"] {
            assert_eq!(forwards.server_at(address), Some("main-router"), "{address}");
        }
        for address in ["main-router.red.svc:7601", "a-orchestrator-0.a-orchestrator-peers.shared.svc:7601"] {
            assert_eq!(forwards.server_at(address), None, "{address}");
        }
    }

    #[test]
    fn port_is_parsed_after_warnings_once_complete() {
        assert_eq!(local_port("Warning: 127.0.0.1:1 is old\nForwarding from 127.0.0.1:40123 -> 7601\n"), Some(40123));
        assert_eq!(local_port("Forwarding from 127.0.0.1:401"), None);
    }
}
