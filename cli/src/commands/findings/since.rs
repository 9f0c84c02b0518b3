//! Parses the value of `dragnet findings --since`.

use std::str::FromStr;

use client::Cluster;
use jiff::{civil, tz::TimeZone};
use types::Timestamp;

use crate::parse;

/// A point in time, parsed from a timestamp or an age.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Since {
    /// The time. For an age, it is based on this machine's clock until [`Since::resolve`] is called.
    pub(super) at: Timestamp,
    age_ms: Option<u64>,
}

impl Since {
    /// Counts an age back from the cluster's time, which dates the findings.
    pub(super) async fn resolve(&mut self, cluster: &Cluster) -> client::Result<()> {
        if let Some(age_ms) = self.age_ms
            && let Some(now) = cluster.time().await?
        {
            *self = Self::before(now, age_ms);
        }
        Ok(())
    }

    fn before(now: Timestamp, age_ms: u64) -> Self {
        Self { at: Timestamp(now.0.saturating_sub(age_ms)), age_ms: Some(age_ms) }
    }

    fn absolute(ms: u64) -> Self {
        Self { at: Timestamp(ms), age_ms: None }
    }

    fn parse(text: &str, now: Timestamp) -> Option<Self> {
        // Accept a plain number only if it has the length of a Unix time in milliseconds. A shorter number probably
        // means seconds or a year, and reading it as milliseconds would select every finding.
        const MILLISECOND_DIGITS: usize = 13;
        if text.bytes().all(|byte| byte.is_ascii_digit()) {
            return text.parse().ok().filter(|_| text.len() == MILLISECOND_DIGITS).map(Self::absolute);
        }
        if let Ok(age) = parse::positive_duration(text) {
            return Some(Self::before(now, u64::try_from(age.as_millis()).unwrap_or(u64::MAX)));
        }
        let parse_as_utc = || TimeZone::UTC.to_timestamp(text.parse::<civil::DateTime>().ok()?).ok();
        let time = text.parse::<jiff::Timestamp>().ok().or_else(parse_as_utc)?;
        Some(Self::absolute(u64::try_from(time.as_millisecond()).unwrap_or(0)))
    }
}

impl FromStr for Since {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text, findings::now()).ok_or(
            "expected an age such as 90m or 7d, a time such as 2026-11-22 or 2026-11-22T13:44:00Z, or \
             milliseconds since 1970",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_age_date_or_milliseconds() {
        const NOW: u64 = 1_000_000_000_000;
        let parse = |text| Since::parse(text, Timestamp(NOW)).map(|since| since.at.0);
        for (text, expected) in [
            ("90m", NOW - 5_400_000),
            ("99999d", 0),
            ("2001-09-09T01:46:40.120Z", NOW + 120),
            ("2001-09-09 01:46:40Z", NOW),
            ("2001-09-09T03:46:40+02:00", NOW),
            ("2001-09-09 01:46", NOW - 40_000),
            ("2001-09-09", NOW - 6_400_000),
            ("1000000000120", NOW + 120),
        ] {
            assert_eq!(parse(text), Some(expected), "{text}");
        }
        for text in ["", "yesterday", "2026", "1000000000", "2001-13-01", "-5m"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
