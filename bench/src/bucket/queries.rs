//! Times a search and a hunt with the content index, and reading findings, with and without delays.

use std::time::Duration;

use anyhow::{Result, ensure};
use testcluster::{Deadline, eventually};

use super::CLOUD_MS;
use super::results::Results;
use super::setup::{RULESET, Setup, first_hunt};
use super::workloads::MARKER;
use crate::cluster::{Cluster, Corpora};
use crate::measure::timed;

const INDEX_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) fn measure(setup: &Setup, results: &mut Results) -> Result<()> {
    let (name, marked) = (setup.small().name, setup.small().marked);
    for delay_ms in [0, CLOUD_MS] {
        // Each delay gets a new cluster, so that no query finds the caches that another has filled.
        let cluster = start(setup)?;
        setup.set_delay(delay_ms);

        let ((lines, time), _) =
            setup.observe(|| timed(|| cluster.dragnet(&["search", MARKER.trim(), "--corpus", name])))?;
        let found = lines.iter().filter(|line| line["match"].is_object()).count();
        ensure!(found == marked, "{marked} files have the marker, but the search found {found}");
        results.add_time("search with the index", delay_ms, time);

        let (sweep, _) = setup.observe(|| cluster.sweep("new", &setup.new_rule, &Corpora::named(name)))?;
        results.add_time("one new rule with the index", delay_ms, sweep.time);
        results.check_findings("one new rule with the index", &cluster.findings("new")?, marked)?;

        let ((findings, time), _) = setup.observe(|| timed(|| cluster.findings(RULESET)))?;
        results.add_time("reading the findings of a hunt", delay_ms, time);
        results.check_findings("reading the findings of a hunt", &findings, marked)?;
    }
    Ok(())
}

/// Starts a cluster that has scanned and indexed the small files.
fn start(setup: &Setup) -> Result<Cluster> {
    let (cluster, small) = (setup.start_cluster(&setup.first_rule)?, setup.small());
    first_hunt(&cluster, small.name, &small.url(), &["--index", "--no-compaction"], small.keys.len())?;
    eventually("every segment is indexed", Deadline::after(INDEX_TIMEOUT), || {
        let corpus = cluster.dragnet(&["corpus", "show", small.name])?.pop();
        Ok(corpus.filter(|corpus| corpus["indexed_segments"] == corpus["segments"]))
    })?;
    Ok(cluster)
}
