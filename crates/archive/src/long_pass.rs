//! Splits passes over gigabytes into steps, and polls [`crate::Options::is_expired`] between them.
//!
//! The polls show the caller that unpacking has not hung. A pass always completes, because a partial result would look
//! like damage.

use memchr::memmem;

use crate::source;

pub(crate) const STEP_BYTES: usize = 4 << 20;

pub(crate) type Poll<'a> = &'a dyn Fn() -> bool;

/// Returns the offset and the bytes of each step, which include `overlap` bytes of the next one.
pub(crate) fn steps<'a>(
    bytes: &'a [u8],
    overlap: usize,
    poll: Poll<'a>,
) -> impl DoubleEndedIterator<Item = (usize, &'a [u8])> {
    (0..bytes.len()).step_by(STEP_BYTES).map(move |start| {
        if start > 0 {
            poll();
        }
        (start, &bytes[start..bytes.len().min(start + STEP_BYTES + overlap)])
    })
}

pub(crate) fn crc32(bytes: &[u8], poll: Poll<'_>) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    steps(bytes, 0, poll).for_each(|(_, step)| hasher.update(step));
    hasher.finalize()
}

pub(crate) fn is_zero(bytes: &[u8], poll: Poll<'_>) -> bool {
    steps(bytes, 0, poll).all(|(_, step)| source::is_zero(step))
}

/// Returns the first result of `accept` for an offset of `needle`.
pub(crate) fn find<T>(bytes: &[u8], needle: &[u8], poll: Poll<'_>, accept: impl Fn(usize) -> Option<T>) -> Option<T> {
    steps(bytes, needle.len() - 1, poll)
        .find_map(|(start, step)| memmem::find_iter(step, needle).find_map(|at| accept(start + at)))
}

/// Like [`find`], from the end.
pub(crate) fn rfind<T>(bytes: &[u8], needle: &[u8], poll: Poll<'_>, accept: impl Fn(usize) -> Option<T>) -> Option<T> {
    steps(bytes, needle.len() - 1, poll)
        .rev()
        .find_map(|(start, step)| memmem::rfind_iter(step, needle).find_map(|at| accept(start + at)))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn passes_span_steps_and_poll_between_them() {
        let (mut bytes, polls, at) = (vec![0_u8; 2 * STEP_BYTES + 1], Cell::new(0), 2 * STEP_BYTES - 1);
        bytes[at..].copy_from_slice(b"PK");
        let poll = || polls.replace(polls.get() + 1) > 0;
        assert_eq!((crc32(&bytes, &poll), polls.get()), (crc32fast::hash(&bytes), 2));
        assert_eq!([find(&bytes, b"PK", &poll, Some), rfind(&bytes, b"PK", &poll, Some)], [Some(at); 2]);
        assert!(is_zero(&bytes[..at], &poll) && !is_zero(&bytes, &poll));
    }
}
