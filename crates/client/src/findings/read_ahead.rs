//! Fetches findings objects in concurrent batches, so that a pass does not pay a round trip for each.
//!
//! A batch is fetched completely before any of it is used. No request is therefore in flight while the consumer is
//! busy, and a consumer that blocks, such as a pager, cannot make one time out.

use std::collections::HashMap;

use futures::future::join_all;
use protocol::v1;

use super::{Download, ObjectReader};
use crate::Result;

/// Number of objects in the first batch. It is small, because the consumer may want only the first findings.
const FIRST_BATCH_OBJECTS: usize = 4;
const BATCH_OBJECTS: usize = 32;
/// Number of findings at which a batch ends. This bounds its bytes, which listings do not state. Decoding this many
/// takes about as long as a round trip, so larger batches would gain little.
const BATCH_FINDINGS: u64 = 10_000;

/// An object's storage key and its listing.
pub(super) type Listed = (String, v1::FindingsObject);

/// The objects of the latest batch that have not been used yet.
#[derive(Default)]
pub(super) struct ReadAhead {
    fetched: HashMap<String, Result<Download>>,
    has_fetched: bool,
}

impl ReadAhead {
    /// Returns the result of fetching an object, if it was in the latest batch.
    pub(super) fn take(&mut self, key: &str) -> Option<Result<Download>> {
        self.fetched.remove(key)
    }

    /// Returns the next batch, which is a prefix of `upcoming`.
    pub(super) fn select<'a>(&self, upcoming: impl Iterator<Item = &'a Listed>) -> Vec<Listed> {
        let (mut batch, mut findings) = (Vec::new(), 0);
        for listed in upcoming.take(if self.has_fetched { BATCH_OBJECTS } else { FIRST_BATCH_OBJECTS }) {
            batch.push(listed.clone());
            findings += u64::from(listed.1.findings);
            if findings >= BATCH_FINDINGS {
                break;
            }
        }
        batch
    }

    /// Fetches a batch, which replaces the previous one.
    pub(super) async fn fetch(&mut self, batch: Vec<Listed>, reader: &mut ObjectReader<'_>) {
        for (key, object) in &batch {
            reader.open(&object.storage_url, key).await;
        }
        let mut downloads = Vec::new();
        for (_, object) in &batch {
            downloads.push(Box::pin(Download::fetch_opened(object, reader)));
        }
        let downloads = join_all(downloads).await;
        (self.fetched, self.has_fetched) = (batch.into_iter().map(|(key, _)| key).zip(downloads).collect(), true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_ends_at_the_object_that_reaches_the_limit_of_findings() {
        let length = |counts: [u32; 3]| {
            let objects = counts.map(|findings| (String::new(), v1::FindingsObject { findings, ..Default::default() }));
            ReadAhead::default().select(objects.iter()).len()
        };
        assert_eq!([length([1, 1, 1]), length([9_999, 1, 1]), length([u32::MAX, 1, 1])], [3, 2, 1]);
    }
}
