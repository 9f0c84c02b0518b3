//! Matches many prefixes at once with a radix trie stored in flat arrays.
//!
//! ```text
//! app.web.   app.db.slow   tmp          root ─┬─ "app." ─┬─ "db.slow" (1)
//!     0           1         2                 │          └─ "web." (0)
//!                                             └─ "tmp" (2)
//! ```
//!
//! A lookup reads each byte of the line at most once, so its cost barely depends on the number of prefixes.
//! `aho-corasick` is not used because its anchored DFA needs 25 MiB for 10,000 names, 5 times the memory budget of the
//! whole process.

use std::collections::VecDeque;
use std::ops::Range;

use memchr::memchr;

/// Maximum prefix length. No line is longer than a datagram, so a longer prefix could never match.
const MAX_PREFIX_BYTES: usize = u16::MAX as usize;
/// Maximum total length of all prefixes. The limit allows 32-bit offsets, which halve the size of a trie node.
const MAX_TOTAL_BYTES: usize = u32::MAX as usize;

/// Marks a node at which no prefix ends.
const NONE: u32 = u32::MAX;

/// Prefixes in configuration order, stored as one string with end offsets to avoid an allocation per entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrefixList {
    text: String,
    ends: Vec<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PrefixListError {
    #[error("an empty prefix would match every line")]
    Empty,
    #[error("a prefix of {0} bytes exceeds the maximum of {MAX_PREFIX_BYTES}")]
    TooLong(usize),
    #[error("the prefixes exceed {MAX_TOTAL_BYTES} bytes in total")]
    TooMany,
}

impl PrefixList {
    pub fn push(&mut self, prefix: &str) -> Result<(), PrefixListError> {
        match prefix.len() {
            0 => return Err(PrefixListError::Empty),
            length if length > MAX_PREFIX_BYTES => return Err(PrefixListError::TooLong(length)),
            _fits => {}
        }
        let end = self.text.len().checked_add(prefix.len()).and_then(|end| u32::try_from(end).ok());
        let end = end.ok_or(PrefixListError::TooMany)?;
        self.text.push_str(prefix);
        self.ends.push(end);
        Ok(())
    }

    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    fn span(&self, entry: usize) -> Range<usize> {
        let start = entry.checked_sub(1).map_or(0, |before| self.ends[before] as usize);
        start..self.ends[entry] as usize
    }

    fn entry(&self, entry: usize) -> &str {
        &self.text[self.span(entry)]
    }

    /// Builds the trie in O(total prefix length × log(number of prefixes)) time. The trie uses about 50 bytes per
    /// prefix, in addition to the prefix text.
    pub fn compile(mut self) -> Prefixes {
        self.text.shrink_to_fit();
        self.ends.shrink_to_fit();
        let (nodes, first_bytes) = Builder::new(&self).build();
        Prefixes { list: self, nodes, first_bytes }
    }
}

/// A compiled `PrefixList`.
#[derive(Debug)]
pub struct Prefixes {
    list: PrefixList,
    /// Nodes in breadth-first order, so that the children of a node are contiguous.
    nodes: Box<[Node]>,
    /// The first byte of each node's label, parallel to `nodes`. Selecting a child takes one `memchr`.
    first_bytes: Box<[u8]>,
}

#[derive(Clone, Copy, Debug)]
struct Node {
    /// Offset of this node's label in the `PrefixList` text. The label is the string on the edge from the node's
    /// parent.
    label_at: u32,
    label_length: u16,
    children: u16,
    first_child: u32,
    /// The index of the prefix that ends at this node, or `NONE`.
    entry: u32,
}

impl Prefixes {
    /// Returns the zero-based index of the prefix that `line` starts with. If several prefixes match, chooses the
    /// shortest.
    pub fn find(&self, line: &[u8]) -> Option<u32> {
        let text = self.list.text.as_bytes();
        let mut rest = line;
        let mut node = self.nodes.first()?;
        while node.entry == NONE {
            let children = node.first_child as usize..node.first_child as usize + usize::from(node.children);
            let child = children.start + memchr(*rest.first()?, &self.first_bytes[children])?;
            node = &self.nodes[child];
            let label = &text[node.label_at as usize..][..usize::from(node.label_length)];
            rest = rest.strip_prefix(label)?;
        }
        Some(node.entry)
    }

    /// Returns the text of an entry that `find` returned.
    pub fn entry(&self, entry: u32) -> &str {
        self.list.entry(entry as usize)
    }

    pub fn len(&self) -> usize {
        self.list.len()
    }

    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }
}

struct Builder<'a> {
    list: &'a PrefixList,
    /// Indices of the prefixes, sorted by their text. Redundant prefixes are left out, such as `app.web` if `app.` is
    /// present.
    sorted: Vec<u32>,
}

impl<'a> Builder<'a> {
    fn new(list: &'a PrefixList) -> Self {
        let mut sorted: Vec<u32> = (0..).take(list.len()).collect();
        sorted.sort_unstable_by_key(|entry| (list.entry(*entry as usize), *entry));
        // In sorted order, an entry is directly followed by all entries that start with it.
        sorted.dedup_by(|later, kept| list.entry(*later as usize).starts_with(list.entry(*kept as usize)));
        Self { list, sorted }
    }

