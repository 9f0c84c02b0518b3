//! Finds the files that a report's search did not cover, and decides which of them leave a host unsearched.

use std::collections::{BTreeMap, BTreeSet};

use types::{
    ArchiveProblem, Cause, CorpusId, Exception, FileOrdinal, HostPattern, ListedArchive, RulesetId, SegmentOrdinal,
    Timestamp, lifecycle::EndReason,
};

use crate::{Corpus, Coverage, State};

/// The problems after which any part of a collection may be missing.
const CUT_SHORT: [ArchiveProblem; 5] = [
    ArchiveProblem::MemberLimit,
    ArchiveProblem::TotalSizeLimit,
    ArchiveProblem::TimeLimit,
    ArchiveProblem::TemporarySpace,
    ArchiveProblem::Truncated,
];
/// Maximum number of members of a wrapper, such as a collector's metadata beside an encrypted archive.
const WRAPPER_MEMBERS: u64 = 2;

/// A file that was not searched in full.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsearchedFile {
    pub causes: BTreeSet<Cause>,
    /// Number of bytes that were unpacked, or `None` if the file counts as unopened whatever its size.
    expanded_bytes: Option<u64>,
    /// Whether the file is named like a container, but is empty or all zeros.
    is_blank: bool,
}

/// The files of a corpus that a search did not cover in full.
#[derive(Debug, Default)]
pub struct UnsearchedFiles {
    /// Empty unless the corpus has a host pattern.
    pub of_hosts: BTreeMap<SegmentOrdinal, BTreeMap<FileOrdinal, UnsearchedFile>>,
    /// The files with the problem [`ArchiveProblem::ContainerBytes`].
    pub containers: BTreeSet<(SegmentOrdinal, FileOrdinal)>,
    /// The time from which deleted files stay in `of_hosts`. Deleting a collection does not clear its host.
    deleted_since: Option<Timestamp>,
}

impl UnsearchedFile {
    fn unread(cause: Cause) -> Self {
        Self { causes: [cause].into(), expanded_bytes: None, is_blank: false }
    }

    fn of_archive(archive: &ListedArchive) -> Self {
        let problems = archive.problems.iter().copied().filter(|it| *it != ArchiveProblem::ContainerBytes);
        let is_walked = archive.members > WRAPPER_MEMBERS && !CUT_SHORT.iter().any(|it| archive.problems.contains(it));
        Self {
            causes: problems.map(Cause::from).collect(),
            expanded_bytes: is_walked.then_some(archive.expanded_bytes),
            is_blank: archive.expanded_bytes == 0 && archive.problems.iter().eq(&[ArchiveProblem::Truncated]),
        }
    }

    /// Returns whether most of a file of `size` bytes may be unsearched, as opposed to single members.
    pub fn is_unopened(&self, size: u64) -> bool {
        self.expanded_bytes.is_none_or(|expanded| expanded < size / 2)
    }

    /// Like [`Self::is_unopened`], for a file whose key is known.
    ///
    /// A blank file is a failed upload only if its name has the host, or if it is directly in the host's directory.
    pub fn is_unopened_at(&self, key: &[u8], size: u64, pattern: &HostPattern) -> bool {
        let is_near_host = key.split(|byte| *byte == b'/').count() <= pattern.depth() + 1;
        self.is_unopened(size) && (is_near_host || !self.is_blank)
    }
}

impl UnsearchedFiles {
    fn add_hunt(&mut self, corpus: &Corpus, hunt: &Coverage) {
        for segment in hunt.segments_with_unscanned().filter(|_| corpus.spec.host_pattern.is_some()) {
            for (file, exception) in hunt.plain_exceptions_of(segment) {
                if exception != Exception::Gone || !corpus.is_gone(segment, file) {
                    self.add(corpus, segment, file, UnsearchedFile::unread(exception.into()));
                }
            }
        }
        for (segment, archives) in hunt.archives() {
            for (file, archive) in archives.incomplete() {
                if archive.problems.contains(&ArchiveProblem::ContainerBytes) && !corpus.is_gone(segment, file) {
                    self.containers.insert((segment, file));
                }
                if !archive.has_all_members() {
                    self.add(corpus, segment, file, UnsearchedFile::of_archive(archive));
                }
            }
        }
    }

