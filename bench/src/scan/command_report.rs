//! Compares the times and findings of whole commands with those of the peers, and holds the targets.

use std::fmt;

use anyhow::Result;

use super::command_inputs::InputKind;
use super::whole_command::{Cache, Findings, Rounds, Side};
use crate::report::{Better, Row, median};

/// Maximum factor by which `dragnet scan` may be slower than `dragnet yara`.
const MAX_SCAN_SLOWDOWN: f64 = 1.2;
/// The share by which a command may be slower than in an earlier build.
const NOISE: f64 = 0.1;
/// Maximum number of differing findings that are printed for each program and input.
const MAX_DIFFERENCES_SHOWN: usize = 10;

/// Returns the report rows for one input. `results` has one entry for each of `sides`.
///
/// A peer that failed gets a skipped row with its error. A failure of Dragnet is returned as an error.
pub(super) fn rows(label: &str, kind: InputKind, sides: &[Side], results: Vec<Result<Rounds>>) -> Result<Vec<Row>> {
    let (mut finished, mut skipped) = (Vec::new(), Vec::new());
    for (side, result) in sides.iter().zip(results) {
        match result {
            Ok(rounds) => finished.push(rounds),
            Err(error) if side.is_peer() => skipped.push(Row::skipped(&format!("{label}: skipped {side}: {error:#}"))),
            Err(error) => return Err(error),
        }
    }
    Ok([compare(label, kind, &finished), skipped].concat())
}

/// Compares the commands that finished.
///
/// The timing rows compare `dragnet yara` with the fastest peer, and `dragnet scan` with `dragnet yara`. The other rows
/// compare Dragnet's findings with each peer's findings.
fn compare(label: &str, kind: InputKind, results: &[Rounds]) -> Vec<Row> {
    let (peers, ours): (Vec<_>, Vec<_>) = results.iter().partition(|it| it.side.is_peer());
    let seconds = |side: Side| median(&results.iter().find(|it| it.side == side).expect("the side has run").seconds);
    let row = |side: Side, baseline: Side, name: &dyn fmt::Display| {
        let label = format!("{label}: {side} against {name}");
        Row::against_peer(&label, "s", seconds(side), seconds(baseline), Better::Lower)
    };

    let mut rows = Vec::new();
    for cache in [Cache::Empty, Cache::Warm] {
        let side = if kind.uses_yara_x() { Side::DragnetScan(cache) } else { Side::DragnetYara(cache) };
        let baselines = peers.iter().map(|peer| peer.side).filter(|peer| is_baseline(*peer, cache));
        rows.push(match baselines.min_by(|a, b| seconds(*a).total_cmp(&seconds(*b))) {
            Some(fastest) => {
                target(kind, cache).into_iter().fold(row(side, fastest, &fastest), Row::with_ratio_at_least)
            }
            None => Row::standalone(&format!("{label}: {side} without a peer"), "s", seconds(side)),
        });
        if peers.iter().any(|peer| peer.side == Side::Earlier(cache)) {
            rows.push(row(side, Side::Earlier(cache), &"the earlier build").with_ratio_at_least(1.0 - NOISE));
        }
    }
    for cache in [Cache::Empty, Cache::Warm].into_iter().filter(|_| !kind.uses_yara_x()) {
        let row = row(Side::DragnetScan(cache), Side::DragnetYara(cache), &"dragnet yara");
        rows.push(row.with_ratio_at_least(1.0 / MAX_SCAN_SLOWDOWN));
    }
    rows.extend(peers.iter().map(|peer| compare_findings(label, &ours, peer)));
    rows
}

/// Returns whether Dragnet's time with `cache` is compared with the time of `side`.
fn is_baseline(side: Side, cache: Cache) -> bool {
    match side {
        Side::DragnetYara(_) | Side::DragnetScan(_) | Side::Earlier(_) => false,
        Side::Yara | Side::Yr => cache == Cache::Empty,
        Side::YaraCompiled | Side::YrCompiled | Side::BorealCompiled => cache == Cache::Warm,
        // Saving compiled rules is an optional feature of boreal, so its run from source counts for both caches.
        Side::Boreal => true,
    }
}

/// Returns the target speedup of Dragnet over the fastest peer, if there is one.
fn target(kind: InputKind, cache: Cache) -> Option<f64> {
    let (empty, warm) = match kind {
        InputKind::SmallFile => (1.2, 1.0),
        InputKind::SmallFolder => (1.0, 1.0),
        InputKind::OneRule | InputKind::OneRuleLinux | InputKind::OneRegex | InputKind::OneRegexLinux => (1.1, 1.1),
        InputKind::Programs => (3.0, 1.0),
        InputKind::Libraries => (4.0, 1.0),
        InputKind::Linux => (5.0, 8.0),
        InputKind::Pe => (3.0, 5.0),
        InputKind::Capability => (2.0, 2.0),
        InputKind::Frequent => (1.5, 2.0),
        InputKind::MostMatch => (4.0, 5.0),
        InputKind::YaraX | InputKind::YaraXFrequent => (1.5, 1.5),
        InputKind::OneRuleSmallFile | InputKind::YaraXLoop => return None,
    };
    Some(if cache == Cache::Empty { empty } else { warm })
}

