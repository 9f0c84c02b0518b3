//! Parses the `Retry-After` header (RFC 9110, section 10.2.3), and the dates in headers.

use std::time::Duration;

use jiff::fmt::rfc2822::DateTimeParser;
use types::Timestamp;

/// Maximum delay to accept, in case a server sends an unreasonable value.
const MAX_DELAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Returns how long a `Retry-After` value asks to wait, up to 24 hours, or `None` if it is invalid.
///
/// The value is a number of seconds or a date such as `Sun, 06 Nov 1994 08:49:37 GMT`.
pub fn retry_after(value: &str, now: Timestamp) -> Option<Duration> {
    let value = value.trim();
    let delay = if !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_digit()) {
        value.parse().map_or(MAX_DELAY, Duration::from_secs)
    } else {
        Duration::from_millis(http_date(value)?.0.saturating_sub(now.0))
    };
    Some(delay.min(MAX_DELAY))
}

/// Parses the date in a header. A date before 1970 becomes 0.
pub fn http_date(value: &str) -> Option<Timestamp> {
    let at = DateTimeParser::new().parse_timestamp(value).ok()?.as_millisecond();
    Some(Timestamp(u64::try_from(at).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use testkit::Rng;

    use super::*;

    const DATE: &str = "Sun, 06 Nov 1994 08:49:37 GMT";
    /// 37 seconds before [`DATE`].
    const NOW: Timestamp = Timestamp(784_111_740_000);

    #[test]
    fn accepts_seconds_and_dates() {
        let seconds = |value| retry_after(value, NOW).map(|delay| delay.as_secs());
        assert_eq!(seconds(" 120 "), Some(120));
        assert_eq!(seconds(DATE), Some(37));
        assert_eq!(seconds("Sat, 05 Nov 1994 08:49:37 GMT"), Some(0));
        assert_eq!(seconds("99999999999999999999999"), Some(86_400));
        assert_eq!(["", "-1", "+1", "1.5", "soon"].map(seconds), [None; 5]);
    }

    #[test]
    fn damaged_dates_never_exceed_the_limit() {
        let mut rng = Rng::new(1);
        for _ in 0..5000 {
            let mut bytes = DATE.as_bytes().to_vec();
            bytes[rng.index(DATE.len())] = rng.byte();
            bytes.truncate(DATE.len() - rng.index(3));
            assert!(retry_after(&String::from_utf8_lossy(&bytes), NOW).is_none_or(|delay| delay <= MAX_DELAY));
        }
    }
}
