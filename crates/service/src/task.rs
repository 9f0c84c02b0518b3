//! Runs blocking work from async code.

use tokio::task::{JoinError, spawn_blocking};

/// Runs CPU-bound or blocking work off the async threads. A panic in `work` continues in the caller; use
/// [`spawn_blocking`] to handle it as an error.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_blocking(work).await.map_err(JoinError::try_into_panic) {
        Ok(value) => value,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and will drop the caller.
        Err(Err(_cancelled)) => std::future::pending().await,
    }
}
