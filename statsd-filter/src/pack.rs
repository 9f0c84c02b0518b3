//! Packs outgoing lines into datagrams of bounded size.
//!
//! Line order is preserved: a line joins the last datagram or starts a new one, even if an earlier datagram has room.

use std::ops::Range;

/// Total buffer size. Holds 2 datagrams of the maximum size, or at least 45 of the default 1,432 bytes.
const BUFFER_BYTES: usize = 128 * 1024;
/// Maximum number of datagrams per `sendmmsg` call.
pub const MAX_DATAGRAMS: usize = 64;

/// A buffer of outgoing datagrams, limited to `BUFFER_BYTES` and `MAX_DATAGRAMS`. Allocates only when created.
#[derive(Debug)]
pub struct Packer {
    limit: usize,
    bytes: Vec<u8>,
    datagrams: Vec<Datagram>,
    /// Whether more lines may be added to the last datagram.
    open: bool,
}

#[derive(Clone, Copy, Debug)]
struct Datagram {
    start: usize,
    lines: u64,
}

/// The packer must be flushed before it can accept the line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

impl Packer {
    /// Creates a packer that joins lines into datagrams of up to `limit` bytes.
    pub fn new(limit: usize) -> Self {
        let (bytes, datagrams) = (Vec::with_capacity(BUFFER_BYTES), Vec::with_capacity(MAX_DATAGRAMS));
        Self { limit, bytes, datagrams, open: false }
    }

    /// Adds a line, given without its newline. A line longer than the datagram size limit gets its own datagram.
    ///
    /// If `has_newline` is true, the newline is written even at the end of a datagram, because some agents treat a
    /// final line without a newline as truncated.
    pub fn push(&mut self, line: &[u8], has_newline: bool) -> Result<(), Full> {
        debug_assert!(line.len() < BUFFER_BYTES / 2, "any line fits in an empty packer");
        let size = line.len() + usize::from(has_newline);
        let separator = usize::from(self.bytes.last().is_some_and(|last| *last != b'\n'));
        let last = self.datagrams.last_mut().filter(|_| self.open);
        match last {
            Some(last) if self.bytes.len() - last.start + separator + size <= self.limit => {
                if self.bytes.len() + separator + size > BUFFER_BYTES {
                    return Err(Full);
                }
                if separator > 0 {
                    self.bytes.push(b'\n');
                }
                last.lines += 1;
            }
            _no_room => {
                if self.datagrams.len() == MAX_DATAGRAMS || self.bytes.len() + size > BUFFER_BYTES {
                    return Err(Full);
                }
                self.datagrams.push(Datagram { start: self.bytes.len(), lines: 1 });
                self.open = true;
            }
        }
        self.bytes.extend_from_slice(line);
        if has_newline {
            self.bytes.push(b'\n');
        }
        Ok(())
    }

    /// Closes the last datagram, so that the next line starts a new one.
    pub fn close(&mut self) {
        self.open = false;
    }

    pub fn is_empty(&self) -> bool {
        self.datagrams.is_empty()
    }

    /// Returns the number of buffered datagrams.
    pub fn len(&self) -> usize {
        self.datagrams.len()
    }

    /// Returns the bytes of datagram `index` and its line count.
    pub fn datagram(&self, index: usize) -> (&[u8], u64) {
        (&self.bytes[self.span(index)], self.datagrams[index].lines)
    }

    pub fn clear(&mut self) {
        self.bytes.clear();
        self.datagrams.clear();
        self.open = false;
    }

    fn span(&self, index: usize) -> Range<usize> {
        let end = self.datagrams.get(index + 1).map_or(self.bytes.len(), |next| next.start);
        self.datagrams[index].start..end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_joined_up_to_the_limit() {
        let mut packer = Packer::new(7);
        for line in ["aaa", "bbb", "ccc", "d"] {
            packer.push(line.as_bytes(), false).unwrap();
        }
        assert_eq!(datagrams(&packer), [("aaa\nbbb", 2), ("ccc\nd", 2)]);
    }

    #[test]
    fn datagram_keeps_the_newline_of_its_last_line() {
        let mut packer = Packer::new(7);
        for (line, has_newline) in [("a", true), ("b", true), ("c", false), ("d", true), ("eee", true), ("fff", false)]
        {
            packer.push(line.as_bytes(), has_newline).unwrap();
        }
        assert_eq!(
            datagrams(&packer),
            [("a\nb\nc", 3), ("d\neee\n", 2), ("fff", 1)],
            "newlines count towards the limit"
        );
    }

    #[test]
    fn overlong_line_gets_its_own_datagram() {
        let mut packer = Packer::new(3);
        for line in ["a", "bbbbbb", "c"] {
            packer.push(line.as_bytes(), false).unwrap();
        }
        assert_eq!(datagrams(&packer), [("a", 1), ("bbbbbb", 1), ("c", 1)]);
    }

    #[test]
    fn closed_datagram_accepts_no_more_lines() {
        let mut packer = Packer::new(100);
        packer.push(b"a", false).unwrap();
        packer.close();
        packer.push(b"b", false).unwrap();
        assert_eq!(datagrams(&packer), [("a", 1), ("b", 1)]);
    }

    #[test]
    fn full_packer_rejects_lines_until_cleared() {
        let mut packer = Packer::new(1);
        (0..MAX_DATAGRAMS).for_each(|_| packer.push(b"a", false).unwrap());
        assert_eq!(packer.push(b"b", false), Err(Full));
        packer.clear();
        assert!(packer.is_empty());
        packer.push(b"b", false).unwrap();
        assert_eq!(datagrams(&packer), [("b", 1)]);
    }

    #[test]
    fn buffer_size_is_bounded() {
        let line = vec![b'x'; 60_000];
        let mut packer = Packer::new(65_507);
        packer.push(&line, false).unwrap();
        packer.push(&line, false).unwrap();
        assert_eq!(packer.push(&line, false), Err(Full));
        assert_eq!(packer.len(), 2);
    }

    fn datagrams(packer: &Packer) -> Vec<(&str, u64)> {
        (0..packer.len())
            .map(|index| packer.datagram(index))
            .map(|(bytes, lines)| (std::str::from_utf8(bytes).unwrap(), lines))
            .collect()
    }
}
