//! Decides and writes the tag of one version of an object.
//!
//! An upload replaces the version `null` unless versioning is enabled. That version is therefore compared with the
//! scanned one before and after it is tagged as clean. Other verdicts do not depend on those checks, so that a tag can
//! always be withdrawn.

use formats::VerdictChange;
use tokio::sync::OnceCell;
use types::{FileVerdict, Timestamp};

use super::{
    Access, Batch, Bucket, Item, Outcome,
    s3::{Error, NULL_VERSION, Tag},
};

const TAG_KEY: &str = "dragnet-verdict";
/// S3's limit on the tags of an object.
const MAX_TAGS: usize = 10;

/// The scanned version of an object, and its verdict.
pub(super) struct Object<'a> {
    bucket: &'a Bucket<'a>,
    pub(super) change: VerdictChange,
    modified_at: Option<Timestamp>,
    pub(super) is_gone: bool,
    pub(super) is_repair: bool,
}

/// The change to an object's tags. The lists hold its other tags.
pub(super) enum Plan {
    Keep(Outcome),
    Set(Vec<Tag>),
    Remove(Vec<Tag>),
}

impl<'a> Object<'a> {
    pub(super) fn new(bucket: &'a Bucket<'a>, batch: &Batch, item: &Item) -> Option<Self> {
        let (change, is_gone) = (item.change()?.clone(), batch.corpus.is_gone(item.segment, item.ordinal));
        Some(Self { bucket, change, modified_at: item.modified_at, is_gone, is_repair: batch.is_repair })
    }

    pub(super) fn is_null(&self) -> bool {
        self.change.version_id.is_none()
    }

    /// Reads the object's tags, and decides how they change. `versioning` holds the batch's check of the bucket.
    pub(super) async fn plan(&self, versioning: &OnceCell<Result<(), String>>) -> Result<Plan, Error> {
        let mut tags = self.bucket.tags(&self.change.key, self.version()).await?;
        let current = tags.iter().position(|tag| tag.key == TAG_KEY).map(|index| tags.remove(index).value);
        let (current, verdict) = (current.as_deref(), self.change.verdict);
        if self.is_repair && !needs_repair(current, verdict)? {
            return Ok(Plan::Keep(Outcome::HeldBack));
        }
        // A version that was not read loses any verdict that an uploader or an earlier scan gave it.
        if self.change.sha256.is_none() {
            return Ok(if current.is_some() { Plan::Remove(tags) } else { Plan::Keep(Outcome::HeldBack) });
        }
        let is_tagged = current == Some(verdict.as_str());
        if self.is_conditional() {
            if !self.is_scanned_version(self.modified_at).await? {
                // An earlier attempt may have ended between its write and its second check.
                return Ok(if is_tagged { Plan::Remove(tags) } else { Plan::Keep(Outcome::HeldBack) });
            }
            let checked = versioning.get_or_init(|| Box::pin(self.bucket.check_versioning())).await;
            checked.clone().map_err(Error::Refused)?;
        } else if self.is_null() && self.is_gone && matches!(self.is_scanned_version(None).await, Ok(false)) {
            // The content that replaced this one has its own verdict.
            return Ok(Plan::Keep(Outcome::HeldBack));
        }
        if is_tagged {
            return Ok(Plan::Keep(Outcome::Delivered));
        }
        if tags.len() >= MAX_TAGS {
            return Err(Error::Refused(format!("the object already has {MAX_TAGS} tags; remove one")));
        }
        Ok(Plan::Set(tags))
    }

    /// Carries out the result of [`Self::plan`].
    pub(super) async fn write(&self, plan: Result<Plan, Error>) -> Result<(Outcome, Access), Error> {
        let outcome = match plan? {
            Plan::Keep(outcome) => return Ok((outcome, Access::Unknown)),
            Plan::Set(others) => self.set(others).await?,
            Plan::Remove(others) => self.put(&others).await.map(|()| Outcome::HeldBack)?,
        };
        Ok((outcome, Access::Granted))
    }

    async fn set(&self, mut tags: Vec<Tag>) -> Result<Outcome, Error> {
        tags.push(Tag { key: TAG_KEY.to_owned(), value: self.change.verdict.to_string() });
        self.put(&tags).await?;
        let is_unchanged =
            if self.is_conditional() { self.is_scanned_version(self.modified_at).await } else { Ok(true) };
        if matches!(is_unchanged, Ok(true)) {
            return Ok(Outcome::Delivered);
        }
        tags.pop();
        self.put(&tags).await?;
        is_unchanged.map(|_| Outcome::HeldBack)
    }

    async fn put(&self, tags: &[Tag]) -> Result<(), Error> {
        self.bucket.put_tags(&self.change.key, self.version(), tags).await
    }

    fn version(&self) -> &str {
        self.change.version_id.as_deref().unwrap_or(NULL_VERSION)
    }

    /// Returns whether the tag must not stay unless the content is unchanged.
    fn is_conditional(&self) -> bool {
        self.is_null() && self.change.verdict == FileVerdict::Clean
    }

    /// Returns whether the version `null` has the scanned ETag and size, and the time `modified_at` if there is one.
    async fn is_scanned_version(&self, modified_at: Option<Timestamp>) -> Result<bool, Error> {
        Ok(self.bucket.head_null_version(&self.change.key).await?.is_some_and(|found| {
            found.has_etag(&self.change.etag)
                && found.bytes.is_none_or(|bytes| bytes == self.change.size)
                && modified_at.is_none_or(|at| found.modified_ms() == Some(at.0))
        }))
    }
}

/// Returns whether a repair writes `verdict` over the `current` value of the tag.
///
/// Fails instead of unblocking an object. A restored cluster may lack the rule that matched it.
fn needs_repair(current: Option<&str>, verdict: FileVerdict) -> Result<bool, Error> {
    match (current.map(|value| value == FileVerdict::Clean.as_str()), verdict == FileVerdict::Clean) {
        (None, _) | (Some(true), false) => Ok(true),
        (Some(true), true) | (Some(false), false) => Ok(false),
        (Some(false), true) => Err(Error::Refused(
            "it is clean, but its tag has another value; if no gating rule is missing, overwrite the tag with \
             `dragnet alerts replay`"
                .to_owned(),
        )),
    }
}
