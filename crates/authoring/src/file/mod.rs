//! The details of a stored file, as `dragnet file --json` and the HTTP API return them.
//!
//! Paths and member names are escaped for display, as in findings. Hashes and file contents are in hex.

mod content;
mod members;

use client::{
    Cluster,
    locate::{member_sha256, read_first},
    look_up::FilePlace,
    text::serialize_time,
};
use corpus::display_key;
use protocol::v1;
use serde::Serialize;
use types::{ArchiveReport, Digest, Member, Timestamp};
use utoipa::ToSchema;

pub use content::{FileBytes, FileFormat, FileProperty, FileString, FileStrings, FileTable};
pub use members::FileMemberPage;

/// A stored file, or an archive member inside one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct FileLocation {
    pub corpus: String,
    /// The host that the stored file's path names. Null if there is none.
    #[schema(required)]
    pub host: Option<String>,
    /// Path of the stored file.
    pub path: String,
    /// SHA-256 of the stored file.
    pub file_sha256: String,
    /// The member's name in each nested archive, outermost first. Empty for the stored file itself.
    pub member: Vec<String>,
    /// Whether the stored file has since been deleted or changed.
    pub gone: bool,
    /// The time of the scan that first hashed the stored file, if it is known.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub first_seen: Option<Timestamp>,
    /// The file's own modification time, if it is known.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub modified_at: Option<Timestamp>,
    /// The time at which the stored file was found to be deleted or changed, if it is known.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub deleted_at: Option<Timestamp>,
}

/// Properties of a file that a worker has just read.
#[derive(Debug, Serialize, ToSchema)]
pub struct FileDetails {
    /// The stored file or archive member that was read.
    pub location: FileLocation,
    /// Size in bytes.
    pub size: u64,
    pub md5: String,
    pub sha1: String,
    pub sha256: String,
    /// The first 256 bytes.
    pub head_hex: String,
    /// The archive's contents. Null if the file is not an archive, or if its corpus does not open archives.
    #[schema(required)]
    pub archive: Option<FileArchive>,
    /// Number of UPX-packed programs among the file and its members. Rules see only their packed bytes.
    pub packed_programs: u32,
    /// The modification time. Null for objects in buckets and for archive members.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub modified_at: Option<Timestamp>,
    /// Null if the worker runs an earlier release.
    #[schema(required)]
    pub format: Option<FileFormat>,
    /// The first page of strings. Null if the worker runs an earlier release.
    #[schema(required)]
    pub strings: Option<FileStrings>,
}

/// The contents of an archive, including nested archives.
#[derive(Debug, Serialize, ToSchema)]
pub struct FileArchive {
    /// The first members, in archive order. At most 1,000; `list_file_members` has all of them.
    pub members: Vec<FileMember>,
    /// Number of members, including those that are not listed.
    pub total_members: u64,
    /// The reasons why parts could not be unpacked.
    pub problems: Vec<String>,
}

/// A file inside an archive.
#[derive(Debug, Serialize, ToSchema)]
pub struct FileMember {
    /// The member's name in each nested archive, outermost first.
    pub path: Vec<String>,
    /// Unpacked size in bytes.
    pub size: u64,
    pub sha256: String,
}

impl FileDetails {
    /// Has a worker inspect the content with the hash `sha256`, in the first of the candidates that it can read.
    pub async fn read(
        cluster: &Cluster,
        sha256: Digest,
        candidates: Vec<(impl Into<FileLocation>, v1::StoredFile)>,
    ) -> client::Result<Self> {
        let inspect = |file: v1::StoredFile| {
            let inspection = v1::Inspection {
                member_sha256: member_sha256(&file, sha256),
                details: true,
                windows: vec![protocol::files::HEAD],
                format: true,
                strings: true,
                ..Default::default()
            };
            cluster.inspect_file(file, inspection)
        };
        let (location, response) = read_first(candidates, inspect).await?;
        Self::new(location.into(), sha256, response)
    }

