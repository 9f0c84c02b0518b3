//! The descriptors of a corpus's live segments.

use std::{fmt, ops::Range, sync::Arc};

use serde::{Deserialize, Deserializer, Serialize, Serializer, ser::SerializeSeq as _};
use types::{Digest, SegmentDescriptor};

use crate::PendingWork;

/// Maximum number of segments in a page, which then takes 12 kB.
const PAGE_SEGMENTS: usize = if cfg!(test) { 4 } else { 256 };

/// A list in copy-on-write pages. It is serialized as a plain sequence.
///
/// A change copies only its own page if a snapshot or a query shares the list. Copying millions of segments would stall
/// the Raft log.
#[derive(Clone, Default)]
pub(crate) struct SegmentList(Arc<Vec<Page>>);

#[derive(Clone, Default)]
struct Page {
    /// The position of the first segment in the list.
    start: usize,
    total: PendingWork,
    segments: Arc<Vec<SegmentDescriptor>>,
}

impl SegmentList {
    pub(crate) fn len(&self) -> usize {
        self.0.last().map_or(0, |page| page.start + page.segments.len())
    }

    pub(crate) fn get(&self, position: usize) -> Option<&SegmentDescriptor> {
        let (page, offset) = self.locate(position);
        self.0.get(page)?.segments.get(offset)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &SegmentDescriptor> {
        self.iter_from(0)
    }

    pub(crate) fn iter_from(&self, position: usize) -> impl Iterator<Item = &SegmentDescriptor> {
        let (page, offset) = self.locate(position);
        self.0[page..].iter().flat_map(|page| page.segments.iter()).skip(offset)
    }

    /// Sums the segments at `positions`. Reads the descriptors of at most 2 pages.
    pub(crate) fn sum(&self, positions: Range<usize>) -> PendingWork {
        let mut sum = PendingWork::default();
        for page in self.0[self.locate(positions.start).0..].iter().take_while(|page| page.start < positions.end) {
            let (from, to) = (positions.start.saturating_sub(page.start), positions.end - page.start);
            let is_whole = from == 0 && to as u64 >= page.total.segments;
            sum.merge(if is_whole { page.total } else { PendingWork::of(page.segments.iter().take(to).skip(from)) });
        }
        sum
    }

    pub(crate) fn push(&mut self, segment: SegmentDescriptor) {
        let start = self.len();
        let pages = Arc::make_mut(&mut self.0);
        if pages.last().is_none_or(|page| page.segments.len() >= PAGE_SEGMENTS) {
            pages.push(Page { start, ..Page::default() });
        }
        let last = pages.len() - 1;
        pages[last].extend(&[segment]);
    }

    /// Replaces the manifest of the segment at a valid `position`, and returns the old one.
    pub(crate) fn replace_manifest(&mut self, position: usize, manifest: Digest) -> Digest {
        let (page, offset) = self.locate(position);
        let segments = Arc::make_mut(&mut Arc::make_mut(&mut self.0)[page].segments);
        std::mem::replace(&mut segments[offset].manifest, manifest)
    }

    /// Removes and returns the segments at `positions`, which must be valid and ascending.
    pub(crate) fn remove(&mut self, positions: &[usize]) -> Vec<SegmentDescriptor> {
        let places: Vec<_> = positions.iter().rev().map(|position| self.locate(*position)).collect();
        let (pages, mut removed) = (Arc::make_mut(&mut self.0), Vec::new());
        for in_page in places.chunk_by(|a, b| a.0 == b.0) {
            let page = &mut pages[in_page[0].0];
            let segments = Arc::make_mut(&mut page.segments);
            removed.extend(in_page.iter().map(|(_, offset)| segments.remove(*offset)));
            page.total = PendingWork::of(segments.iter());
        }
        // Joining small neighbours keeps the pages half full on average.
        pages.dedup_by(|next, page| {
            let fits = page.total.segments + next.total.segments <= PAGE_SEGMENTS as u64;
            if fits {
                page.extend(&next.segments);
            }
            fits
        });
        let mut start = 0;
        for page in pages {
            page.start = start;
            start += page.segments.len();
        }
        removed
    }

    /// Returns the index of the last page that starts at or before `position`, and the offset from its start.
    fn locate(&self, position: usize) -> (usize, usize) {
        let index = self.0.partition_point(|page| page.start <= position).saturating_sub(1);
        (index, position - self.0.get(index).map_or(0, |page| page.start))
    }
}

impl Page {
    fn extend(&mut self, segments: &[SegmentDescriptor]) {
        self.total.merge(PendingWork::of(segments.iter()));
        Arc::make_mut(&mut self.segments).extend_from_slice(segments);
    }
}

/// Ignores the page boundaries, which depend on the list's history.
impl PartialEq for SegmentList {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.iter().eq(other.iter())
    }
}

