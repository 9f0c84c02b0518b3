//! Reloads the worker's archive password file, and derives an ID that identifies the password list without revealing
//! it.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use scanner::{Passwords, PasswordsError};
use sha2::{Digest as _, Sha256, digest::Output};
use telemetry::chain;
use tokio::{
    sync::{Mutex, watch},
    task::spawn_blocking,
    time::sleep,
};
use tracing::{info, warn};
use types::{ARCHIVE_FORMATS_VERSION, Digest, Unpacker};

/// Interval between reads of the password file. A change takes effect once 2 consecutive reads agree.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// Number of SHA-256 rounds used to derive a password list's ID. The derivation takes about 0.1 s, to slow down
/// brute-force attempts to recover the passwords from the ID.
const ID_ROUNDS: u32 = 600_000;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Read(#[from] PasswordsError),
    #[error("{} is not a regular file; save the archive passwords in a file, one per line", .path.display())]
    NotAFile { path: PathBuf },
}

/// Reads a password file. Rejects pipes and devices, which cannot be read repeatedly.
pub fn read(path: &Path) -> Result<Passwords, Error> {
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(Error::NotAFile { path: path.to_owned() });
    }
    Ok(Passwords::read(path)?)
}

/// A receiver for the worker's current list of archive passwords. A job reads the list once, and uses that version for
/// all files.
pub type CurrentPasswords = watch::Receiver<Arc<PasswordList>>;

/// One version of the worker's passwords.
#[derive(Debug, Default)]
pub struct PasswordList {
    pub passwords: Arc<Passwords>,
    /// The last salt used, and the ID derived from it.
    cached_id: Mutex<Option<(String, u32)>>,
}

impl PasswordList {
    fn new(passwords: Passwords) -> Arc<Self> {
        Arc::new(Self { passwords: Arc::new(passwords), cached_id: Mutex::default() })
    }

    /// Returns the ID of the default password list, which needs no salt. Returns `None` for any other list.
    pub fn unsalted_id(&self) -> Option<u32> {
        (*self.passwords == Passwords::default()).then_some(0)
    }

    /// Returns the list's ID, which does not depend on the order of the passwords.
    ///
    /// The ID is stored in the Raft log. `salt` must be specific to the cluster, so that IDs cannot be precomputed.
    pub async fn id(&self, salt: &str) -> u32 {
        if let Some(id) = self.unsalted_id() {
            return id;
        }
        let mut cached = self.cached_id.lock().await;
        if let Some((_, id)) = cached.as_ref().filter(|(cached_salt, _)| cached_salt == salt) {
            return *id;
        }
        let (passwords, owned_salt) = (Arc::clone(&self.passwords), salt.to_owned());
        // The task fails only if the runtime is shutting down.
        let Ok(id) = spawn_blocking(move || derive_id(&passwords, &owned_salt)).await else {
            return std::future::pending().await;
        };
        *cached = Some((salt.to_owned(), id));
        id
    }
}

/// Returns this worker's archive capabilities, given the ID of its password list.
pub fn unpacker(passwords_id: u32) -> Unpacker {
    Unpacker { formats_version: ARCHIVE_FORMATS_VERSION, passwords_id }
}

fn derive_id(passwords: &Passwords, salt: &str) -> u32 {
    let mut sorted: Vec<_> = passwords.as_slice().iter().map(Vec::as_slice).collect();
    sorted.sort_unstable();
    let seed = Digest::of_parts([b"dragnet archive passwords", salt.as_bytes()].into_iter().chain(sorted));
    // Without optimization, creating a hasher and its output takes longer than hashing, so all rounds share them.
    let mut hasher = Sha256::new();
    let mut digest = Output::<Sha256>::from(*seed.as_bytes());
    for _ in 0..ID_ROUNDS {
        hasher.update(digest.as_slice());
        hasher.finalize_into_reset(&mut digest);
    }
    u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]).max(1)
}

/// Reloads the password file and publishes the current passwords. The file may change at any time, because Kubernetes
/// updates a mounted Secret in place.
#[derive(Debug)]
pub(crate) struct Reloader {
    path: Option<PathBuf>,
    current: watch::Sender<Arc<PasswordList>>,
    /// A changed password list that awaits confirmation by a second read. The first read may have seen a half-written
    /// file.
    candidate: Option<Passwords>,
    is_failing: bool,
}

impl Reloader {
    /// Creates the reloader and its receiver. `passwords` is the content of the file at start-up.
    pub(crate) fn new(path: Option<PathBuf>, passwords: Passwords) -> (Self, CurrentPasswords) {
        let (current, receiver) = watch::channel(PasswordList::new(passwords));
        (Self { path, current, candidate: None, is_failing: false }, receiver)
    }

    pub(crate) async fn run(mut self) -> ! {
        let Some(path) = self.path.clone() else { std::future::pending().await };
        loop {
            sleep(RELOAD_INTERVAL).await;
            let path = path.clone();
            if let Ok(result) = spawn_blocking(move || read(&path)).await {
                self.update(result);
            }
        }
    }

    fn update(&mut self, result: Result<Passwords, Error>) {
        let was_failing = std::mem::replace(&mut self.is_failing, result.is_err());
        let candidate = self.candidate.take();
        match result {
            Err(_) if was_failing => {}
            Err(error) => warn!(reason = chain(&error), "failed to reload archive passwords; keeping the old ones"),
            Ok(passwords) if passwords == *self.current.borrow().passwords => {}
            Ok(passwords) if candidate.as_ref() == Some(&passwords) => {
                info!(count = passwords.as_slice().len(), "archive passwords reloaded");
                self.current.send_replace(PasswordList::new(passwords));
            }
            Ok(passwords) => self.candidate = Some(passwords),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passwords(text: &str) -> Passwords {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        read(file.path()).unwrap()
    }

    #[tokio::test]
    async fn id_depends_on_the_set_of_passwords_and_the_cluster() {
        let list = |text| PasswordList::new(passwords(text));
        let first = list("a\nb");
        let id = first.id("one").await;
        assert_eq!(id, 0x4d9f_2104, "IDs are stored, so the derivation must not change");
        assert_eq!(list("b\ninfected\na\n").id("one").await, id);
        assert_ne!(list("ab").id("one").await, id);
        assert_ne!(first.id("two").await, id);
        assert_eq!(list("infected").id("one").await, 0);
    }

    #[test]
    fn failed_or_unconfirmed_read_keeps_the_old_list() {
        let dir = tempfile::tempdir().unwrap();
        let (mut reloader, current) = Reloader::new(None, passwords("old"));
        for result in [read(&dir.path().join("missing")), read(dir.path()), Ok(passwords("")), Ok(passwords("new"))] {
            reloader.update(result);
            assert!(!current.has_changed().unwrap());
        }
        reloader.update(Ok(passwords("new")));
        assert_eq!(*current.borrow().passwords, passwords("new"));
    }
}
