//! Formats dates and times.

use arrow_schema::TimeUnit;

/// Returns the ticks per second and the number of fractional digits.
fn precision(unit: TimeUnit) -> (i64, usize) {
    match unit {
        TimeUnit::Second => (1, 0),
        TimeUnit::Millisecond => (1_000, 3),
        TimeUnit::Microsecond => (1_000_000, 6),
        TimeUnit::Nanosecond => (1_000_000_000, 9),
    }
}

/// Formats ticks since 1970 as RFC 3339 in UTC.
pub(super) fn timestamp(ticks: i64, unit: TimeUnit) -> String {
    local_timestamp(ticks, unit) + "Z"
}

/// Formats ticks since 1970 as an ISO 8601 local time, which has no zone.
pub(super) fn local_timestamp(ticks: i64, unit: TimeUnit) -> String {
    let (per_second, digits) = precision(unit);
    let (seconds, fraction) = (ticks.div_euclid(per_second), ticks.rem_euclid(per_second));
    let fraction = if digits == 0 { String::new() } else { format!(".{fraction:0digits$}") };
    format!("{}T{}{fraction}", date(seconds.div_euclid(86_400)), clock(seconds.rem_euclid(86_400)))
}

/// Formats ticks since midnight as a time of day. A zero fraction is omitted.
pub(super) fn time_of_day(ticks: i64, unit: TimeUnit) -> String {
    let (per_second, digits) = precision(unit);
    let fraction = match ticks.rem_euclid(per_second) {
        0 => String::new(),
        fraction => format!(".{fraction:0digits$}"),
    };
    format!("{}{fraction}", clock(ticks.div_euclid(per_second)))
}

fn clock(second: i64) -> String {
    format!("{:02}:{:02}:{:02}", second / 3600, second / 60 % 60, second % 60)
}

/// Formats days since 1970-01-01 as a date in the proleptic Gregorian calendar.
///
/// Source: Howard Hinnant, "chrono-Compatible Low-Level Date Algorithms", `civil_from_days`.
pub(super) fn date(days: i64) -> String {
    let shifted = days + 719_468;
    let (era, day_of_era) = (shifted.div_euclid(146_097), shifted.rem_euclid(146_097));
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted_month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * shifted_month + 2) / 5 + 1;
    let month = if shifted_month < 10 { shifted_month + 3 } else { shifted_month - 9 };
    let year = year_of_era + era * 400 + i64::from(month <= 2);
    format!("{year:04}-{month:02}-{day:02}")
}

/// Formats a Parquet interval as an ISO 8601 duration. The parts are not normalized, because months vary in length.
pub(super) fn interval(months: u32, days: u32, milliseconds: u32) -> String {
    let part = |number: u32, unit: char| if number == 0 { String::new() } else { format!("{number}{unit}") };
    let seconds = match (milliseconds / 1000, milliseconds % 1000) {
        (0, 0) if months > 0 || days > 0 => String::new(),
        (seconds, 0) => format!("T{seconds}S"),
        (seconds, fraction) => format!("T{seconds}.{fraction:03}S"),
    };
    format!("P{}{}{seconds}", part(months, 'M'), part(days, 'D'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_dates() {
        let cases = [(0, "1970-01-01"), (-1, "1969-12-31"), (11_016, "2000-02-29"), (20_779, "2026-11-22")];
        for (days, expected) in cases {
            assert_eq!(date(days), expected);
        }
    }

    #[test]
    fn time_of_day_omits_a_zero_fraction() {
        assert_eq!(time_of_day(30_600_000, TimeUnit::Millisecond), "08:30:00");
        assert_eq!(time_of_day(30_600_000_001, TimeUnit::Microsecond), "08:30:00.000001");
        assert_eq!(time_of_day(86_399_999_999_999, TimeUnit::Nanosecond), "23:59:59.999999999");
    }

    #[test]
    fn interval_omits_zero_parts() {
        let cases = [(0, 0, 0, "PT0S"), (14, 0, 0, "P14M"), (0, 3, 500, "P3DT0.500S"), (1, 2, 90_000, "P1M2DT90S")];
        for (months, days, milliseconds, expected) in cases {
            assert_eq!(interval(months, days, milliseconds), expected);
        }
    }
}
