//! Access to a segment's files during a scan.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fs::{File, Metadata},
    os::unix::fs::MetadataExt as _,
    sync::Arc,
};

use content_index::Unpacking;
use corpus::{Ctime, CtimeAge, Ctimes, Hashes, Manifest};
use scanner::{
    driver::WatchedFile,
    wire::{EnrichmentVars, HashPolicy, Unpack},
};
use types::{ContentEncoding, Digest, Exception, FileOrdinal, SegmentDescriptor, UnpackSettings};

use super::{Reuse, TempAccess};
use crate::{
    origin::{Copied, ObjectReads, OpenError, Origin, require_container},
    passwords, stall,
};

/// Fixed overhead of opening a file and reporting its result, as an equivalent number of scanned bytes.
const FILE_WEIGHT: u64 = 16 << 10;
/// Size from which a file can leave the other scanners idle for a noticeable time, if its scan starts last.
const LONG_FILE_BYTES: u64 = 16 << 20;
/// An archive takes at least this many times as long as a plain file of its size.
const ARCHIVE_SLOWDOWN: u64 = 16;

/// The files of one segment, and their location.
#[derive(Clone, Debug)]
pub struct SegmentFiles {
    pub source: Origin,
    pub manifest: Arc<Manifest>,
    /// Hashes from an earlier scan. If `None`, this scan hashes every file. If empty, this scan hashes only the files
    /// that match a rule.
    pub hashes: Option<Hashes>,
    pub max_file_bytes: u64,
    /// Whether to leave every file above `max_file_bytes` unopened, even if `unpack` allows larger containers.
    pub skips_oversized: bool,
    /// Enrichment variables by file. Files without an entry get the defaults.
    pub enrichment: BTreeMap<FileOrdinal, engine::EnrichmentVars>,
    /// The settings for unpacking archives, or `None` if unpacking is disabled. Enrichment variables are stored
    /// separately.
    pub unpack: Option<Unpack>,
    /// The space for nested containers. `None` without a size limit for containers.
    pub temp_access: Option<TempAccess>,
    /// The ID of the passwords in `unpack`.
    pub password_id: u32,
    /// Enrichment variables for archive members, keyed by file and then by the member's SHA-256. Members without an
    /// entry get the defaults.
    pub member_enrichment: BTreeMap<FileOrdinal, BTreeMap<Digest, EnrichmentVars>>,
    /// Files that were removed from the corpus. The scan skips them even if they exist again, because a restored file
    /// belongs to a newer segment and would be counted twice.
    pub gone: BTreeSet<FileOrdinal>,
    /// If set, the scan also builds the content index. The value is the index's size as a percentage of the files'
    /// size.
    pub index_percent: Option<u8>,
    /// The files that get a new signature in an existing content index, each with the index's size as a percentage.
    pub reindexed: BTreeMap<FileOrdinal, u8>,
    /// The change times (ctime) at which listings last verified the files. `None` if they are unknown.
    pub ctimes: Option<Arc<Ctimes>>,
    /// Whether to scan a private copy of each file that has changed since it was listed. If not, such a file is `gone`.
    pub copies_changed: bool,
    /// Whether the scan collects identities: the members of archives, and the MD5 and SHA-1 of everything that matches.
    pub identifies: bool,
    /// The files that get an MD5 and a SHA-1, along with their members, even if they do not match.
    pub fully_hashed: BTreeSet<FileOrdinal>,
    /// The archives whose stored member list is complete. Only their members with hits are hashed and listed again.
    pub listed_archives: BTreeSet<FileOrdinal>,
    /// The files whose stored identity lacks nothing. They get no MD5 or SHA-1, even if they match.
    pub identified: BTreeSet<FileOrdinal>,
    /// The files whose stored identity has their own MD5 and SHA-1, even if it lacks members. Empty in a full rescan.
    pub with_all_hashes: BTreeSet<FileOrdinal>,
    /// The files in which an earlier scan found no archive. Empty unless the job only updates results.
    pub plain_files: BTreeSet<FileOrdinal>,
    /// The access to the worker's cache of results. If `None`, every file is scanned.
    pub reuse: Option<Arc<Reuse>>,
}

