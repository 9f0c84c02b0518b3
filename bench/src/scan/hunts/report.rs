//! Compares the times and findings of hunts with those of the peers, and holds the targets.

use std::fmt;

use anyhow::{Result, ensure};

use super::files::CorpusKind;
use super::{Phase, Variant};
use crate::report::{Better, Row, median};
use crate::scan::command_report::compare_pairs;
use crate::scan::whole_command::{Cache, Findings, Side};

/// Target speedup of `dragnet yara` over the fastest peer, with the rules of an update on distinct programs.
const COMMAND_TARGET: f64 = 2.0;

/// A program under test. The runs of a peer serve all variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Dragnet(Variant),
    Earlier(Variant),
    /// `dragnet yara` with an empty cache, or that of the earlier build.
    Command(Side),
    Peer(Side),
}

/// Elapsed time, and the CPU time of all processes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cost {
    pub(super) seconds: f64,
    pub(super) cpu_seconds: f64,
}

/// One hunt, or one scan by a peer.
pub(super) struct Run {
    pub(super) program: Program,
    pub(super) phase: Phase,
    pub(super) cost: Cost,
    pub(super) findings: Findings,
}

/// The measurements of one corpus.
#[derive(Default)]
pub(super) struct Results {
    pub(super) runs: Vec<Run>,
    /// The downloads that a peer needs before it can scan a bucket.
    pub(super) downloads: Vec<Cost>,
    /// The peers that have not failed.
    pub(super) peers: Vec<Side>,
    /// The errors of the other peers.
    pub(super) failures: Vec<String>,
}

/// Returns the report rows for one corpus.
pub(super) fn rows(label: &str, kind: CorpusKind, variants: &[Variant], results: &Results) -> Vec<Row> {
    let mut rows = Vec::new();
    for &variant in variants {
        for phase in Phase::ALL {
            let label = format!("{label}, {variant}, {phase}");
            rows.extend(results.compare_costs(&label, kind, variant, phase));
            rows.extend(results.compare_findings(&label, variant, phase));
        }
    }
    for phase in Phase::ALL {
        rows.extend(results.compare_command(&format!("{label}, dragnet yara, {phase}"), kind, phase));
    }
    rows.extend(results.failures.iter().map(|failure| Row::skipped(&format!("{label}: skipped {failure}"))));
    rows
}

/// Returns the target speedup over `baseline`.
fn target(kind: CorpusKind, variant: Variant, phase: Phase, baseline: Program) -> Option<f64> {
    if !matches!(baseline, Program::Peer(_)) {
        return None;
    }
    match variant {
        Variant::Plain => plain_target(kind, phase),
        Variant::Defaults => defaults_target(kind, phase),
        Variant::Bucket => None,
    }
}

/// Returns the target speedup over a peer with default settings.
fn defaults_target(kind: CorpusKind, phase: Phase) -> Option<f64> {
    let (first, update) = match kind {
        CorpusKind::Pe => (Some(1.0), None),
        CorpusKind::Linux => (Some(1.5), None),
        CorpusKind::PeHosts => (None, Some(2.0)),
        CorpusKind::LinuxHosts => (None, Some(1.3)),
        CorpusKind::Programs | CorpusKind::ManyPrograms => (Some(1.3), Some(1.2)),
    };
    match phase {
        Phase::First => first,
        Phase::Update => update,
    }
}

/// Returns the target speedup over a peer for the variant `plain`.
fn plain_target(kind: CorpusKind, phase: Phase) -> Option<f64> {
    let (first, update) = match kind {
        CorpusKind::Pe => (1.0, None),
        CorpusKind::Linux => (2.0, None),
        CorpusKind::PeHosts => (2.0, Some(2.0)),
        CorpusKind::LinuxHosts => (3.0, Some(1.5)),
        CorpusKind::Programs | CorpusKind::ManyPrograms => (1.3, Some(1.2)),
    };
    match phase {
        Phase::First => Some(first),
        Phase::Update => update,
    }
}

impl Results {
    pub(super) fn costs(&self, program: Program, phase: Phase) -> Vec<Cost> {
        self.runs_of(program, phase).map(|run| run.cost).collect()
    }

    /// Returns whether `program` is a peer that another has beaten so far. No ratio uses its time.
    pub(super) fn is_slower_peer(&self, program: Program, phase: Phase) -> bool {
        let fastest = self.fastest_peer(Variant::Plain, phase);
        matches!(program, Program::Peer(_)) && fastest.is_some_and(|(peer, _)| peer != program)
    }

    /// Fails unless all rounds of Dragnet and of the earlier build have the same findings.
    pub(super) fn check_earlier_findings(&self) -> Result<()> {
        for Run { program, phase, findings, .. } in &self.runs {
            let Program::Earlier(variant) = *program else { continue };
            for ours in self.runs_of(Program::Dragnet(variant), *phase) {
                let differing: Vec<_> = ours.findings.symmetric_difference(findings).take(10).collect();
                ensure!(differing.is_empty(), "{} and {program} differ in the {phase}: {differing:?}", ours.program);
            }
        }
        Ok(())
    }

