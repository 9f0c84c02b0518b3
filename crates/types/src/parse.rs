//! Parses durations, sizes and addresses, so that every program accepts the same syntax.
//!
//! The functions can be used directly as clap value parsers. Errors do not repeat the input, because clap already
//! prints it.

use std::time::Duration;

/// Duration units, in milliseconds.
const DURATION_UNITS: &[(&str, u64)] =
    &[("ms", 1), ("s", 1_000), ("m", 60_000), ("min", 60_000), ("h", 3_600_000), ("d", 86_400_000)];

/// Size units, in bytes.
const SIZE_UNITS: &[(&str, u64)] = &[
    ("", 1),
    ("B", 1),
    ("K", 1 << 10),
    ("M", 1 << 20),
    ("G", 1 << 30),
    ("T", 1 << 40),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
    ("KB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
];

/// The reason why a value was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("expected a duration with a unit, such as 500ms, 5s, 2m, 1h30m or 30d")]
    Duration,
    #[error("expected a size such as 4096, 512MiB or 1GB")]
    Size,
    #[error("expected HOST:PORT, such as 127.0.0.1:7601")]
    Address,
    #[error("must be greater than 0")]
    Zero,
}

/// Parses a duration such as `500ms`, `5s`, `1.5h`, `1h30m` or `30d`.
///
/// Units are required and case-insensitive. Numbers may have up to 3 decimal places. Each term is rounded down to
/// whole milliseconds.
pub fn duration(text: &str) -> Result<Duration, Error> {
    let mut rest = text.trim();
    let mut total = Duration::ZERO;
    loop {
        let (millis, tail) = quantity(rest, DURATION_UNITS).ok_or(Error::Duration)?;
        total = from_millis(millis).and_then(|term| total.checked_add(term)).ok_or(Error::Duration)?;
        if tail.is_empty() {
            return Ok(total);
        }
        rest = tail;
    }
}

/// Parses a nonzero [`duration`]. The number of milliseconds must fit in a `u64`, so that the duration can be added to
/// an instant.
pub fn positive_duration(text: &str) -> Result<Duration, Error> {
    duration(text).and_then(check_positive)
}

/// Parses a [`duration`]. An integer without a unit is read as seconds.
pub fn duration_or_secs(text: &str) -> Result<Duration, Error> {
    text.parse().map(Duration::from_secs).or_else(|_| duration(text))
}

/// Parses a [`positive_duration`]. A positive integer without a unit is read as seconds.
pub fn positive_duration_or_secs(text: &str) -> Result<Duration, Error> {
    duration_or_secs(text).and_then(check_positive)
}

/// Parses a [`duration`]. An integer without a unit is read as milliseconds.
pub fn duration_or_millis(text: &str) -> Result<Duration, Error> {
    text.parse().map(Duration::from_millis).or_else(|_| duration(text))
}

/// Parses a size in bytes, such as `4096`, `64KiB`, `1.5GiB` or `10MB`.
///
/// Units are case-insensitive. `KB` to `TB` are powers of 1000; `K` to `T` and `KiB` to `TiB` are powers of 1024.
pub fn size(text: &str) -> Result<u64, Error> {
    match quantity(text.trim(), SIZE_UNITS) {
        Some((bytes, "")) => u64::try_from(bytes).map_err(|_| Error::Size),
        Some(_) | None => Err(Error::Size),
    }
}

/// Parses a [`size`] that is not zero.
pub fn positive_size(text: &str) -> Result<u64, Error> {
    match size(text)? {
        0 => Err(Error::Zero),
        bytes => Ok(bytes),
    }
}

/// Parses `HOST:PORT` and returns it without surrounding whitespace. Rejects URLs. Does not resolve the host.
pub fn address(text: &str) -> Result<String, Error> {
    let (host, port) = split_address(text.trim()).ok_or(Error::Address)?;
    if host.contains(['/', '@', '?', '#', ' ']) {
        return Err(Error::Address);
    }
    Ok(format!("{host}:{port}"))
}

/// Splits `HOST:PORT` at the last colon. Returns `None` if the host is empty or the port is not in `1..=65535`.
///
/// An IPv6 host keeps its brackets.
pub fn split_address(text: &str) -> Option<(&str, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    let port: u16 = port.parse().ok()?;
    (!host.is_empty() && port > 0).then_some((host, port))
}

fn check_positive(duration: Duration) -> Result<Duration, Error> {
    match u64::try_from(duration.as_millis()) {
        Ok(0) => Err(Error::Zero),
        Ok(_) => Ok(duration),
        Err(_) => Err(Error::Duration),
    }
}

