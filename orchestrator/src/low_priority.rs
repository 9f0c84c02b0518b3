//! Runs background work on a low-priority thread so that it does not delay scheduling.

use std::io;

use tokio::sync::oneshot;

/// Runs `work` on a new low-priority thread. The work completes even if the future is dropped.
pub(crate) async fn spawn_low_priority<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (done, result) = oneshot::channel();
    let work = move || drop(done.send(work())); // the caller may have stopped waiting
    if cfg!(test) {
        work(); // another thread would not use the simulator's clock
    } else {
        service::process::spawn_low_priority("low-priority", work)?;
    }
    result.await.map_err(|_| io::Error::other("the low-priority thread panicked"))?
}
