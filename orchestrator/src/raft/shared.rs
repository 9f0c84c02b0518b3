//! A shared pointer that shortens compile times.

use std::{fmt, ops::Deref, sync::Arc};

/// An [`Arc`] that hides a very large type behind a trait object, to reduce compile time.
///
/// For every future that holds a value, the compiler proves `Send` and `Sync` by visiting all of the value's fields
/// again. It does not look inside a trait object. Wrapping the Raft instance, the log and the state halves the time to
/// type-check this crate.
pub struct Shared<T>(Arc<dyn Deref<Target = T> + Send + Sync>);

impl<T: Send + Sync + 'static> Shared<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Arc::new(Box::new(value)))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: fmt::Debug> fmt::Debug for Shared<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}
