//! Reads stored files through the cluster's workers.

use std::time::Duration;

use futures::future::BoxFuture;
use protocol::{
    ConvertError,
    v1::{self, files_client::FilesClient},
};
use tonic::Streaming;
use types::{Digest, FileStrings};

use crate::{Cluster, Error, ErrorKind, Result, call::new_rpc_error, locate::member_sha256, next_message};

/// Timeout for the first response. The leader's own timeouts add up to 110 s.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

impl Cluster {
    /// Returns the requested hashes, archive members and byte ranges of a stored file.
    pub fn inspect_file(
        &self,
        file: v1::StoredFile,
        inspection: v1::Inspection,
    ) -> BoxFuture<'_, Result<v1::InspectFileResponse>> {
        Box::pin(async move {
            let tenant = self.tenant().to_string();
            let request = v1::InspectFileRequest { tenant, file: Some(file), inspection: Some(inspection) };
            self.call("read the file", READ_TIMEOUT, request).await
        })
    }

    /// Returns the size of the content with the hash `sha256`, and up to `length` of its bytes from `offset`. The
    /// content is `file` or one of its members. `length` is at most [`protocol::files::MAX_READ_BYTES`].
    pub fn read_bytes(
        &self,
        file: v1::StoredFile,
        sha256: Digest,
        offset: u64,
        length: u32,
    ) -> BoxFuture<'_, Result<(u64, Vec<u8>)>> {
        Box::pin(async move {
            let range =
                v1::ContentRange { member_sha256: member_sha256(&file, sha256), offset, length, strings: false };
            let response = self.read_content(file, range).await?;
            Ok((response.size, response.windows.concat()))
        })
    }

    /// Returns the page of strings that starts at `offset`. The content is selected as in [`Cluster::read_bytes`].
    pub fn read_strings(
        &self,
        file: v1::StoredFile,
        sha256: Digest,
        offset: u64,
    ) -> BoxFuture<'_, Result<FileStrings>> {
        Box::pin(async move {
            let range =
                v1::ContentRange { member_sha256: member_sha256(&file, sha256), offset, length: 0, strings: true };
            let response = self.read_content(file, range).await?;
            Ok(response.strings.ok_or_else(ConvertError::missing("strings"))?.into())
        })
    }

    async fn read_content(&self, file: v1::StoredFile, range: v1::ContentRange) -> Result<v1::InspectFileResponse> {
        let tenant = self.tenant().to_string();
        let request = v1::ReadContentRequest { tenant, file: Some(file), range: Some(range) };
        self.call("read the file", READ_TIMEOUT, request).await
    }

    /// Starts to download a stored file. A worker is reserved until the download ends or is dropped.
    pub fn download_file(&self, file: v1::StoredFile) -> BoxFuture<'_, Result<Download>> {
        self.download(Some(file), None)
    }

    /// Fails if the caller may not download files. The cluster records the denial.
    pub(crate) async fn require_download(&self) -> Result<()> {
        // The leader authorizes a request before it rejects it for naming no file.
        match self.download(None, None).await {
            Err(error) if error.kind() != ErrorKind::InvalidInput => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Starts to download a stored file or its `member`. A leader of release 0.6 sends the file in either case.
    pub(crate) fn download(
        &self,
        file: Option<v1::StoredFile>,
        member: Option<v1::WantedMember>,
    ) -> BoxFuture<'_, Result<Download>> {
        Box::pin(async move {
            let request = v1::DownloadFileRequest { tenant: self.tenant().to_string(), file, member };
            let response = self.call_with(READ_TIMEOUT, |channel| {
                let request = request.clone();
                async move { FilesClient::new(channel).download(request).await }
            });
            let mut chunks = response.await.map_err(new_rpc_error("download the file"))?.into_inner();
            let v1::FileChunk { size, data } =
                next_message(&mut chunks).await?.ok_or(Error::Interrupted { source: None })?;
            Ok(Download { size, received: data.len() as u64, first: Some(data), chunks })
        })
    }
}

/// A download in progress.
#[derive(Debug)]
pub struct Download {
    size: u64,
    received: u64,
    first: Option<Vec<u8>>,
    chunks: Streaming<v1::FileChunk>,
}

impl Download {
    /// Returns the size of the whole content in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// Returns the next bytes, or `None` once the file is complete. After an error, discard all earlier bytes.
    pub async fn next_chunk(&mut self) -> Result<Option<Vec<u8>>> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        let Some(v1::FileChunk { data, .. }) = next_message(&mut self.chunks).await? else {
            let truncated = Error::Truncated { received: self.received, expected: self.size };
            return if self.received == self.size { Ok(None) } else { Err(truncated) };
        };
        self.received += data.len() as u64;
        Ok(Some(data))
    }
}
