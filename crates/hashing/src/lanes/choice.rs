//! Chooses an implementation of [`Lanes`] by timing those that the CPU supports.

use std::{collections::BTreeMap, hint::black_box, sync::LazyLock, time::Duration};

use super::{LANES, Lanes, compress_each, single_code, vector_codes};
use crate::{BLOCK_BYTES, Block, INITIAL};

/// Lanes are used only if filling all of them takes less time than hashing this many messages one after another. The
/// rest of the gain pays for gathering the messages.
const MAX_BREAK_EVEN: u32 = 5;
/// Number of rounds after which a measurement may end. A round times each [`Run`] once, in about 150 µs.
const MIN_ROUNDS: usize = 8;
/// Number of rounds after which lanes are rejected.
///
/// While another hardware thread uses the core, lanes slow down by half, but one message hardly does. In a virtual
/// machine, that can last for hundreds of milliseconds.
const MAX_ROUNDS: usize = 2048;
/// The message that is timed.
const SAMPLE: &[Block] = &[[0; BLOCK_BYTES]; 32];

/// The fastest implementation for this CPU.
pub(super) static FASTEST: LazyLock<Lanes> = LazyLock::new(|| measure(MIN_ROUNDS).lanes);
/// The fastest implementation, if it gains enough over hashing one message at a time.
pub(super) static WORTHWHILE: LazyLock<Option<Lanes>> = LazyLock::new(|| {
    let Choice { lanes, is_worthwhile } = measure(MAX_ROUNDS);
    is_worthwhile.then_some(lanes)
});

struct Choice {
    lanes: Lanes,
    is_worthwhile: bool,
}

fn measure(max_rounds: usize) -> Choice {
    let one = single_code();
    let codes = vector_codes();
    let verdict = choose_in_rounds(codes.len(), max_rounds, |run| match run {
        Run::One => time(|| one(black_box(&mut { INITIAL }), SAMPLE, SAMPLE)),
        Run::Lanes { code, messages } => {
            time(|| codes[code](black_box(&mut [INITIAL; LANES][..messages]), &[SAMPLE; LANES][..messages]))
        }
    });
    let Some(Verdict { fastest, break_even, is_worthwhile }) = verdict else {
        let lanes = Lanes { all: compress_each, one, break_even: MAX_BREAK_EVEN as usize };
        return Choice { lanes, is_worthwhile: false };
    };
    Choice { lanes: Lanes { all: codes[fastest], one, break_even }, is_worthwhile }
}

/// One way to hash copies of [`SAMPLE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Run {
    /// One message, without lanes.
    One,
    /// Several messages, with the vector code that has this index.
    Lanes { code: usize, messages: usize },
}

