//! Lists the segments that a look-up has yet to search, if it needs only some of a corpus.
//!
//! The list is part of the cursor. A new leader could not compute it, because the hash index may have changed.

use std::ops::Range;

use protocol::v1;
use scheduling::Corpus;
use types::SegmentOrdinal;

/// Maximum number of stretches in a new list. It keeps a cursor below 1 MiB.
const MAX_STRETCHES: usize = 65_536;

/// Some segments of a corpus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pending {
    /// Stretches of consecutive ordinals, ascending.
    stretches: Vec<Range<u32>>,
    /// The corpus's next ordinal when the segments were selected.
    end: u32,
}

impl Pending {
    /// Lists `ordinals`, which must be ascending. Returns `None` if they do not fit in a cursor.
    pub(super) fn new(corpus: &Corpus, ordinals: impl IntoIterator<Item = u32>) -> Option<Self> {
        let mut stretches: Vec<Range<u32>> = Vec::new();
        for ordinal in ordinals {
            match stretches.last_mut() {
                Some(last) if last.end == ordinal => last.end += 1,
                Some(_) | None => stretches.push(ordinal..ordinal.checked_add(1)?),
            }
        }
        (stretches.len() <= MAX_STRETCHES).then(|| Self { stretches, end: corpus.next_ordinal().0 })
    }

    /// Lists the live segments that are in none of the `skipped` ranges. Unsorted ranges skip fewer segments.
    pub(super) fn outside(corpus: &Corpus, skipped: &[v1::RecordedRange]) -> Option<Self> {
        let is_wanted = |ordinal: &u32| {
            let next = skipped.get(skipped.partition_point(|range| range.end <= *ordinal));
            next.is_none_or(|range| !(range.start..range.end).contains(ordinal))
        };
        Self::new(corpus, corpus.live().into_iter().filter(is_wanted))
    }

    /// Reverses [`Self::to_text`].
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split('.').map(|number| number.parse::<u32>().ok());
        let (end, mut stretches, mut last) = (numbers.next()??, Vec::new(), 0_u32);
        while let Some(distance) = numbers.next() {
            let start = last.checked_add(distance?)?;
            last = start.checked_add(numbers.next()??)?;
            stretches.push(start..last);
        }
        (last <= end).then_some(Self { stretches, end })
    }

    /// Encodes the segments from `first` on: the end, then each stretch's distance from the last and its length.
    pub(super) fn to_text(&self, first: u32) -> String {
        let (mut numbers, mut last) = (vec![self.end], 0);
        for stretch in self.stretches.iter().filter(|stretch| stretch.end > first) {
            let start = stretch.start.max(first);
            numbers.extend([start - last, stretch.end - start]);
            last = stretch.end;
        }
        numbers.iter().map(u32::to_string).collect::<Vec<_>>().join(".")
    }

    /// Returns the ordinals, including those of dropped segments.
    pub(super) fn ordinals(&self, corpus: &Corpus) -> impl Iterator<Item = SegmentOrdinal> {
        let next = corpus.next_ordinal().0;
        self.stretches.iter().flat_map(move |stretch| stretch.start..stretch.end.min(next)).map(SegmentOrdinal)
    }

    /// Adds all newer segments if a listed one was dropped, because compaction may have moved its files there.
    pub(super) fn follow_merges(&mut self, corpus: &Corpus) {
        let next = corpus.next_ordinal().0;
        if self.end < next && self.ordinals(corpus).any(|ordinal| corpus.segment(ordinal).is_none()) {
            self.stretches.push(self.end..next);
            self.end = next;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_has_only_the_segments_that_are_left() {
        let pending = Pending { stretches: vec![1..2, 4..8, 9..10], end: 12 };
        assert_eq!(pending.to_text(5), "12.5.3.1.1");
        assert_eq!(Pending::parse(&pending.to_text(0)), Some(pending));
        for invalid in ["", "x", "12.5", "12.5.8", "12.1.4294967295"] {
            assert_eq!(Pending::parse(invalid), None, "{invalid}");
        }
    }
}
