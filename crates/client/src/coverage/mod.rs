//! The coverage of look-ups, searches and rule tests, and the verdict that follows from it.

mod deleted;
mod progress;
mod skipped;
mod text;

use std::collections::BTreeMap;

use protocol::v1;
pub use protocol::v1::CoverageGapKind as GapKind;
use serde::{Serialize, Serializer};
use types::HashKind;
use utoipa::ToSchema;

pub(crate) use progress::Progress;
pub(crate) use skipped::remedy;
pub use skipped::{SkippedEvidence, SkippedEvidenceFile};

/// The answer to a look-up or a search. It is `unknown` if nothing was found and a gap is not permanent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Seen,
    NotSeen,
    Unknown,
}

/// The files that an answer does not account for. Permanent gaps come last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Coverage(Vec<Gap>, #[serde(skip)] SkippedEvidence);

/// Some files that may have what was asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Gap {
    /// The cause, such as `listing_failed` or `incomplete_archives`. Later releases may add others.
    #[serde(serialize_with = "serialize_kind")]
    #[schema(value_type = String)]
    pub kind: GapKind,
    /// Null if the corpus is not known.
    #[schema(required)]
    pub corpus: Option<String>,
    /// Number of files, archive members or directory entries. 0 if it is not known.
    pub count: u64,
    /// `md5` or `sha1` if the gap affects only that kind of hash.
    #[schema(value_type = Option<String>, required)]
    pub hash_kind: Option<HashKind>,
    /// Whether the gap follows from the files themselves or from the corpus's scope. It then allows `not_seen`.
    pub permanent: bool,
    /// A description. It may contain untrusted text.
    pub message: String,
    /// The action that closes the gap, with commands in backticks. Only a permanent gap may have none.
    #[schema(required)]
    pub action: Option<String>,
}

fn serialize_kind<S: Serializer>(kind: &GapKind, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&kind.name())
}

impl Gap {
    /// Returns whether the gap is a whole corpus that the user may expect an answer to cover. Such a gap is permanent,
    /// but deserves a warning.
    pub const fn is_absent_corpus(&self) -> bool {
        matches!(self.kind, GapKind::Empty | GapKind::DeletedCorpus)
    }
}

impl Verdict {
    /// Returns whether the thing was seen, or `None` if that is unknown.
    pub const fn is_seen(self) -> Option<bool> {
        match self {
            Self::Seen => Some(true),
            Self::NotSeen => Some(false),
            Self::Unknown => None,
        }
    }

    pub const fn text(self) -> &'static str {
        match self {
            Self::Seen => "seen",
            Self::NotSeen => "not seen",
            Self::Unknown => "unknown",
        }
    }
}

