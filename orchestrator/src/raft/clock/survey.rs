//! Finds the time that a majority of machines agree on.

use std::collections::BTreeMap;

use types::Timestamp;

/// Maximum difference between two clocks that agree. It covers network delays, and storage timestamps with a resolution
/// of 1 s.
pub(crate) const TOLERANCE_MS: u64 = 5_000;
/// Upper limit for times, about the year 10,000. It keeps arithmetic on offsets from overflowing.
const MAX_TIME_MS: u64 = 250_000_000_000_000;

/// A clock's time minus this machine's uptime, in milliseconds. It stays the same until that clock is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Offset(pub(super) i64);

impl Offset {
    pub(crate) fn new(time: Timestamp, uptime_ms: u64) -> Self {
        Self(time.0.min(MAX_TIME_MS).cast_signed() - uptime_ms.min(MAX_TIME_MS).cast_signed())
    }

    pub(super) fn time_at(self, uptime_ms: u64) -> Timestamp {
        Timestamp(uptime_ms.saturating_add_signed(self.0))
    }

    pub(crate) fn distance_ms(self, other: Self) -> u64 {
        self.0.abs_diff(other.0)
    }

    pub(crate) fn agrees_with(self, other: Self) -> bool {
        self.distance_ms(other) <= TOLERANCE_MS
    }

    /// Returns whether this clock is behind `other` by more than the tolerance.
    pub(crate) fn is_behind(self, other: Self) -> bool {
        self < other && !self.agrees_with(other)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    Voter,
    Worker,
    Storage,
}

/// The state of one program's clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    pub(crate) source: Source,
    /// Identifies the machine that the program runs on. 0 if unknown.
    pub(crate) machine: u64,
    pub(crate) offset: Offset,
}

/// The clocks that the leader has just read.
#[derive(Clone, Debug)]
pub(crate) struct Survey {
    pub(crate) own: Reading,
    pub(crate) others: Vec<Reading>,
    /// Number of Raft voters, including those that did not respond.
    pub(crate) voters: usize,
}

impl Survey {
    pub(crate) fn readings(&self) -> impl Iterator<Item = Reading> {
        std::iter::once(self.own).chain(self.others.iter().copied())
    }

    pub(super) fn storage(&self) -> Option<Offset> {
        self.readings().find(|reading| reading.source == Source::Storage).map(|reading| reading.offset)
    }

    /// Returns the time that a majority of the voters agree on, if they run on different machines.
    pub(crate) fn majority_of_voters(&self) -> Option<Offset> {
        let votes = self.votes().into_iter().filter(|vote| vote.source == Source::Voter);
        majority(votes.map(|vote| vote.offset).collect(), self.voters)
    }

    /// Returns the time that a majority of all machines agree on, including those of workers and the storage.
    pub(super) fn majority_of_machines(&self) -> Option<Offset> {
        let votes: Vec<_> = self.votes().into_iter().map(|vote| vote.offset).collect();
        let count = votes.len();
        majority(votes, count)
    }

    /// Returns one reading per clock. The programs of one machine share a clock, unless their readings differ.
    fn votes(&self) -> Vec<Reading> {
        // Storage that agrees with the leader on the leader's machine is never a second clock.
        let is_own_disk = |it: &Reading| {
            (it.source, it.machine) == (Source::Storage, self.own.machine) && it.offset.agrees_with(self.own.offset)
        };
        let mut machines = BTreeMap::<u64, Vec<Reading>>::new();
        for reading in self.readings().filter(|reading| !is_own_disk(reading)) {
            machines.entry(reading.machine).or_default().push(reading);
        }
        for (machine, readings) in &mut machines {
            if *machine != 0 && readings.iter().all(|reading| reading.offset.agrees_with(readings[0].offset)) {
                readings.sort_by_key(|reading| reading.source);
                readings.truncate(1);
            }
        }
        machines.into_values().flatten().collect()
    }
}

/// Returns the median of the largest group of votes that agree, if that group has at least 2 votes and more than half
/// of `total`.
fn majority(mut votes: Vec<Offset>, total: usize) -> Option<Offset> {
    votes.sort();
    let group = |start: usize| {
        let rest = &votes[start..];
        &rest[..rest.partition_point(|vote| vote.agrees_with(rest[0]))]
    };
    let largest = (0..votes.len()).map(group).max_by_key(|group| group.len())?;
    (largest.len() >= 2 && largest.len() * 2 > total).then(|| largest[largest.len() / 2])
}
