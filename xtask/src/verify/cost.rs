//! Estimates how long optional steps take on this machine.
//!
//! The figures are seconds on the reference machine, which has 2 cores of a 2 GHz Xeon. `target/verify.json` has the
//! durations to update them from.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::thread;
use std::time::{Duration, Instant};

use crate::steps::{Prerequisite, Step};

/// The duration of [`workload`] on the reference machine.
const REFERENCE: Duration = Duration::from_millis(400);

/// Allows for noise and a retry.
const MARGIN: f64 = 1.2;

/// Seconds of computing, which depend on the machine's speed, and seconds of waiting, which do not.
struct Cost {
    busy: f64,
    waiting: f64,
}

fn cost_of_step(step: Step) -> Cost {
    let (busy, waiting) = match step {
        Step::Bench => (120.0, 0.0),
        Step::Upgrade => (20.0, 20.0),
        Step::System => (950.0, 110.0),
        Step::Spark => (120.0, 0.0),
        Step::Browser => (1100.0, 100.0),
        Step::Schemathesis => (100.0, 0.0),
        Step::Kubernetes => (1100.0, 330.0),
        // A cluster and the shortest timeout. The tests' runner starts only those that fit.
        Step::Faults => (180.0, 300.0),
        Step::Simulations => (2100.0, 0.0),
        // Includes compiling Dragnet's own crates.
        Step::Fuzz => (240.0, 130.0),
        _required => (0.0, 0.0),
    };
    Cost { busy, waiting }
}

fn cost_of_prerequisite(prerequisite: Prerequisite) -> Cost {
    let (busy, waiting) = match prerequisite {
        Prerequisite::Tools => (420.0, 60.0),
        Prerequisite::Release => (1100.0, 0.0),
        Prerequisite::Fuzzer => (480.0, 0.0),
    };
    Cost { busy, waiting }
}

/// The properties of a machine that estimates depend on.
pub(super) struct Machine {
    /// How many times as long as the reference machine it takes to compute.
    pub(super) slowness: f64,
    pub(super) missing: Vec<Prerequisite>,
}

impl Machine {
    /// Times a workload on 2 threads. Further cores are ignored, because few steps could use them.
    pub(super) fn measure() -> Self {
        let mut durations = [(); 5].map(|()| {
            let started = Instant::now();
            thread::scope(|scope| _ = [scope.spawn(workload), scope.spawn(workload)]);
            started.elapsed()
        });
        durations.sort();
        let missing = Prerequisite::ALL.into_iter().filter(|prerequisite| !prerequisite.is_met()).collect();
        Self { slowness: durations[2].div_duration_f64(REFERENCE), missing }
    }

    /// Returns how long the steps take together, including what they must install or build first.
    pub(super) fn estimate(&self, steps: &[Step]) -> Duration {
        let needed = self.missing.iter().filter(|missing| steps.iter().any(|step| step.needs().contains(missing)));
        let costs = steps.iter().copied().map(cost_of_step).chain(needed.copied().map(cost_of_prerequisite));
        Duration::from_secs_f64(MARGIN * costs.map(|cost| cost.busy * self.slowness + cost.waiting).sum::<f64>())
    }
}

/// Allocates, compares and follows pointers in unoptimized code, as the tests do.
fn workload() {
    let keys = (0..100_000_u64).map(|number| number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_string());
    let mut map = BTreeMap::new();
    for key in keys {
        map.insert(key, ());
    }
    black_box(map);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_share_the_cost_of_a_prerequisite() {
        let extra = |steps: &[Step]| {
            let [cold, warm] =
                [vec![Prerequisite::Tools], Vec::new()].map(|missing| Machine { slowness: 1.0, missing });
            (cold.estimate(steps) - warm.estimate(steps)).as_secs_f64().round()
        };
        assert!(extra(&[Step::Spark]) > 0.0);
        assert_eq!(extra(&[Step::Spark, Step::Browser]), extra(&[Step::Spark]));
    }
}
