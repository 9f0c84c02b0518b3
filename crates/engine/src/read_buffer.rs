//! A reusable buffer into which the kernel copies files at full speed.
//!
//! The kernel copies from the page cache with `rep movsb`. On AMD's Zen 3, that takes 3 times as long if the
//! destination's offset in its page is 1 to 31 bytes above the source's. glibc starts each block that has its own mapping
//! at offset 16, so a large `Vec` is often such a destination.

/// A growable buffer whose bytes start at a cache line.
#[derive(Debug, Default)]
pub struct ReadBuffer {
    storage: Vec<u8>,
    /// Position of the first aligned byte in `storage`.
    start: usize,
}

impl ReadBuffer {
    pub(crate) const ALIGNMENT: usize = 64;

    /// Returns the largest length that was requested so far.
    pub fn capacity(&self) -> usize {
        self.storage.len().saturating_sub(Self::ALIGNMENT)
    }

    /// Returns the first `length` bytes, and grows the buffer if it is shorter. Earlier content is kept.
    pub fn first(&mut self, length: usize) -> &mut [u8] {
        if length > self.capacity() {
            let content = self.start..self.start + self.capacity();
            self.storage.resize(length + Self::ALIGNMENT, 0);
            self.start = self.storage.as_ptr().addr().wrapping_neg() % Self::ALIGNMENT;
            if self.start != content.start {
                self.storage.copy_within(content, self.start);
            }
        }
        &mut self.storage[self.start..][..length]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growing_keeps_the_alignment_and_the_content() {
        let mut buffer = ReadBuffer::default();
        assert!(buffer.first(0).is_empty());
        let mut content = Vec::new();
        // These keep the allocator from growing the buffer in place.
        let mut neighbours = Vec::new();
        for length in (0..24).map(|power| (1 << power) + power) {
            let bytes = buffer.first(length);
            assert_eq!(bytes.as_ptr().addr() % 64, 0, "{length} bytes");
            assert!(bytes.starts_with(&content), "{length} bytes");
            content = (1..=251).cycle().take(length).collect();
            bytes.copy_from_slice(&content);
            neighbours.push(vec![0_u8; length]);
            assert_eq!(buffer.capacity(), length);
        }
        assert_eq!(buffer.first(3), [1, 2, 3]);
        assert_eq!(buffer.capacity(), content.len());
    }
}
