//! Bounds-checked access to files and to the integers in their headers.

/// A file that can be read in small parts to detect its format.
pub(crate) trait Source {
    fn size(&self) -> u64;

    /// Returns `length` bytes at `offset`, or fewer at the end of the file.
    fn read(&mut self, offset: u64, length: usize) -> &[u8];
}

impl Source for &[u8] {
    fn size(&self) -> u64 {
        self.len() as u64
    }

    fn read(&mut self, offset: u64, length: usize) -> &[u8] {
        clamp(self, offset, length as u64)
    }
}

/// A file that is not in memory.
pub(crate) struct CallbackSource<'a> {
    size: u64,
    read_at: &'a mut dyn FnMut(u64, &mut [u8]) -> usize,
    buffer: Vec<u8>,
    has_failed: bool,
}

impl<'a> CallbackSource<'a> {
    pub(crate) fn new(size: u64, read_at: &'a mut dyn FnMut(u64, &mut [u8]) -> usize) -> Self {
        Self { size, read_at, buffer: Vec::new(), has_failed: false }
    }

    /// Returns true if any read failed at an offset that lies within the file.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed
    }
}

impl Source for CallbackSource<'_> {
    fn size(&self) -> u64 {
        self.size
    }

    fn read(&mut self, offset: u64, length: usize) -> &[u8] {
        let length = length.min(to_usize(self.size.saturating_sub(offset)));
        self.buffer.resize(length.max(self.buffer.len()), 0);
        let mut filled = 0;
        while filled < length && !self.has_failed {
            let count = (self.read_at)(offset + filled as u64, &mut self.buffer[filled..length]);
            self.has_failed = count == 0;
            filled += count;
        }
        &self.buffer[..filled]
    }
}

/// Converts a size or an offset to `usize`, saturating on overflow.
pub(crate) fn to_usize(value: u64) -> usize {
    usize::try_from(value).unwrap_or(usize::MAX)
}

/// Returns the `length` bytes at `offset`, or fewer if `bytes` ends earlier.
pub(crate) fn clamp(bytes: &[u8], offset: u64, length: u64) -> &[u8] {
    let rest = bytes.get(to_usize(offset)..).unwrap_or_default();
    &rest[..rest.len().min(to_usize(length))]
}

pub(crate) fn array<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

pub(crate) fn le16(bytes: &[u8], offset: usize) -> Option<u16> {
    array(bytes, offset).map(u16::from_le_bytes)
}

pub(crate) fn le32(bytes: &[u8], offset: usize) -> Option<u32> {
    array(bytes, offset).map(u32::from_le_bytes)
}

pub(crate) fn le64(bytes: &[u8], offset: usize) -> Option<u64> {
    array(bytes, offset).map(u64::from_le_bytes)
}

pub(crate) fn is_zero(bytes: &[u8]) -> bool {
    // Folding each chunk lets the compiler use vector instructions.
    bytes.chunks(512).all(|chunk| chunk.iter().fold(0, |all, byte| all | byte) == 0)
}
