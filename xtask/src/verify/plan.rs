//! Chooses the optional steps that run before a deadline. Does no I/O.

use std::time::Duration;

use super::cost::Machine;
use crate::seed::Seed;
use crate::steps::Step;

/// Puts the system tests first, because they cover the most code, and then the steps that test one of the `changed`
/// paths. The seed decides the rest of the order.
pub(super) fn order(steps: &mut [Step], changed: &[String], seed: Seed) {
    let is_touched = |step| changed.iter().any(|path| subjects(step).iter().any(|prefix| path.starts_with(prefix)));
    steps.sort_by_cached_key(|step| (*step != Step::System, !is_touched(*step), seed.rank(&step.to_string())));
}

/// Returns the first of the `pending` steps that can end in the time that is `left`.
///
/// The fault tests and simulations could use any amount of time. If all other steps fit, those therefore go first.
pub(super) fn next(pending: &[Step], left: Duration, machine: &Machine) -> Option<Step> {
    let fits = |steps: &[Step]| machine.estimate(steps) <= left;
    let is_long = |step: &Step| matches!(step, Step::Faults | Step::Simulations);
    let others: Vec<Step> = pending.iter().copied().filter(|step| !is_long(step)).collect();
    let first_of_all = others.first().filter(|_| fits(&others));
    first_of_all.or_else(|| pending.iter().find(|step| fits(&[**step]))).copied()
}

/// Returns the prefixes of the paths for which an optional step is the main test.
fn subjects(step: Step) -> &'static [&'static str] {
    match step {
        Step::Bench => &["bench/"],
        Step::Upgrade => &["xtask/releases.txt", "orchestrator/src/raft/", "crates/scheduling/", "crates/protocol/"],
        Step::Spark => &["examples/spark/", "crates/dataset/"],
        Step::Browser => &["web/"],
        Step::Schemathesis => &["web/src/", "web/openapi.json", "web/tests/"],
        Step::Kubernetes => &["operator/", "charts/", "crds/", "e2e/", "crates/testcluster/"],
        Step::Faults => &["operator/", "e2e/", "orchestrator/src/raft/", "orchestrator/src/leader/"],
        Step::Simulations => {
            &["crates/scheduling/", "crates/site/", "orchestrator/src/leader/", "orchestrator/src/raft/"]
        }
        Step::Fuzz => &[
            "fuzz/",
            "crates/archive/",
            "crates/corpus/",
            "crates/engine/src/host_path/",
            "crates/resp/",
            "crates/rules/",
            "crates/sandboxed/src/bundle/",
            "crates/sniff/",
        ],
        _others => &[],
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use clap::ValueEnum;

    use super::*;
    use crate::steps::Prerequisite;

    const WARM: Machine = Machine { slowness: 1.0, missing: Vec::new() };

    fn optional() -> Vec<Step> {
        Step::value_variants().iter().copied().filter(|step| !step.is_required()).collect()
    }

    fn ordered(changed: &[&str], seed: u64) -> Vec<Step> {
        let mut steps = optional();
        order(&mut steps, &changed.iter().map(|path| (*path).to_owned()).collect::<Vec<_>>(), Seed(seed));
        steps
    }

    #[test]
    fn system_tests_and_touched_steps_go_first() {
        for seed in 0..50 {
            assert_eq!(
                ordered(&["README.md", "examples/spark/dragnet_spark.py"], seed)[..2],
                [Step::System, Step::Spark]
            );
        }
    }

    #[test]
    fn every_other_step_goes_second_for_some_commit() {
        let second: BTreeSet<String> = (0..200).map(|seed| ordered(&[], seed)[1].to_string()).collect();
        assert_eq!(second.len(), optional().len() - 1);
        assert_eq!(ordered(&[], 3), ordered(&[], 3));
    }

    #[test]
    fn step_that_does_not_fit_leaves_its_time_to_a_shorter_one() {
        let left = WARM.estimate(&[Step::Upgrade]);
        assert_eq!(next(&[Step::Kubernetes, Step::Upgrade], left, &WARM), Some(Step::Upgrade));
        assert_eq!(next(&[Step::Kubernetes, Step::Upgrade], left - Duration::from_secs(1), &WARM), None);
    }

    #[test]
    fn slow_machine_or_missing_prerequisite_keeps_a_step_from_starting() {
        let left = WARM.estimate(&[Step::Upgrade]);
        assert_eq!(next(&[Step::Upgrade], left, &Machine { slowness: 1.5, ..WARM }), None);
        assert_eq!(next(&[Step::Upgrade], left, &Machine { missing: vec![Prerequisite::Release], ..WARM }), None);
        let without_tools = Machine { missing: vec![Prerequisite::Tools], ..WARM };
        assert_eq!(next(&[Step::Upgrade], left, &without_tools), Some(Step::Upgrade));
    }

    #[test]
    fn faults_go_first_only_if_the_other_steps_cannot_all_run() {
        let pending = [Step::Faults, Step::Kubernetes, Step::Browser];
        let left = WARM.estimate(&pending[1..]);
        assert_eq!(next(&pending, left, &WARM), Some(Step::Kubernetes));
        assert_eq!(next(&pending, left - Duration::from_secs(1), &WARM), Some(Step::Faults));
        assert_eq!(next(&pending[..1], left, &WARM), Some(Step::Faults));
    }

    #[test]
    fn every_optional_step_has_subjects_that_exist() {
        for step in optional() {
            assert_eq!(subjects(step).is_empty(), step == Step::System, "{step}");
            for prefix in subjects(step) {
                assert!(Path::new("..").join(prefix).exists(), "{prefix}");
            }
        }
    }
}
