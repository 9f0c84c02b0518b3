//! Tracks the archives in each segment, and which archives are due for a rescan.
//!
//! Ordinary retries skip incompletely scanned archives, because they would fail again in the same way. Until the
//! ruleset version changes, such an archive is rescanned only if a command selects it. The leader can issue these
//! commands automatically, for example after a limit is raised.

use std::collections::BTreeSet;

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{Exception, FileOrdinal, RulesetVersion, SegmentArchives, SegmentOrdinal, Timestamp};

use super::Coverage;
use crate::{Corpus, Target};

/// A pending rescan of incompletely scanned archives in one segment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ArchiveRescan {
    /// The archives to rescan. Never empty.
    pub(crate) files: BTreeSet<FileOrdinal>,
    /// Whether the rescan also retries the segment's unscanned files, in addition to the selected archives.
    pub(crate) with_exceptions: bool,
}

impl Coverage {
    /// Returns whether the results were produced with archive scanning enabled. While the hunt is active, this matches
    /// the corpus's current setting.
    pub fn opens_archives(&self) -> bool {
        self.opens_archives
    }

    /// Returns the value of [`Corpus::archive_formats`] under which the results were produced.
    pub(crate) fn archive_formats(&self) -> u32 {
        self.archive_formats
    }

    /// Returns the segments that are pending only because their results predated newer archive formats.
    pub(crate) fn outdated(&self) -> &RoaringBitmap {
        &self.outdated
    }

    /// Returns whether the results were produced with the corpus's current archive setting and formats.
    pub(crate) fn follows_archive_settings(&self, corpus: &Corpus) -> bool {
        match corpus.spec.archives {
            Some(_) => self.opens_archives && self.archive_formats >= corpus.archive_formats,
            None => !self.opens_archives,
        }
    }

    /// Returns the segments whose latest result includes archives.
    pub fn archives(&self) -> impl Iterator<Item = (SegmentOrdinal, &SegmentArchives)> {
        self.archives.iter()
    }

    pub fn archives_of(&self, segment: SegmentOrdinal) -> Option<&SegmentArchives> {
        self.archives.get(segment)
    }

    /// Returns the files that a job must rescan with all rules, instead of only those that changed since version
    /// `target.from`.
    pub fn files_to_repeat(&self, segment: SegmentOrdinal, target: &Target, corpus: &Corpus) -> BTreeSet<FileOrdinal> {
        let files = |(file, _)| file;
        let excepted: BTreeSet<_> = self.excepted_of(segment).map(files).collect();
        let mut repeated: BTreeSet<_> = match self.archive_rescans.get(&segment) {
            // For a new version, scan incomplete archives with all units. Members that could not be opened before may
            // open now, and the older units have not run on them.
            _ if target.from != Some(target.to) => self.incomplete_of(segment).chain(excepted.clone()).collect(),
            None if self.is_check(segment, target) => BTreeSet::new(),
            None => self.plain_exceptions_of(segment).map(files).collect(),
            Some(rescan) if rescan.with_exceptions => {
                self.plain_exceptions_of(segment).map(files).chain(rescan.files.iter().copied()).collect()
            }
            Some(rescan) => rescan.files.clone(),
        };
        // Workers do not copy partly scanned files into a new result, except for the archives that they are sent.
        let partly_scanned = self.partly_scanned_of(segment).map(files);
        repeated.extend(partly_scanned.filter(|file| !self.is_incomplete_archive(segment, *file)));
        // Skip files that matched but no longer exist. Workers of earlier releases would discard their findings.
        repeated.retain(|file| excepted.contains(file) || !corpus.is_gone(segment, *file));
        repeated
    }

    /// Returns a segment's exceptions and partly scanned files. Incompletely scanned archives are skipped.
    pub(crate) fn plain_exceptions_of(
        &self,
        segment: SegmentOrdinal,
    ) -> impl Iterator<Item = (FileOrdinal, Exception)> {
        self.unscanned_of(segment).filter(move |(file, _)| !self.is_incomplete_archive(segment, *file))
    }

    fn is_incomplete_archive(&self, segment: SegmentOrdinal, file: FileOrdinal) -> bool {
        self.archives_of(segment).is_some_and(|archives| archives.is_incomplete(file))
    }

