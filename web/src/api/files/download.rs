//! Downloads a stored file as a password-protected ZIP archive.

use std::{
    fs::File,
    io::{self, Seek as _, Write as _},
};

use ::types::Digest;
use axum::{
    body::Body,
    http::header,
    response::{IntoResponse as _, Response},
};
use client::{files::Download, samples::ProtectedZip};
use futures::StreamExt as _;
use tokio::task::spawn_blocking;

use super::{
    locate::Content,
    spool::{disk_error, file_body},
    types::{FileContent, FilePath, LocationQuery},
};
use crate::{ApiError, Path, Query, Scope};

/// Download a file
///
/// Returns a ZIP archive with the password `infected`. The archive's only entry is named after the file's SHA-256.
/// Requires the role curator or admin. The audit log records every download.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/files/{sha256}/download",
    operation_id = "download_file",
    tag = "files",
    params(FilePath, LocationQuery),
    responses(
        (status = 200, description = "The archive", body = FileContent, content_type = "application/zip"),
        (status = 404, description = "The content is no longer stored, or exists only inside an archive"),
        (status = 409, description = "The corpus is suspended, or no connected worker can read files"),
    )
)]
pub(super) async fn download_file(
    scope: Scope,
    Path(path): Path<FilePath>,
    Query(query): Query<LocationQuery>,
) -> Result<Response, ApiError> {
    // The role is not checked here, so that the cluster records a denial.
    let sha256 = path.digest()?;
    let content = Content::new(&scope, sha256, query)?.without_members();
    let (file, permit) = scope.state().features.files.spool.create(&scope).await?;
    let (_, download) = Box::pin(content.read(|file| scope.cluster().download_file(file))).await?;
    // The response starts only after the worker has confirmed the hash of everything that it sent.
    let (archive, length) = write_archive(download, sha256, file).await?;
    let headers = [
        (header::CONTENT_TYPE, "application/zip".to_owned()),
        (header::CONTENT_LENGTH, length.to_string()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{sha256}.zip\"")),
    ];
    let chunks = file_body(archive, permit).take_until(scope.ended());
    Ok((headers, Body::from_stream(chunks)).into_response())
}

/// Writes the archive to `file`, and returns the rewound file and its length.
async fn write_archive(mut download: Download, sha256: Digest, mut file: File) -> Result<(File, u64), ApiError> {
    let mut zip = ProtectedZip::default();
    let header = zip.start_entry(&sha256.to_string()).map_err(disk_error)?;
    file = on_disk(move || file.write_all(&header).map(|()| file)).await?;
    while let Some(chunk) = download.next_chunk().await? {
        (file, zip) = on_disk(move || file.write_all(&zip.write(&chunk)?).map(|()| (file, zip))).await?;
    }
    on_disk(move || {
        file.write_all(&zip.finish()?)?;
        file.rewind()?;
        let length = file.metadata()?.len();
        Ok((file, length))
    })
    .await
}

async fn on_disk<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T, ApiError> {
    spawn_blocking(work).await?.map_err(disk_error)
}
