//! Asks a worker for the details, members, strings or bytes of a file.
//!
//! Roles are not checked here, so that the cluster records a denial.

use authoring::file::{FileBytes, FileDetails, FileMemberPage, FileStrings};
use protocol::{files::MAX_READ_BYTES, v1};

use super::{
    locate::{Content, location_in},
    types::{BytesQuery, FilePath, LocationQuery, StringsQuery},
};
use crate::{
    ApiError, Json, Path, Query, Scope,
    api::{
        common::{invalid_cursor, page_size},
        page::PageQuery,
    },
};

const DEFAULT_READ_BYTES: u32 = 4 << 10;

/// Get a file's details
///
/// Returns the file's hashes, type, executable headers, archive members and first page of strings. A worker reads the
/// file, and the read is recorded in the audit log.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/files/{sha256}/details",
    operation_id = "get_file_details",
    tag = "files",
    params(FilePath, LocationQuery),
    responses(
        (status = 200, description = "The file's details", body = FileDetails),
        (status = 404, description = "No stored file has this content any more"),
        (status = 409, description = "The corpus is suspended, or no connected worker can read files"),
    )
)]
pub(super) async fn get_file_details(
    scope: Scope,
    Path(path): Path<FilePath>,
    Query(location): Query<LocationQuery>,
) -> Result<Json<FileDetails>, ApiError> {
    let (sha256, cluster) = (path.digest()?, scope.cluster());
    let read = |file: v1::StoredFile| FileDetails::read(cluster, sha256, vec![(location_in(&file, sha256), file)]);
    let (location, details) = Box::pin(Content::new(&scope, sha256, location)?.read(read)).await?;
    Ok(Json(FileDetails { location, ..details }))
}

/// List an archive's members
///
/// Includes the members of nested archives. A worker reads the file, and the read is recorded in the audit log.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/files/{sha256}/members",
    operation_id = "list_file_members",
    tag = "files",
    params(FilePath, LocationQuery, PageQuery),
    responses(
        (status = 200, description = "One page of members", body = FileMemberPage),
        (status = 404, description = "No stored file has this content any more"),
        (status = 409, description = "The corpus is suspended, or no connected worker can list members"),
    )
)]
pub(super) async fn list_file_members(
    scope: Scope,
    Path(path): Path<FilePath>,
    Query(location): Query<LocationQuery>,
    Query(page): Query<PageQuery>,
) -> Result<Json<FileMemberPage>, ApiError> {
    let (sha256, cluster, limit) = (path.digest()?, scope.cluster(), page_size(page.limit)?);
    let skipped = page.cursor.map_or(Ok(0), |cursor| cursor.parse()).map_err(|_| invalid_cursor())?;
    let read = |file: v1::StoredFile| FileMemberPage::read(cluster, file, sha256, skipped, limit);
    let (_, members) = Box::pin(Content::new(&scope, sha256, location)?.read(read)).await?;
    Ok(Json(members))
}

/// List a file's strings
///
/// Returns up to 1,000 runs of printable characters, in ASCII or UTF-16LE. Requires the role curator or admin. A worker
/// reads the file, and the read is recorded in the audit log.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/files/{sha256}/strings",
    operation_id = "get_file_strings",
    tag = "files",
    params(FilePath, LocationQuery, StringsQuery),
    responses(
        (status = 200, description = "One page of strings", body = FileStrings),
        (status = 404, description = "No stored file has this content any more"),
        (status = 409, description = "The corpus is suspended, or no connected worker can read files"),
    )
)]
pub(super) async fn get_file_strings(
    scope: Scope,
    Path(path): Path<FilePath>,
    Query(location): Query<LocationQuery>,
    Query(page): Query<StringsQuery>,
) -> Result<Json<FileStrings>, ApiError> {
    let (sha256, cluster, offset) = (path.digest()?, scope.cluster(), page.offset.unwrap_or(0));
    let read = |file: v1::StoredFile| cluster.read_strings(file, sha256, offset);
    let (_, strings) = Box::pin(Content::new(&scope, sha256, location)?.read(read)).await?;
    Ok(Json(strings.into()))
}

/// Get a range of a file's bytes
///
/// Requires the role curator or admin. A worker reads the file, and the read is recorded in the audit log.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/files/{sha256}/bytes",
    operation_id = "get_file_bytes",
    tag = "files",
    params(FilePath, LocationQuery, BytesQuery),
    responses(
        (status = 200, description = "The bytes, up to the end of the file", body = FileBytes),
        (status = 404, description = "No stored file has this content any more"),
        (status = 409, description = "The corpus is suspended, or no connected worker can read files"),
    )
)]
pub(super) async fn get_file_bytes(
    scope: Scope,
    Path(path): Path<FilePath>,
    Query(location): Query<LocationQuery>,
    Query(range): Query<BytesQuery>,
) -> Result<Json<FileBytes>, ApiError> {
    let (sha256, cluster) = (path.digest()?, scope.cluster());
    let (offset, length) = (range.offset.unwrap_or(0), range.length.unwrap_or(DEFAULT_READ_BYTES));
    if !(1..=MAX_READ_BYTES).contains(&length) {
        return Err(ApiError::invalid(format!("length must be a number from 1 to {MAX_READ_BYTES}")));
    }
    let read = |file: v1::StoredFile| cluster.read_bytes(file, sha256, offset, length);
    let (_, (size, data)) = Box::pin(Content::new(&scope, sha256, location)?.read(read)).await?;
    Ok(Json(FileBytes::new(offset, size, &data)))
}
