//! Searches stored files for a string or a byte sequence.

use std::time::Duration;

use futures::future::BoxFuture;
use protocol::{
    MAX_MESSAGE_BYTES,
    coverage::Subject,
    v1::{self, search_client::SearchClient},
};
use types::Digest;

use crate::{
    Cluster, Result,
    coverage::{Coverage, Progress, Verdict},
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
}

impl Cluster {
    /// Returns one page of search results. To get the next page, pass the page's cursor in another request. The last
    /// page has an empty cursor.
    pub fn search(&self, request: v1::SearchRequest) -> BoxFuture<'_, Result<Searched>> {
        Box::pin(async move {
            let query = request.pattern.as_ref().map_or("", |pattern| pattern.query.as_str());
            let mut progress = Progress::resume(&request.cursor, Digest::of(query.as_bytes()))?;
            let request = v1::SearchRequest { cursor: progress.next.clone(), reads_gaps: true, ..request };
            let find = |channel, request: v1::SearchRequest| async move {
                SearchClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES).find(request).await
            };
            let mut page: v1::SearchResponse =
                self.call_new_service_with_timeout(PAGE_TIMEOUT, "search the files", request.clone(), find).await?;
            if let Some(gaps) = page.gaps.take() {
                progress.gaps.include(gaps);
            } else {
                if request.cursor.is_empty() {
                    progress.gaps = self.listing_gaps(&request.corpora, Subject::Contents).await?;
                }
                progress.gaps.add_search("", &page);
            }
            progress.found.extend((!page.matches.is_empty()).then_some(0));
            (progress.next, progress.remaining_files) = (page.cursor, page.remaining_files);
            page.cursor = progress.cursor().unwrap_or_default();
            let gaps = progress.coverage();
            Ok(Searched { page, verdict: gaps.verdict(!progress.found.is_empty(), None), gaps })
        })
    }
}
