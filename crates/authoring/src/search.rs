//! One page of a search, as `dragnet search --json` and the HTTP API return it.

use client::{
    coverage::{Coverage, Gap, SkippedEvidence, Verdict},
    hints::Hint,
    search::Searched,
};
use protocol::v1;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{
    related::MatchFindings,
    test_report::{self, RuleTestMatch, RuleTestPattern, RuleTestUnscanned, non_empty},
};

/// One page of search results, which covers a part of the corpora. Even if a page has no matches, later pages may have
/// some.
#[derive(Debug, Serialize, ToSchema)]
pub struct SearchPage {
    pub verdict: Verdict,
    /// The files that may contain the pattern but were not searched. Like `verdict`, it also covers earlier pages.
    #[schema(value_type = Vec<Gap>)]
    pub gaps: Coverage,
    /// The contents that were skipped, with the largest items and their remedies.
    pub skipped: SkippedEvidence,
    /// The plain form of a defanged pattern, which was searched for too.
    #[schema(required)]
    pub refanged: Option<String>,
    /// The reasons why the pattern may not mean what was intended. Set only on the last page, if nothing was found.
    pub hints: Vec<Hint>,
    /// Every file of this page that contains the pattern, with at most 100 members of each archive.
    pub items: Vec<SearchMatch>,
    /// Up to 200 of the unreadable files. `counts.unreadable_files` has their total number.
    pub unreadable: Vec<RuleTestUnscanned>,
    pub counts: SearchCounts,
    /// The parts of the corpora that could not be searched. Their files count as unreadable.
    pub errors: Vec<String>,
    /// The name of the corpus that this page searched, set only if the corpus has no content index. Every file in such
    /// a corpus has to be read.
    #[schema(required)]
    pub unindexed_corpus: Option<String>,
    /// The number of files that later pages will cover.
    pub remaining_files: u64,
    /// The `cursor` that requests the next page, or null on the last page.
    #[schema(required)]
    pub next_cursor: Option<String>,
}

/// A file or archive member that contains the pattern.
#[derive(Debug, Serialize, ToSchema)]
pub struct SearchMatch {
    pub corpus: String,
    /// The host that the stored file's path names. Null if there is none.
    #[schema(required)]
    pub host: Option<String>,
    pub path: String,
    /// The path within the archive, if a member matched.
    #[schema(required)]
    pub member: Option<String>,
    /// SHA-256 of the stored file.
    pub sha256: String,
    /// Size of the stored file.
    pub bytes: u64,
    /// SHA-256 of the member. Null for the stored file itself, and if the worker runs an earlier release.
    #[schema(required)]
    pub member_sha256: Option<String>,
    /// Unpacked size of the member. Null if `member_sha256` is.
    #[schema(required)]
    pub member_bytes: Option<u64>,
    /// Number of further members of the stored file that contain the pattern but are not listed. Set on the file's last
    /// listed match, and 0 on the others.
    pub omitted_members: u64,
    /// Up to 5 occurrences. `pattern` is `$text`, `$wide`, `$refanged`, `$refanged_wide` or `$hex`, or `$value` in a
    /// search for related files. In a search for similar files, `$s1` is the first string.
    pub occurrences: Vec<RuleTestPattern>,
    /// The file's findings. Present only in a search for related or similar files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub findings: Option<MatchFindings>,
    /// In a search for similar files, the positions of the strings that the file has, ascending from 0. Absent if its
    /// archive has so many matches that they were not kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub shared_strings: Option<Vec<u32>>,
}

/// File counts by outcome. Every file is excluded, read or unreadable.
#[derive(Clone, Copy, Debug, Default, Serialize, ToSchema)]
pub struct SearchCounts {
    /// Files that the content index ruled out.
    pub excluded_files: u64,
    /// Files that were read completely.
    pub read_files: u64,
    /// Files that may contain the pattern, but could not be read completely.
    pub unreadable_files: u64,
    /// Files with at least one match. They are also counted as read or unreadable.
    pub matched_files: u64,
    pub excluded_bytes: u64,
    pub read_bytes: u64,
}

impl SearchCounts {
    /// Returns the number of files with an outcome.
    pub fn files(&self) -> u64 {
        self.excluded_files + self.read_files + self.unreadable_files
    }

    /// Adds the counts of another page.
    pub fn include(&mut self, page: &Self) {
        self.excluded_files += page.excluded_files;
        self.read_files += page.read_files;
        self.unreadable_files += page.unreadable_files;
        self.matched_files += page.matched_files;
        self.excluded_bytes += page.excluded_bytes;
        self.read_bytes += page.read_bytes;
    }
}

impl From<Searched> for SearchPage {
    fn from(Searched { page: response, verdict, gaps, refanged }: Searched) -> Self {
        let v1::SearchCounts {
            excluded_files,
            read_files,
            unreadable_files,
            matched_files,
            excluded_bytes,
            read_bytes,
        } = response.counts.unwrap_or_default();
        Self {
            verdict,
            skipped: gaps.skipped().clone(),
            gaps,
            refanged,
            hints: Vec::new(),
            items: response.matches.into_iter().map(found).collect(),
            unreadable: response.exceptions.into_iter().map(test_report::unscanned).collect(),
            counts: SearchCounts {
                excluded_files,
                read_files,
                unreadable_files,
                matched_files,
                excluded_bytes,
                read_bytes,
            },
            errors: response.errors,
            unindexed_corpus: non_empty(response.unindexed_corpus),
            remaining_files: response.remaining_files,
            next_cursor: non_empty(response.cursor),
        }
    }
}

fn found(found: v1::SampleMatch) -> SearchMatch {
    let omitted_members = found.omitted_members;
    let shared_strings = (!found.shared_strings.is_empty()).then(|| found.shared_strings.clone());
    let RuleTestMatch { corpus, host, path, member, sha256, bytes, member_sha256, member_bytes, patterns, .. } =
        test_report::found(found);
    SearchMatch {
        corpus,
        host,
        path,
        member,
        sha256,
        bytes,
        member_sha256,
        member_bytes,
        omitted_members,
        occurrences: patterns,
        findings: None,
        shared_strings,
    }
}
