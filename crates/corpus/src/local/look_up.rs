//! Looks up individual files. A look-up skips the same files that a listing would skip.

use std::{cell::OnceCell, os::fd::OwnedFd};

use rustix::{
    fs::{AtFlags, FileType, statat},
    io::Errno,
};
use types::Mount;

use super::{
    LocalDir, beneath, file_type, listed_file,
    mounts::MountTracker,
    tree::{NotEntered, Tree},
};
use crate::{Error, FileEntry, Presence, heartbeat, index::ancestors};

/// The directory that contains a key.
struct Parent<'k> {
    key: &'k [u8],
    dir: Result<OwnedFd, NotEntered>,
    mounts: MountTracker,
    is_unmounted: OnceCell<bool>,
}

impl LocalDir {
    pub(crate) fn look_up(&self, keys: &[Vec<u8>], mounts: &[Mount]) -> Result<Vec<Presence>, Error> {
        let tree = Tree::open(self)?;
        let (mut found, mut last) = (Vec::with_capacity(keys.len()), None::<Parent<'_>>);
        for key in keys {
            if key.len() > FileEntry::MAX_KEY_BYTES || beneath::validate_key(key).is_err() {
                found.push(Presence::Absent);
                continue;
            }
            let dir = ancestors(key).last().unwrap_or_default();
            let parent = last.take().filter(|last| last.key == dir).unwrap_or_else(|| Parent::open(&tree, key, mounts));
            found.push(match parent.stat(&tree, key) {
                Presence::Absent | Presence::Skipped if parent.is_unmounted(&tree) => Presence::Unknown,
                presence => presence,
            });
            last = Some(parent);
        }
        tree.ensure_current()?;
        Ok(found)
    }
}

impl<'k> Parent<'k> {
    /// Opens the directory that contains `file`. Enters each ancestor in turn, as a listing would.
    fn open(tree: &Tree, file: &'k [u8], recorded: &[Mount]) -> Self {
        let mut mounts = MountTracker::new(recorded.to_vec());
        let mut dir = Err::<OwnedFd, _>(NotEntered::Vanished);
        for key in ancestors(file) {
            dir = match tree.enter(key) {
                Err(NotEntered::Vanished) if dir.as_ref().is_ok_and(|parent| is_link(parent, key)) => {
                    Err(NotEntered::Excluded)
                }
                entered => entered,
            };
            let Ok(dir) = &dir else { break };
            mounts.enter(key, dir);
        }
        Self { key: ancestors(file).last().unwrap_or_default(), dir, mounts, is_unmounted: OnceCell::new() }
    }

    fn stat(&self, tree: &Tree, key: &[u8]) -> Presence {
        heartbeat::beat_at(key);
        let stat = match &self.dir {
            Ok(dir) if tree.excludes_file(dir, name_of(key)) => return Presence::Skipped,
            Ok(dir) => statat(dir, name_of(key), AtFlags::SYMLINK_NOFOLLOW),
            Err(NotEntered::Vanished) => return Presence::Absent,
            Err(NotEntered::Excluded) => return Presence::Skipped,
            Err(NotEntered::Unreadable(_)) => return Presence::Unknown,
        };
        match stat {
            Ok(stat) if file_type(&stat) == FileType::RegularFile => {
                Presence::Present(listed_file(key.to_vec(), &stat))
            }
            Ok(_) => Presence::Skipped,
            Err(Errno::NOENT | Errno::NAMETOOLONG) => Presence::Absent,
            Err(_) => Presence::Unknown,
        }
    }

    fn is_unmounted(&self, tree: &Tree) -> bool {
        *self.is_unmounted.get_or_init(|| !self.mounts.finish(&tree.root, |key| tree.has_files(key)).1.is_empty())
    }
}

/// Returns whether `key`, which is in the directory `parent`, names a symbolic link.
fn is_link(parent: &OwnedFd, key: &[u8]) -> bool {
    statat(parent, name_of(key), AtFlags::SYMLINK_NOFOLLOW).is_ok_and(|stat| file_type(&stat) == FileType::Symlink)
}

fn name_of(key: &[u8]) -> &[u8] {
    key.rsplit(|byte| *byte == b'/').next().unwrap_or(key)
}
