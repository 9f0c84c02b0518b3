//! Searches stored files for a string or a byte sequence.

use std::time::Duration;

use futures::future::BoxFuture;
use protocol::{
    MAX_MESSAGE_BYTES,
    v1::{self, search_client::SearchClient},
};

use crate::{Cluster, Result};

/// Timeout for one page of results. The leader must find a worker and then wait for its result. This value exceeds the
/// leader's timeouts for those steps.
pub(crate) const PAGE_TIMEOUT: Duration = Duration::from_secs(120);

impl Cluster {
    /// Returns one page of search results. To get the next page, pass the response's cursor in another request. The
    /// last page has an empty cursor.
    pub fn search(&self, request: v1::SearchRequest) -> BoxFuture<'_, Result<v1::SearchResponse>> {
        Box::pin(async move {
            let find = |channel, request: v1::SearchRequest| async move {
                SearchClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES).find(request).await
            };
            self.call_new_service_with_timeout(PAGE_TIMEOUT, "search the files", request, find).await
        })
    }
}
