//! A first-in, first-out byte buffer.

/// Capacity that an empty buffer keeps. Larger allocations are freed, so that idle connections stay small.
const IDLE_CAPACITY: usize = 32 << 10;

#[derive(Debug, Default)]
pub(crate) struct Buffer {
    bytes: Vec<u8>,
    /// Number of bytes at the front that have been consumed.
    start: usize,
}

impl Buffer {
    pub(crate) fn as_slice(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len() - self.start
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Returns the underlying vector, which the caller may only append to.
    pub(crate) fn tail(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// Removes `count` bytes from the front, in amortized O(`count`) time.
    pub(crate) fn consume(&mut self, count: usize) {
        self.start += count;
        if self.start >= self.len() {
            self.bytes.drain(..self.start);
            self.start = 0;
        }
        if self.bytes.is_empty() && self.bytes.capacity() > IDLE_CAPACITY {
            self.bytes = Vec::new();
        }
    }

    pub(crate) fn clear(&mut self) {
        self.consume(self.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_that_never_empties_does_not_grow() {
        let mut buffer = Buffer::default();
        buffer.push(b"a");
        for _ in 0..1000 {
            buffer.push(b"ba");
            buffer.consume(2);
        }
        assert_eq!(buffer.as_slice(), b"a");
        assert!(buffer.bytes.capacity() <= 16);
    }
}