    fn runs_of(&self, program: Program, phase: Phase) -> impl Iterator<Item = &Run> {
        self.runs.iter().filter(move |run| run.program == program && run.phase == phase)
    }

    /// Compares Dragnet with the fastest peer and with the earlier build.
    fn compare_costs(&self, label: &str, kind: CorpusKind, variant: Variant, phase: Phase) -> Vec<Row> {
        let Some(ours) = Cost::median(&self.costs(Program::Dragnet(variant), phase)) else { return Vec::new() };
        let earlier = Program::Earlier(variant);
        let earlier = Cost::median(&self.costs(earlier, phase)).map(|cost| (earlier, cost));
        let mut rows = Vec::new();
        for (baseline, theirs) in self.fastest_peer(variant, phase).into_iter().chain(earlier) {
            let label = format!("{label}: against {baseline}");
            let time = Row::against_peer(&label, "s", ours.seconds, theirs.seconds, Better::Lower);
            let target = target(kind, variant, phase, baseline);
            rows.push(target.into_iter().fold(time, Row::with_ratio_at_least));
            rows.push(Row::against_peer(&label, "CPU s", ours.cpu_seconds, theirs.cpu_seconds, Better::Lower));
        }
        if rows.is_empty() {
            rows.extend([Row::standalone(label, "s", ours.seconds), Row::standalone(label, "CPU s", ours.cpu_seconds)]);
        }
        rows
    }

    /// Compares the time and findings of `dragnet yara` with those of the fastest peer and of the earlier build.
    fn compare_command(&self, label: &str, kind: CorpusKind, phase: Phase) -> Vec<Row> {
        let command = Program::Command(Side::DragnetYara(Cache::Empty));
        let Some(ours) = Cost::median(&self.costs(command, phase)) else { return Vec::new() };
        let earlier = Program::Command(Side::Earlier(Cache::Empty));
        let earlier = Cost::median(&self.costs(earlier, phase)).map(|cost| (earlier, cost));
        let has_target = phase == Phase::Update && matches!(kind, CorpusKind::Programs | CorpusKind::ManyPrograms);
        let mut rows = Vec::new();
        for (baseline, theirs) in self.fastest_peer(Variant::Plain, phase).into_iter().chain(earlier) {
            let against = format!("{label}: against {baseline}");
            let mut time = Row::against_peer(&against, "s", ours.seconds, theirs.seconds, Better::Lower);
            if has_target && matches!(baseline, Program::Peer(_)) {
                time = time.with_ratio_at_least(COMMAND_TARGET);
            }
            rows.push(time);
            if let Some(expected) = self.runs_of(baseline, phase).next() {
                let found = self.runs_of(command, phase).map(|run| (run.program, &run.findings));
                rows.push(compare_pairs(label, found, baseline, &expected.findings));
            }
        }
        rows
    }

    /// Returns the fastest peer and its cost, including the download of a bucket.
    fn fastest_peer(&self, variant: Variant, phase: Phase) -> Option<(Program, Cost)> {
        let peers = self.peers.iter().copied().map(Program::Peer);
        let costs = peers.filter_map(|peer| Cost::median(&self.costs(peer, phase)).map(|cost| (peer, cost)));
        let (peer, mut cost) = costs.min_by(|(_, a), (_, b)| a.seconds.total_cmp(&b.seconds))?;
        if variant == Variant::Bucket {
            let download = Cost::median(&self.downloads)?;
            cost.seconds += download.seconds;
            cost.cpu_seconds += download.cpu_seconds;
        }
        Some((peer, cost))
    }

    /// Compares the findings of every round with those of each peer and of the earlier build.
    fn compare_findings(&self, label: &str, variant: Variant, phase: Phase) -> Vec<Row> {
        let mut rows = Vec::new();
        for baseline in self.peers.iter().copied().map(Program::Peer).chain([Program::Earlier(variant)]) {
            let Some(first) = self.runs_of(baseline, Phase::First).next() else { continue };
            let Some(latest) = self.runs_of(baseline, phase).next() else { continue };
            // A peer runs only the added rules, but a hunt also keeps the findings of the others.
            let expected: Findings = &first.findings | &latest.findings;
            let ours = self.runs_of(Program::Dragnet(variant), phase).map(|run| (run.program, &run.findings));
            rows.push(compare_pairs(label, ours, baseline, &expected));
        }
        rows
    }
}

impl Cost {
    fn median(costs: &[Self]) -> Option<Self> {
        let (seconds, cpu): (Vec<f64>, Vec<f64>) = costs.iter().map(|cost| (cost.seconds, cost.cpu_seconds)).unzip();
        (!costs.is_empty()).then(|| Self { seconds: median(&seconds), cpu_seconds: median(&cpu) })
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.3} s, with {:.2} s of CPU time", self.seconds, self.cpu_seconds)
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dragnet(variant) => write!(f, "dragnet ({variant})"),
            Self::Earlier(_) | Self::Command(Side::Earlier(_)) => f.write_str("the earlier build"),
            Self::Command(side) | Self::Peer(side) => write!(f, "{side}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(program: Program, phase: Phase, seconds: f64, rules: &[&str]) -> Run {
        let findings = rules.iter().map(|rule| ((*rule).to_owned(), "file".to_owned())).collect();
        Run { program, phase, cost: Cost { seconds, cpu_seconds: 1.0 }, findings }
    }