    /// Returns the segments that have any exception listed in `kinds`. Exceptions for incompletely scanned archives are
    /// ignored.
    pub fn segments_with(&self, kinds: &[Exception]) -> impl Iterator<Item = SegmentOrdinal> {
        let segments = self.segments_with_unscanned();
        segments.filter(|segment| self.plain_exceptions_of(*segment).any(|(_, exception)| kinds.contains(&exception)))
    }

    pub(crate) fn archive_rescan_of(&self, segment: SegmentOrdinal) -> Option<&ArchiveRescan> {
        self.archive_rescans.get(&segment)
    }

    /// Discards all results, and restarts the hunt with the corpus's archive setting and formats. Returns the number of
    /// segments that the hunt had completed.
    ///
    /// If only the formats have changed, the segments that had a result for `version` become
    /// [outdated](Self::outdated()), and [fresh](Self::is_fresh) segments stay fresh.
    pub(crate) fn adopt_archive_settings(&mut self, version: RulesetVersion, corpus: &Corpus, now: Timestamp) -> u32 {
        let opens_archives = corpus.spec.archives.is_some();
        let is_switched = self.opens_archives != opens_archives;
        (self.opens_archives, self.archive_formats) = (opens_archives, corpus.archive_formats);
        if is_switched {
            return self.discard_results(version, corpus, now, now);
        }
        let mut outdated = self.done.get(&version).cloned().unwrap_or_default();
        outdated |= &self.outdated;
        let first_fresh = self.first_fresh;
        let mut backdated = self.done.values().fold(self.backdated.clone(), |all, done| all | done);
        backdated.remove_range(..first_fresh.0);
        let segments = self.discard_results(version, corpus, now, now);
        (self.outdated, self.first_fresh, self.backdated) = (outdated, first_fresh, backdated);
        segments
    }

    /// Marks the `requested` archives for a rescan, and returns the number of segments marked.
    ///
    /// A file is marked only if it is an incompletely scanned archive. Pending segments are ignored.
    pub(crate) fn rescan_archives(
        &mut self,
        requested: &[(SegmentOrdinal, Vec<FileOrdinal>)],
        version: RulesetVersion,
        corpus: &Corpus,
    ) -> u32 {
        let mut segments = RoaringBitmap::new();
        let mut rescans = Vec::new();
        for (segment, files) in requested {
            let Some(archives) = self.archives_of(*segment) else { continue };
            let files: BTreeSet<_> = files.iter().copied().filter(|file| archives.is_incomplete(*file)).collect();
            if !files.is_empty() && !self.is_pending(*segment, version) && segments.insert(segment.0) {
                rescans.push((*segment, ArchiveRescan { files, with_exceptions: false }));
            }
        }
        let marked = self.mark_for_rescan(segments, version, corpus);
        self.archive_rescans.extend(rescans);
        marked
    }

    /// Selects all incompletely scanned archives for a rescan. Considers only segments whose latest result is for
    /// `version`. Returns the affected segments, which the caller must mark for a rescan.
    ///
    /// Skips containers that lack only their own bytes, unless a rule failed in their segment. Otherwise each refresh of
    /// a report would read them all again.
    pub(super) fn include_all_archives(&mut self, version: RulesetVersion) -> RoaringBitmap {
        let mut segments = RoaringBitmap::new();
        let Some(done) = self.done.get(&version) else { return segments };
        for (segment, archives) in self.archives.iter().filter(|(segment, _)| done.contains(segment.0)) {
            let has_rule_failures = self.rule_failures_of(segment) > 0;
            let wanted = archives.incomplete().filter(|(_, archive)| has_rule_failures || !archive.has_all_members());
            let files: BTreeSet<_> = wanted.map(|(file, _)| file).collect();
            if !files.is_empty() {
                self.archive_rescans.insert(segment, ArchiveRescan { files, with_exceptions: true });
                segments.insert(segment.0);
            }
        }
        segments
    }

    /// Widens the pending archive rescans of `segments`. Each rescan will retry the segment's unscanned files as well
    /// as the selected archives.
    pub(super) fn include_exceptions(&mut self, segments: &RoaringBitmap) {
        for segment in segments {
            if let Some(rescan) = self.archive_rescans.get_mut(&SegmentOrdinal(segment)) {
                rescan.with_exceptions = true;
            }
        }
    }

    pub(super) fn incomplete_of(&self, segment: SegmentOrdinal) -> impl Iterator<Item = FileOrdinal> {
        self.archives_of(segment).into_iter().flat_map(SegmentArchives::incomplete).map(|(file, _)| file)
    }
}
