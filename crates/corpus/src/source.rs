//! The public interface for listing and opening a corpus's files.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{File, Metadata},
    path::PathBuf,
};

use types::{Exception, Mount, Skipped, UnreadablePath};
use url::Url;

use crate::{Error, FileEntry, GlobFilter, KeySpan, Presence, SpanListing, local};

/// The reason why a file could not be opened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OpenError {
    /// A problem with the file itself. The exception is recorded as the file's outcome.
    Outcome(Exception),
    /// A transient failure of the environment, unrelated to the file.
    Transient(String),
}

/// The properties of a listed file that its etag does not cover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileStatus {
    /// The change time, as in [`crate::Ctimes`].
    pub ctime_ns: i64,
    /// The owner's user ID, or `None` if the file has no links.
    pub owner: Option<u32>,
}

/// The location of a corpus's files. It holds no open files, so it can be kept and cloned.
#[derive(Clone, Debug)]
pub struct Source {
    kind: Kind,
}

/// The kind of storage.
#[derive(Clone, Debug)]
enum Kind {
    Local(local::LocalDir),
}

/// An iterator over a corpus's files, in an order that depends only on their names.
///
/// Entries that it omits are counted in [`Listing::skipped`]. Iteration never yields errors; call [`Listing::finish`]
/// to check that the listing was complete.
#[derive(Debug)]
pub struct Listing {
    kind: ListingKind,
}

#[derive(Debug)]
enum ListingKind {
    Local(Box<local::Walk>),
}

/// The result of a complete listing, including what it could not read.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListingSummary {
    pub skipped: Skipped,
    /// Keys of directories that were wholly or partly unreadable. The status of files in these directories is unknown.
    /// The empty key stands for the root.
    pub unreadable: Vec<Vec<u8>>,
    /// The part of `skipped.unreadable` that each directory accounts for.
    pub unreadable_counts: BTreeMap<Vec<u8>, u64>,
    /// The paths and errors of those entries, by directory. Each directory has at most as many as a corpus records.
    pub unreadable_paths: BTreeMap<Vec<u8>, BTreeSet<UnreadablePath>>,
    /// The corpus root and each non-empty mount point below it. A `Listing` fills this in only if
    /// [`Listing::track_mounts`] was called.
    pub mounts: Vec<Mount>,
    /// Keys of directories whose volume seems to be unmounted. The status of files below them is unknown.
    pub unmounted: Vec<Vec<u8>>,
}

impl ListingSummary {
    /// Counts the unreadable entries as filtered if `patterns` reject their whole directory. Stored files in such a
    /// directory then count as gone, like other files that no longer match.
    pub fn apply_patterns(&mut self, patterns: &GlobFilter) {
        self.unreadable.retain(|dir| !patterns.rejects_all_below(dir));
        self.unreadable_paths.retain(|dir, _| !patterns.rejects_all_below(dir));
        self.unreadable_counts.retain(|dir, count| {
            let is_rejected = patterns.rejects_all_below(dir);
            if is_rejected {
                self.skipped.unreadable -= *count;
                self.skipped.filtered += *count;
            }
            !is_rejected
        });
    }

    /// Records the path and the error of an entry in `dir`, or of `dir` itself, without counting it.
    pub fn name_unreadable(&mut self, dir: &[u8], path: UnreadablePath) {
        let paths = self.unreadable_paths.entry(dir.to_vec()).or_default();
        paths.insert(path);
        if paths.len() > UnreadablePath::MAX_PER_CORPUS {
            paths.pop_last();
        }
    }

    /// Counts `count` unreadable entries: the directory `dir` itself, or entries in it.
    pub(crate) fn count_unreadable(&mut self, dir: &[u8], count: u64, path: UnreadablePath) {
        self.name_unreadable(dir, path);
        self.skipped.unreadable += count;
        *self.unreadable_counts.entry(dir.to_vec()).or_default() += count;
    }
}

impl Source {
    /// Opens `file:///absolute/path`. The path to the directory itself may contain symbolic links.
    ///
    /// Fails with [`Error::Url`], [`Error::Missing`], [`Error::NotADirectory`] or [`Error::Open`].
    pub fn open(url: &str) -> Result<Self, Error> {
        Self::open_within(url, &[])
    }

    /// Like [`Self::open`], but symbolic links must not lead out of an approved directory. `approved` lists the URLs of
    /// these directories.
    ///
    /// Every listing and every [`Opener`] repeats this check. A violation returns [`Error::NotApproved`].
    pub fn open_within(url: &str, approved: &[String]) -> Result<Self, Error> {
        let (path, approved) =
            (Self::parse(url)?, approved.iter().map(|url| Self::parse(url)).collect::<Result<_, _>>()?);
        Ok(Self { kind: Kind::Local(local::LocalDir::open(path, approved)?) })
    }