impl SegmentFiles {
    pub fn new(source: Origin, manifest: Arc<Manifest>, hashes: Option<Hashes>, max_file_bytes: u64) -> Self {
        Self {
            source,
            manifest,
            hashes,
            max_file_bytes,
            skips_oversized: false,
            enrichment: BTreeMap::new(),
            unpack: None,
            temp_access: None,
            password_id: 0,
            member_enrichment: BTreeMap::new(),
            gone: BTreeSet::new(),
            index_percent: None,
            reindexed: BTreeMap::new(),
            ctimes: None,
            copies_changed: false,
            identifies: false,
            fully_hashed: BTreeSet::new(),
            listed_archives: BTreeSet::new(),
            identified: BTreeSet::new(),
            with_all_hashes: BTreeSet::new(),
            plain_files: BTreeSet::new(),
            reuse: None,
        }
    }

    /// Returns the settings that determine how much of an archive is opened, or `None` if archives are not opened.
    pub fn unpack_settings(&self) -> Option<UnpackSettings> {
        let &Unpack { limits, max_member_bytes, .. } = self.unpack.as_ref()?;
        Some(UnpackSettings { limits, max_member_bytes, unpacker: passwords::unpacker(self.password_id) })
    }

    /// Returns the [`corpus::unpack_settings`] that identities record, or `None` if archives are not opened.
    pub fn unpack_fingerprint(&self) -> Option<u64> {
        self.unpack.as_ref().map(|unpack| corpus::unpack_settings(&unpack.limits, unpack.max_member_bytes))
    }

    /// Returns the settings that the content index records for archive members, or `None` if archives are not opened.
    pub fn unpacking(&self) -> Option<Unpacking> {
        self.unpack_fingerprint().map(|settings| Unpacking { settings, passwords: self.password_id })
    }

    /// Returns the size of the file's signature as a percentage of its own, or `None` if the scan builds none.
    pub(super) fn signature_percent(&self, file: FileOrdinal) -> Option<u8> {
        self.index_percent.or_else(|| self.reindexed.get(&file).copied()).filter(|_| !self.is_oversized(file))
    }

    /// Returns the segment's [scale](SegmentDescriptor::scale).
    pub fn scale(&self) -> usize {
        self.scale_of(self.ordinals())
    }

    /// Returns the scale of a segment that has only those of `files` that a scan opens.
    pub fn scale_of(&self, files: impl Iterator<Item = FileOrdinal>) -> usize {
        let sizes: Vec<_> = files.filter(|file| self.is_opened(*file)).map(|file| self.size(file)).collect();
        SegmentDescriptor::scale_of(sizes.len(), sizes.into_iter().fold(0, u64::saturating_add))
    }

    /// Returns the size of each file.
    pub fn sizes(&self) -> Vec<u64> {
        self.manifest.files.iter().map(|entry| entry.size).collect()
    }

    /// See [`Origin::object_reads`].
    pub fn object_reads(&self, file: FileOrdinal) -> ObjectReads {
        self.source.object_reads(&self.manifest.files[file.0 as usize])
    }

    /// Returns whether the job has downloaded the file with a [`ContentEncoding`].
    pub fn is_encoded(&self, file: FileOrdinal) -> bool {
        self.object_reads(file).encoding.is_encoded()
    }

    /// Returns whether a file's members can depend on a [`ContentEncoding`], and not only on its bytes and name.
    pub fn decodes_objects(&self) -> bool {
        self.unpack.is_some() && matches!(self.source, Origin::Bucket(_))
    }

    pub(super) fn enrichment(&self, file: FileOrdinal) -> Option<EnrichmentVars> {
        self.enrichment.get(&file).map(EnrichmentVars::from)
    }

    pub(super) fn unpack(&self, file: FileOrdinal, encoding: ContentEncoding) -> Option<Unpack> {
        let member_enrichment = self.member_enrichment.get(&file).cloned().unwrap_or_default();
        let list_members = self.list_members_policy(file);
        self.unpack.clone().map(|unpack| Unpack { encoding, member_enrichment, list_members, ..unpack })
    }

    /// Returns when to hash and list the file's members.
    pub(super) fn list_members_policy(&self, file: FileOrdinal) -> HashPolicy {
        match self.all_hashes_policy(file) {
            HashPolicy::IfMatched if !self.listed_archives.contains(&file) => HashPolicy::Always,
            policy => policy,
        }
    }

    /// Returns whether the corpus has a size limit for containers.
    pub fn has_container_limit(&self) -> bool {
        self.unpack.as_ref().is_some_and(|unpack| unpack.limits.max_container_bytes > 0)
    }