    fn build(&self) -> (Box<[Node]>, Box<[u8]>) {
        if self.sorted.is_empty() {
            return Default::default();
        }
        let root = Node { label_at: 0, label_length: 0, children: 0, first_child: 0, entry: NONE };
        // The trie has at most one leaf per entry, and no more inner nodes than leaves. Reserve that capacity now,
        // because growing the vectors would free buffers that the allocator does not return to the OS.
        let max = 2 * self.sorted.len() + 1;
        let (mut nodes, mut first_bytes) = (Vec::with_capacity(max), Vec::with_capacity(max));
        nodes.push(root);
        first_bytes.push(0);
        // Each item is a node, its range in `sorted`, and its depth in bytes. The queue holds at most one item per
        // entry.
        let mut open = VecDeque::from([(0, 0..self.sorted.len(), 0)]);
        while let Some((parent, entries, depth)) = open.pop_front() {
            let first_child = nodes.len();
            let mut start = entries.start;
            while start < entries.end {
                let group = self.group(start..entries.end, depth);
                let common_len = self.common_prefix_len(&group);
                let is_leaf = group.len() == 1;
                let label_at = self.list.span(self.sorted[start] as usize).start + depth;
                first_bytes.push(self.list.text.as_bytes()[label_at]);
                if !is_leaf {
                    open.push_back((nodes.len(), group.clone(), common_len));
                }
                nodes.push(Node {
                    label_at: narrow(label_at),
                    label_length: u16::try_from(common_len - depth).expect("entries are at most MAX_PREFIX_BYTES long"),
                    children: 0,
                    first_child: 0,
                    entry: if is_leaf { self.sorted[start] } else { NONE },
                });
                start = group.end;
            }
            let children = u16::try_from(nodes.len() - first_child).expect("a node has at most 256 children");
            (nodes[parent].first_child, nodes[parent].children) = (narrow(first_child), children);
        }
        (nodes.into(), first_bytes.into())
    }

    fn bytes(&self, at: usize) -> &[u8] {
        self.list.entry(self.sorted[at] as usize).as_bytes()
    }

    /// Returns the first run of `entries` that have the same byte at offset `depth`. They form one child in the trie.
    ///
    /// That byte always exists. An entry that ended at `depth` would be a prefix of the others, which would have been
    /// removed as redundant.
    fn group(&self, entries: Range<usize>, depth: usize) -> Range<usize> {
        let byte = self.bytes(entries.start)[depth];
        let same = self.sorted[entries.clone()]
            .partition_point(|entry| self.list.entry(*entry as usize).as_bytes()[depth] == byte);
        entries.start..entries.start + same
    }

    /// Returns the length of the common prefix of `group`. Entries are sorted, so comparing the first and last is
    /// enough.
    fn common_prefix_len(&self, group: &Range<usize>) -> usize {
        let (first, last) = (self.bytes(group.start), self.bytes(group.end - 1));
        first.iter().zip(last).take_while(|(a, b)| a == b).count()
    }
}

fn narrow(position: usize) -> u32 {
    u32::try_from(position).expect("the text is shorter than 2^32 bytes")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn empty_list_matches_nothing() {
        assert_eq!(compile(&[]).find(b"a"), None);
    }

    #[test]
    fn line_must_start_with_the_whole_prefix() {
        let prefixes = compile(&["app.web.", "app.db.slow", "tmp"]);
        for (line, entry) in [
            ("app.web.x", Some(0)),
            ("app.db.slow", Some(1)),
            ("app.db.slo", None),
            ("app.", None),
            ("tm", None),
            ("", None),
        ] {
            assert_eq!(prefixes.find(line.as_bytes()), entry, "{line}");
        }
    }

    #[test]
    fn shortest_then_first_prefix_wins() {
        let prefixes = compile(&["foo.bar", "foo", "foo", "f"]);
        assert_eq!(prefixes.find(b"foo.bar.baz"), Some(3));
        assert_eq!(prefixes.entry(3), "f");
        assert_eq!(compile(&["b", "a", "a"]).find(b"a"), Some(1));
    }

    #[test]
    fn rejects_empty_and_overlong_prefixes() {
        let mut list = PrefixList::default();
        assert_eq!(list.push(""), Err(PrefixListError::Empty));
        assert_eq!(list.push(&"x".repeat(70_000)), Err(PrefixListError::TooLong(70_000)));
        assert!(list.is_empty());
    }

    #[test]
    fn matches_among_a_million_prefixes() {
        let mut list = PrefixList::default();
        // The small list still has more entries than fit in 16 bits.
        for number in 0..testkit::budget(125_000, 1_000_000) {
            list.push(&format!("service.{}.metric.{number}.", number % 1000)).unwrap();
        }
        let prefixes = list.compile();
        assert_eq!(prefixes.find(b"service.777.metric.123777.count:1|c"), Some(123_777));
        assert_eq!(prefixes.find(b"service.777.metric.123778.count:1|c"), None);
        let nodes = prefixes.nodes.len();
        assert!(nodes < 2 * prefixes.len(), "each inner node has two children or more: {nodes}");
    }

    proptest! {
        #[test]
        fn trie_agrees_with_a_linear_search(
            entries in prop::collection::vec("[ab.é]{1,5}", 0..30),
            lines in prop::collection::vec("[ab.é]{0,8}", 1..30),
        ) {
            let entries: Vec<&str> = entries.iter().map(String::as_str).collect();
            let prefixes = compile(&entries);
            for line in &lines {
                let expected = entries.iter().filter(|entry| line.starts_with(**entry)).min_by_key(|entry| entry.len());
                let found = prefixes.find(line.as_bytes()).map(|entry| prefixes.entry(entry));
                prop_assert_eq!(found, expected.copied());
            }
        }
    }

    fn compile(entries: &[&str]) -> Prefixes {
        let mut list = PrefixList::default();
        entries.iter().for_each(|entry| list.push(entry).unwrap());
        list.compile()
    }
}
