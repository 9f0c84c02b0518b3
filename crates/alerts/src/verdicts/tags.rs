//! Writes verdicts as tags on the scanned versions of objects.

use formats::VerdictChange;
use futures::future::join_all;
use scheduling::VerdictCause;
use types::FileVerdict;

use super::{
    Batch, Bucket, Item, Outcome, VerdictSender,
    s3::{Error, Tag},
};
use crate::{endpoint::Endpoint, response::Attempt};

/// Number of objects in a full batch. All are tagged concurrently.
pub(super) const BATCH_FILES: usize = 128;
const TAG_KEY: &str = "dragnet-verdict";
/// S3's limit on the tags of an object.
const MAX_TAGS: usize = 10;
/// Allowance for the storage's clock when an object's time is compared with the destination's.
const CLOCK_SKEW_MS: u64 = 60_000;

impl VerdictSender<'_> {
    /// Tags the objects of the items that have no outcome.
    pub(super) async fn write_tags(
        &self,
        endpoint: &Endpoint,
        batch: &Batch,
        items: &mut [Item],
    ) -> Result<(), Attempt> {
        let bucket = Bucket::new(endpoint, &batch.corpus.spec.url).map_err(Attempt::unavailable)?;
        for item in items.iter_mut().filter(|item| item.outcome.is_none()) {
            item.outcome = skip(item, batch);
        }
        let due = items.iter_mut().filter(|item| item.outcome.is_none());
        let due: Vec<_> = due.filter_map(|item| Some((item.change()?.clone(), item))).collect();
        self.confirm(batch).await?;
        let reads: Vec<_> = due.iter().map(|(change, _)| new_tags(&bucket, change)).collect();
        let planned = join_all(reads).await;
        // S3 has no conditional write of tags. A deposed leader must not overwrite its successor's verdict.
        self.confirm(batch).await?;
        let writes: Vec<_> = due.iter().zip(planned).map(|((change, _), tags)| write(&bucket, change, tags)).collect();
        let (results, mut outage) = (join_all(writes).await, None);
        for ((change, item), result) in due.into_iter().zip(results) {
            item.outcome = Some(match result {
                Ok(()) if change.sha256.is_none() => Outcome::HeldBack,
                Ok(()) => Outcome::Delivered,
                Err(Error::NotFound | Error::Refused(_)) if batch.corpus.is_gone(item.segment, item.ordinal) => {
                    Outcome::HeldBack
                }
                Err(Error::Unavailable(attempt)) => {
                    outage = Some(attempt);
                    continue;
                }
                Err(error) => Outcome::Rejected(error.to_string()),
            });
        }
        outage.map_or(Ok(()), Err)
    }
}

/// Returns the outcome of an item whose object keeps its tags.
fn skip(item: &Item, batch: &Batch) -> Option<Outcome> {
    let change = item.change()?;
    let is_older = item.modified_at.is_some_and(|at| at.plus_ms(CLOCK_SKEW_MS) < batch.destination.created_at);
    // Tags cost money, so the bucket's existing objects wait for a replay. An older tag must still be withdrawn.
    let is_existing = is_older && item.cause == VerdictCause::First && change.verdict == FileVerdict::Clean;
    // The same version may have been stored again, and have a newer verdict.
    let is_outdated = (change.verdict == FileVerdict::Clean || change.sha256.is_none())
        && batch.corpus.is_gone(item.segment, item.ordinal);
    if is_existing || is_outdated || (change.sha256.is_none() && change.version_id.is_none()) {
        return Some(Outcome::HeldBack);
    }
    let reason = "the object has no version ID; turn versioning on, and copy the object onto itself";
    change.version_id.is_none().then_some(Outcome::Failed(reason))
}

/// Returns the object's tags with the new verdict, or `None` if they stay as they are. A version that was not read
/// loses any verdict that an uploader or an earlier scan gave it.
async fn new_tags(bucket: &Bucket<'_>, change: &VerdictChange) -> Result<Option<Vec<Tag>>, Error> {
    let mut tags = bucket.tags(&change.key, change.version_id.as_deref().ok_or(Error::NotFound)?).await?;
    if change.sha256.is_none() {
        let removed = tags.extract_if(.., |tag| tag.key == TAG_KEY).count();
        return Ok((removed > 0).then_some(tags));
    }
    let own = Tag { key: TAG_KEY.to_owned(), value: change.verdict.to_string() };
    if tags.contains(&own) {
        return Ok(None);
    }
    tags.retain(|tag| tag.key != TAG_KEY);
    if tags.len() >= MAX_TAGS {
        return Err(Error::Refused(format!("the object already has {MAX_TAGS} tags; remove one")));
    }
    tags.push(own);
    Ok(Some(tags))
}

async fn write(
    bucket: &Bucket<'_>,
    change: &VerdictChange,
    tags: Result<Option<Vec<Tag>>, Error>,
) -> Result<(), Error> {
    let Some((tags, version)) = tags?.zip(change.version_id.as_deref()) else { return Ok(()) };
    bucket.put_tags(&change.key, version, &tags).await
}