    /// Records a file. If hunts disagree about it, the least complete result counts.
    fn add(&mut self, corpus: &Corpus, segment: SegmentOrdinal, file: FileOrdinal, new: UnsearchedFile) {
        let is_deleted = |since| {
            corpus.gone_at(segment, file) >= Some(since) && corpus.end_reason(segment, file) == Some(EndReason::Deleted)
        };
        if corpus.spec.host_pattern.is_some()
            && (!corpus.is_gone(segment, file) || self.deleted_since.is_some_and(is_deleted))
        {
            let files = self.of_hosts.entry(segment).or_default();
            if files.get(&file).is_none_or(|known| new.expanded_bytes < known.expanded_bytes) {
                files.insert(file, new);
            }
        }
    }
}

impl State {
    /// Returns those [unsearched files](Self::unsearched_files) of hosts that were deleted after the report was added.
    pub fn deleted_unsearched_files(
        &self,
        id: CorpusId,
        report: RulesetId,
    ) -> BTreeMap<SegmentOrdinal, BTreeMap<FileOrdinal, UnsearchedFile>> {
        let Some(corpus) = self.corpus(id).filter(|it| it.spec.host_pattern.is_some() && it.gone_files > 0) else {
            return BTreeMap::new();
        };
        let mut segments = self.unsearched_files(id, report).of_hosts;
        segments.retain(|segment, files| {
            files.retain(|file, _| corpus.is_gone(*segment, *file));
            !files.is_empty()
        });
        segments
    }

    /// Returns the files of a corpus that a report's search did not cover. Runs in O(segments + exceptions).
    ///
    /// A report without a search relies on the hashes that the corpus's active hunts store, so their results count.
    pub fn unsearched_files(&self, id: CorpusId, report: RulesetId) -> UnsearchedFiles {
        let mut files = UnsearchedFiles::default();
        let Some(corpus) = self.corpus(id) else { return files };
        let search = self.ruleset(report).and_then(|it| it.report.as_ref()).filter(|it| it.needs_scan);
        if let Some((hunt, search)) = self.coverage(id, report).zip(search) {
            files.deleted_since = Some(search.created_at);
            files.add_hunt(corpus, hunt);
            return files;
        }
        self.active_hunts(id).for_each(|(_, _, hunt)| files.add_hunt(corpus, hunt));
        if self.active_hunts(id).next().is_none() {
            // No result names the files that are too large, but a large file has a segment to itself.
            for segment in corpus.live().into_iter().map(SegmentOrdinal) {
                if corpus.segment(segment).is_some_and(|it| it.files == 1 && it.bytes > corpus.spec.max_stored_bytes())
                {
                    files.add(corpus, segment, FileOrdinal(0), UnsearchedFile::unread(Cause::TooLarge));
                }
            }
        }
        files
    }
}

#[cfg(test)]
mod tests {
    use types::{ArchiveLimits, UnpackSettings, Unpacker};

    use super::*;

    #[test]
    fn archive_is_unopened_if_most_of_it_may_be_missing() {
        use ArchiveProblem::*;
        let unpacker = Unpacker { formats_version: 2, passwords_id: 0 };
        let settings = UnpackSettings { limits: ArchiveLimits::DEFAULT, max_member_bytes: 100, unpacker };
        for (problem, members, expanded_bytes, expected) in [
            (Damaged, 3, 500, false),
            (MemberSizeLimit, 90, 4_000, false),
            (Encrypted, 2, 4_000, true),
            (Encrypted, 90, 499, true),
            (MemberLimit, 90, 4_000, true),
            (TotalSizeLimit, 90, 4_000, true),
            (TimeLimit, 90, 4_000, true),
            (TemporarySpace, 90, 4_000, true),
            (Truncated, 90, 4_000, true),
        ] {
            let problems = [problem, ContainerBytes].into();
            let archive = ListedArchive { members, expanded_bytes, problems, detail: String::new(), settings };
            let file = UnsearchedFile::of_archive(&archive);
            assert_eq!(file.is_unopened(1_000), expected, "{archive:?}");
            assert_eq!(file.causes, BTreeSet::from([Cause::from(problem)]));
        }
    }
}