/// Checks that Dragnet reported the same (rule, file) pairs as `peer` in every round. Prints the first differences.
pub(super) fn compare_findings(label: &str, ours: &[&Rounds], peer: &Rounds) -> Row {
    let all = ours.iter().flat_map(|rounds| rounds.findings.iter().map(|found| (rounds.side, found)));
    compare_pairs(label, all, peer.side, &peer.findings[0])
}

/// Like [`compare_findings`], for findings that are paired with the names of their programs.
pub(super) fn compare_pairs<'f, N: fmt::Display + Copy>(
    label: &str,
    mut all: impl Iterator<Item = (N, &'f Findings)>,
    peer: N,
    expected: &'f Findings,
) -> Row {
    let different = all.find(|(_, found)| *found != expected);
    if let Some((side, found)) = different {
        for pair @ (rule, file) in found.symmetric_difference(expected).take(MAX_DIFFERENCES_SHOWN) {
            let (with, without) = if found.contains(pair) { (side, peer) } else { (peer, side) };
            println!("  {rule} matches {file} with {with}, but not with {without}");
        }
    }
    let found = different.map_or(expected, |(_, found)| found);
    let label = format!("{label}: findings against {peer}");
    let row = Row::expect_equal(&label, "pairs", found.len() as u64, expected.len() as u64);
    Row { met: Some(different.is_none()), ..row }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    /// Returns the rows for Linux files. Each peer has a time and a matching rule. The sides in `failed` have an error.
    fn report(peers: &[(Side, f64, &str)], failed: &[Side]) -> Result<Vec<Row>> {
        let ours = [
            (Side::DragnetYara(Cache::Empty), 2.0, "one"),
            (Side::DragnetYara(Cache::Warm), 1.0, "one"),
            (Side::DragnetScan(Cache::Empty), 4.0, "one"),
            (Side::DragnetScan(Cache::Warm), 1.0, "one"),
        ];
        let (mut sides, mut results) = (Vec::new(), Vec::new());
        for &(side, seconds, rule) in ours.iter().chain(peers) {
            let findings = vec![Findings::from([(rule.to_owned(), "file".to_owned())])];
            let rounds = Rounds { side, seconds: vec![seconds], cpu: Default::default(), findings };
            sides.push(side);
            results.push(if failed.contains(&side) { Err(anyhow!("error: 46")) } else { Ok(rounds) });
        }
        rows("Linux", InputKind::Linux, &sides, results)
    }

    #[test]
    fn compares_with_the_fastest_peer_of_each_kind_and_checks_each_pair() {
        let peers = [(Side::Yara, 12.0, "one"), (Side::YaraCompiled, 6.0, "one"), (Side::Yr, 10.0, "another")];
        let rows = report(&peers, &[]).unwrap();
        assert_eq!(rows[0].what, "Linux: dragnet yara (empty cache) against yr");
        assert_eq!(rows[1].what, "Linux: dragnet yara (warm cache) against yara (precompiled)");
        let verdicts: Vec<_> = rows.iter().map(|row| (row.ratio, row.met.unwrap())).collect();
        let speed = [(Some(5.0), true), (Some(6.0), false), (Some(0.5), false), (Some(1.0), true)];
        assert_eq!(verdicts, [&speed[..], &[(None, true), (None, true), (None, false)]].concat());
    }

    #[test]
    fn boreal_is_a_peer_for_both_caches() {
        let peers = [(Side::Yara, 12.0, "one"), (Side::YaraCompiled, 6.0, "one"), (Side::Boreal, 4.0, "one")];
        let rows = report(&peers, &[]).unwrap();
        assert_eq!((rows[0].ratio, rows[1].ratio), (Some(2.0), Some(4.0)));
    }

    #[test]
    fn precompiled_boreal_is_a_peer_for_the_warm_cache_unless_it_fails() {
        let peers = [(Side::Boreal, 4.0, "one"), (Side::BorealCompiled, 3.0, "another")];
        let rows = report(&peers, &[]).unwrap();
        assert_eq!((rows[0].ratio, rows[1].ratio), (Some(2.0), Some(3.0)));
        assert_eq!(rows.last().unwrap().met, Some(false));

        let rows = report(&peers, &[Side::BorealCompiled]).unwrap();
        assert_eq!(rows[1].what, "Linux: dragnet yara (warm cache) against boreal");
        assert_eq!(rows.last(), Some(&Row::skipped("Linux: skipped boreal (precompiled): error: 46")));
    }

    #[test]
    fn failed_peer_is_skipped_but_dragnet_must_succeed() {
        let rows = report(&[(Side::Yara, 12.0, "one")], &[Side::Yara]).unwrap();
        assert_eq!(rows[0].what, "Linux: dragnet yara (empty cache) without a peer");
        assert_eq!(rows.last(), Some(&Row::skipped("Linux: skipped yara: error: 46")));
        assert!(report(&[], &[Side::DragnetScan(Cache::Warm)]).is_err());
    }
}
