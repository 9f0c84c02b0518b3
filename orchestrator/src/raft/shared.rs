//! A shared pointer that shortens compile times.

use std::{fmt, ops::Deref, sync::Arc};

/// An [`Arc`] that hides a very large type behind a trait object, to reduce compile time.
///
/// The compiler proves `Send` and `Sync` for a value by visiting all of its fields, and repeats the work for every
/// future that holds the value. A trait object stops this traversal. Wrapping the Raft instance, the log and the state
/// halves the time to type-check this crate.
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
