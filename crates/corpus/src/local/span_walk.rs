//! Walks a key range in byte order, up to a limit on the number of entries. Memory use depends only on that limit.
//!
//! A directory sorts as its name followed by `/`, so a depth-first walk yields the keys in byte order. Each directory
//! is read in full, but names beyond the entry limit are not kept.

use std::{os::fd::OwnedFd, vec};

use rustix::{
    fs::{AtFlags, Dir, FileType, statat},
    io::Errno,
};
use types::{Mount, UnreadablePath};

use super::{
    LocalDir, file_type, listed_file,
    mounts::MountTracker,
    tree::{NotEntered, Tree},
    unreadable_entry,
};
use crate::{Error, FileEntry, KeySpan, Selection, Smallest, SpanListing, cuts, heartbeat};

struct SpanWalk<'a> {
    tree: &'a Tree,
    span: &'a KeySpan,
    limit: usize,
    /// Number of directory entries visited in the key range. Entries of all types count.
    visited: usize,
    /// The current directory and its ancestors, starting at the root. Only the current directory is kept open.
    levels: Vec<Level>,
    descriptor: Option<OwnedFd>,
    mounts: MountTracker,
    listing: SpanListing,
}

struct Level {
    /// The directory's key followed by `/`. Empty for the root.
    prefix: Vec<u8>,
    /// The next entries. Names of directories end with `/`.
    names: vec::IntoIter<Box<[u8]>>,
    /// One in every `stride` of the entries that sort after `names`. If the walk stops early, they serve as possible
    /// split points for the remaining key range.
    samples: Vec<Box<[u8]>>,
    stride: u64,
    /// The value of the walk's `visited` counter when it entered this directory.
    visited_before: usize,
    taken: usize,
}

impl LocalDir {
    pub(crate) fn list_span(&self, span: &KeySpan, limit: usize, mounts: &[Mount]) -> Result<SpanListing, Error> {
        let tree = Tree::open(self)?;
        let mut walk = SpanWalk {
            tree: &tree,
            span,
            limit: limit.max(1),
            visited: 0,
            levels: Vec::new(),
            descriptor: None,
            mounts: MountTracker::new(mounts.to_vec()),
            listing: SpanListing::default(),
        };
        walk.run();
        let SpanWalk { mut listing, mounts, .. } = walk;
        (listing.summary.mounts, listing.summary.unmounted) = mounts.finish(&tree.root, |key| tree.has_files(key));
        tree.ensure_current()?;
        Ok(listing)
    }
}