    /// Returns whether oversized files and members are scanned even if they are not containers.
    pub fn scans_large_files(&self) -> bool {
        self.unpack.as_ref().is_some_and(|unpack| unpack.limits.scan_large_files)
    }

    /// Returns the size of the largest file that a scan opens.
    pub fn max_opened_bytes(&self) -> u64 {
        let unpack = self.unpack.as_ref().filter(|_| !self.skips_oversized);
        unpack.map_or(self.max_file_bytes, |unpack| unpack.limits.max_stored_bytes(self.max_file_bytes))
    }

    /// Returns whether the file is opened although it exceeds the size limit for files. It is `too_large` unless it is a
    /// container or the corpus [scans large files](Self::scans_large_files).
    pub fn is_oversized(&self, file: FileOrdinal) -> bool {
        self.size(file) > self.max_file_bytes && self.size(file) <= self.max_opened_bytes()
    }

    /// Returns whether a scan would open the file. A file that is not opened has the outcome `gone` or `too_large`.
    pub fn is_opened(&self, file: FileOrdinal) -> bool {
        !self.gone.contains(&file) && self.size(file) <= self.max_opened_bytes()
    }

    /// Returns the outcome of a file that is not [opened](Self::is_opened).
    pub fn outcome_if_unopened(&self, file: FileOrdinal) -> Option<Exception> {
        // `too_large` takes precedence, so that the outcome does not depend on whether the file is known to be gone.
        if self.size(file) > self.max_opened_bytes() {
            Some(Exception::TooLarge)
        } else if self.gone.contains(&file) {
            Some(Exception::Gone)
        } else {
            None
        }
    }

    /// Returns whether the file is present and within the size limit. Only such a file has a signature or a cached result.
    pub fn is_scanned_whole(&self, file: FileOrdinal) -> bool {
        !self.gone.contains(&file) && self.size(file) <= self.max_file_bytes
    }

    /// Returns the ordinals of all files.
    pub fn ordinals(&self) -> impl Iterator<Item = FileOrdinal> + use<> {
        (0..).take(self.manifest.files.len()).map(FileOrdinal)
    }

    /// Returns a function that opens files. It blocks.
    pub(crate) fn opener(&self) -> impl FnMut(FileOrdinal) -> Result<WatchedFile, OpenError> {
        let mut open = self.source.opener(self.max_opened_bytes());
        move |file| {
            if self.outcome_if_unopened(file) == Some(Exception::Gone) {
                return Err(OpenError::Outcome(Exception::Gone));
            }
            let entry = &self.manifest.files[file.0 as usize];
            if self.is_opened(file) && stall::is_hung(entry) {
                return Err(OpenError::Outcome(Exception::Unreadable));
            }
            self.set_accessed(Some(file));
            let mut opened = open(entry);
            if self.is_oversized(file) && !self.scans_large_files() {
                opened = opened.and_then(require_container);
            }
            self.set_accessed(None);
            opened
        }
    }

    /// See [`stall::set_file`].
    pub(super) fn set_accessed(&self, file: Option<FileOrdinal>) {
        stall::set_file(&self.source, &self.manifest, file);
    }

    /// Returns whether a file that cannot be read as it was listed should be copied.
    pub(super) fn may_copy(&self, file: FileOrdinal) -> bool {
        self.copies_changed && !self.gone.contains(&file)
    }

    /// Copies the current content of `files`. See [`Origin::copy_current`].
    pub(super) fn copy_current(&self, files: &[FileOrdinal]) -> Vec<Option<(File, Copied)>> {
        let entry = |file: &FileOrdinal| &self.manifest.files[file.0 as usize];
        if matches!(self.source, Origin::Bucket(_)) {
            let start = |file: &FileOrdinal| stall::Downloading::start(&self.source, &self.manifest, *file);
            let _downloading: Vec<_> = files.iter().map(start).collect();
            let entries: Vec<_> = files.iter().map(entry).collect();
            return self.source.copy_current(&entries, self.max_file_bytes);
        }
        let mut copies = Vec::with_capacity(files.len());
        for file in files {
            self.set_accessed(Some(*file));
            copies.extend(self.source.copy_current(&[entry(file)], self.max_file_bytes));
            self.set_accessed(None);
        }
        copies
    }