impl Coverage {
    /// Returns the verdict for a hash of this kind, or for a path or a pattern if `kind` is `None`.
    pub fn verdict(&self, is_found: bool, kind: Option<HashKind>) -> Verdict {
        if is_found {
            Verdict::Seen
        } else if self.affecting(kind).all(|gap| gap.permanent) {
            Verdict::NotSeen
        } else {
            Verdict::Unknown
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Gap> {
        self.0.iter()
    }

    /// Returns the contents that were skipped. They are not serialized with the gaps.
    pub fn skipped(&self) -> &SkippedEvidence {
        &self.1
    }

    /// Adds the gaps of another query over the same files. A gap that both have is counted once.
    pub fn merge(&mut self, other: Self) {
        if other.1.files > self.1.files {
            self.1 = other.1;
        }
        for gap in other.0 {
            let is_equal =
                |it: &&mut Gap| (it.kind, &it.corpus, it.hash_kind) == (gap.kind, &gap.corpus, gap.hash_kind);
            match self.0.iter_mut().find(is_equal) {
                Some(known) if known.count < gap.count => *known = gap,
                Some(_) => {}
                None => self.0.push(gap),
            }
        }
        self.0.sort_by_key(|gap| (gap.permanent, gap.kind));
    }

    /// Replaces the action of each gap for whose kind `action` returns one.
    pub(crate) fn replace_actions(&mut self, action: impl Fn(GapKind) -> Option<String>) {
        for gap in &mut self.0 {
            gap.action = action(gap.kind).or(gap.action.take());
        }
    }

    /// Returns the gaps that are not permanent.
    pub fn open_gaps(&self) -> impl Iterator<Item = &Gap> {
        self.iter().filter(|gap| !gap.permanent)
    }

    /// Returns whether some stored files should have been searched, but were not.
    pub fn has_unread_files(&self) -> bool {
        self.iter().any(|gap| gap.kind.is_read_failure() || (gap.kind == GapKind::Suspended && gap.count > 0))
    }

    /// Appends the gaps that affect this kind of hash to `headline`, with one phrase for each cause.
    pub fn summarize(&self, headline: String, kind: Option<HashKind>) -> String {
        let mut by_cause: BTreeMap<_, Vec<&Gap>> = BTreeMap::new();
        for gap in self.affecting(kind) {
            by_cause.entry((gap.permanent, gap.kind, gap.hash_kind)).or_default().push(gap);
        }
        by_cause.into_iter().fold(headline, |line, ((_, cause, hash), gaps)| {
            let count = gaps.iter().map(|gap| gap.count).fold(0, u64::saturating_add);
            let corpora: Vec<_> = gaps.iter().filter_map(|gap| gap.corpus.as_deref()).collect();
            format!("{line}; {}", text::describe(cause, count, hash, &corpora))
        })
    }

    /// Returns the action for the first open gap that affects this kind of hash.
    pub fn first_action(&self, kind: Option<HashKind>) -> Option<&str> {
        self.affecting(kind).find(|gap| !gap.permanent)?.action.as_deref()
    }

    fn affecting(&self, kind: Option<HashKind>) -> impl Iterator<Item = &Gap> {
        self.iter().filter(move |gap| gap.hash_kind.is_none() || gap.hash_kind == kind)
    }
}

impl From<v1::AnswerCoverage> for Coverage {
    fn from(wire: v1::AnswerCoverage) -> Self {
        let mut gaps: Vec<_> = wire.gaps.into_iter().map(Gap::from).collect();
        gaps.sort_by_key(|gap| (gap.permanent, gap.kind));
        Self(gaps, wire.skipped.unwrap_or_default().into())
    }
}

impl From<v1::CoverageGap> for Gap {
    fn from(wire: v1::CoverageGap) -> Self {
        let (kind, hash_kind) = (wire.kind(), wire.hash());
        let v1::CoverageGap { corpus, count, detail, permanent, .. } = wire;
        let corpus = protocol::non_empty(corpus);
        let cause = text::describe(kind, count, hash_kind, corpus.as_deref().as_slice());
        let message = if detail.is_empty() { cause } else { format!("{cause}: {detail}") };
        let action = text::action(kind, corpus.as_deref().unwrap_or("NAME"));
        Self { kind, corpus, count, hash_kind, permanent, message, action }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn coverage(gaps: &[v1::CoverageGap]) -> Coverage {
        v1::AnswerCoverage { gaps: gaps.to_vec(), skipped: None }.into()
    }

    #[test]
    fn only_an_open_gap_for_the_same_kind_of_hash_makes_an_answer_unknown() {
        let damaged = |corpus| v1::CoverageGap::new(GapKind::IncompleteArchives, corpus, 1);
        let no_md5 = v1::CoverageGap::new(GapKind::HashNotStored, "a", 1_200).for_hash(Some(HashKind::Md5));
        let coverage = coverage(&[damaged("a"), no_md5, damaged("b")]);
        let verdicts = HashKind::ALL.map(|kind| coverage.verdict(false, Some(kind)));
        assert_eq!(verdicts, [Verdict::Unknown, Verdict::NotSeen, Verdict::NotSeen]);
        assert_eq!(coverage.verdict(true, Some(HashKind::Md5)), Verdict::Seen);
        assert_eq!(
            coverage.summarize("unknown".to_owned(), Some(HashKind::Md5)),
            "unknown; no MD5 for 1,200 files or members in corpus a; 2 archives not fully opened in 2 corpora"
        );
        assert_eq!(coverage.first_action(Some(HashKind::Sha1)), None);
    }

    #[test]
    fn deleted_corpora_are_named_but_leave_the_verdict() {
        let deleted = |corpus| v1::CoverageGap::new(GapKind::DeletedCorpus, corpus, 2);
        let one = coverage(&[deleted("a")]);
        assert_eq!(one.verdict(false, None), Verdict::NotSeen);
        assert_eq!(one.summarize("not seen".to_owned(), None), "not seen; 2 files not searched in deleted corpus a");
        let two = coverage(&[deleted("a"), deleted("b")]);
        assert_eq!(two.summarize("not seen".to_owned(), None), "not seen; 4 files not searched in 2 deleted corpora");
    }

    #[test]
    fn merged_gaps_are_counted_once() {
        let damaged = |count| v1::CoverageGap::new(GapKind::IncompleteArchives, "a", count);
        let failed = v1::CoverageGap::new(GapKind::ListingFailed, "a", 0);
        let mut merged = coverage(&[damaged(2)]);
        merged.merge(coverage(&[damaged(3), failed.clone()]));
        merged.merge(coverage(&[damaged(1)]));
        assert_eq!(merged, coverage(&[failed, damaged(3)]));
    }

    #[test]
    fn deleted_files_that_lack_a_hash_and_their_members_are_described_apart() {
        let deleted = v1::CoverageGap::new(GapKind::DeletedFiles, "", 3);
        let coverage = coverage(&[deleted.clone().for_hash(Some(HashKind::Md5)), deleted]);
        assert_eq!(
            coverage.summarize("not seen".to_owned(), Some(HashKind::Md5)),
            "not seen; 3 files excluded, deleted or changed before being fully hashed; \
             no MD5 for 3 files or members excluded, deleted or changed earlier"
        );
    }

    #[test]
    fn every_open_gap_names_a_command_even_if_its_kind_is_from_a_later_release() {
        for number in 0..100 {
            let kind = GapKind::try_from(number).unwrap_or_default();
            let coverage = coverage(&[v1::CoverageGap { kind: number, ..v1::CoverageGap::new(kind, "a", 1) }]);
            let names_command = coverage.first_action(None).is_some_and(|action| action.contains("`dragnet"));
            assert_eq!(coverage.verdict(false, None) == Verdict::Unknown, names_command, "{kind:?}");
        }
    }
}
