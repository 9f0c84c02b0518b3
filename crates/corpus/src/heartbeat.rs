//! Lets another thread see whether a directory still answers the thread that reads it.
//!
//! One call of this crate can take minutes, for example to read a huge directory over a network. Its duration therefore
//! does not show whether the file system has hung.

use std::{
    cell::RefCell,
    io::{self, Read},
    marker::PhantomData,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use types::Lock as _;

thread_local! {
    static ATTACHED: RefCell<Option<Arc<Heartbeat>>> = const { RefCell::new(None) };
}

/// A counter of the steps that a thread has taken in a directory. Each step makes only a few system calls.
#[derive(Debug, Default)]
pub struct Heartbeat {
    beats: AtomicU64,
    key: Mutex<Vec<u8>>,
}

/// A guard that detaches the thread's [`Heartbeat`] when it is dropped.
#[derive(Debug)]
pub struct Attached(PhantomData<*const ()>);

/// A reader that counts each read as a step.
#[derive(Debug)]
pub struct BeatingReader<R>(pub R);

impl Heartbeat {
    /// Counts the steps of the current thread in this heartbeat. A thread has at most one.
    pub fn attach(self: &Arc<Self>) -> Attached {
        ATTACHED.set(Some(Arc::clone(self)));
        Attached(PhantomData)
    }

    pub fn beat(&self) {
        self.beats.fetch_add(1, Relaxed);
    }

    pub fn beats(&self) -> u64 {
        self.beats.load(Relaxed)
    }

    /// Returns the key of the file or directory that was accessed last. The root has the empty key.
    pub fn key(&self) -> Vec<u8> {
        self.key.locked().clone()
    }

    pub fn set_key(&self, key: &[u8]) {
        key.clone_into(&mut self.key.locked());
    }
}

impl Drop for Attached {
    fn drop(&mut self) {
        ATTACHED.set(None);
    }
}

impl<R: Read> Read for BeatingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        beat();
        self.0.read(buffer)
    }
}

/// Counts a step of the current thread.
pub(crate) fn beat() {
    ATTACHED.with_borrow(|attached| {
        if let Some(heartbeat) = attached {
            heartbeat.beat();
        }
    });
}

/// Counts a step that is about to access `key`.
pub(crate) fn beat_at(key: &[u8]) {
    ATTACHED.with_borrow(|attached| {
        if let Some(heartbeat) = attached {
            heartbeat.set_key(key);
            heartbeat.beat();
        }
    });
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::*;
    use crate::Source;

    #[test]
    fn entries_that_a_listing_skips_count_as_steps() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("links")).unwrap();
        for number in 0..50 {
            symlink("target", dir.path().join(format!("links/{number}"))).unwrap();
        }
        let source = Source::open(&format!("file://{}", dir.path().display())).unwrap();
        let heartbeat = Arc::new(Heartbeat::default());
        let attached = heartbeat.attach();
        assert_eq!(source.list().count(), 0);
        drop(attached);
        let beats = heartbeat.beats();
        assert!(beats > 50, "{beats}");
        assert_eq!(heartbeat.key(), b"links");

        assert_eq!(source.list().count(), 0);
        assert_eq!(heartbeat.beats(), beats);
    }
}