    fn new(location: FileLocation, sha256: Digest, response: v1::InspectFileResponse) -> client::Result<Self> {
        let v1::InspectFileResponse {
            size,
            md5,
            sha1,
            windows,
            archive,
            members,
            format,
            strings,
            modified_at_ms,
            packed_programs,
            ..
        } = response;
        Ok(Self {
            location: FileLocation { gone: false, deleted_at: None, ..location },
            size,
            md5: hex::encode(md5),
            sha1: hex::encode(sha1),
            sha256: sha256.to_string(),
            head_hex: hex::encode(windows.concat()),
            archive: archive.map(|report| describe_archive(&report.into(), members)).transpose()?,
            packed_programs,
            modified_at: modified_at_ms.and_then(|ms| u64::try_from(ms).ok()).map(Timestamp),
            format: format.map(|format| types::FileFormat::from(format).into()),
            strings: strings.map(|strings| types::FileStrings::from(strings).into()),
        })
    }
}

fn describe_archive(report: &ArchiveReport, members: Vec<v1::ArchiveMember>) -> client::Result<FileArchive> {
    let members = members.into_iter().map(|member| Member::try_from(member).map(FileMember::from));
    Ok(FileArchive {
        members: members.collect::<Result<_, _>>()?,
        total_members: report.members,
        problems: report.problems.iter().map(|unopened| display_key(unopened.to_string().as_bytes())).collect(),
    })
}

impl From<Member> for FileMember {
    fn from(Member { path, size, sha256, .. }: Member) -> Self {
        Self { path: path.iter().map(|name| display_key(name.as_bytes())).collect(), size, sha256: sha256.to_string() }
    }
}

impl From<FilePlace> for FileLocation {
    fn from(place: FilePlace) -> Self {
        let FilePlace { corpus, host, path, file_sha256, member, gone, first_seen, modified_at, deleted_at, .. } =
            place;
        let file_sha256 = file_sha256.map(|sha256| sha256.to_string()).unwrap_or_default();
        Self { corpus, host, path, file_sha256, member, gone, first_seen, modified_at, deleted_at }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn details(response: v1::InspectFileResponse) -> Value {
        let location = FileLocation { gone: true, ..FileLocation::default() };
        json!(FileDetails::new(location, Digest::of(b""), response).unwrap())
    }

    #[test]
    fn fields_that_an_older_worker_omits_are_null() {
        let details = details(v1::InspectFileResponse { windows: vec![b"MZ".to_vec()], ..Default::default() });
        assert_eq!((&details["head_hex"], &details["location"]["gone"]), (&json!("4d5a"), &json!(false)));
        for field in ["archive", "modified_at", "format", "strings"] {
            assert_eq!(details.get(field), Some(&Value::Null), "{field}");
        }
    }

    #[test]
    fn text_from_the_file_is_escaped_except_for_backslashes() {
        let property = v1::FileProperty { name: "PDB path".to_owned(), value: "C:\\a\u{202e}\n".to_owned() };
        let string = v1::FileString { offset: 4, text: r"Global\Mutex".to_owned(), wide: true, truncated: false };
        let details = details(v1::InspectFileResponse {
            format: Some(v1::FileFormat { properties: vec![property], ..Default::default() }),
            strings: Some(v1::FileStrings { items: vec![string], next_offset: Some(40) }),
            modified_at_ms: Some(2_000),
            ..Default::default()
        });
        assert_eq!(details["format"]["properties"][0]["value"], r"C:\a\xe2\x80\xae\x0a");
        let item = json!({ "offset": 4, "text": r"Global\Mutex", "wide": true, "truncated": false });
        assert_eq!(details["strings"], json!({ "items": [item], "next_offset": 40 }));
        assert_eq!(details["modified_at"], "1970-01-01T00:00:02Z");
    }
}
