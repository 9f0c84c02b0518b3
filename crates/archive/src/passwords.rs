//! Chooses the order in which passwords are tried, and bounds the work spent on wrong ones.

/// The number of times that the whole list may fail for one stored file.
const MAX_FAILED_SEARCHES: usize = 8;
/// Number of password attempts allowed on top of `MAX_FAILED_SEARCHES` passes over the list. With a short list, the
/// attempt limit is therefore practically never reached.
const EXTRA_ATTEMPTS: usize = 2_000;
/// The number of times that the whole list may fail in one 7z or RAR archive, where each attempt takes about 20 ms.
pub(crate) const MAX_SLOW_SEARCHES: usize = 4;

pub(crate) struct Keyring<'a> {
    /// The most recently successful password comes first.
    order: Vec<&'a [u8]>,
    attempts_left: usize,
}

impl<'a> Keyring<'a> {
    pub(crate) fn new(passwords: &'a [Vec<u8>]) -> Self {
        let attempts_left = MAX_FAILED_SEARCHES * passwords.len() + EXTRA_ATTEMPTS;
        Self { order: passwords.iter().map(Vec::as_slice).collect(), attempts_left }
    }

    /// Returns the password for the given attempt on a member, counting from 0. The first attempt is always allowed.
    pub(crate) fn candidate(&mut self, attempt: usize) -> Option<&'a [u8]> {
        let password = self.order.get(attempt)?;
        if attempt > 0 {
            self.attempts_left = self.attempts_left.checked_sub(1)?;
        }
        Some(password)
    }

    /// Records that the given attempt succeeded.
    pub(crate) fn accept(&mut self, attempt: usize) {
        self.order[..=attempt].rotate_right(1);
    }
}
