//! Chooses an implementation of [`Lanes`] by timing those that the CPU supports.

use std::{hint::black_box, sync::LazyLock, time::Duration};

use super::{CompressAll, LANES, Lanes, compress_each, single_code, vector_codes};
use crate::{BLOCK_BYTES, Block, INITIAL};

/// Lanes are used only if filling all of them takes less time than hashing this many messages one after another. The
/// rest of the gain pays for gathering the messages.
const MAX_BREAK_EVEN: u32 = 5;
/// The message that is timed.
const SAMPLE: &[Block] = &[[0; BLOCK_BYTES]; 32];

pub(super) static CHOICE: LazyLock<Choice> = LazyLock::new(measure);

/// The fastest implementation for this CPU.
pub(super) struct Choice {
    pub(super) lanes: Lanes,
    /// Whether it gains enough over hashing one message at a time.
    pub(super) is_worthwhile: bool,
}

fn measure() -> Choice {
    let one = single_code();
    let time_of_one = shortest_time(&|| one(black_box(&mut { INITIAL }), SAMPLE, SAMPLE));
    let time_of = |all: CompressAll, messages: usize| {
        shortest_time(&|| all(black_box(&mut [INITIAL; LANES][..messages]), &[SAMPLE; LANES][..messages]))
    };
    let Some(verdict) = choose(&vector_codes(), time_of_one, time_of) else {
        let lanes = Lanes { all: compress_each, one, break_even: MAX_BREAK_EVEN as usize };
        return Choice { lanes, is_worthwhile: false };
    };
    let Verdict { fastest, break_even, is_worthwhile } = verdict;
    Choice { lanes: Lanes { all: fastest, one, break_even }, is_worthwhile }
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

/// Returns the time of the shortest of several runs: one without an interruption, and with the vector units powered up.
#[expect(clippy::disallowed_types, reason = "it measures the CPU, which a paused clock cannot")]
fn shortest_time(run: &dyn Fn()) -> Duration {
    let timed = |_| {
        let start = std::time::Instant::now();
        run();
        start.elapsed()
    };
    (0..16).map(timed).min().expect("there are runs")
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

    #[test]
    fn cpu_without_vector_code_has_no_verdict() {
        assert_eq!(verdict(&[]), None);
    }
}