    fn parse(url: &str) -> Result<PathBuf, Error> {
        let invalid = |reason: &str| Error::Url { url: url.to_owned(), reason: reason.to_owned() };
        if url.starts_with('/') {
            return Err(invalid(&format!("expected a URL, such as file://{url}")));
        }
        let parsed = Url::parse(url).map_err(|error| invalid(&error.to_string()))?;
        if parsed.scheme() != "file" {
            return Err(invalid("only file:// URLs are supported here"));
        }
        // The URL parser would read `file:data` as `/data`. Do not guess what to scan.
        if !url.to_ascii_lowercase().starts_with("file://") || parsed.host().is_some() {
            return Err(invalid("the path must be absolute, with three slashes: file:///usr/bin"));
        }
        if parsed.query().is_some() || parsed.fragment().is_some() {
            return Err(invalid("write '?' as %3F and '#' as %23"));
        }
        parsed.to_file_path().map_err(|()| invalid("the URL is not a local path"))
    }

    /// Excludes `dirs` from listings, so that Dragnet does not endlessly scan its own output. A listing counts each
    /// excluded directory as a skipped special entry. The listing fails if the corpus root is in one of them.
    #[must_use]
    pub fn exclude_dirs(mut self, dirs: Vec<PathBuf>) -> Self {
        match &mut self.kind {
            Kind::Local(dir) => dir.exclude_dirs.extend(dirs),
        }
        self
    }

    /// Excludes the files directly in `dirs` for whose names `has_name` returns true. A listing counts each as a skipped
    /// special entry. Other files in those directories are listed.
    #[must_use]
    pub fn exclude_files(mut self, dirs: Vec<PathBuf>, has_name: fn(&[u8]) -> bool) -> Self {
        match &mut self.kind {
            Kind::Local(dir) => dir.exclude_files = Some(local::ExcludedFiles { dirs, has_name }),
        }
        self
    }

    /// Fails if a listing would refuse the corpus root, for example because it is in an excluded directory.
    pub fn check_root(&self) -> Result<(), Error> {
        match &self.kind {
            Kind::Local(dir) => dir.check_root(),
        }
    }

    /// Starts a listing of the corpus.
    pub fn list(&self) -> Listing {
        let kind = match &self.kind {
            Kind::Local(dir) => ListingKind::Local(Box::new(dir.walk())),
        };
        Listing { kind }
    }

    /// Lists `span` in byte order, and stops after `limit` directory entries of any type. See [`Listing::track_mounts`]
    /// for the meaning of `mounts`. Fails like [`Listing::finish`].
    pub fn list_span(&self, span: &KeySpan, limit: usize, mounts: &[Mount]) -> Result<SpanListing, Error> {
        match &self.kind {
            Kind::Local(dir) => dir.list_span(span, limit, mounts),
        }
    }

    /// Returns the keys of up to `limit` files and directories in the directory `key`, in no particular order. The key
    /// of a directory ends with a slash, unless it is the root. Omits whatever a listing would skip or could not read.
    pub fn children(&self, key: &[u8], limit: usize) -> Result<Vec<Vec<u8>>, Error> {
        match &self.kind {
            Kind::Local(dir) => dir.children(key, limit),
        }
    }

    /// Looks up each key, with the same result that a listing would give. Returns the same errors as
    /// [`Listing::finish`].
    ///
    /// Untrusted keys are safe, because a lookup never follows symbolic links or leaves the corpus.
    pub fn look_up(&self, keys: &[Vec<u8>], mounts: &[Mount]) -> Result<Vec<Presence>, Error> {
        match &self.kind {
            Kind::Local(dir) => dir.look_up(keys, mounts),
        }
    }

    /// Opens a file of the corpus for reading; see [`Opener::open_file`].
    pub fn open_file(&self, entry: &FileEntry, max_bytes: u64) -> Result<File, OpenError> {
        self.opener().open_file(entry, max_bytes).map(|(file, _)| file)
    }

