//! Carries the gaps and hits of earlier pages in a cursor, so that the last page has the verdict of the whole query.
//!
//! A cursor is `LEADER'S CURSOR~QUERY DIGEST~FOUND POSITIONS~GAPS`.

use std::collections::BTreeSet;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use futures::future::BoxFuture;
use protocol::{coverage::Subject, v1};
use types::Digest;

use super::{Coverage, GapKind};
use crate::{Cluster, Error, Result, names::key_name};

/// The state of a query after some pages.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Progress {
    /// The leader's cursor for the next page. Empty before the first page and after the last.
    pub(crate) next: String,
    /// Number of files that later pages will cover.
    pub(crate) remaining_files: u64,
    /// The positions of the hashes that were found. A path or a pattern has the position 0.
    pub(crate) found: BTreeSet<usize>,
    pub(crate) gaps: v1::AnswerCoverage,
    query: String,
}

impl Progress {
    /// Parses a cursor of the query with this digest. An empty cursor starts the query.
    pub(crate) fn resume(cursor: &str, query: Digest) -> Result<Self> {
        let mut progress = Self { query: hex::encode(&query.as_bytes()[..8]), ..Self::default() };
        let invalid = || {
            Error::InvalidInput(
                "invalid cursor; repeat the same request with the previous response's cursor".to_owned(),
            )
        };
        match cursor.splitn(4, '~').collect::<Vec<_>>()[..] {
            [""] => {}
            // The cursors of release 0.4 do not record what the earlier pages found.
            [next] => {
                progress.next = next.to_owned();
                progress.gaps.add(v1::CoverageGap::new(GapKind::Unfinished, "", 0));
            }
            [next, query, found, gaps] if query == progress.query && !next.is_empty() => {
                let found: Option<BTreeSet<usize>> =
                    found.split_terminator('.').map(|position| position.parse().ok()).collect();
                let gaps = URL_SAFE_NO_PAD.decode(gaps).ok().and_then(|bytes| v1::AnswerCoverage::from_bytes(&bytes));
                progress.next = next.to_owned();
                (progress.found, progress.gaps) = found.zip(gaps).ok_or_else(invalid)?;
            }
            _ => return Err(invalid()),
        }
        Ok(progress)
    }

    /// Returns the cursor for [`Self::resume`], or `None` after the last page.
    pub(crate) fn cursor(&self) -> Option<String> {
        let Self { next, found, gaps, query, .. } = self;
        (!next.is_empty()).then(|| {
            let found: Vec<_> = found.iter().map(usize::to_string).collect();
            format!("{next}~{query}~{}~{}", found.join("."), URL_SAFE_NO_PAD.encode(gaps.to_bytes()))
        })
    }

    /// Returns the gaps so far, including the files of later pages.
    pub(crate) fn coverage(&self) -> Coverage {
        let mut gaps = self.gaps.clone();
        if !self.next.is_empty() {
            gaps.add(v1::CoverageGap::new(GapKind::Unfinished, "", self.remaining_files));
        }
        gaps.into()
    }
}

impl Cluster {
    /// Returns the gaps in the listings of the named corpora, or of all if `names` is empty. A leader of release 0.4
    /// does not report them.
    pub(crate) fn listing_gaps<'a>(
        &'a self,
        names: &'a [String],
        subject: Subject,
    ) -> BoxFuture<'a, Result<v1::AnswerCoverage>> {
        Box::pin(async move {
            let mut gaps = v1::AnswerCoverage::default();
            for corpus in self.corpora().await? {
                if names.is_empty() || names.iter().any(|name| name == key_name(corpus.key.as_ref())) {
                    gaps.add_listing(&corpus, subject);
                }
            }
            Ok(gaps)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coverage::Verdict;

    #[test]
    fn cursor_carries_the_hits_and_gaps_of_its_own_query() {
        let query = Digest::of(b"query");
        let mut progress = Progress::resume("", query).unwrap();
        assert_eq!((progress.cursor(), progress.coverage().verdict(false, None)), (None, Verdict::NotSeen));
        progress.next = "1.2.3".to_owned();
        assert_eq!(Progress::resume(&progress.cursor().unwrap(), query).unwrap(), progress);
        assert_eq!(progress.coverage().verdict(false, None), Verdict::Unknown);

        progress.found = [0, 17].into();
        progress.gaps.add(v1::CoverageGap::new(GapKind::ListingFailed, "mail", 0).with_detail("~ denied"));
        let cursor = progress.cursor().unwrap();
        assert_eq!(Progress::resume(&cursor, query).unwrap(), progress);
        assert!(Progress::resume(&cursor, Digest::of(b"other")).is_err());
        for invalid in ["1.2.3~", &cursor.replace("~0.", "~x."), &format!("{cursor}!")] {
            assert!(Progress::resume(invalid, query).is_err(), "{invalid}");
        }
    }
}
