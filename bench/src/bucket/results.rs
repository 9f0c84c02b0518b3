//! Collects rows, prints each at once, and compares measurements with those without delays and those of the peer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::CLOUD_MS;
use crate::report::{Better, Report, Row};

/// Target for the time of a hunt relative to no delays, at [`CLOUD_MS`] and at longer delays.
const TARGET_SLOWDOWN: f64 = 1.5;
const TARGET_DISTANT_SLOWDOWN: f64 = 2.5;
const TARGET_AGAINST_PEER: f64 = 2.0;

#[derive(Default)]
pub(super) struct Results {
    rows: Vec<Row>,
    /// Times without delays, by label.
    baselines: BTreeMap<String, Duration>,
    /// Findings without delays, by label.
    findings: BTreeMap<String, BTreeSet<String>>,
    /// The peer's times, by workload and delay.
    pub(super) peer: BTreeMap<(&'static str, u64), Duration>,
}

impl Results {
    pub(super) fn add(&mut self, row: Row) {
        let table = Report(vec![row.clone()]).to_string();
        println!("{}", table.lines().last().unwrap_or_default().trim_end_matches([' ', '-']));
        self.rows.push(row);
    }

    pub(super) fn add_time(&mut self, label: &str, delay_ms: u64, time: Duration) {
        self.add(Row::standalone(&format!("{label}, {delay_ms} ms"), "s", time.as_secs_f64()));
    }

    /// Adds the time of a hunt and, if there were delays, its ratio to the time without them.
    pub(super) fn add_hunt(&mut self, label: &str, delay_ms: u64, time: Duration) {
        self.add_time(label, delay_ms, time);
        let baseline = *self.baselines.entry(label.to_owned()).or_insert(time);
        if delay_ms > 0 {
            let target = if delay_ms <= CLOUD_MS { TARGET_SLOWDOWN } else { TARGET_DISTANT_SLOWDOWN };
            let label = format!("{label}, {delay_ms} ms, relative to no delays");
            self.add(Row::standalone(&label, "x", time.div_duration_f64(baseline)).with_ours_below(target));
        }
    }

    /// Compares a time with the peer's, if that was measured.
    pub(super) fn add_against_peer(&mut self, label: &str, workload: &'static str, delay_ms: u64, time: Duration) {
        let Some(peer) = self.peer.get(&(workload, delay_ms)) else { return };
        let label = format!("{label}, {delay_ms} ms, against the peer");
        let row = Row::against_peer(&label, "s", time.as_secs_f64(), peer.as_secs_f64(), Better::Lower);
        self.add(if delay_ms == CLOUD_MS { row.with_ratio_at_least(TARGET_AGAINST_PEER) } else { row });
    }

    /// Checks that the JSON `lines` report at least `marked` findings, and the same ones as in every earlier call with
    /// this label.
    pub(super) fn check_findings(&mut self, label: &str, lines: &[Value], marked: usize) -> Result<()> {
        let found: BTreeSet<String> = lines.iter().flat_map(describe).collect();
        ensure!(found.len() >= marked, "{label}: {marked} files have the marker, but {} were found", found.len());
        let expected = self.findings.entry(label.to_owned()).or_insert_with(|| found.clone());
        let different: Vec<_> = found.symmetric_difference(expected).take(10).collect();
        ensure!(different.is_empty(), "{label}: these findings depend on the delays: {different:#?}");
        Ok(())
    }

    pub(super) fn into_report(self) -> Report {
        Report(self.rows)
    }
}

/// Returns the file, hash and rule of each finding in a line.
fn describe(line: &Value) -> impl Iterator<Item = String> {
    let rules = line["rules"].as_array().into_iter().flatten();
    rules.map(move |rule| format!("{} {} {} {}", line["path"], line["sha256"], rule["namespace"], rule["identifier"]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn missing_or_different_findings_are_errors() {
        let line = |path: &str| json!({ "path": path, "rules": [{ "identifier": "planted" }] });
        let mut results = Results::default();
        results.check_findings("hunt", &[line("a"), line("b")], 2).unwrap();
        results.check_findings("hunt", &[line("b"), line("a"), json!({ "receipt": {} })], 2).unwrap();
        assert!(results.check_findings("hunt", &[line("a"), line("c")], 2).is_err());
        assert!(results.check_findings("other", &[line("a")], 2).is_err());
    }
}
