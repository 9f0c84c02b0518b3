//! Selects one of the rows that have the same finding ID.
//!
//! A file that was touched or restored has its finding twice: once as a gone file, and once as a file that exists. The
//! sources of a merge also repeat the rows of the merged segment, and a kept object those of its replacement. Rows with
//! the same ID have the same file hash, so they are in the same partition.

use findings::{FindingId, Presence};
use types::lifecycle::EndReason;

use crate::{
    Filter, HashMap, Result, Snapshot, Triage,
    run::Key,
    snapshot::{LiveRun, Source},
};

/// The preference among the rows of a finding. The lowest is shown.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    presence: Presence,
    is_unlisted: bool,
    /// A touched file has a later row, which shows what became of it.
    is_touched: bool,
    segment: u32,
    file: u32,
}

impl Rank {
    #[inline]
    pub(super) fn new(source: &Source, file: u32) -> Self {
        let presence = source.presence(file);
        let is_touched = presence.is_gone() && source.object.gone_reason(file) == Some(EndReason::Touched);
        Self { presence, is_unlisted: source.is_unlisted, is_touched, segment: source.segment, file }
    }

    /// Returns whether the row is always shown, because its file exists and the leader lists its object.
    #[inline]
    fn is_current(self) -> bool {
        self.presence == Presence::Current && !self.is_unlisted
    }
}

/// The best rank of each finding in one partition that has a row which is not current.
pub(super) struct Duplicates {
    best: HashMap<FindingId, Rank>,
}

impl Duplicates {
    /// Reads a partition's keys up to twice, or not at all if every row that the query can see is current.
    pub(super) fn find(snapshot: &Snapshot, partition: usize, with_gone: bool, buffer: &mut Vec<u8>) -> Result<Self> {
        let mut best: HashMap<FindingId, Rank> = HashMap::default();
        for live in
            snapshot.runs.iter().filter(|live| live.visible.unlisted > 0 || (with_gone && live.visible.with_gone > 0))
        {
            for_each_row(live, partition, buffer, |id, rank| {
                if !rank.is_current() {
                    best.entry(id).and_modify(|best| *best = rank.min(*best)).or_insert(rank);
                }
            })?;
        }
        if !best.is_empty() {
            for live in &snapshot.runs {
                for_each_row(live, partition, buffer, |id, rank| {
                    if let Some(best) = best.get_mut(&id) {
                        *best = rank.min(*best);
                    }
                })?;
            }
        }
        Ok(Self { best })
    }

    /// Returns whether a query for the results of existing files shows the row.
    pub(super) fn shows_existing(&self, id: &FindingId, rank: Rank) -> bool {
        rank.is_current() || (rank.presence == Presence::Current && self.best.get(id) == Some(&rank))
    }

    /// Returns whether a query shows the row.
    #[inline]
    pub(super) fn shows(&self, id: FindingId, shared: FindingId, rank: Rank, filter: &Filter, triage: &Triage) -> bool {
        rank.is_current() || (filter.includes(rank.presence, id, shared, triage) && self.best.get(&id) == Some(&rank))
    }
}

fn for_each_row(
    live: &LiveRun,
    partition: usize,
    buffer: &mut Vec<u8>,
    mut visit: impl FnMut(FindingId, Rank),
) -> Result<()> {
    for key in live.run.read(live.run.partitions[partition].keys, buffer)?.as_chunks().0.iter().map(Key::decode) {
        if let Some(Some(source)) = live.sources.get(key.object) {
            visit(key.id, Rank::new(source, key.file));
        }
    }
    Ok(())
}
