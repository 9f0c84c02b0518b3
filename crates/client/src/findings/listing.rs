//! Lists the changes to a tenant's findings objects.

use futures::future::BoxFuture;
use protocol::v1;
use tonic::Streaming;

use crate::{Cluster, Result, next_message};

/// A stream of the findings objects that changed after a cursor, or of all objects.
pub struct Listing {
    /// The cursor for the next listing, and what this one contains.
    pub start: v1::ListingStart,
    first: Option<v1::FindingsObject>,
    stream: Streaming<v1::FindingsObject>,
}

impl Listing {
    /// Starts a listing of the current objects, and of those that are kept because work has started on some of their
    /// findings. An empty `cursor` lists everything.
    pub fn with_kept(cluster: &Cluster, cursor: String) -> BoxFuture<'_, Result<Self>> {
        let request =
            v1::ListFindingsRequest { tenant: cluster.tenant().to_string(), kept: true, ..Default::default() };
        Box::pin(Self::open(cluster, request, cursor))
    }

    pub(super) async fn open(cluster: &Cluster, request: v1::ListFindingsRequest, cursor: String) -> Result<Self> {
        // Leaders of release 0.4 and earlier ignore the cursor.
        let full = v1::ListingStart { cursor: String::new(), is_full: true, has_kept: request.kept };
        let mut stream = cluster.list_findings(v1::ListFindingsRequest { cursor: Some(cursor), ..request }).await?;
        let mut first = next_message(&mut stream).await?;
        let start = first.take_if(|message| message.start.is_some()).and_then(|message| message.start);
        Ok(Self { start: start.unwrap_or(full), first, stream })
    }

    /// Returns the next object or removal, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<v1::FindingsObject>> {
        match self.first.take() {
            Some(first) => Ok(Some(first)),
            None => next_message(&mut self.stream).await,
        }
    }
}
