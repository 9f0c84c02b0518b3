//! Chooses the seeds of the open-ended simulations, and reports how to repeat a failure.
//!
//! `DRAGNET_SIM_SEED` is the first seed, and `DRAGNET_SIM_SEEDS` is the number of seeds. Tests that expect certain
//! events use fixed seeds, and ignore both.

use std::{env, ops::Range, thread};

/// Number of tests that [`split_by_seed`] defines.
const PARTS: u64 = 4;

/// Defines a module of tests that share the seeds of one simulation, so that they can run on several cores. Each test
/// calls `$run` with its number, which starts at 1.
macro_rules! split_by_seed {
    ($name:ident, $run:ident) => {
        mod $name {
            #[test]
            fn part_1() {
                super::$run(1);
            }

            #[test]
            fn part_2() {
                super::$run(2);
            }

            #[test]
            fn part_3() {
                super::$run(3);
            }

            #[test]
            fn part_4() {
                super::$run(4);
            }
        }
    };
}
pub(super) use split_by_seed;

/// Runs one part of `count` seeds. `DRAGNET_SIM_SEEDS`, divided by `divisor` and rounded up, overrides that number.
pub(super) fn run_part(part: u64, count: u64, divisor: u64, simulate: fn(u64) -> u64) {
    let count = env_number("DRAGNET_SIM_SEEDS").map_or(count, |seeds| seeds.div_ceil(divisor));
    for seed in seeds_of_part(testkit::seed(), count, part) {
        let _repeat = Repeat::Seed(seed);
        simulate(seed);
    }
}

fn seeds_of_part(first: u64, count: u64, part: u64) -> Range<u64> {
    let end_of = |part: u64| first + (count * part).div_ceil(PARTS);
    end_of(part - 1)..end_of(part)
}

fn env_number(name: &str) -> Option<u64> {
    let value = env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {value:?}")))
}

/// A guard that prints the command that repeats a failure, if it is dropped during a panic.
pub(super) enum Repeat {
    /// One seed of an open-ended simulation.
    Seed(u64),
    /// The current test, which has fixed seeds.
    Test,
}

impl Drop for Repeat {
    fn drop(&mut self) {
        if !thread::panicking() {
            return;
        }
        match self {
            Self::Seed(seed) => eprintln!("to reproduce: cargo xtask sim --seed {seed}"),
            Self::Test => {
                // A test's thread is named after it, unless the harness uses only the main thread.
                let thread = thread::current();
                let test = thread.name().filter(|name| *name != "main").unwrap_or("sim::");
                eprintln!("to reproduce: cargo xtask test orchestrator {test}");
            }
        }
    }
}

#[test]
fn every_seed_belongs_to_exactly_one_part() {
    let first = u64::from(u32::MAX);
    for count in 0..10 {
        let seeds: Vec<_> = (1..=PARTS).flat_map(|part| seeds_of_part(first, count, part)).collect();
        assert_eq!(seeds, (first..first + count).collect::<Vec<_>>());
    }
}
