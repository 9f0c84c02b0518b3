//! A dedicated thread that decodes stored objects, one at a time.
//!
//! The findings of a segment can take tens of MiB, and the allocator retains freed memory separately for each thread.
//! With a thread pool, memory use would grow as more threads decoded objects.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::{Mutex, PoisonError, mpsc},
    thread,
};

use tokio::sync::oneshot;

type Job = Box<dyn FnOnce() + Send>;

/// A handle to the decoding thread. The thread starts on first use and ends when the handle is dropped.
///
/// The caller must bound the number of concurrent calls.
#[derive(Default)]
pub(super) struct Decoder {
    jobs: Mutex<Option<mpsc::Sender<Job>>>,
}

impl Decoder {
    /// Runs `work` on the decoding thread. Dropping the future cancels `work` unless it has already started. Fails if
    /// the thread cannot be started.
    pub(super) async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        let (done, result) = oneshot::channel();
        self.submit(Box::new(move || {
            if !done.is_closed() {
                drop(done.send(catch_unwind(AssertUnwindSafe(work))));
            }
        }))?;
        Ok(result.await.map_err(io::Error::other)?.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    fn submit(&self, job: Job) -> io::Result<()> {
        let mut jobs = self.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        let sender = jobs.take().map_or_else(start, Ok)?;
        jobs.insert(sender).send(job).map_err(|_| io::Error::other("the decoding thread has ended"))
    }
}

fn start() -> io::Result<mpsc::Sender<Job>> {
    let (sender, jobs) = mpsc::channel::<Job>();
    thread::Builder::new().name("alert-decoder".to_owned()).spawn(|| jobs.into_iter().for_each(|job| job()))?;
    Ok(sender)
}