    /// Returns an opener for a batch of files. The opener opens the root directory only once, so it does not notice if
    /// the root is replaced. Do not keep the opener after the batch.
    pub fn opener(&self) -> Opener<'_> {
        Opener { source: self, root: None }
    }

    /// Opens the regular file that now has the entry's key, whatever its content. Also returns whether it is the
    /// listed file, modified in place, rather than a replacement. Returns `None` if no such file can be opened.
    pub fn open_current(&self, entry: &FileEntry) -> Option<(File, bool)> {
        match &self.kind {
            Kind::Local(dir) => dir.root().ok()?.open_current(entry),
        }
    }

    /// Returns whether a file from [`Source::open_file`] still has the listed content. Call it after a scan, because
    /// the hash and the matches of a file that changed meanwhile may describe different content.
    pub fn is_unchanged(&self, entry: &FileEntry, file: &File) -> bool {
        match &self.kind {
            Kind::Local(_) => local::is_unchanged(entry, file),
        }
    }

    /// Returns whether the corpus's volume seems to be unmounted: the root has no files and is not the directory that
    /// an earlier listing `recorded`.
    pub fn seems_unmounted(&self, recorded: &Mount) -> bool {
        match &self.kind {
            Kind::Local(dir) => dir.seems_unmounted(recorded),
        }
    }

    /// Returns the error with which this source, or a clone of it, failed to open an unreadable file.
    pub fn unreadable_reason(&self, entry: &FileEntry) -> Option<String> {
        match &self.kind {
            Kind::Local(dir) => dir.unreadable_reason(&entry.key),
        }
    }

    /// Returns the absolute path, for display and for the external variable `filepath`.
    pub fn path_of(&self, entry: &FileEntry) -> Vec<u8> {
        match &self.kind {
            Kind::Local(dir) => dir.path_of(&entry.key),
        }
    }
}

/// Opens a batch of files. See [`Source::opener`].
#[derive(Debug)]
pub struct Opener<'s> {
    source: &'s Source,
    root: Option<local::Root>,
}

impl Opener<'_> {
    /// Opens a listed file for reading, and returns it with its metadata. No key can make this method follow a symbolic
    /// link or leave the corpus.
    ///
    /// Fails with `TooLarge` if the listed size exceeds `max_bytes`. The file is not accessed in that case. Fails with
    /// `Gone` if the file was deleted or replaced after the listing. Fails with `Unreadable` if the file cannot be read
    /// or its key is invalid.
    ///
    /// If the corpus root is missing or file descriptors run out, the error is transient. It is not recorded as the
    /// file's outcome.
    pub fn open_file(&mut self, entry: &FileEntry, max_bytes: u64) -> Result<(File, Metadata), OpenError> {
        if entry.size > max_bytes {
            return Err(OpenError::Outcome(Exception::TooLarge));
        }
        self.root()?.open_file(entry)
    }

    /// Returns the status of a listed file without opening it, or `None` unless it still has its etag.
    pub fn status(&mut self, entry: &FileEntry) -> Option<FileStatus> {
        self.root().ok()?.status(entry)
    }

    fn root(&mut self) -> Result<&mut local::Root, OpenError> {
        let root = match (self.root.take(), &self.source.kind) {
            (Some(root), Kind::Local(_)) => root,
            (None, Kind::Local(dir)) => dir.root()?,
        };
        Ok(self.root.insert(root))
    }
}

impl Iterator for Listing {
    type Item = FileEntry;

    fn next(&mut self) -> Option<FileEntry> {
        match &mut self.kind {
            ListingKind::Local(walk) => walk.next(),
        }
    }
}

impl Listing {
    /// Enables the detection of unmounted volumes. `recorded` holds the mounts that the last complete listing found.
    /// Call this method before reading the first entry.
    pub fn track_mounts(&mut self, recorded: Vec<Mount>) {
        match &mut self.kind {
            ListingKind::Local(walk) => walk.track_mounts(recorded),
        }
    }

    /// Limits the number of entries per directory, to bound memory use. The listing ends at the first directory with
    /// more than `max_names` entries, and [`Listing::is_too_large`] then returns `true`.
    pub fn limit_directories(&mut self, max_names: usize) {
        match &mut self.kind {
            ListingKind::Local(walk) => walk.limit_directories(max_names),
        }
    }

    /// Returns whether the listing ended early because of [`Listing::limit_directories`].
    pub fn is_too_large(&self) -> bool {
        match &self.kind {
            ListingKind::Local(walk) => walk.is_too_large(),
        }
    }

    /// Returns the change time of the entry that was returned last.
    pub fn last_ctime(&self) -> Option<crate::Ctime> {
        match &self.kind {
            ListingKind::Local(walk) => walk.last_ctime(),
        }
    }

    /// Returns the counts of the entries skipped so far.
    pub fn skipped(&self) -> Skipped {
        match &self.kind {
            ListingKind::Local(walk) => walk.summary().skipped,
        }
    }

    /// Walks any remaining entries and finishes the listing.
    ///
    /// Fails like [`Source::open`] if the root could not be opened at the start. Fails with [`Error::Vanished`] if the
    /// root has since been replaced. After an error, discard the listing. In particular, do not treat unlisted files as
    /// deleted.
    pub fn finish(mut self) -> Result<ListingSummary, Error> {
        self.by_ref().for_each(drop);
        match self.kind {
            ListingKind::Local(walk) => walk.finish(),
        }
    }
}
