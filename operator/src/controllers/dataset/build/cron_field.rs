//! Parses the fields of a cron expression. The fuzz target includes this file, so it uses only the standard library.

use std::ops::RangeInclusive;

pub(super) const MINUTE: Field = Field { name: "minute", range: 0..=59, names: &[] };
pub(super) const HOUR: Field = Field { name: "hour", range: 0..=23, names: &[] };
pub(super) const DAY: Field = Field { name: "day of the month", range: 1..=31, names: &[] };
pub(super) const MONTH: Field = Field {
    name: "month",
    range: 1..=12,
    names: &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"],
};
/// Both 0 and 7 mean Sunday.
pub(super) const WEEKDAY: Field =
    Field { name: "day of the week", range: 0..=7, names: &["sun", "mon", "tue", "wed", "thu", "fri", "sat"] };

/// The values that one field selects, as a bit set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Values(u64);

impl Values {
    pub(super) fn contains(self, value: i8) -> bool {
        self.0 & (1 << value) != 0
    }

    pub(super) fn iter(self) -> impl Iterator<Item = i8> {
        (0..64).filter(move |value| self.contains(*value))
    }
}

/// The syntax of one field of a cron expression.
pub(super) struct Field {
    pub(super) name: &'static str,
    pub(super) range: RangeInclusive<i8>,
    /// Names of the values, from the start of the range.
    names: &'static [&'static str],
}

impl Field {
    /// Parses a comma-separated list. The result is never empty.
    pub(super) fn parse(&self, text: &str) -> Option<Values> {
        text.split(',').try_fold(0, |all, item| Some(all | self.parse_item(item)?)).map(Values)
    }

    /// Parses `*`, `A` or `A-B`, with an optional `/STEP`. `A/STEP` runs to the end of the range.
    fn parse_item(&self, item: &str) -> Option<u64> {
        let (range, step) = match item.split_once('/') {
            Some((range, step)) => (range, Some(step.parse::<usize>().ok().filter(|step| *step > 0)?)),
            None => (item, None),
        };
        let range = match range.split_once('-') {
            Some((first, last)) => self.value(first)?..=self.value(last)?,
            None if range == "*" => self.range.clone(),
            None if step.is_some() => self.value(range)?..=*self.range.end(),
            None => self.value(range)?..=self.value(range)?,
        };
        range.step_by(step.unwrap_or(1)).map(|value| 1 << value).reduce(|all, bit| all | bit)
    }

    fn value(&self, text: &str) -> Option<i8> {
        let named = self.range.clone().zip(self.names).find(|(_, name)| name.eq_ignore_ascii_case(text));
        named.map(|(value, _)| value).or_else(|| text.parse().ok()).filter(|value| self.range.contains(value))
    }
}
