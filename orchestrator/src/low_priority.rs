//! Runs background work so that it does not delay scheduling.

use std::io;

use objects::pool;
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::oneshot,
};
use tonic::Status;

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

/// Runs `work` on a blocking thread of normal priority, because a caller waits for it. A panic fails only that call.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    if cfg!(test) {
        return Ok(work()); // another thread would not use the simulator's clock
    }
    tokio::task::spawn_blocking(work).await.map_err(|error| Status::internal(error.to_string()))
}

/// Runs `work`, which decodes `stored_bytes` of data, in the decoding [`pool`]. A panic fails only that call.
pub(crate) async fn decoding<T: Send + 'static>(
    stored_bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    if cfg!(test) {
        return Ok(work()); // another thread would not use the simulator's clock
    }
    Box::pin(pool::run(pool::weight(stored_bytes), work)).await.map_err(|error| Status::internal(error.to_string()))
}

/// Runs `work` on this thread, after moving the thread's other tasks to another one. Use it for a pass over all
/// segments that borrows a clone of the state. Such a pass can take seconds, and would hold up Raft's heartbeats.
pub(crate) fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    let can_move = Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if can_move { tokio::task::block_in_place(work) } else { work() }
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, time::Duration};

    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_blocking_work() {
        let mut tasks = JoinSet::new();
        tasks.spawn(async {
            let ((sender, receiver), mut others) = (mpsc::channel(), JoinSet::new());
            others.spawn(async move { sender.send(()) });
            run_blocking(|| receiver.recv_timeout(Duration::from_secs(30)))
        });
        assert_eq!(tasks.join_all().await, [Ok(())]);
    }
}
