//! Keeps a cluster's ports apart, and checks them before any process starts, so that a conflict gives a clear error
//! instead of a log entry.

use std::{io::ErrorKind, net::TcpListener, time::Duration};

use anyhow::{Context as _, Result, anyhow, bail};
use cli::report::UsageError;
use tokio::time::{Instant, sleep};

use super::{
    DEFAULT_PORT,
    port_plan::{BLOCK_PORTS, check_base},
    print_status,
};

/// Maximum number of base ports that a search tries.
const MAX_BASES: usize = 200;
const UNAVAILABLE: &str = "the required ports are not available";

/// The ports that the user chose with `--web-port` and `--metrics-listen`. Ports that follow from `--port` skip them,
/// except those of orchestrators and cells, which identify each other by address.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ChosenPorts {
    pub(crate) web: Option<u16>,
    pub(crate) metrics: Option<u16>,
}

impl ChosenPorts {
    pub(super) fn contains(self, port: u16) -> bool {
        self.web == Some(port) || self.metrics == Some(port)
    }

    /// Fails if `--metrics-listen` names one of the cluster's ports. Unlike the web server, it has no fallback.
    pub(super) fn check_metrics(self, cluster_ports: &[u16]) -> Result<()> {
        let Some(port) = self.metrics.filter(|port| cluster_ports.contains(port)) else { return Ok(()) };
        let error = anyhow!("the cluster itself needs port {port}; choose another one with --metrics-listen");
        Err(error.context(UsageError(UNAVAILABLE.to_owned())))
    }
}

/// Returns the base port for a new cluster. Fails if `given` cannot be used. Without it, avoids the `chosen` ports, and
/// avoids and reports a conflict at the default ports.
///
/// `others` returns the ports that a cluster with a certain base port needs besides its members'.
pub(crate) async fn choose_base(
    given: Option<u16>,
    members: u16,
    chosen: ChosenPorts,
    others: impl Fn(u16) -> Vec<u16>,
) -> Result<u16> {
    if let Some(base) = given {
        return check_free(base, members, &others(base), Duration::ZERO, false).await.map(|()| base);
    }
    let mut conflict = None;
    for base in (DEFAULT_PORT..u16::MAX).step_by(BLOCK_PORTS.into()).take(MAX_BASES) {
        if (base..base + members).any(|port| chosen.contains(port)) {
            continue;
        }
        if let Some(taken) = first_taken((base..base + members).chain(others(base)))? {
            conflict = conflict.or(Some(taken));
            continue;
        }
        if let Some(taken) = conflict {
            print_status(&format!(
                "port {taken} on 127.0.0.1 is in use by another program, so the cluster uses ports from {base}; choose \
                 others with --port"
            ));
        }
        return Ok(base);
    }
    bail!("failed to find free ports; choose them with --port");
}

/// Occupies `ports` until the listeners are dropped. Skips those that are in use, which the caller has checked.
pub(super) fn hold(ports: &[u16]) -> Vec<TcpListener> {
    ports.iter().filter_map(|port| TcpListener::bind(("127.0.0.1", *port)).ok()).collect()
}

/// Fails if a required port is in use. The error names the port and suggests a fix.
///
/// Retries for up to `timeout`, because the child processes of a killed `dragnet up` may still hold the ports, but
/// reports the conflict at once. `fixed` is true if the cluster already exists and cannot change its ports.
pub(super) async fn check_free(first: u16, members: u16, others: &[u16], timeout: Duration, fixed: bool) -> Result<()> {
    let free = wait_until_free(first, members, others, timeout, fixed).await;
    free.context(UsageError(UNAVAILABLE.to_owned()))
}

async fn wait_until_free(first: u16, members: u16, others: &[u16], timeout: Duration, fixed: bool) -> Result<()> {
    if first.checked_add(members).is_none() {
        bail!(
            "port {first} is too high: {members} orchestrators need consecutive ports; choose a lower one with --port"
        );
    }
    let started = Instant::now();
    let mut is_reported = false;
    loop {
        let Some(taken) = first_taken((first..first + members).chain(others.iter().copied()))? else { return Ok(()) };
        if started.elapsed() >= timeout && fixed {
            bail!("this cluster needs port {taken} on 127.0.0.1, but another program is using it; stop that program");
        }
        if started.elapsed() >= timeout {
            let offsets: Vec<_> = others.iter().map(|port| port.saturating_sub(first)).collect();
            let hint = match free_base(first, members, &offsets) {
                Some(free) => format!("; choose different ports with --port, for example --port {free}"),
                None => "; choose different ports with --port".to_owned(),
            };
            bail!("port {taken} on 127.0.0.1 is in use by another program{hint}");
        }
        if !std::mem::replace(&mut is_reported, true) {
            print_status(&format!(
                "port {taken} on 127.0.0.1 is in use; waiting up to {} s for processes of the last run to exit. If \
                 another program is using it, stop that program",
                timeout.as_secs()
            ));
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// Finds a base port for which all required ports are free. Searches upward from `from` in steps of a block.
fn free_base(from: u16, members: u16, offsets: &[u16]) -> Option<u16> {
    let span = offsets.iter().copied().max().unwrap_or(0).max(members);
    let bases = (from..u16::MAX - span).step_by(BLOCK_PORTS.into()).filter(|base| check_base(*base).is_ok());
    bases.take(MAX_BASES).find(|base| matches!(first_taken(required(*base, members, offsets)), Ok(None)))
}

/// Returns the ports `base..base + members`, and `base + offset` for each of `offsets`.
fn required(base: u16, members: u16, offsets: &[u16]) -> impl Iterator<Item = u16> {
    (0..members).chain(offsets.iter().copied()).map(move |offset| base + offset)
}

fn first_taken(ports: impl Iterator<Item = u16>) -> Result<Option<u16>> {
    for port in ports {
        match TcpListener::bind(("127.0.0.1", port)) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::AddrInUse => return Ok(Some(port)),
            Err(error) => return Err(error).with_context(|| format!("failed to bind port {port} on 127.0.0.1")),
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_cannot_have_a_port_of_the_cluster() {
        let chosen = ChosenPorts { web: Some(7601), metrics: Some(7602) };
        chosen.check_metrics(&[7601]).unwrap();
        let error = format!("{:#}", chosen.check_metrics(&[7601, 7602]).unwrap_err());
        assert!(error.contains("needs port 7602; choose another one with --metrics-listen"), "{error}");
    }

    #[tokio::test]
    async fn port_conflict_error_suggests_a_fix() {
        let taken = testkit::free_port();
        let holder = TcpListener::bind(("127.0.0.1", taken)).unwrap();
        let error = wait_until_free(taken, 1, &[], Duration::ZERO, false).await.unwrap_err().to_string();
        assert!(error.contains(&format!("port {taken} ")) && error.contains("--port"), "{error}");
        let error = wait_until_free(taken, 1, &[], Duration::ZERO, true).await.unwrap_err().to_string();
        assert!(error.contains("stop that program"), "{error}");
        drop(holder);
        check_free(taken, 1, &[], Duration::ZERO, false).await.unwrap();
        let other = testkit::free_port();
        let _held = TcpListener::bind(("127.0.0.1", other)).unwrap();
        assert!(
            wait_until_free(taken, 1, &[other], Duration::ZERO, false)
                .await
                .unwrap_err()
                .to_string()
                .contains(&other.to_string())
        );
    }
}
