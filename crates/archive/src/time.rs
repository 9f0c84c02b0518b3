//! Converts the modification times in archive headers. Invalid times and placeholders become `None`.

use types::Timestamp;

/// 1980-01-01 00:00, which programs write in place of a missing time.
const DOS_EPOCH: u64 = 315_532_800;
/// 9999-01-01 00:00. Later times cannot be shown in every time zone.
const MAX_SECONDS: u64 = 253_370_764_800;
/// The seconds from 1601 to 1970.
const WINDOWS_EPOCH_OFFSET: u64 = 11_644_473_600;
const WINDOWS_TICKS_PER_SECOND: u64 = 10_000_000;

/// Converts seconds since 1970.
pub(crate) fn unix(seconds: u64) -> Option<Timestamp> {
    ((1..MAX_SECONDS).contains(&seconds) && seconds != DOS_EPOCH).then(|| Timestamp(seconds * 1000))
}

/// Converts a Windows `FILETIME`, and rounds it down to a second.
pub(crate) fn windows(ticks: u64) -> Option<Timestamp> {
    unix((ticks / WINDOWS_TICKS_PER_SECOND).checked_sub(WINDOWS_EPOCH_OFFSET)?)
}

/// Converts a DOS date in the high 16 bits and a time in the low ones. They have no zone, and are read as UTC.
pub(crate) fn dos(packed: u32) -> Option<Timestamp> {
    let field = |shift: u32, bits: u32| u64::from(packed >> shift) % (1_u64 << bits);
    unix(seconds([1980 + field(25, 7), field(21, 4), field(16, 5), field(11, 5), field(5, 6), 2 * field(0, 5)])?)
}

/// Converts the time of an ISO 9660 directory record, whose zone is in units of 15 minutes.
pub(crate) fn iso([fields @ .., zone]: [u8; 7]) -> Option<Timestamp> {
    let mut fields = fields.map(u64::from);
    fields[0] += 1900;
    unix(seconds(fields)?.checked_add_signed(-900 * i64::from(zone.cast_signed()))?)
}

/// Returns the seconds since 1970.
fn seconds([year, month, day, hour, minute, second]: [u64; 6]) -> Option<u64> {
    let leap_days = |year: u64| year / 4 - year / 100 + year / 400;
    let days_in = |month: u64| match month {
        2 => 28 + leap_days(year) - leap_days(year - 1),
        4 | 6 | 9 | 11 => 30,
        1 | 3 | 5 | 7 | 8 | 10 | 12 => 31,
        _ => 0,
    };
    if year < 1970 || !(1..=days_in(month)).contains(&day) || hour > 23 || minute > 59 || second > 59 {
        return None;
    }
    let days_before_year = 365 * (year - 1970) + leap_days(year - 1) - leap_days(1969);
    let days = days_before_year + (1..month).map(days_in).sum::<u64>() + day - 1;
    Some(((days * 24 + hour) * 60 + minute) * 60 + second)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_and_invalid_dates_are_no_times() {
        assert_eq!(iso([124, 2, 29, 1, 0, 0, 4]), Some(Timestamp(1_709_164_800_000)));
        let times = [iso([123, 2, 29, 0, 0, 0, 0]), iso([0; 7]), dos(0), dos(0x0021_0000), dos(u32::MAX)];
        assert_eq!(times, [None; 5]);
        assert_eq!([unix(0), unix(u64::MAX), windows(0), windows(u64::MAX)], [None; 4]);
    }
}
