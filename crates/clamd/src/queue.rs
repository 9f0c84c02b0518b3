//! The queue of files between connections and slots.

use std::{
    fs::File,
    path::PathBuf,
    sync::{Arc, atomic::Ordering, mpsc::SyncSender},
};

use crate::{Refusal, Server, Verdict, reply::Client};

/// A file or a complete stream that waits for its scan.
pub(crate) struct Job {
    pub(crate) file: Arc<File>,
    /// `None` for a stream or a descriptor.
    pub(crate) path: Option<PathBuf>,
    pub(crate) client: Client,
    /// Receives the verdict, unless the client has gone. Must not block.
    pub(crate) done: Box<dyn FnOnce(Verdict) + Send>,
}

/// The sending half of the queue.
#[derive(Clone)]
pub(crate) struct Queue<'s> {
    pub(crate) server: &'s Server,
    pub(crate) sender: SyncSender<Job>,
}

impl Queue<'_> {
    /// Queues a [`Job`], and blocks while the queue is full. A refused file gets its verdict at once.
    pub(crate) fn push(
        &self,
        file: Result<File, Refusal>,
        path: Option<PathBuf>,
        client: Client,
        done: impl FnOnce(Verdict) + Send + 'static,
    ) {
        match file.map_err(Verdict::Refused) {
            Ok(file) => {
                self.server.unfinished_jobs.fetch_add(1, Ordering::Relaxed);
                // Cannot fail, because the receiver outlives all connections.
                let _ = self.sender.send(Job { file: file.into(), path, client, done: Box::new(done) });
            }
            Err(verdict) => {
                self.server.report(path.as_deref(), &verdict);
                done(verdict);
            }
        }
    }
}
