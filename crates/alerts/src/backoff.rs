//! Computes the exponential backoff between attempts to deliver alerts.

use std::time::Duration;

use types::Backoff;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(5 * 60));

/// Returns the retry delay after `failures` consecutive failures.
///
/// The delay doubles with each failure, up to 5 minutes. `random` provides jitter, which shortens the delay by up to
/// 50%. The result is never less than `retry_after`.
pub(crate) fn delay(failures: u32, retry_after: Option<Duration>, random: u64) -> Duration {
    let permille = u32::try_from(500 + random % 501).expect("at most 1000");
    (BACKOFF.after(failures) * permille / 1000).max(retry_after.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_5_minutes_with_jitter() {
        let range = |failures| [0, 500].map(|random| delay(failures, None, random).as_millis());
        assert_eq!([1, 2, 3].map(range), [[125, 250], [250, 500], [500, 1000]]);
        assert_eq!([12, u32::MAX].map(range), [[150_000, 300_000]; 2]);
    }

    #[test]
    fn retry_after_only_lengthens_the_delay() {
        assert_eq!(delay(1, Some(Duration::from_secs(3600)), 0), Duration::from_secs(3600));
        assert_eq!(delay(3, Some(Duration::ZERO), 500), Duration::from_secs(1));
    }
}