/// Picks one of `codes` vector codes by each run's shortest time. Stops early once that code is worthwhile.
fn choose_in_rounds(
    codes: usize,
    max_rounds: usize,
    mut time_of: impl FnMut(Run) -> Duration,
) -> Option<Verdict<usize>> {
    let candidates: Vec<_> = (0..codes).collect();
    let mut times = BTreeMap::from([(Run::One, Duration::MAX)]);
    for &code in &candidates {
        for messages in (1..MAX_BREAK_EVEN as usize).chain([LANES]) {
            times.insert(Run::Lanes { code, messages }, Duration::MAX);
        }
    }
    let mut rounds = 0;
    loop {
        for (run, shortest) in &mut times {
            *shortest = time_of(*run).min(*shortest);
        }
        rounds += 1;
        let verdict = choose(&candidates, times[&Run::One], |code, messages| times[&Run::Lanes { code, messages }])?;
        if rounds >= max_rounds || (rounds >= MIN_ROUNDS && verdict.is_worthwhile) {
            return Some(verdict);
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Verdict<C> {
    fastest: C,
    break_even: usize,
    is_worthwhile: bool,
}

/// Picks the candidate that is fastest with all lanes busy. `time_of` returns its time for a number of messages.
fn choose<C: Copy>(
    candidates: &[C],
    time_of_one: Duration,
    time_of: impl Fn(C, usize) -> Duration,
) -> Option<Verdict<C>> {
    let timed = candidates.iter().map(|&candidate| (candidate, time_of(candidate, LANES)));
    let (fastest, time_of_all) = timed.min_by_key(|&(_, time)| time)?;
    // Fewer messages take less time, by an amount that depends on the implementation.
    let is_faster = |&messages: &u32| time_of(fastest, messages as usize) < time_of_one * messages;
    let break_even = (1..MAX_BREAK_EVEN).find(is_faster).unwrap_or(MAX_BREAK_EVEN);
    let is_worthwhile = time_of_all < time_of_one * MAX_BREAK_EVEN;
    Some(Verdict { fastest, break_even: break_even as usize, is_worthwhile })
}

#[expect(clippy::disallowed_types, reason = "it measures the CPU, which a paused clock cannot")]
fn time(run: impl FnOnce()) -> Duration {
    let start = std::time::Instant::now();
    run();
    start.elapsed()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An implementation's cost, in percent of the time for one message alone.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    struct Cost {
        fixed: u64,
        per_message: u64,
    }

    fn verdict(candidates: &[Cost]) -> Option<Verdict<Cost>> {
        let time_of = |cost: Cost, messages| Duration::from_nanos(cost.fixed + cost.per_message * messages as u64);
        choose(candidates, Duration::from_nanos(100), time_of)
    }

    #[test]
    fn candidate_that_is_fastest_with_all_lanes_busy_wins() {
        let flat = Cost { fixed: 350, per_message: 0 };
        let growing = Cost { fixed: 100, per_message: 40 };
        for candidates in [[flat, growing], [growing, flat]] {
            assert_eq!(verdict(&candidates), Some(Verdict { fastest: flat, break_even: 4, is_worthwhile: true }));
        }
    }

    #[test]
    fn break_even_counts_only_the_cost_of_busy_lanes() {
        let fastest = Cost { fixed: 200, per_message: 30 };
        assert_eq!(verdict(&[fastest]), Some(Verdict { fastest, break_even: 3, is_worthwhile: true }));
    }

    #[test]
    fn small_gain_with_all_lanes_busy_is_not_worthwhile() {
        let fastest = Cost { fixed: 20, per_message: 60 };
        assert_eq!(verdict(&[fastest]), Some(Verdict { fastest, break_even: 1, is_worthwhile: false }));
    }

    #[test]
    fn slow_lanes_keep_a_break_even_that_forced_use_can_reach() {
        let fastest = Cost { fixed: 900, per_message: 0 };
        assert_eq!(verdict(&[fastest]), Some(Verdict { fastest, break_even: 5, is_worthwhile: false }));
    }

    /// Measures one code whose 8 lanes take 4.4 times as long as one message, or 6.6 times during the first
    /// `busy_rounds`. Returns the verdict and the number of rounds.
    fn measure_with_busy_core(busy_rounds: usize) -> (Verdict<usize>, usize) {
        let mut rounds = 0;
        let verdict = choose_in_rounds(1, MAX_ROUNDS, |run| match run {
            Run::One => {
                rounds += 1;
                Duration::from_nanos(100)
            }
            Run::Lanes { messages, .. } => {
                let idle = Duration::from_nanos(280 + 20 * messages as u64);
                if rounds <= busy_rounds { idle * 3 / 2 } else { idle }
            }
        });
        (verdict.unwrap(), rounds)
    }

    #[test]
    fn measurement_outlasts_a_busy_core() {
        for (busy_rounds, rounds) in [(0, 8), (1000, 1001)] {
            let verdict = Verdict { fastest: 0, break_even: 4, is_worthwhile: true };
            assert_eq!(measure_with_busy_core(busy_rounds), (verdict, rounds));
        }
    }

    #[test]
    fn measurement_ends_if_lanes_stay_slow() {
        let verdict = Verdict { fastest: 0, break_even: 5, is_worthwhile: false };
        assert_eq!(measure_with_busy_core(usize::MAX), (verdict, 2048));
    }

    #[test]
    fn cpu_without_vector_code_has_no_verdict() {
        assert_eq!(verdict(&[]), None);
    }
}
