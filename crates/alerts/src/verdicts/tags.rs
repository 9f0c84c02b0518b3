//! Writes a batch of verdicts as tags on the scanned versions of objects.

use futures::future::join_all;
use scheduling::VerdictCause;
use tokio::sync::OnceCell;
use types::FileVerdict;

use super::{Access, Batch, Bucket, Item, Outcome, VerdictSender, object::Object, s3::Error};
use crate::{endpoint::Endpoint, response::Attempt};

/// Number of objects in a full batch. All are tagged concurrently.
pub(super) const BATCH_FILES: usize = 128;
/// Allowance for the storage's clock when an object's time is compared with the destination's.
const CLOCK_SKEW_MS: u64 = 60_000;
const UNKNOWN_VERSION: &str = "the scan recorded no version ID; if the object still exists, copy it onto itself";

impl VerdictSender<'_> {
    /// Tags the objects of the items that have no outcome.
    pub(super) async fn write_tags(
        &self,
        endpoint: &Endpoint,
        batch: &Batch,
        items: &mut [Item],
    ) -> Result<(), Attempt> {
        self.confirm(batch).await?;
        let bucket = Bucket::open(endpoint, &batch.corpus.spec.url).await.map_err(Attempt::unavailable)?;
        let (mut due, versioning) = (Vec::new(), OnceCell::new());
        for item in items.iter_mut().filter(|item| item.outcome.is_none()) {
            match Object::new(&bucket, batch, item).filter(|object| !keeps_tags(object, item, batch)) {
                Some(object) => due.push((object, item)),
                None => item.outcome = Some(Outcome::HeldBack),
            }
        }
        let reads: Vec<_> = due.iter().map(|(object, _)| object.plan(&versioning)).collect();
        let plans = join_all(reads).await;
        // S3 has no conditional write of tags. A deposed leader must not overwrite its successor's verdict.
        self.confirm(batch).await?;
        let writes: Vec<_> = due.iter().zip(plans).map(|((object, _), plan)| object.write(plan)).collect();
        let (results, mut outage) = (join_all(writes).await, None);
        for ((object, item), result) in due.into_iter().zip(results) {
            match result.or_else(|error| outcome_of(error, &object)) {
                Ok((outcome, access)) => (item.outcome, item.access) = (Some(outcome), access),
                Err(attempt) => outage = Some(attempt),
            }
        }
        outage.map_or(Ok(()), Err)
    }
}

/// Returns whether an object is left alone, without any request.
fn keeps_tags(object: &Object<'_>, item: &Item, batch: &Batch) -> bool {
    let (is_clean, is_unread) = (object.change.verdict == FileVerdict::Clean, object.change.sha256.is_none());
    let is_older =
        item.modified_at.map_or(batch.is_repair, |at| at.plus_ms(CLOCK_SKEW_MS) < batch.destination.created_at);
    // Tags cost money, so the bucket's existing objects wait for a replay. An older tag must still be withdrawn.
    let is_existing = is_older && item.cause == VerdictCause::First && is_clean;
    // The same version may have been stored again, and have a newer verdict.
    let is_outdated = (is_clean || is_unread) && object.is_gone;
    is_existing || is_outdated
}

/// Returns the outcome of an object that could not be tagged, unless the error is an outage.
fn outcome_of(error: Error, object: &Object<'_>) -> Result<(Outcome, Access), Attempt> {
    Ok(match error {
        Error::Unavailable(attempt) => return Err(attempt),
        _ if object.is_gone => (Outcome::HeldBack, Access::Unknown),
        // The next listing reports the deletion.
        Error::NotFound if object.is_repair => (Outcome::HeldBack, Access::Unknown),
        // An unread object gets no tag in any case.
        Error::NotFound if object.is_null() && object.change.sha256.is_none() => (Outcome::HeldBack, Access::Unknown),
        Error::NotFound if object.is_null() => (Outcome::Failed(UNKNOWN_VERSION), Access::Unknown),
        Error::NotFound | Error::Denied(_) => (Outcome::Rejected(error.to_string()), Access::Denied),
        Error::Refused(reason) => (Outcome::Rejected(reason), Access::Unknown),
    })
}