impl fmt::Debug for SegmentList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Serialize for SegmentList {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut sequence = serializer.serialize_seq(Some(self.len()))?;
        self.iter().try_for_each(|segment| sequence.serialize_element(segment))?;
        sequence.end()
    }
}

impl<'de> Deserialize<'de> for SegmentList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let segments = Vec::<SegmentDescriptor>::deserialize(deserializer)?;
        let pages = segments.chunks(PAGE_SEGMENTS).enumerate().map(|(index, segments)| Page {
            start: index * PAGE_SEGMENTS,
            total: PendingWork::of(segments.iter()),
            segments: Arc::new(segments.to_vec()),
        });
        Ok(Self(Arc::new(pages.collect())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(number: u32) -> SegmentDescriptor {
        SegmentDescriptor { manifest: Digest::of(&number.to_le_bytes()), files: number, bytes: 3 * u64::from(number) }
    }

    fn assert_equal(list: &SegmentList, plain: &[SegmentDescriptor]) {
        assert_eq!(list.len(), plain.len());
        for first in 0..plain.len() + 2 {
            assert_eq!(list.get(first), plain.get(first));
            assert!(list.iter_from(first).eq(plain.iter().skip(first)));
            for end in first..plain.len() + 2 {
                assert_eq!(list.sum(first..end), PendingWork::of(plain.iter().take(end).skip(first)));
            }
        }
        let encoded = rmp_serde::to_vec_named(plain).unwrap();
        assert_eq!(rmp_serde::to_vec_named(list).unwrap(), encoded);
        assert_eq!(rmp_serde::from_slice::<SegmentList>(&encoded).unwrap(), *list);
    }

    #[test]
    fn behaves_and_is_encoded_like_a_vector() {
        let (mut list, mut plain) = (SegmentList::default(), Vec::new());
        assert_equal(&list, &plain);
        let all: Vec<_> = (0..13).collect();
        let steps: [(Range<u32>, &[usize]); 4] =
            [(0..18, &[0, 1, 2, 3, 9]), (18..21, &[1, 2, 5, 6, 15]), (21..23, &all), (23..29, &[4])];
        for (added, positions) in steps {
            for number in added {
                list.push(segment(number));
                plain.push(segment(number));
            }
            assert_equal(&list, &plain);
            let removed: Vec<_> = positions.iter().rev().map(|position| plain.remove(*position)).collect();
            assert_eq!(list.remove(positions), removed);
            assert_equal(&list, &plain);
        }
    }

    #[test]
    fn changes_copy_only_their_pages() {
        let mut list = SegmentList::default();
        (0..39).for_each(|number| list.push(segment(number)));
        let before = list.clone();
        list.push(segment(39));
        list.remove(&[1]);
        assert_eq!(list.replace_manifest(20, Digest::of(b"other")), segment(21).manifest);
        let pages = list.0.iter().zip(before.0.iter());
        assert_eq!(pages.filter(|(a, b)| !Arc::ptr_eq(&a.segments, &b.segments)).count(), 3);
        assert!(before.iter().copied().eq((0..39).map(segment)));
    }
}
