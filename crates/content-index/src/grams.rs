//! Extracts the 4-grams (sequences of 4 bytes or characters) of a byte string, ignoring case.
//!
//! The index relies on a file having all the grams of any literal that it contains. This holds because files and
//! literals share this code, and a gram does not depend on the bytes around it.

use crate::bits;

const WINDOW_BYTES: usize = 64;
/// Number of bytes from the start of one window to the next. Windows overlap by 8 bytes, so that even a 4-gram of
/// UTF-16 characters lies entirely within some window.
pub(crate) const STRIDE: usize = 56;
const POSITIONS: u64 = (1 << STRIDE) - 1;
/// The byte that pads a window past the end of the input. It is neither printable nor 0, so it is never mistaken for
/// ASCII or UTF-16 text.
const PADDING: u8 = 0xff;

/// A part of the input, in lower case.
pub(crate) struct Window {
    bytes: [u8; WINDOW_BYTES],
    /// Number of positions at which a 4-gram starts.
    len: usize,
    /// A bit mask of the positions that start a sequence of 4 printable characters.
    narrow: u64,
    /// A bit mask of the positions that start a sequence of 4 printable UTF-16LE characters.
    wide: u64,
}

impl Window {
    /// Returns the window at the start of `rest`. The next one starts [`STRIDE`] bytes later.
    #[inline]
    pub(crate) fn new(rest: &[u8]) -> Self {
        let bytes = rest.first_chunk().copied().unwrap_or_else(|| {
            let mut padded = [PADDING; WINDOW_BYTES];
            padded[..rest.len()].copy_from_slice(rest);
            padded
        });
        let printable = positions_of(&bytes, |byte| byte.wrapping_sub(b' ') <= b'~' - b' ');
        let characters = printable & positions_of(&bytes, |byte| byte == 0) >> 1;
        Self {
            bytes: bytes.map(|byte| byte.to_ascii_lowercase()),
            len: rest.len().saturating_sub(3).min(STRIDE),
            narrow: printable & printable >> 1 & printable >> 2 & printable >> 3 & POSITIONS,
            wide: characters & characters >> 2 & characters >> 4 & characters >> 6 & POSITIONS,
        }
    }

    /// Returns whether the first window of `rest` can be skipped because the next one is identical, as in a long run of
    /// padding.
    #[inline]
    pub(crate) fn repeats(rest: &[u8]) -> bool {
        rest.first_chunk::<{ STRIDE + WINDOW_BYTES }>()
            .is_some_and(|both| both[..8] == both[STRIDE..STRIDE + 8] && both[..WINDOW_BYTES] == both[STRIDE..])
    }

    /// Returns whether all 4-grams in this window consist of printable characters.
    #[inline]
    pub(crate) fn is_text(&self) -> bool {
        self.narrow == POSITIONS
    }

    /// Calls `visit` with every 4-gram, whether it is text or not.
    #[inline]
    pub(crate) fn for_each_gram(&self, mut visit: impl FnMut(u32)) {
        (0..self.len.min(STRIDE)).for_each(|at| visit(self.gram(at, 1)));
    }

    /// Calls `visit` with the 4-grams that are not text grams.
    pub(crate) fn for_each_binary_gram(&self, mut visit: impl FnMut(u32)) {
        for_each_position(!self.narrow & ((1 << self.len) - 1), |at| visit(self.gram(at, 1)));
    }

    /// Calls `visit` with every run of 4 printable characters. UTF-16 characters count as their ASCII form.
    #[inline]
    pub(crate) fn for_each_text_gram(&self, mut visit: impl FnMut(u32)) {
        for_each_position(self.narrow, |at| visit(self.gram(at, 1)));
        for_each_position(self.wide, |at| visit(self.gram(at, 2)));
    }

    #[inline(always)]
    fn gram(&self, at: usize, step: usize) -> u32 {
        let bytes = &self.bytes[at..at + 8];
        u32::from_le_bytes([bytes[0], bytes[step], bytes[2 * step], bytes[3 * step]])
    }
}

/// Returns a bit mask of the positions whose byte satisfies `predicate`.
#[inline(always)]
fn positions_of(bytes: &[u8; WINDOW_BYTES], predicate: impl Fn(u8) -> bool) -> u64 {
    let flags = bytes.map(|byte| u8::from(predicate(byte)));
    let (groups, _) = flags.as_chunks::<8>();
    u64::from_le_bytes(std::array::from_fn(|group| bits::pack(groups[group])))
}

#[inline(always)]
fn for_each_position(mut positions: u64, mut visit: impl FnMut(usize)) {
    while positions != 0 {
        visit(positions.trailing_zeros() as usize);
        positions &= positions - 1;
    }
}
