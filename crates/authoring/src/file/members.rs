//! Lists the members of an archive, a page at a time.

use client::{Cluster, locate::member_sha256};
use protocol::v1;
use serde::Serialize;
use types::{ArchiveProblem, ArchiveReport, Digest};
use utoipa::ToSchema;

use super::{FileArchive, FileMember, describe_archive};

/// One page of the members of an archive, including those of nested archives.
#[derive(Debug, Serialize, ToSchema)]
pub struct FileMemberPage {
    /// In archive order. Empty if the content is not an archive, or if its corpus does not open archives.
    pub items: Vec<FileMember>,
    /// The `cursor` parameter that requests the next page, or null on the last page.
    #[schema(required)]
    pub next_cursor: Option<String>,
    /// The reasons why parts could not be unpacked.
    pub problems: Vec<String>,
}

impl FileMemberPage {
    /// Has a worker list up to `limit` members of the content `sha256` in `file`, after the first `skipped` ones.
    ///
    /// Content never changes, so the cursor is the next value of `skipped`.
    pub async fn read(
        cluster: &Cluster,
        file: v1::StoredFile,
        sha256: Digest,
        skipped: u64,
        limit: usize,
    ) -> client::Result<Self> {
        let inspection = v1::Inspection {
            member_sha256: member_sha256(&file, sha256),
            details: true,
            skipped_members: skipped,
            ..Default::default()
        };
        let response = cluster.inspect_file(file, inspection).await?;
        let Some(has_more) = response.has_more_members else {
            let message =
                "the worker or the leader runs an older release that lists only the first members; upgrade it";
            return Err(client::Error::Conflict(message.to_owned()));
        };
        let mut report: ArchiveReport = response.archive.map(Into::into).unwrap_or_default();
        if has_more {
            // A large container is unpacked only as far as this page. The last page reports a real limit.
            report.problems.retain(|unopened| unopened.problem != ArchiveProblem::MemberLimit);
        }
        let FileArchive { members: mut items, problems, .. } = describe_archive(&report, response.members)?;
        let has_more = has_more || items.len() > limit;
        items.truncate(limit);
        let next_cursor = has_more.then(|| (skipped + items.len() as u64).to_string());
        Ok(Self { items, next_cursor, problems })
    }
}