    /// Closes a file, and attributes a hang to it.
    pub(super) fn close(&self, file: FileOrdinal, open: WatchedFile) {
        self.set_accessed(Some(file));
        drop(open);
        self.set_accessed(None);
    }

    /// Returns whether the file's change time has moved since a listing verified it. The file may then have
    /// been rewritten, even though its etag is unchanged.
    pub(super) fn is_touched(&self, file: FileOrdinal, metadata: &Metadata) -> bool {
        let ctime = metadata.ctime().wrapping_mul(1_000_000_000).wrapping_add(metadata.ctime_nsec());
        self.ctimes.as_ref().and_then(|ctimes| ctimes.get(file)).is_some_and(|verified| ctime != verified)
    }

    pub fn size(&self, file: FileOrdinal) -> u64 {
        self.manifest.files[file.0 as usize].size
    }

    /// Estimates the work for a file, as a number of scanned bytes.
    pub(super) fn weight(&self, file: FileOrdinal) -> u64 {
        let size = self.size(file);
        FILE_WEIGHT.saturating_add(if size <= self.max_opened_bytes() { size } else { 0 })
    }

    /// Moves the local files that take long to the front, longest first, so that the scanners finish together.
    ///
    /// The others keep their order, which is usually that on the disk. Objects keep theirs for the download buffer, and
    /// an oversized file would only delay all others.
    pub(super) fn put_long_files_first(&self, files: &mut [FileOrdinal]) {
        if !matches!(self.source, Origin::Directory(_)) {
            return;
        }
        let knows_archives = self.unpack.is_some() && !self.plain_files.is_empty();
        files.sort_by_cached_key(|&file| {
            let is_archive = knows_archives && !self.plain_files.contains(&file);
            let work = self.size(file).saturating_mul(if is_archive { ARCHIVE_SLOWDOWN } else { 1 });
            Reverse(if work >= LONG_FILE_BYTES && self.is_scanned_whole(file) { work } else { 0 })
        });
    }

    pub(super) fn path(&self, file: FileOrdinal) -> Vec<u8> {
        self.source.path_of(&self.manifest.files[file.0 as usize])
    }

    pub fn hash_policy(&self, file: FileOrdinal) -> HashPolicy {
        match &self.hashes {
            Some(hashes) if hashes.0.is_empty() => HashPolicy::IfMatched,
            // The hash reveals a match in other content than the stored identity describes.
            Some(_) if self.identified.contains(&file) => HashPolicy::IfMatched,
            Some(hashes) if hashes.get(file).is_some() => HashPolicy::Never,
            Some(_) | None => HashPolicy::Always,
        }
    }

    /// Returns whether the stored hashes of a large file stand unless it [is touched](Self::is_touched).
    ///
    /// Hashing such a file again would take longer than scanning it with a few new rules.
    pub(super) fn keeps_stored_hashes(&self, file: FileOrdinal) -> bool {
        let is_change_noticed = match self.source {
            Origin::Directory(_) => {
                self.ctimes.as_ref().and_then(|ctimes| ctimes.recorded(file)).is_some_and(shows_every_write)
            }
            // Weak and synthetic ETags usually stand for a size and a time in whole seconds.
            Origin::Bucket(_) => store::is_strong_etag(&self.manifest.files[file.0 as usize].etag),
            Origin::Uploaded(_) => false,
        };
        is_change_noticed && self.scans_large_files() && self.is_oversized(file) && self.with_all_hashes.contains(&file)
    }

    /// Returns when to compute the file's MD5 and SHA-1.
    pub(super) fn all_hashes_policy(&self, file: FileOrdinal) -> HashPolicy {
        // The stored identity may look complete, but lack the decoded member.
        if self.identifies && self.decodes_objects() && !self.listed_archives.contains(&file) && self.is_encoded(file) {
            return HashPolicy::Always;
        }
        match (self.identifies && !self.identified.contains(&file), self.fully_hashed.contains(&file)) {
            (false, _) => HashPolicy::Never,
            (true, false) => HashPolicy::IfMatched,
            (true, true) => HashPolicy::Always,
        }
    }
}

/// Returns whether any later write would have moved a recorded change time.
///
/// A recent time can hide a write until a listing has compared the content. Whole seconds suggest a file system that
/// reports a constant or the modification time, which a writer can set back.
fn shows_every_write(ctime: Ctime) -> bool {
    ctime.age == CtimeAge::Settled && ctime.ns % 1_000_000_000 != 0
}
