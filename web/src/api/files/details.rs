//! Asks a worker for the hashes and archive members of a file.

use ::types::{ArchiveReport, Member};
use protocol::v1;

use super::{
    escape, locate,
    types::{FileArchive, FileDetails, FilePath, LocationQuery},
};
use crate::{ApiError, Json, Path, Query, Scope};

const HEAD_BYTES: u32 = 256;

/// Get a file's hashes and archive members
///
/// A worker reads the file, and the read is recorded in the audit log.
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
    Query(query): Query<LocationQuery>,
) -> Result<Json<FileDetails>, ApiError> {
    let sha256 = path.digest()?;
    let inspect = |file, is_member| {
        let inspection = v1::Inspection {
            member_sha256: if is_member { sha256.as_bytes().to_vec() } else { Vec::new() },
            details: true,
            windows: vec![v1::ByteRange { offset: 0, length: HEAD_BYTES }],
        };
        scope.cluster().inspect_file(file, inspection)
    };
    let candidates = locate::candidates(&scope, sha256, query).await?;
    let (location, response) = locate::read_first(&scope, candidates, inspect).await?;
    let v1::InspectFileResponse { size, md5, sha1, windows, archive, members } = response;
    Ok(Json(FileDetails {
        location,
        size,
        md5: hex::encode(md5),
        sha1: hex::encode(sha1),
        sha256: sha256.to_string(),
        head_hex: hex::encode(windows.concat()),
        archive: archive.map(|report| describe_archive(&report.into(), members)).transpose()?,
    }))
}

fn describe_archive(report: &ArchiveReport, members: Vec<v1::ArchiveMember>) -> client::Result<FileArchive> {
    let members = members.into_iter().map(|member| Member::try_from(member).map(Into::into));
    Ok(FileArchive {
        members: members.collect::<Result<_, _>>()?,
        total_members: report.members,
        problems: report.problems.iter().map(|unopened| escape(&unopened.to_string())).collect(),
    })
}
