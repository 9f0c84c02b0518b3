//! This server's list of used login links and ended sessions. Entries survive restarts, and are kept until the link or
//! session expires.
//!
//! Each entry is stored as an empty file named `EXPIRY-ID`.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    path::PathBuf,
    sync::Mutex,
};

use jiff::Timestamp;
use types::Lock as _;

use super::key::SealId;

/// A revoked login link or session: its expiry in seconds since the Unix epoch, and its ID.
type Entry = (i64, SealId);

pub(super) struct Revoked {
    dir: PathBuf,
    entries: Mutex<BTreeSet<Entry>>,
}

impl Revoked {
    pub(super) fn open(dir: PathBuf) -> io::Result<Self> {
        let mut entries = BTreeSet::new();
        for file in fs::read_dir(&dir)? {
            entries.extend(file?.file_name().to_str().and_then(parse_name));
        }
        Ok(Self { dir, entries: Mutex::new(entries) })
    }

    pub(super) fn contains(&self, id: SealId, expires_at: Timestamp) -> bool {
        self.entries.locked().contains(&(expires_at.as_second(), id))
    }

    /// Returns the ID and the expiry of every entry.
    pub(super) fn all(&self) -> Vec<(SealId, Timestamp)> {
        self.entries
            .locked()
            .iter()
            .map(|(expiry, id)| (*id, Timestamp::from_second(*expiry).unwrap_or(Timestamp::MAX)))
            .collect()
    }

    /// Revokes the login link or session `id`, and removes expired entries. Returns false if `id` was already revoked.
    pub(super) fn insert(&self, id: SealId, expires_at: Timestamp, now: Timestamp) -> bool {
        let (entry, mut entries) = ((expires_at.as_second(), id), self.entries.locked());
        if !entries.insert(entry) {
            return false;
        }
        let unexpired = entries.split_off(&(now.as_second(), SealId::default()));
        let expired = std::mem::replace(&mut *entries, unexpired);
        drop(entries);
        // A full disk must not prevent logins. The entry is then kept only until the next restart.
        if let Err(error) = File::create(self.path(entry)) {
            tracing::warn!(%error, dir = %self.dir.display(), "failed to record a used login link or a logout");
        }
        for entry in expired {
            _ = fs::remove_file(self.path(entry));
        }
        true
    }

    fn path(&self, (expiry, id): Entry) -> PathBuf {
        self.dir.join(format!("{expiry}-{}", hex::encode(id)))
    }
}

fn parse_name(name: &str) -> Option<Entry> {
    let (expiry, id) = name.split_once('-')?;
    Some((expiry.parse().ok()?, hex::decode(id).ok()?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_survive_a_restart_until_they_expire() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Revoked::open(dir.path().to_owned()).unwrap();
        let at = |second| Timestamp::from_second(second).unwrap();
        assert!(open().insert([1; 12], at(10), at(0)));
        assert!(!open().insert([1; 12], at(10), at(0)));
        assert!(open().insert([2; 12], at(20), at(10)) && open().contains([1; 12], at(10)));
        assert!(open().insert([3; 12], at(20), at(11)) && !open().contains([1; 12], at(10)));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
        assert_eq!(open().all(), [([2; 12], at(20)), ([3; 12], at(20))]);
    }
}