impl SpanWalk<'_> {
    fn run(&mut self) {
        self.enter(Vec::new());
        while let Some(level) = self.levels.last_mut() {
            let Some(name) = level.names.next() else {
                self.levels.pop();
                self.descriptor = None;
                continue;
            };
            level.taken += 1;
            let key = [level.prefix.as_slice(), &name].concat();
            if self.span.contains(&key) {
                if self.visited == self.limit {
                    return self.stop_at(key);
                }
                self.visited += 1;
            }
            if key.ends_with(b"/") { self.enter(key) } else { self.visit(key, &name) }
        }
    }

    fn enter(&mut self, prefix: Vec<u8>) {
        let key = directory_key(&prefix);
        let descriptor = match self.tree.enter(key) {
            Ok(descriptor) => descriptor,
            Err(reason) => return self.skip_directory(&prefix, reason),
        };
        self.mounts.enter(key, &descriptor);
        // Keep 2 extra names. One is for the directory that contains the span's start, which does not count as visited.
        // The other is for the entry at which the walk stops.
        let mut names = Smallest::new((self.limit - self.visited).saturating_add(2));
        if let Err(error) = self.read_names(&descriptor, &prefix, &mut names) {
            self.skip_directory(&prefix, NotEntered::Unreadable(error));
        }
        let Selection { items, samples, stride } = names.finish();
        let (names, visited_before) = (items.into_iter(), self.visited);
        self.levels.push(Level { prefix, names, samples, stride, visited_before, taken: 0 });
        self.descriptor = Some(descriptor);
    }

    fn read_names(&mut self, dir: &OwnedFd, prefix: &[u8], names: &mut Smallest<Box<[u8]>>) -> Result<(), Errno> {
        crate::atime::preserve(dir);
        let mut key = prefix.to_vec();
        for entry in Dir::read_from(dir)? {
            heartbeat::beat();
            let entry = entry?;
            let name = entry.file_name();
            key.truncate(prefix.len());
            key.extend_from_slice(name.to_bytes());
            if matches!(name.to_bytes(), b"." | b"..") || !self.span.overlaps_prefix(&key) {
                continue;
            }
            // Not every file system reports the type.
            let is_directory = match entry.file_type() {
                FileType::Unknown => statat(dir, name, AtFlags::SYMLINK_NOFOLLOW)
                    .is_ok_and(|stat| file_type(&stat) == FileType::Directory),
                known => known == FileType::Directory,
            };
            // Enter a directory whose own key is in the span, even if its contents are not. It may be a mount point
            // that must be recorded.
            let mut is_wanted = self.span.contains(&key);
            if is_directory {
                key.push(b'/');
                is_wanted |= self.span.overlaps_prefix(&key);
            }
            if key.len() > FileEntry::MAX_KEY_BYTES {
                let path = UnreadablePath::file(&key, UnreadablePath::TOO_LONG);
                self.listing.summary.count_unreadable(directory_key(prefix), u64::from(self.span.contains(&key)), path);
            } else if is_wanted {
                names.push(key[prefix.len()..].into());
            }
        }
        Ok(())
    }

    fn visit(&mut self, key: Vec<u8>, name: &[u8]) {
        heartbeat::beat_at(&key);
        let dir = directory_key(&key[..key.len() - name.len()]);
        let stat = match self.descriptor.take().map_or_else(|| self.tree.enter(dir), Ok) {
            Ok(descriptor) => statat(&*self.descriptor.insert(descriptor), name, AtFlags::SYMLINK_NOFOLLOW),
            Err(NotEntered::Vanished | NotEntered::Excluded) => Err(Errno::NOENT),
            Err(NotEntered::Unreadable(error)) => Err(error),
        };
        let is_excluded = self.descriptor.as_ref().is_some_and(|descriptor| self.tree.excludes_file(descriptor, name));
        let summary = &mut self.listing.summary;
        match stat.map(|stat| (file_type(&stat), stat)) {
            Ok((FileType::RegularFile, stat)) if !is_excluded => self.listing.files.push(listed_file(key, &stat)),
            Ok((FileType::Symlink, _)) => summary.skipped.symlinks += 1,
            Ok((FileType::Directory, _)) | Err(Errno::NOENT) => summary.skipped.vanished += 1,
            Ok(_) => summary.skipped.special += 1,
            Err(error) => {
                summary.count_unreadable(dir, 1, unreadable_entry(&key, error));
                if summary.unreadable.last().is_none_or(|last| last != dir) {
                    summary.unreadable.push(dir.to_vec());
                }
            }
        }
    }

    /// Records a directory that was not read.
    ///
    /// The walks of several key ranges may reach the same directory. To avoid double counting, only the walk whose
    /// range contains `prefix` counts it as skipped.
    fn skip_directory(&mut self, prefix: &[u8], reason: NotEntered) {
        let (summary, count) = (&mut self.listing.summary, u64::from(self.span.contains(prefix)));
        match reason {
            NotEntered::Vanished => summary.skipped.vanished += count,
            NotEntered::Excluded => summary.skipped.special += count,
            NotEntered::Unreadable(error) => {
                let path = UnreadablePath::directory(directory_key(prefix), &error.to_string());
                summary.count_unreadable(directory_key(prefix), count, path);
                summary.unreadable.push(directory_key(prefix).to_vec());
            }
        }
    }

    /// Ends the walk before `key`, and splits the remaining key range into parts with similar numbers of files.
    ///
    /// The numbers are estimates, which assume that each unvisited entry holds as many files as its visited siblings
    /// did on average.
    fn stop_at(&mut self, key: Vec<u8>) {
        let mut remaining = Vec::new();
        for Level { prefix, names, samples, stride, visited_before, taken } in self.levels.drain(..).rev() {
            let size = (self.visited - visited_before).div_ceil(taken.max(1)).max(1) as u64;
            let names = names.map(|name| (name, size)).chain(samples.into_iter().map(|name| (name, size * stride)));
            remaining.extend(names.map(|(name, size)| ([prefix.as_slice(), &name].concat(), size)));
        }
        remaining.retain(|(key, _)| self.span.contains(key));
        self.listing.rest = std::iter::once(key).chain(cuts(remaining, self.limit as u64 / 2)).collect();
    }
}

fn directory_key(prefix: &[u8]) -> &[u8] {
    prefix.strip_suffix(b"/").unwrap_or(prefix)
}