    fn results(variant: Variant) -> Results {
        let runs = vec![
            run(Program::Dragnet(variant), Phase::First, 2.0, &["old"]),
            run(Program::Dragnet(variant), Phase::Update, 1.0, &["old", "new"]),
            run(Program::Peer(Side::Yr), Phase::First, 8.0, &["old"]),
            run(Program::Peer(Side::Yr), Phase::Update, 1.5, &["new"]),
            run(Program::Peer(Side::Boreal), Phase::First, 4.0, &["old"]),
            run(Program::Peer(Side::Boreal), Phase::Update, 3.0, &["new"]),
        ];
        let downloads = vec![Cost { seconds: 10.0, cpu_seconds: 2.0 }];
        Results { runs, downloads, peers: vec![Side::Yr, Side::Boreal], failures: Vec::new() }
    }

    fn verdicts(rows: &[Row], unit: &str) -> Vec<(Option<f64>, Option<bool>)> {
        rows.iter().filter(|row| row.unit == unit).map(|row| (row.ratio, row.met)).collect()
    }

    #[test]
    fn each_phase_is_compared_with_its_fastest_peer() {
        let rows = rows("hosts", CorpusKind::PeHosts, &[Variant::Plain], &results(Variant::Plain));
        assert_eq!(rows[0].what, "hosts, plain, first hunt: against boreal");
        assert_eq!(verdicts(&rows, "s"), [(Some(2.0), Some(true)), (Some(1.5), Some(false))]);
        assert_eq!(verdicts(&rows, "pairs"), [(None, Some(true)); 4]);
    }

    #[test]
    fn only_a_beaten_peer_may_skip_rounds() {
        let results = results(Variant::Plain);
        let programs = [Program::Peer(Side::Yr), Program::Peer(Side::Boreal), Program::Dragnet(Variant::Plain)];
        assert_eq!(programs.map(|program| results.is_slower_peer(program, Phase::First)), [true, false, false]);
        assert_eq!(programs.map(|program| results.is_slower_peer(program, Phase::Update)), [false, true, false]);
    }

    #[test]
    fn default_settings_have_their_own_targets() {
        let rows = rows("programs", CorpusKind::ManyPrograms, &[Variant::Defaults], &results(Variant::Defaults));
        let targets: Vec<_> = rows.iter().filter(|row| row.unit == "s").map(|row| row.target.as_deref()).collect();
        assert_eq!(targets, [Some("ratio >= 1.3"), Some("ratio >= 1.2")]);
    }

    #[test]
    fn command_is_compared_with_the_fastest_peer_and_the_earlier_build() {
        let mut results = results(Variant::Defaults);
        results.runs.push(run(Program::Command(Side::DragnetYara(Cache::Empty)), Phase::Update, 0.5, &["new"]));
        results.runs.push(run(Program::Command(Side::Earlier(Cache::Empty)), Phase::Update, 0.75, &["other"]));
        let rows = results.compare_command("programs", CorpusKind::Programs, Phase::Update);
        assert_eq!(rows[0].what, "programs: against yr");
        assert_eq!(verdicts(&rows, "s"), [(Some(3.0), Some(true)), (Some(1.5), None)]);
        assert_eq!(verdicts(&rows, "pairs"), [(None, Some(true)), (None, Some(false))]);
    }

    #[test]
    fn peer_on_a_bucket_includes_the_download() {
        let rows = rows("hosts", CorpusKind::PeHosts, &[Variant::Bucket], &results(Variant::Bucket));
        assert_eq!(verdicts(&rows, "s"), [(Some(7.0), None), (Some(11.5), None)]);
        assert_eq!(verdicts(&rows, "CPU s"), [(Some(3.0), None); 2]);
    }

    #[test]
    fn difference_from_the_earlier_build_in_any_round_fails() {
        let (mut results, earlier) = (results(Variant::Plain), Program::Earlier(Variant::Plain));
        results.runs.push(run(earlier, Phase::Update, 1.0, &["old", "new"]));
        results.check_earlier_findings().unwrap();
        results.runs.push(run(earlier, Phase::Update, 1.0, &["new"]));
        assert_eq!(
            results.check_earlier_findings().unwrap_err().to_string(),
            r#"dragnet (plain) and the earlier build differ in the update: [("old", "file")]"#
        );
    }

    #[test]
    fn update_that_loses_a_finding_in_one_round_differs() {
        let mut results = results(Variant::Plain);
        results.runs.push(run(Program::Dragnet(Variant::Plain), Phase::Update, 1.0, &["new"]));
        let rows = results.compare_findings("hosts", Variant::Plain, Phase::Update);
        assert_eq!(verdicts(&rows, "pairs"), [(None, Some(false)); 2]);
    }
}
