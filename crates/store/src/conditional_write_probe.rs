//! Probes whether a bucket supports conditional writes.
//!
//! Create-if-absent and compare-and-swap rely on `If-None-Match` and `If-Match`. Some S3-compatible servers accept
//! these headers but ignore them, so one of two concurrent dataset builds could silently lose its version. Each store
//! that holds Dragnet's own data is therefore probed once, before the first write.

use bytes::Bytes;
use object_store::{ObjectStore as _, PutMode, PutPayload, UpdateVersion};

use crate::{Error, Store, keys::CONDITIONAL_WRITE_PROBE, store::parse_key};

const CONTENT: &[u8] = b"Dragnet uses this object to test whether the storage supports conditional writes.\n";
/// An ETag that matches no object.
const UNMATCHED_ETAG: &str = "\"00000000000000000000000000000000\"";
/// An ETag in Azure's format that matches no object.
const UNMATCHED_AZURE_ETAG: &str = "\"0x8D0000000000000\"";
/// A Cloud Storage generation that matches no object. Real generations are timestamps.
const UNMATCHED_GENERATION: &str = "1";

impl Store {
    /// Makes the store verify support for conditional writes before its first write. Use it for Dragnet's own data.
    #[must_use]
    pub fn requiring_conditional_writes(self) -> Self {
        Self { probes_before_write: true, ..self }
    }

    /// Tests whether the server supports conditional writes, unless the test has already passed. Returns
    /// [`Error::NoConditionalWrites`] if the server ignores preconditions.
    ///
    /// After any error, the next write runs the test again.
    pub(crate) async fn ensure_conditional_writes(&self) -> Result<(), Error> {
        if self.is_local() {
            return Ok(());
        }
        self.inner.probe_passed.get_or_try_init(|| self.probe()).await.copied()
    }

    /// Tests whether the server enforces both create-if-absent and compare-and-swap. The test object is kept, so later
    /// processes need not create it.
    async fn probe(&self) -> Result<(), Error> {
        let etag = if self.is_azure() { UNMATCHED_AZURE_ETAG } else { UNMATCHED_ETAG };
        let version = UpdateVersion { e_tag: Some(etag.to_owned()), version: Some(UNMATCHED_GENERATION.to_owned()) };
        // Try twice, because the first write succeeds if the probe object does not exist yet.
        let is_rejected = self.is_rejected(PutMode::Create).await? || self.is_rejected(PutMode::Create).await?;
        if is_rejected && self.is_rejected(PutMode::Update(version)).await? {
            return Ok(());
        }
        Err(Error::NoConditionalWrites { url: self.url().to_owned(), server: self.inner.server.clone() })
    }

    /// Returns whether the server rejects a write because its precondition fails.
    async fn is_rejected(&self, mode: PutMode) -> Result<bool, Error> {
        let to_error = |source| Error::Put { key: CONDITIONAL_WRITE_PROBE.to_owned(), source: Box::new(source) };
        let path = parse_key(CONDITIONAL_WRITE_PROBE).map_err(to_error)?;
        let payload = PutPayload::from_bytes(Bytes::from_static(CONTENT));
        use object_store::Error as Failure;
        match self.inner.objects.put_opts(&path, payload, mode.into()).await {
            Ok(_) => Ok(false),
            // Some servers report a deleted object as not found instead of as a failed precondition.
            Err(Failure::AlreadyExists { .. } | Failure::Precondition { .. } | Failure::NotFound { .. }) => Ok(true),
            Err(source) => Err(to_error(source)),
        }
    }
}
