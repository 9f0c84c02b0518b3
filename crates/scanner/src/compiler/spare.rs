//! Starts a server's next compiler process in advance, so that a request need not wait for the program to load.
//!
//! A spare is a newly executed program that has read no input. Like any compiler, it serves one request.

use std::{
    sync::{
        Mutex,
        mpsc::{Receiver, sync_channel},
    },
    thread,
};

use types::Lock as _;

use super::{Error, Limits, Process, SPARE};

/// Keeps one idle process from its first use on. It must outlive the processes that it returns.
#[derive(Debug, Default)]
pub(crate) struct Spare(Mutex<Option<Receiver<Result<Process, Error>>>>);

impl Spare {
    /// Like [`Process::start`], but uses the idle process if there is one.
    pub(crate) fn start(&self, operation: &str, limits: Limits) -> Result<Process, Error> {
        let idle = self.0.locked().get_or_insert_with(supply).recv().ok().and_then(Result::ok);
        let assigned = idle.and_then(|process| process.assign(operation, limits));
        assigned.map_or_else(|| Process::start(operation, Some(limits)), Ok)
    }
}

/// Starts a process whenever the last one has been received. A process dies with the thread that started it, so that
/// thread runs until the receiver is dropped.
fn supply() -> Receiver<Result<Process, Error>> {
    let (sender, receiver) = sync_channel(0);
    let run = move || while sender.send(Process::start(SPARE, None)).is_ok() {};
    // Without the thread, callers start their own processes.
    drop(thread::Builder::new().name("spare-compiler".to_owned()).spawn(run));
    receiver
}
