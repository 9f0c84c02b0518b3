//! Notifies the cluster of changed files in a corpus that accepts webhook events.

use futures::future::BoxFuture;
use protocol::{MAX_CHANGES, MAX_KEY_BYTES, v1};

use crate::{Cluster, Result, call::TIMEOUT};

/// Approximate maximum size of one call. The cluster rejects requests above 1 MiB.
const MAX_CALL_BYTES: usize = 768 << 10;
/// Upper bound on the protobuf overhead (field tags and length prefixes) of one changed key or object.
const FRAMING_BYTES: usize = 12;

impl Cluster {
    /// Reports that files may have changed. Waits until the cluster has looked up the files and committed the result,
    /// or for about 1 s if the files are queued. `token_expires_at_ms` is 0 if the sender uses no API token.
    ///
    /// Splits `changes` into several calls if necessary. It is safe to repeat after a failure.
    pub fn notify_changes(
        &self,
        corpus: v1::Key,
        changes: v1::Changes,
        token_expires_at_ms: u64,
    ) -> BoxFuture<'_, Result<v1::NotifyChangesResponse>> {
        self.send_changes(corpus, changes, token_expires_at_ms, false)
    }

    /// Like [`Cluster::notify_changes`], but returns as soon as the files are queued. A leader of release 0.5 or
    /// earlier still waits.
    pub fn queue_changes(
        &self,
        corpus: v1::Key,
        changes: v1::Changes,
        token_expires_at_ms: u64,
    ) -> BoxFuture<'_, Result<v1::NotifyChangesResponse>> {
        self.send_changes(corpus, changes, token_expires_at_ms, true)
    }

    fn send_changes(
        &self,
        corpus: v1::Key,
        changes: v1::Changes,
        token_expires_at_ms: u64,
        no_wait: bool,
    ) -> BoxFuture<'_, Result<v1::NotifyChangesResponse>> {
        Box::pin(async move {
            let mut total = v1::NotifyChangesResponse::default();
            for changes in split(changes) {
                let request = v1::NotifyChangesRequest {
                    changes: Some(changes),
                    may_queue: true,
                    no_wait,
                    token_expires_at_ms,
                    ..Default::default()
                };
                let response = self.call_notify_changes(corpus.clone(), request).await?;
                total.accepted += response.accepted;
                total.ignored += response.ignored;
                total.queued |= response.queued;
            }
            Ok(total)
        })
    }

    /// Reports that events of a corpus may have been lost, so that it is listed soon. `refusal` is the reason why they
    /// were refused, or empty if they were not.
    pub fn report_lost_events(&self, corpus: v1::Key, refusal: String) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let request = v1::NotifyChangesRequest { events_lost: true, refusal, ..Default::default() };
            self.call_notify_changes(corpus, request).await.map(drop)
        })
    }

    /// Returns the corpora of all tenants that accept webhook events and have been listed.
    pub fn listed_webhook_corpora(&self) -> BoxFuture<'_, Result<Vec<v1::Key>>> {
        Box::pin(async move {
            let request = v1::ListCorporaRequest::default();
            let response = self.call("list corpora", self.request_timeout(), request).await?;
            let is_wanted = |corpus: &v1::Corpus| {
                let source = corpus.features.as_ref().and_then(|features| features.events.as_ref());
                source.is_some_and(|source| source.kind() == v1::EventSourceKind::Webhook)
                    && (corpus.last_listed_at_ms.is_some() || corpus.listing_now)
            };
            Ok(response.corpora.into_iter().filter(is_wanted).filter_map(|corpus| corpus.key).collect())
        })
    }

    async fn call_notify_changes(
        &self,
        corpus: v1::Key,
        request: v1::NotifyChangesRequest,
    ) -> Result<v1::NotifyChangesResponse> {
        let operation = format!("report changes to corpus {}", corpus.name);
        self.call(&operation, TIMEOUT, v1::NotifyChangesRequest { corpus: Some(corpus), ..request }).await
    }
}

/// Splits `changes` into parts that each fit in one call. Always returns at least one part.
fn split(v1::Changes { keys, objects, relist }: v1::Changes) -> Vec<v1::Changes> {
    let mut parts = Batcher { full: Vec::new(), last: v1::Changes { relist, ..v1::Changes::default() }, bytes: 0 };
    // The cluster ignores an overlong key, so there is no need to send all of it.
    for mut key in keys {
        key.truncate(MAX_KEY_BYTES + 1);
        parts.with_room_for(key.len()).keys.push(key);
    }
    for object in objects {
        let bytes = object.bucket.len() + object.name.len();
        let object = if bytes > 2 * MAX_KEY_BYTES { v1::ChangedObject::default() } else { object };
        parts.with_room_for(object.bucket.len() + object.name.len()).objects.push(object);
    }
    parts.full.push(parts.last);
    parts.full
}

struct Batcher {
    full: Vec<v1::Changes>,
    last: v1::Changes,
    /// Encoded size of `last`.
    bytes: usize,
}

impl Batcher {
    fn with_room_for(&mut self, bytes: usize) -> &mut v1::Changes {
        if self.last.count() == MAX_CHANGES || self.bytes + bytes > MAX_CALL_BYTES {
            self.full.push(std::mem::take(&mut self.last));
            self.bytes = 0;
        }
        self.bytes += bytes + FRAMING_BYTES;
        &mut self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_split_by_count_and_by_size() {
        let parts = |keys: usize, bytes: usize| {
            let changes = v1::Changes { keys: vec![vec![b'a'; bytes]; keys], objects: Vec::new(), relist: true };
            split(changes).iter().map(|part| (part.count(), part.relist)).collect::<Vec<_>>()
        };
        assert_eq!(parts(0, 0), [(0, true)]);
        assert_eq!(parts(10_001, 1), [(10_000, true), (1, false)]);
        assert_eq!(parts(200, 4_096), [(191, true), (9, false)]);
        assert_eq!(parts(2, 1 << 20), [(2, true)]);
    }
}
