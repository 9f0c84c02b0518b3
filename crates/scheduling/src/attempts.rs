//! Tracks attempts and retry backoff for each segment and ruleset.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{SegmentOrdinal, Timestamp};

#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Attempts {
    /// Number of times the segment was leased to a worker.
    pub acquired: u32,
    /// Number of failures caused by the segment or the rules.
    pub failed: u32,
    /// Number of times that a worker was lost while it held the segment's lease.
    pub lost: u32,
    /// Earliest time at which the segment may be assigned to a worker again.
    pub not_before: Timestamp,
    pub last_error: Option<String>,
    /// Number of times that a worker shut down in order while it held the lease. Added in log format 15.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub returned: u32,
    /// The longest time for which one of those workers held it.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub longest_returned_ms: u64,
}

fn is_zero<T: Copy + Into<u64>>(number: &T) -> bool {
    (*number).into() == 0
}

/// Backoff after a transient failure. It doubles with each further transient failure, at most [`MAX_DOUBLINGS`] times.
const TRANSIENT_BACKOFF_MS: u64 = 1_000;
const MAX_DOUBLINGS: u32 = 6;

impl Attempts {
    /// Returns the time at which the segment may be leased again.
    ///
    /// Adds exponential backoff for transient failures, which are exempt from the attempt limit and so can repeat
    /// indefinitely. Only the leader's planner enforces this extra delay.
    fn backoff_until(&self) -> Timestamp {
        let Self { acquired, failed, lost, not_before, last_error: _, returned, longest_returned_ms: _ } = self;
        let transient_failures = acquired.saturating_sub(*failed).saturating_sub(*lost).saturating_sub(*returned);
        match (*not_before, transient_failures) {
            (Timestamp(0), _) | (_, 0) => *not_before,
            (_, transient_failures) => {
                not_before.plus_ms(TRANSIENT_BACKOFF_MS * ((1 << (transient_failures - 1).min(MAX_DOUBLINGS)) - 1))
            }
        }
    }
}

/// A first attempt that has not failed.
const FIRST_ATTEMPT: Attempts = Attempts {
    acquired: 1,
    failed: 0,
    lost: 0,
    not_before: Timestamp(0),
    last_error: None,
    returned: 0,
    longest_returned_ms: 0,
};

type Rows = BTreeMap<SegmentOrdinal, Attempts>;

/// The scan attempts of each segment. Serialized as a plain map.
///
/// A job makes one attempt per ruleset, and nearly all first attempts succeed. To save memory, a first attempt is
/// stored as a single bit unless it fails. Only failed or repeated attempts need a map entry.
#[derive(Clone, Debug, PartialEq, Default, Serialize, Deserialize)]
#[serde(from = "Rows", into = "Rows")]
pub(crate) struct AttemptTable {
    /// The segments on their [`FIRST_ATTEMPT`], as a sparse bitset: a map from word index to nonzero 64-bit word.
    first: BTreeMap<u32, u64>,
    /// All other segments. No value equals [`FIRST_ATTEMPT`].
    others: Rows,
}

impl AttemptTable {
    pub(crate) fn is_empty(&self) -> bool {
        self.first.is_empty() && self.others.is_empty()
    }

    pub(crate) fn get(&self, segment: SegmentOrdinal) -> Attempts {
        let (word, bit) = bit_position(segment);
        if self.first.get(&word).is_some_and(|bits| bits & bit != 0) {
            return FIRST_ATTEMPT;
        }
        self.others.get(&segment).cloned().unwrap_or_default()
    }

    /// Updates a segment's attempts and returns the new value.
    pub(crate) fn update(&mut self, segment: SegmentOrdinal, change: impl FnOnce(&mut Attempts)) -> Attempts {
        let mut attempts = self.remove(segment);
        change(&mut attempts);
        self.insert(segment, attempts.clone());
        attempts
    }

