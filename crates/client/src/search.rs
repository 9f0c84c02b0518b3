//! Searches stored files for a string, a byte sequence or a header value.

use std::time::Duration;

use futures::future::BoxFuture;
use protocol::{
    coverage::Subject,
    search::{MIN_PATTERN_BYTES, PatternError},
    v1,
};

use crate::{
    Cluster, Error, Result,
    coverage::{Coverage, GapKind, Progress, Verdict},
    text::error_chain,
};

/// Timeout for one page of results. The leader must find a worker and then wait for its result. This value exceeds the
/// leader's timeouts for those steps.
pub(crate) const PAGE_TIMEOUT: Duration = Duration::from_secs(120);

/// One page of a search, with the verdict and the gaps of all pages so far.
#[derive(Clone, Debug)]
pub struct Searched {
    pub page: v1::SearchResponse,
    pub verdict: Verdict,
    pub gaps: Coverage,
    /// The plain form of a defanged pattern, which was searched for too.
    pub refanged: Option<String>,
}

/// Returns the pattern for a query. Unless `exact` is set, a defanged text such as `a[.]example` also finds its plain
/// form.
pub fn pattern(query: String, [hex, wide, nocase, exact]: [bool; 4]) -> v1::SearchPattern {
    let plain = (!hex && !exact).then(|| indicators::refang(&query).into_owned());
    let refanged = plain.filter(|plain| *plain != query && plain.len() >= MIN_PATTERN_BYTES).unwrap_or_default();
    v1::SearchPattern { query, hex, wide, nocase, refanged, ..Default::default() }
}

impl Cluster {
    /// Returns one page of search results. To get the next page, pass the page's cursor in another request. The last
    /// page has an empty cursor.
    pub fn search(&self, request: v1::SearchRequest) -> BoxFuture<'_, Result<Searched>> {
        Box::pin(async move {
            let pattern = request.pattern.clone().unwrap_or_default();
            let mut progress = Progress::resume(&request.cursor, pattern.digest())?;
            let request = v1::SearchRequest { cursor: progress.next.clone(), reads_gaps: true, ..request };
            let page = self.call("search the files", PAGE_TIMEOUT, request.clone());
            let mut page = page.await.map_err(|error| explain_older_release(error, &pattern))?;
            // Release 0.4 reports no gaps, and ignores the plain form.
            let refanged = protocol::non_empty(pattern.refanged.clone()).filter(|_| page.gaps.is_some());
            if let Some(gaps) = page.gaps.take() {
                progress.gaps.include(gaps);
            } else {
                if request.cursor.is_empty() {
                    progress.gaps = self.listing_gaps(&request.corpora, Subject::Contents).await?;
                }
                progress.gaps.add_search("", &page);
                if !pattern.refanged.is_empty() {
                    let detail = "the cluster's release ignores the plain form of a defanged text; search for that";
                    progress.gaps.add(v1::CoverageGap::new(GapKind::NotSearched, "", 0).with_detail(detail));
                }
            }
            if request.cursor.is_empty() {
                progress.gaps.include(self.deleted_corpus_gaps(&request.corpora).await?);
            }
            progress.found.extend((!page.matches.is_empty()).then_some(0));
            (progress.next, progress.remaining_files) = (page.cursor, page.remaining_files);
            page.cursor = progress.cursor().unwrap_or_default();
            let gaps = progress.coverage();
            Ok(Searched { page, verdict: gaps.verdict(!progress.found.is_empty(), None), gaps, refanged })
        })
    }
}

/// Replaces the error of an older leader, which reads a search for related or similar files as an empty text.
fn explain_older_release(error: Error, pattern: &v1::SearchPattern) -> Error {
    let files = if pattern.strings.is_empty() { "related" } else { "similar" };
    let has_text = pattern.related.is_none() && pattern.strings.is_empty();
    if !has_text && error_chain(&error).contains(&PatternError::TooShort.to_string()) {
        return Error::Unsupported { operation: format!("search for {files} files") };
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defanged_text_also_finds_its_plain_form_unless_it_is_exact() {
        let refanged = |query: &str, exact| pattern(query.to_owned(), [false, false, false, exact]).refanged;
        assert_eq!(refanged("hxxps://cdn[.]example/a", false), "https://cdn.example/a");
        assert_eq!([refanged("cdn[.]example", true), refanged("cdn.example", false), refanged("[.]", false)], [""; 3]);
        let rule = pattern("a[.]bc".to_owned(), [false, true, false, false]).to_rule().unwrap();
        assert!(["$text ", "$wide ", "$refanged ", "$refanged_wide "].iter().all(|name| rule.contains(name)), "{rule}");
    }
}
