//! Locks a mutex without regard to poisoning.

use std::sync::{Mutex, MutexGuard, PoisonError};

pub trait Lock<T> {
    /// Locks the mutex even if a thread panicked while holding it, so that one failed task does not fail all others.
    fn locked(&self) -> MutexGuard<'_, T>;
}

impl<T> Lock<T> for Mutex<T> {
    fn locked(&self) -> MutexGuard<'_, T> {
        self.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn poisoned_mutex_keeps_its_value() {
        let mutex = Mutex::new(7);
        std::panic::catch_unwind(|| assert_eq!(*mutex.locked(), 0)).unwrap_err();
        assert!(mutex.is_poisoned());
        assert_eq!(*mutex.locked(), 7);
    }
}
