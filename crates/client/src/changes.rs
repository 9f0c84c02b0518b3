//! Notifies the cluster of changed files in a corpus that accepts webhook events.

use protocol::{
    Channel, MAX_CHANGES, MAX_KEY_BYTES,
    v1::{self, discovery_client::DiscoveryClient},
};

use crate::{Cluster, Result};

/// Approximate maximum size of one call. The cluster rejects requests above 1 MiB.
const MAX_CALL_BYTES: usize = 768 << 10;
/// Upper bound on the protobuf overhead (field tags and length prefixes) of one changed key or object.
const FRAMING_BYTES: usize = 12;

impl Cluster {
    /// Reports that files may have changed. Waits until the cluster has looked up the files and committed the result.
    ///
    /// Splits `changes` into several calls if necessary. It is safe to repeat after a failure.
    pub async fn notify_changes(&self, corpus: v1::Key, changes: v1::Changes) -> Result<v1::NotifyChangesResponse> {
        let operation = format!("report changes to corpus {}", corpus.name);
        let mut total = v1::NotifyChangesResponse::default();
        for changes in split(changes) {
            let request = v1::NotifyChangesRequest { corpus: Some(corpus.clone()), changes: Some(changes) };
            let call = async |channel: Channel, request| DiscoveryClient::new(channel).notify_changes(request).await;
            let response = self.call_new_service(&operation, request, call).await?;
            total.accepted += response.accepted;
            total.ignored += response.ignored;
        }
        Ok(total)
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
