//! Collects the members of an archive into parts while it is unpacked.

use std::{cmp::Reverse, collections::BinaryHeap, mem};

use types::{ArchiveReport, Digest, FileKind};

use super::{Content, Members, PART_BYTES, Part, Pool, Summary, Unpacking, budget};
use crate::{
    bitmap::{BitmapBuilder, width},
    facts::Facts,
};

/// Members of at least this size get a part of their own.
const LARGE_MEMBER_BYTES: usize = 256 << 10;
/// A pool is closed at this size. Members share many grams, so a larger pool has a sparser bitmap, but it also has
/// more of the grams of any literal.
const POOL_BYTES: usize = 1 << 20;
/// Number of significant bits in the width of a part. The others are zero, so that halving it is exact.
const WIDTH_BITS: u32 = 4;

/// Builds the [`Members`] of one archive.
#[derive(Debug)]
pub struct MembersBuilder {
    bitmaps: BitmapBuilder,
    percent: u8,
    parts: Vec<Part>,
    /// The fill and the position of each part, sparsest first. Parts that cannot shrink are removed when they come up.
    by_fill: BinaryHeap<Reverse<(usize, usize)>>,
    /// The total size of `parts`, and its limit.
    bytes: usize,
    budget: usize,
    /// The open pool, and the concatenated content of its members.
    pool: Pool,
    pooled: Vec<u8>,
    /// Number of members so far, or `None` if one could not be indexed.
    members: Option<u64>,
}

impl MembersBuilder {
    /// Starts with an archive of `size` bytes. The bitmaps take about `percent` percent of the members' size.
    pub fn new(size: u64, percent: u8) -> Self {
        Self {
            bitmaps: BitmapBuilder::default(),
            percent,
            parts: Vec::new(),
            by_fill: BinaryHeap::new(),
            bytes: 0,
            budget: budget(size, percent),
            pool: Pool::EMPTY,
            pooled: Vec::new(),
            members: Some(0),
        }
    }

    /// Adds a member. Polls `is_expired` about once per MB. After the deadline, the builder has no result.
    pub fn add(&mut self, content: &[u8], is_expired: &dyn Fn() -> bool) {
        self.members = self.members.and_then(|members| self.try_add(content, is_expired).map(|()| members + 1));
    }

    /// Returns the members, or `None` unless `report` has no problem and every member that it counts was indexed.
    ///
    /// `uses_passwords` tells whether unpacking tried a listed password.
    pub fn finish(
        mut self,
        report: &ArchiveReport,
        uses_passwords: bool,
        is_expired: &dyn Fn() -> bool,
    ) -> Option<Members> {
        let members = self.members.filter(|members| report.problems.is_empty() && *members == report.members)?;
        self.close_pool(is_expired)?;
        let (unpacking, expanded_bytes) = (Unpacking::default(), report.expanded_bytes);
        Some(Members { summary: Summary { unpacking, uses_passwords, members, expanded_bytes }, parts: self.parts })
    }

    fn try_add(&mut self, content: &[u8], is_expired: &dyn Fn() -> bool) -> Option<()> {
        if content.len() >= LARGE_MEMBER_BYTES || FileKind::detect(content) == FileKind::Pe {
            // The archive's own hash identifies its members.
            let facts = Facts::of(content, &Digest::from_bytes([0; 32]), false);
            return self.add_part(Content::File { facts, size: content.len() as u64 }, content, is_expired);
        }
        self.pool.add(content);
        self.pooled.extend_from_slice(content);
        if self.pool.is_full() || self.pooled.len() >= POOL_BYTES { self.close_pool(is_expired) } else { Some(()) }
    }

    fn close_pool(&mut self, is_expired: &dyn Fn() -> bool) -> Option<()> {
        let (pool, pooled) = (mem::replace(&mut self.pool, Pool::EMPTY), mem::take(&mut self.pooled));
        if pool == Pool::EMPTY { Some(()) } else { self.add_part(Content::Pool(pool), &pooled, is_expired) }
    }

    fn add_part(&mut self, content: Content, bytes: &[u8], is_expired: &dyn Fn() -> bool) -> Option<()> {
        let width = width(bytes.len() as u64, self.percent);
        let width = width.next_multiple_of(1 << (width.ilog2() + 1).saturating_sub(WIDTH_BITS));
        let bitmap = self.bitmaps.build(bytes, width, is_expired)?;
        self.bytes += PART_BYTES + bitmap.bytes.len();
        self.by_fill.push(Reverse((bitmap.fill_permille(), self.parts.len())));
        self.parts.push(Part { content, bitmap });
        self.shrink_to_budget()
    }

    /// Halves the sparsest bitmaps until the parts fit their budget. Returns `None` if there are too many parts.
    fn shrink_to_budget(&mut self) -> Option<()> {
        while self.bytes > self.budget {
            let Reverse((_, position)) = self.by_fill.pop()?;
            let bitmap = &mut self.parts[position].bitmap;
            if bitmap.width() > 1 {
                let before = bitmap.bytes.len();
                bitmap.halve();
                self.bytes -= before - bitmap.bytes.len();
                self.by_fill.push(Reverse((bitmap.fill_permille(), position)));
            }
        }
        Some(())
    }
}
