//! Calls whose reply type is erased, so that a retry loop is compiled once instead of once per call site.

use std::any::Any;

use futures::future::BoxFuture;
use tonic::Status;

use crate::Channel;

/// A function that makes one attempt of a call.
pub type ErasedCall<'a> = &'a (dyn Fn(Channel) -> BoxFuture<'a, Result<AnyReply, Status>> + Sync);

/// The reply of an [`ErasedCall`].
pub struct AnyReply(Box<dyn Any + Send>);

impl AnyReply {
    /// Boxes an attempt and its reply.
    pub fn erase<'a, T: Send + 'static>(
        attempt: impl Future<Output = Result<T, Status>> + Send + 'a,
    ) -> BoxFuture<'a, Result<Self, Status>> {
        Box::pin(async move { Ok(Self(Box::new(attempt.await?))) })
    }

    /// Returns the reply. Panics unless `T` is the type that [`AnyReply::erase`] was called with.
    pub fn downcast<T: 'static>(self) -> T {
        *self.0.downcast().expect("the reply has the type of its call")
    }
}
