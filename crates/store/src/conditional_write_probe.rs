//! Probes whether a bucket supports conditional writes.
//!
//! Create-if-absent and compare-and-swap rely on `If-None-Match` and `If-Match`. Some S3-compatible servers accept
//! these headers but ignore them, so one of two concurrent dataset builds could silently lose its version. Each store
//! that holds Dragnet's own data is therefore probed once, before the first write.
//!
//! Other servers, such as Ceph, reject a matching ETag unless it has no quotes. The probe finds the form that works.

use bytes::Bytes;
use object_store::{ObjectStoreExt as _, PutMode, UpdateVersion, path::Path};

use crate::{Error, Store, http_client::ConditionalWrite, keys::CONDITIONAL_WRITE_PROBE};

const CONTENT: &[u8] = b"Dragnet uses this object to test whether the storage supports conditional writes.\n";
/// The content after a write with an unquoted ETag.
const UNQUOTED_CONTENT: &[u8] = b"Dragnet found that this storage needs ETags without quotes in conditional writes.\n";
/// An ETag that matches no object.
const UNMATCHED_ETAG: &str = "\"00000000000000000000000000000000\"";
/// An ETag in Azure's format that matches no object.
const UNMATCHED_AZURE_ETAG: &str = "\"0x8D0000000000000\"";
/// A Cloud Storage generation that matches no object. Real generations are timestamps.
const UNMATCHED_GENERATION: &str = "1";

/// The form in which a server expects the ETag in the `If-Match` header of a write.
#[derive(Clone, Copy, Debug)]
pub(crate) enum EtagForm {
    AsReceived,
    Unquoted,
}

impl EtagForm {
    /// Returns the precondition that the object has `version`.
    pub(crate) fn if_match(self, version: UpdateVersion) -> PutMode {
        let e_tag = match self {
            Self::AsReceived => version.e_tag,
            Self::Unquoted => version.e_tag.map(|etag| etag.trim_matches('"').to_owned()),
        };
        PutMode::Update(UpdateVersion { e_tag, version: version.version })
    }
}

impl Store {
    /// Makes the store verify support for conditional writes before its first write. Use it for Dragnet's own data.
    #[must_use]
    pub fn requiring_conditional_writes(self) -> Self {
        Self { probes_before_write: true, ..self }
    }

    /// Tests whether the server supports conditional writes, unless the test has already passed. Returns
    /// [`Error::NoConditionalWrites`] if the server ignores preconditions, and [`Error::NoCompareAndSwap`] if it rejects
    /// those that hold.
    ///
    /// After any error, the next write runs the test again.
    pub(crate) async fn ensure_conditional_writes(&self) -> Result<EtagForm, Error> {
        if self.is_local() {
            return Ok(EtagForm::AsReceived);
        }
        self.inner.probe_passed.get_or_try_init(|| Box::pin(self.probe())).await.copied()
    }

    /// Tests whether the server enforces both create-if-absent and compare-and-swap. The test object is kept, so later
    /// processes need not create it.
    async fn probe(&self) -> Result<EtagForm, Error> {
        let ignored = || Error::NoConditionalWrites { url: self.url().to_owned(), server: self.inner.server.clone() };
        // Try twice, because the first write succeeds if the probe object does not exist yet.
        if self.write_probe(CONTENT, PutMode::Create).await? && self.write_probe(CONTENT, PutMode::Create).await? {
            return Err(ignored());
        }
        // The clouds' own endpoints follow the standard, and Google limits the rate of writes to one object.
        let form = if self.inner.server.is_some() { self.find_etag_form().await? } else { EtagForm::AsReceived };
        let etag = if self.is_azure() { UNMATCHED_AZURE_ETAG } else { UNMATCHED_ETAG };
        let version = UpdateVersion { e_tag: Some(etag.to_owned()), version: Some(UNMATCHED_GENERATION.to_owned()) };
        if self.write_probe(CONTENT, form.if_match(version)).await? { Err(ignored()) } else { Ok(form) }
    }

    /// Returns the form in which the server accepts a matching ETag.
    async fn find_etag_form(&self) -> Result<EtagForm, Error> {
        let (_, version) = self.read_probe().await?;
        for (form, content) in [(EtagForm::AsReceived, CONTENT), (EtagForm::Unquoted, UNQUOTED_CONTENT)] {
            if self.write_probe(content, form.if_match(version.clone())).await? {
                return Ok(form);
            }
            // If a concurrent probe caused the rejection, its content shows which form worked.
            let (stored, current) = self.read_probe().await?;
            if current.e_tag != version.e_tag {
                return Ok(if stored == UNQUOTED_CONTENT { EtagForm::Unquoted } else { EtagForm::AsReceived });
            }
        }
        Err(Error::NoCompareAndSwap { url: self.url().to_owned(), server: self.inner.server.clone() })
    }

    /// Writes the probe object. Returns `false` if the server rejects the precondition.
    async fn write_probe(&self, content: &'static [u8], mode: PutMode) -> Result<bool, Error> {
        let path = Path::from(CONDITIONAL_WRITE_PROBE);
        let written = self.put_if(&path, Bytes::from_static(content), mode, ConditionalWrite::default()).await;
        written.map_err(|source| Error::Put { key: CONDITIONAL_WRITE_PROBE.to_owned(), source: Box::new(source) })
    }

    async fn read_probe(&self) -> Result<(Bytes, UpdateVersion), Error> {
        let to_error = |source| Error::Get { key: CONDITIONAL_WRITE_PROBE.to_owned(), source: Box::new(source) };
        let object = self.inner.objects.get(&Path::from(CONDITIONAL_WRITE_PROBE)).await.map_err(to_error)?;
        let version = UpdateVersion { e_tag: object.meta.e_tag.clone(), version: object.meta.version.clone() };
        Ok((object.bytes().await.map_err(to_error)?, version))
    }
}
