//! Sets how much work a randomized test does, and which seed it starts from.

use std::env;

const BUDGET_VARIABLE: &str = "DRAGNET_TEST_BUDGET";
const SEED_VARIABLE: &str = "DRAGNET_SIM_SEED";

/// Returns `small`, or `full` if `DRAGNET_TEST_BUDGET` is `full`. The values are usually numbers of cases or seeds.
///
/// `cargo xtask verify simulations` runs the tests of each module that calls `testkit::budget` with the full budget.
/// Call it by that path, and in the module of the tests that use the value.
///
/// # Panics
/// If the variable has another value than `small` or `full`.
pub fn budget<T>(small: T, full: T) -> T {
    if is_full(env::var(BUDGET_VARIABLE).ok().as_deref()) { full } else { small }
}

fn is_full(setting: Option<&str>) -> bool {
    match setting {
        None | Some("small") => false,
        Some("full") => true,
        Some(other) => panic!("{BUDGET_VARIABLE} must be `small` or `full`, not {other:?}"),
    }
}

/// Returns `DRAGNET_SIM_SEED`, which `cargo xtask` derives from the commit. Default: 1.
///
/// # Panics
/// If the variable is not a number.
pub fn seed() -> u64 {
    let Ok(value) = env::var(SEED_VARIABLE) else { return 1 };
    value.parse().unwrap_or_else(|_| panic!("{SEED_VARIABLE} must be a number, not {value:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_is_small_unless_the_full_one_is_requested() {
        assert_eq!([None, Some("small"), Some("full")].map(is_full), [false, false, true]);
    }

    #[test]
    #[should_panic(expected = "must be `small` or `full`, not \"ful\"")]
    fn misspelled_budget_is_rejected() {
        is_full(Some("ful"));
    }
}
