//! Runs background work on a low-priority thread so that it does not delay request handling.

use std::{cell::Cell, io, sync::mpsc, thread, time::Duration};

use tokio::sync::oneshot;

/// Number of bytes that a low-priority thread processes between sleeps: about 0.2 ms of hashing or copying.
///
/// Without the sleeps, the thread would keep its core for several milliseconds at a time, regardless of its nice value.
const SLICE_BYTES: usize = 256 << 10;
/// The shortest possible sleep, used to yield the core.
const YIELD_SLEEP: Duration = Duration::from_nanos(1);

thread_local! {
    static IS_LOW_PRIORITY: Cell<bool> = const { Cell::new(false) };
}

type Task = Box<dyn FnOnce() + Send>;

/// A background thread that runs tasks in order. It exits after this handle is dropped and its queue is empty.
pub struct BackgroundThread {
    /// The task queue. It needs no bound, because each caller waits for its task.
    tasks: mpsc::Sender<Task>,
}

impl BackgroundThread {
    /// Starts the thread. If `low_priority` is set, it runs at low priority.
    pub fn start(name: &str, low_priority: bool) -> io::Result<Self> {
        let (tasks, queue) = mpsc::channel::<Task>();
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            if low_priority {
                IS_LOW_PRIORITY.set(true);
                service::process::lower_thread_priority();
            }
            queue.iter().for_each(|work| work());
        })?;
        Ok(Self { tasks })
    }

    /// Runs `work` on the thread. The task runs even if the future is dropped. Fails if this task or an earlier one
    /// panicked.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        let panicked = || io::Error::other("the background thread panicked");
        let (done, result) = oneshot::channel();
        self.tasks.send(Box::new(move || drop(done.send(work())))).map_err(|_| panicked())?;
        result.await.map_err(|_| panicked())
    }
}

/// Calls `work` on consecutive slices of `bytes`. A low-priority thread yields after each slice.
pub(crate) fn in_slices(bytes: &[u8], mut work: impl FnMut(&[u8])) {
    let Ok(()) = try_in_slices(bytes, |slice| {
        work(slice);
        Ok::<_, !>(())
    });
}

/// Like `in_slices`, but stops at the first error.
pub(crate) fn try_in_slices<E>(bytes: &[u8], mut work: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
    if !IS_LOW_PRIORITY.get() {
        return work(bytes);
    }
    bytes.chunks(SLICE_BYTES).try_for_each(|slice| {
        work(slice)?;
        thread::sleep(YIELD_SLEEP);
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn runs_tasks_in_order_and_reports_panics() {
        let worker = BackgroundThread::start("test", true).unwrap();
        assert_eq!(worker.run(|| 7).await.unwrap(), 7);
        assert!(worker.run(|| panic!("expected panic")).await.is_err());
        assert!(worker.run(|| ()).await.is_err(), "the thread has exited");
    }

    #[tokio::test]
    async fn low_priority_thread_processes_bytes_in_slices() {
        let lengths = || {
            let (bytes, mut lengths) = (vec![0; SLICE_BYTES * 2 + 1], Vec::new());
            in_slices(&bytes, |slice| lengths.push(slice.len()));
            lengths
        };
        assert_eq!(lengths(), [SLICE_BYTES * 2 + 1], "a normal thread does not slice its work");
        assert_eq!(
            BackgroundThread::start("test", true).unwrap().run(lengths).await.unwrap(),
            [SLICE_BYTES, SLICE_BYTES, 1]
        );
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn only_the_low_priority_thread_is_niced() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let before = niceness();
        let worker = BackgroundThread::start("test", true).unwrap();
        assert_eq!(worker.run(niceness).await.unwrap(), before.max(10));
        assert_eq!(BackgroundThread::start("test", false).unwrap().run(niceness).await.unwrap(), before);
        assert_eq!(niceness(), before);
    }
}