    pub(crate) fn remove(&mut self, segment: SegmentOrdinal) -> Attempts {
        let (word, bit) = bit_position(segment);
        let Some(bits) = self.first.get_mut(&word).filter(|bits| **bits & bit != 0) else {
            return self.others.remove(&segment).unwrap_or_default();
        };
        *bits &= !bit;
        if *bits == 0 {
            self.first.remove(&word);
        }
        FIRST_ATTEMPT
    }

    /// Returns the segments that are in backoff at `now`, each with the time at which its backoff ends.
    pub(crate) fn backing_off(&self, now: Timestamp) -> impl Iterator<Item = (SegmentOrdinal, Timestamp)> {
        let ends = self.others.iter().map(|(segment, attempts)| (*segment, attempts.backoff_until()));
        ends.filter(move |(_, end)| *end > now)
    }

    /// Returns the segments that a worker has returned.
    pub(crate) fn returned(&self) -> impl Iterator<Item = (SegmentOrdinal, &Attempts)> {
        self.others.iter().filter(|(_, attempts)| attempts.returned > 0).map(|(segment, attempts)| (*segment, attempts))
    }

    pub(crate) fn is_backing_off(&self, segment: SegmentOrdinal, now: Timestamp) -> bool {
        self.others.get(&segment).is_some_and(|attempts| attempts.backoff_until() > now)
    }

    /// Calls `visit` with every stored time.
    pub(crate) fn visit_times(&mut self, visit: &impl Fn(&mut Timestamp)) {
        for (segment, mut attempts) in std::mem::take(&mut self.others) {
            visit(&mut attempts.not_before);
            self.insert(segment, attempts);
        }
    }

    /// Inserts attempts for a segment that is not in the table.
    fn insert(&mut self, segment: SegmentOrdinal, attempts: Attempts) {
        if attempts == FIRST_ATTEMPT {
            let (word, bit) = bit_position(segment);
            *self.first.entry(word).or_default() |= bit;
        } else {
            self.others.insert(segment, attempts);
        }
    }
}

fn bit_position(segment: SegmentOrdinal) -> (u32, u64) {
    (segment.0 / u64::BITS, 1 << (segment.0 % u64::BITS))
}

impl From<Rows> for AttemptTable {
    fn from(rows: Rows) -> Self {
        let mut table = Self::default();
        rows.into_iter().for_each(|(segment, attempts)| table.insert(segment, attempts));
        table
    }
}

impl From<AttemptTable> for Rows {
    fn from(AttemptTable { first, mut others }: AttemptTable) -> Self {
        for (word, bits) in first {
            let set = (0..u64::BITS).filter(|bit| bits >> bit & 1 == 1);
            others.extend(set.map(|bit| (SegmentOrdinal(word * u64::BITS + bit), FIRST_ATTEMPT)));
        }
        others
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The table must serialize like a plain map. Older releases store a plain map, and Raft members compare state
        /// digests across releases.
        #[test]
        fn table_serializes_like_a_plain_map(steps in prop::collection::vec((0..140_u32, any::<bool>(), 0..4_u8), 0..300)) {
            let (mut table, mut rows) = (AttemptTable::default(), Rows::new());
            for (number, from_end, step) in steps {
                let segment = SegmentOrdinal(if from_end { u32::MAX - number } else { number });
                let change = |attempts: &mut Attempts| if step == 1 { attempts.lost += 1 } else { attempts.acquired += 1 };
                if step == 0 {
                    prop_assert_eq!(table.remove(segment), rows.remove(&segment).unwrap_or_default());
                } else {
                    change(rows.entry(segment).or_default());
                    prop_assert_eq!(&table.update(segment, change), &rows[&segment]);
                }
                prop_assert_eq!(table.get(segment), rows.get(&segment).cloned().unwrap_or_default());
                prop_assert_eq!(table.is_empty(), rows.is_empty());
            }
            let bytes = rmp_serde::to_vec_named(&rows).unwrap();
            prop_assert_eq!(&rmp_serde::to_vec_named(&table).unwrap(), &bytes);
            prop_assert_eq!(rmp_serde::from_slice::<AttemptTable>(&bytes).unwrap(), table);
        }
    }
}
