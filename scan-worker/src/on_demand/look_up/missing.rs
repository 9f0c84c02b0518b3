//! Finds the files of a segment that a look-up cannot compare with the wanted hashes, and the cause for each.

use corpus::{Contents, Identities, Identity, Manifest, Summary};
use protocol::v1::{self, CoverageGapKind as Kind, FileException};
use types::{HashKind, IdentityLevel};

use crate::job::Corpus;

/// Maximum number of lacking files that the leader remembers for a segment in a hash index.
const MAX_LACKING_FILES: usize = 64;

/// The corpus's settings and the parts of the query that decide what a file can lack.
pub(super) struct Requirements {
    corpus: String,
    /// The wanted kinds of hashes, except SHA-256.
    weak_kinds: Vec<HashKind>,
    stores_all_hashes: bool,
    pub(super) opens_archives: bool,
    max_file_bytes: u64,
    max_stored_bytes: u64,
}

/// Something that one stored file lacks.
#[derive(Clone, Copy)]
pub(super) struct Missing {
    file: u32,
    /// The gap, unless the file itself is the cause.
    kind: Kind,
    hash: Option<HashKind>,
    /// Number of affected files and members.
    count: u64,
}

impl Missing {
    /// Returns whether the cause depends on the file's size, which only the manifest has.
    pub(super) fn needs_size(&self, segment: &v1::SearchSegment) -> bool {
        self.kind != Kind::HashNotStored && segment.gone.binary_search(&self.file).is_err()
    }
}

impl Requirements {
    pub(super) fn new(corpus: &Corpus, mut kinds: Vec<HashKind>) -> Self {
        kinds.retain(|kind| *kind != HashKind::Sha256);
        Self {
            corpus: corpus.key.name.to_string(),
            weak_kinds: kinds,
            stores_all_hashes: corpus.identity_level.contains(IdentityLevel::ALL_HASHES),
            opens_archives: corpus.archives.is_some(),
            max_file_bytes: corpus.max_file_bytes,
            max_stored_bytes: corpus.max_stored_bytes(),
        }
    }

    /// Returns a segment's gaps, or `None` if they depend on which files lack something.
    pub(super) fn gaps_of_summary(&self, summary: &Summary, segment: &v1::SearchSegment) -> Option<v1::AnswerCoverage> {
        if summary.files_without[HashKind::Sha256.index()] > 0 || (self.opens_archives && summary.unknown_contents > 0)
        {
            return None;
        }
        let mut gaps = v1::AnswerCoverage::default();
        for &kind in &self.weak_kinds {
            let files = summary.files_without[kind.index()];
            let count = u64::from(files) + u64::from(summary.members_without[kind.index()]);
            let affects_existing_files = segment.gone.is_empty() || files as usize > segment.gone.len();
            if count > 0 && (self.stores_all_hashes || !affects_existing_files) {
                return None;
            }
            gaps.add_counted(v1::CoverageGap::new(Kind::HashNotStored, &self.corpus, count).for_hash(Some(kind)));
        }
        Some(gaps)
    }

    pub(super) fn find_missing(&self, identities: &Identities) -> Vec<Missing> {
        let mut missing = Vec::new();
        let without_hash = if self.stores_all_hashes { Kind::NotHashed } else { Kind::HashNotStored };
        for (file, row) in (0..).zip(&identities.files) {
            let whole = |kind| Missing { file, kind, hash: None, count: 1 };
            let Some(Identity { hashes, contents, .. }) = row else {
                missing.push(whole(Kind::NotHashed));
                continue;
            };
            for &kind in &self.weak_kinds {
                let all = contents.members().iter().map(|member| &member.hashes).chain([hashes]);
                let count = all.filter(|hashes| hashes.get(kind).is_none()).count() as u64;
                missing.extend((count > 0).then_some(Missing { file, kind: without_hash, hash: Some(kind), count }));
            }
            let unopened = match contents {
                Contents::Unknown => Some(Kind::NotUnpacked),
                Contents::NotArchive { .. } => (*contents != Contents::NOT_ARCHIVE).then_some(Kind::UnopenedArchives),
                Contents::Archive { .. } => None,
            };
            missing.extend(unopened.filter(|_| self.opens_archives).map(whole));
        }
        missing
    }

    /// Returns the gaps for `missing`. `is_finished` means that no job will read the segment's files again.
    pub(super) fn gaps_of(
        &self,
        missing: &[Missing],
        segment: &v1::SearchSegment,
        manifest: Option<&Manifest>,
        is_finished: bool,
    ) -> v1::AnswerCoverage {
        let mut gaps = v1::AnswerCoverage::default();
        for &Missing { file, kind, hash, count } in missing {
            let size = manifest.and_then(|manifest| manifest.files.get(file as usize)).map_or(0, |entry| entry.size);
            let cause = match kind {
                _ if segment.gone.binary_search(&file).is_ok() => Kind::DeletedFiles,
                Kind::HashNotStored | Kind::UnopenedArchives => kind,
                _ if size > self.max_stored_bytes => Kind::TooLarge,
                _ if has_exception(segment, file, [FileException::Unreadable, FileException::Abandoned]) => {
                    Kind::UnreadableFiles
                }
                // Only the file's first bytes show that it is not a container.
                Kind::NotHashed
                    if hash.is_none()
                        && size > self.max_file_bytes
                        && (is_finished || has_exception(segment, file, [FileException::TooLarge])) =>
                {
                    Kind::TooLarge
                }
                _ if is_finished || has_exception(segment, file, [FileException::TimedOut, FileException::Crashed]) => {
                    Kind::ScanFailed
                }
                _ => kind,
            };
            gaps.add(v1::CoverageGap::new(cause, &self.corpus, count).for_hash(hash));
        }
        gaps
    }
}

/// Returns the files whose deletion or rescan could change a segment's gaps, or `None` if it could be any file.
pub(super) fn lacking_files(missing: &[Missing], segment: &v1::SearchSegment) -> Option<Vec<u32>> {
    let mut files: Vec<_> =
        missing.iter().map(|it| it.file).filter(|it| segment.gone.binary_search(it).is_err()).collect();
    files.dedup();
    // For this kind, `Requirements::gaps_of_summary` depends on the number of gone files.
    let depends_on_all = missing.iter().any(|it| it.kind == Kind::HashNotStored);
    (files.len() <= MAX_LACKING_FILES && !depends_on_all).then_some(files)
}

fn has_exception<const N: usize>(segment: &v1::SearchSegment, file: u32, wanted: [FileException; N]) -> bool {
    let from_file = &segment.excepted[segment.excepted.partition_point(|it| it.file < file)..];
    from_file.iter().take_while(|it| it.file == file).any(|it| wanted.contains(&it.exception()))
}