fn from_millis(millis: u128) -> Option<Duration> {
    let (seconds, millis) = (u64::try_from(millis / 1000).ok()?, u64::try_from(millis % 1000).ok()?);
    Duration::from_secs(seconds).checked_add(Duration::from_millis(millis))
}

/// Parses a leading number and its unit. Returns the value in base units and the remaining text.
///
/// Allows at most 3 decimal places, so that integer arithmetic suffices.
fn quantity<'a>(text: &'a str, units: &[(&str, u64)]) -> Option<(u128, &'a str)> {
    let (number, rest) = split_while(text, |c| c.is_ascii_digit() || c == '.');
    let (unit, rest) = split_while(rest.trim_start(), |c| c.is_ascii_alphabetic());
    let &(_, factor) = units.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit))?;
    let (integer, fraction) = number.split_once('.').unwrap_or((number, ""));
    if fraction.len() > 3 {
        return None;
    }
    let integer: u64 = integer.parse().ok()?;
    let thousandths: u64 = format!("{fraction:0<3}").parse().ok()?;
    let factor = u128::from(factor);
    Some((u128::from(integer) * factor + u128::from(thousandths) * factor / 1000, rest))
}

fn split_while(text: &str, matches: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !matches(c)).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_durations() {
        for (text, millis) in [
            ("500ms", 500),
            ("0s", 0),
            ("2m", 120_000),
            (" 2 MIN ", 120_000),
            ("1.5h", 5_400_000),
            ("1h30m", 5_400_000),
            ("1m1s1ms", 61_001),
            ("30d", 30 * 86_400_000),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)), "{text:?}");
        }
    }

    #[test]
    fn rejects_malformed_durations() {
        for text in ["", "5", "s", "-1s", ".5s", "1.2345s", "1.2.3s", "1h30", "5m 3s", "5w", "5é"] {
            assert_eq!(duration(text), Err(Error::Duration), "{text:?}");
        }
    }

    #[test]
    fn rejects_durations_that_overflow() {
        assert_eq!(duration("18446744073709551615s"), Ok(Duration::from_secs(u64::MAX)));
        for text in ["99999999999999999999s", "18446744073709551615h", "18446744073709551615s1s"] {
            assert_eq!(duration(text), Err(Error::Duration), "{text:?}");
        }
        assert_eq!(positive_duration("18446744073709551615s"), Err(Error::Duration));
    }

    #[test]
    fn positive_variants_reject_zero() {
        assert_eq!(positive_duration("0s"), Err(Error::Zero));
        assert_eq!(positive_duration("0.5ms"), Err(Error::Zero));
        assert_eq!(positive_duration_or_secs("0"), Err(Error::Zero));
        assert_eq!(positive_size("0"), Err(Error::Zero));
        assert_eq!(positive_duration("1ms"), Ok(Duration::from_millis(1)));
    }

    #[test]
    fn bare_numbers_use_the_default_unit() {
        assert_eq!(duration_or_secs("60"), Ok(Duration::from_secs(60)));
        assert_eq!(duration_or_secs("0"), Ok(Duration::ZERO));
        assert_eq!(duration_or_secs("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration_or_millis("60"), Ok(Duration::from_millis(60)));
        assert_eq!(duration_or_millis("2s"), Ok(Duration::from_secs(2)));
        assert_eq!(duration_or_secs("1.5"), Err(Error::Duration));
    }

    #[test]
    fn parses_sizes() {
        for (text, bytes) in
            [("0", 0), ("4096", 4096), ("512MiB", 512 << 20), ("1.5GiB", 3 << 29), ("10MB", 10_000_000), ("2 k", 2048)]
        {
            assert_eq!(size(text), Ok(bytes), "{text:?}");
        }
        for text in ["", "MiB", "-1", "1.2345G", "5 apples", "1TiBB", "1G1M", "1 2", "99999999999TiB"] {
            assert_eq!(size(text), Err(Error::Size), "{text:?}");
        }
    }

    #[test]
    fn parses_addresses() {
        assert_eq!(address(" 127.0.0.1:7601 ").as_deref(), Ok("127.0.0.1:7601"));
        assert_eq!(split_address("[::1]:7601"), Some(("[::1]", 7601)));
        for text in ["", "localhost", "http://a:1", "a:0", "a:70000", ":7601"] {
            assert_eq!(address(text), Err(Error::Address), "{text:?}");
        }
    }
}
