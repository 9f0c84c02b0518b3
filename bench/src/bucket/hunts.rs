//! Times first hunts and retrohunts on a cluster, and `dragnet scan` without one, at each delay.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testcluster::RequestKind;

use super::DELAYS_MS;
use super::results::Results;
use super::setup::{Load, RULESET, Setup, first_hunt};
use super::workloads::{BUCKET, Workload};
use crate::cluster::{Cluster, Corpora};
use crate::machine;
use crate::measure::timed;
use crate::programs::binary_dir;
use crate::report::Row;

const TARGET_EXTRA_REQUESTS_PERCENT: f64 = 5.0;

/// One workload at one delay.
#[derive(Clone, Copy)]
struct Case<'c> {
    setup: &'c Setup,
    workload: &'c Workload,
    delay_ms: u64,
}

pub(super) fn measure_cluster(setup: &Setup, results: &mut Results) -> Result<()> {
    warm_up(setup)?;
    for delay_ms in DELAYS_MS {
        let cluster = setup.start_cluster(&setup.ruleset.rules)?;
        setup.set_delay(delay_ms);
        for workload in &setup.workloads {
            let case = Case { setup, workload, delay_ms };
            case.first_hunt(&cluster, results)?;
            case.retrohunt(&cluster, results)?;
        }
    }
    Ok(())
}

/// Runs the first hunts without timing them. Cold caches would otherwise slow the baseline, which flatters every ratio.
fn warm_up(setup: &Setup) -> Result<()> {
    let cluster = setup.start_cluster(&setup.ruleset.rules)?;
    setup.set_delay(0);
    let hunt = |workload: &Workload| first_hunt(&cluster, workload.name, &workload.url(), &[], workload.keys.len());
    setup.workloads.iter().try_for_each(|workload| hunt(workload).map(drop))
}

pub(super) fn measure_command(setup: &Setup, results: &mut Results) -> Result<()> {
    scan(setup, &setup.warm_up.to_string_lossy())?; // fills the rule cache
    for delay_ms in DELAYS_MS {
        setup.set_delay(delay_ms);
        for workload in &setup.workloads {
            Case { setup, workload, delay_ms }.command(results)?;
        }
    }
    Ok(())
}

impl Case<'_> {
    fn first_hunt(self, cluster: &Cluster, results: &mut Results) -> Result<()> {
        let Self { setup, workload, delay_ms } = self;
        let (name, label) = (workload.name, format!("{} files, first hunt", workload.name));
        let (time, load) = setup.observe(|| first_hunt(cluster, name, &workload.url(), &[], workload.keys.len()))?;
        self.report(&label, time, &load, results)?;
        results.add_against_peer(&label, name, delay_ms, time);
        let findings = cluster.dragnet(&["findings", "--ruleset", RULESET, "--corpus", name])?;
        results.check_findings(&label, &findings, workload.marked)
    }

    fn retrohunt(self, cluster: &Cluster, results: &mut Results) -> Result<()> {
        let Self { setup, workload, .. } = self;
        let (ruleset, label) = (format!("new-{}", workload.name), format!("{} files, one new rule", workload.name));
        let (sweep, load) =
            setup.observe(|| cluster.sweep(&ruleset, &setup.new_rule, &Corpora::named(workload.name)))?;
        self.report(&label, sweep.time, &load, results)?;
        results.check_findings(&label, &cluster.findings(&ruleset)?, workload.marked)
    }

    fn command(self, results: &mut Results) -> Result<()> {
        let Self { setup, workload, delay_ms } = self;
        let label = format!("{} files, dragnet scan", workload.name);
        let ((lines, time), load) = setup.observe(|| timed(|| scan(setup, &workload.url())))?;
        self.report(&label, time, &load, results)?;
        results.add_against_peer(&label, workload.name, delay_ms, time);
        results.check_findings(&label, &lines, workload.marked)
    }

    /// Adds the time, and either the extra requests or, without delays, the CPU share of the simulated bucket.
    fn report(self, label: &str, time: Duration, load: &Load, results: &mut Results) -> Result<()> {
        let Self { workload, delay_ms, .. } = self;
        results.add_hunt(label, delay_ms, time);
        results.add(if delay_ms == 0 {
            let share = load.cpu / time.as_secs_f64() / machine::cores()?.get() as f64;
            Row::standalone(&format!("{label}, 0 ms, CPU of server and proxy"), "% of all cores", share * 100.0)
        } else {
            let objects = format!("/{BUCKET}/{}/", workload.name);
            let requests =
                load.traffic.count(RequestKind::Get, &objects) + load.traffic.count(RequestKind::Head, &objects);
            let extra = requests as f64 / workload.reads as f64 - 1.0;
            Row::standalone(&format!("{label}, {delay_ms} ms, extra requests"), "%", extra * 100.0)
                .with_ours_below(TARGET_EXTRA_REQUESTS_PERCENT)
        });
        Ok(())
    }
}

/// Runs `dragnet scan`, and returns the JSON objects that it prints.
fn scan(setup: &Setup, location: &str) -> Result<Vec<Value>> {
    let mut command = Command::new(binary_dir()?.join("dragnet"));
    command.args(["scan", "--json", "--no-archives", "--fail-on", "unscanned", "--rules"]).arg(&setup.ruleset.rules);
    command.arg(location).envs(setup.proxy.environment()).env("XDG_CACHE_HOME", setup.dir.path().join("cache"));
    let output = command.output().context("failed to start `dragnet scan`")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`dragnet scan {location}` failed with {}: {}", output.status, errors.trim());
    let objects = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    objects.collect::<Result<_, _>>().context("failed to read the output of `dragnet scan`")
}
