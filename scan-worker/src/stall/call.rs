//! Threads that access a corpus's directory, and may therefore block for good.

use std::{
    cell::RefCell,
    fs::File,
    future::pending,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use corpus::{
    Manifest,
    heartbeat::{Attached, Heartbeat},
};
use tokio::{
    runtime::Handle,
    task::{JoinError, spawn_blocking},
};
use types::{FileOrdinal, Lock as _};

use super::{
    Activity, Phase,
    limits::{Admission, Location},
    probe::Access,
};
use crate::origin::Origin;

thread_local! {
    static ENTERED: RefCell<Option<Call>> = const { RefCell::new(None) };
}

/// One thread's work in a directory. The watchdog times it until the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Call(pub(super) Arc<State>);

#[derive(Debug)]
pub(super) struct State {
    pub(super) activity: Activity,
    pub(super) location: Location,
    pub(super) heartbeat: Arc<Heartbeat>,
    /// Whether the thread waits for something other than the directory.
    pub(super) is_excused: AtomicBool,
    /// Whether the thread probes storage that has just answered, so that its silence suggests no outage.
    pub(super) follows_answer: AtomicBool,
    pub(super) phase: Mutex<Phase>,
    /// The segment that the thread reads. A call never concerns more than one.
    segment: OnceLock<(Origin, Arc<Manifest>)>,
    /// See [`set_file`].
    file: Mutex<Option<FileOrdinal>>,
}

/// A guard that attributes the current thread's accesses to a [`Call`].
#[derive(Debug)]
pub(crate) struct Entered {
    _attached: Attached,
}

impl Call {
    pub(crate) fn start(activity: &Activity) -> Self {
        let call = Self(Arc::new(State {
            activity: activity.clone(),
            location: activity.0.location.locked().clone(),
            heartbeat: Arc::default(),
            is_excused: AtomicBool::new(false),
            follows_answer: AtomicBool::new(false),
            phase: Mutex::default(),
            segment: OnceLock::new(),
            file: Mutex::default(),
        }));
        activity.0.watchdog.watch_call(call.clone());
        call
    }

    pub(crate) fn enter(&self) -> Entered {
        ENTERED.set(Some(self.clone()));
        Entered { _attached: self.0.heartbeat.attach() }
    }

    /// Runs `access` as a part of this call. The time until the next access does not count as silence.
    pub(crate) fn run_then_pause<T>(&self, access: impl FnOnce() -> T) -> T {
        let _entered = self.enter();
        self.0.is_excused.store(false, Relaxed);
        let output = access();
        self.heartbeat().beat();
        self.0.is_excused.store(true, Relaxed);
        output
    }

    pub(crate) fn heartbeat(&self) -> &Heartbeat {
        &self.0.heartbeat
    }

    pub(crate) fn phase(&self) -> Phase {
        *self.0.phase.locked()
    }

    /// Returns the file that the thread is accessing, if that is certain.
    pub(super) fn access(&self) -> Option<Access> {
        let (origin, manifest) = self.0.segment.get()?;
        let file = (*self.0.file.locked())?;
        // Opening a file may start by opening the root, which has the empty key.
        if self.0.heartbeat.key().is_empty() {
            return None;
        }
        Some(Access { origin: origin.clone(), manifest: Arc::clone(manifest), file })
    }

    /// Returns the URL of the file or directory that was accessed last.
    pub(super) fn path(&self) -> String {
        let url = &self.0.location.url;
        let key = self.0.heartbeat.key();
        if key.is_empty() {
            url.clone()
        } else {
            format!("{}/{}", url.trim_end_matches('/'), corpus::display_key(&key))
        }
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        ENTERED.set(None);
    }
}

/// Like [`spawn_blocking`], for `work` that accesses the corpus which the current job has opened.
///
/// If that corpus has too many stuck threads, `work` does not run. The job then stalls, and is dropped at this call.
pub(crate) fn blocking<T, F>(work: F) -> impl Future<Output = Result<T, JoinError>> + Send + use<T, F>
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    let thread = match Activity::current() {
        Some(activity) if matches!(activity.admit(), Admission::Refuse(_)) => None,
        Some(activity) => Some(spawn_blocking(move || {
            let _entered = Call::start(&activity).enter();
            activity.sync_scope(work)
        })),
        None => Some(spawn_blocking(work)),
    };
    async move {
        match thread {
            Some(thread) => thread.await,
            None => pending().await,
        }
    }
}

/// Records that the current thread, or its scanner, now accesses only `file`. While that is `None`, a stall is
/// attributed to no file.
pub(crate) fn set_file(origin: &Origin, manifest: &Arc<Manifest>, file: Option<FileOrdinal>) {
    ENTERED.with_borrow(|entered| {
        if let (Some(call), Origin::Directory(_)) = (entered, origin) {
            call.0.segment.get_or_init(|| (origin.clone(), Arc::clone(manifest)));
            *call.0.file.locked() = file;
            if let Some(file) = file {
                call.heartbeat().set_key(&manifest.files[file.0 as usize].key);
            }
        }
    });
}

/// Runs `wait`, which blocks on something other than a directory, without timing the current thread's [`Call`].
pub(crate) fn excused<T>(wait: impl FnOnce() -> T) -> T {
    let Some(call) = ENTERED.with_borrow(Clone::clone) else { return wait() };
    call.0.is_excused.store(true, Relaxed);
    let output = wait();
    call.heartbeat().beat();
    call.0.is_excused.store(false, Relaxed);
    output
}

/// An open file of a corpus that async code may hold. It is closed on a blocking thread, because closing can hang too.
#[derive(Debug)]
pub(crate) struct CorpusFile {
    /// `None` only during the drop.
    file: Option<Arc<File>>,
    activity: Option<Activity>,
    runtime: Handle,
}

impl CorpusFile {
    /// Takes the only reference to `file`. Must be called within a Tokio runtime.
    pub(crate) fn new(file: Arc<File>) -> Arc<Self> {
        Arc::new(Self { file: Some(file), activity: Activity::current(), runtime: Handle::current() })
    }

    pub(crate) fn file(&self) -> &File {
        self.file.as_ref().expect("the file is open until the drop")
    }
}

impl Drop for CorpusFile {
    fn drop(&mut self) {
        let file = self.file.take();
        let activity = self.activity.take();
        self.runtime.spawn_blocking(move || {
            let _call = activity.as_ref().map(Call::start);
            drop(file);
        });
    }
}
