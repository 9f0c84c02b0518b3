//! Measures the overhead of mTLS by alternating the same load between a TLS cluster and a plaintext one.

use std::{path::PathBuf, sync::Arc};

use anyhow::{Context as _, Result};
use auth::{authority::Authority, credentials::Credentials};
use jiff::{SignedDuration, Timestamp};
use tempfile::TempDir;
use tokio_rustls::rustls::ClientConfig;

use super::{Bench, LoadSpec, load::Outcome};
use crate::report::{Better, Row, median};

/// The prefix of worker names, and the name in their certificate.
pub(super) const WORKER: &str = "w";
/// The default load.
pub(super) const FLEET: LoadSpec = LoadSpec { sessions: 2_000, rate: 5_000.0, rulesets: 1 };
/// Allowed slowdown relative to plaintext, as a fraction.
const TOLERANCE: f64 = 0.05;

/// Certificates for a cluster and its workers.
pub(super) struct Identities {
    dir: TempDir,
    worker: Arc<ClientConfig>,
}

impl Identities {
    fn issue() -> Result<Self> {
        let dir = tempfile::tempdir().context("failed to create a directory for certificates")?;
        let now = Timestamp::now();
        let authority = Authority::new("bench.local".parse()?, now)?;
        for (role, name) in [("member", "m"), ("worker", WORKER)] {
            let identity = format!("spiffe://bench.local/{role}/{name}").parse()?;
            authority.issue(&identity, now, SignedDuration::from_hours(24))?.write(&dir.path().join(role))?;
        }
        let worker = Credentials::read(&dir.path().join("worker"))?.client_config();
        Ok(Self { dir, worker })
    }

    /// Returns the directory of the members' certificate.
    pub(super) fn member(&self) -> PathBuf {
        self.dir.path().join("member")
    }

    fn worker(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.worker)
    }
}

pub(super) fn measure(bench: &mut Bench<'_>, loads: &[LoadSpec]) -> Result<Vec<Row>> {
    let identities = Identities::issue()?;
    let (plaintext, encrypted) = (bench.members(None)?, bench.members(Some(&identities))?);
    let sides = [("over TLS", &encrypted, Some(identities.worker())), ("in plaintext", &plaintext, None)];
    let mut rows = Vec::new();
    for LoadSpec { sessions, rate, rulesets } in loads.iter().copied() {
        let mut outcomes: [Vec<Outcome>; 2] = Default::default();
        for round in 0..bench.args.rounds {
            // Alternate the order, because the first run competes with disk writeback from cluster setup.
            let order: [usize; 2] = if round % 2 == 0 { [0, 1] } else { [1, 0] };
            for side in order {
                let (name, members, tls) = &sides[side];
                println!("  {name}:");
                bench.tls.clone_from(tls);
                outcomes[side].push(bench.load(members, sessions, rate, rulesets)?);
            }
        }
        let medians = |value: &dyn Fn(&Outcome) -> f64| {
            [0, 1].map(|side: usize| median(&outcomes[side].iter().map(value).collect::<Vec<_>>()))
        };
        let ([throughput, peer_throughput], [p99, peer_p99]) =
            (medians(&|outcome| outcome.granted_per_second), medians(&|outcome| outcome.latency(0.99)));
        let prefix = if loads.len() > 1 { format!("{sessions}:{rate}:{rulesets} ") } else { String::new() };
        let label = |figure: &str| format!("{prefix}TLS against plaintext: {figure}");
        rows.extend([
            Row::against_peer(&label("throughput"), "1/s", throughput, peer_throughput, Better::Higher)
                .with_ratio_at_least(1.0 - TOLERANCE),
            Row::against_peer(&label("p99"), "ms", p99, peer_p99, Better::Lower)
                .with_ratio_at_least(1.0 / (1.0 + TOLERANCE)),
        ]);
    }
    bench.tls = None;
    Ok(rows)
}
