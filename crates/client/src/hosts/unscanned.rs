//! Lists the unscanned files of one host, a page at a time.

use futures::future::BoxFuture;
use protocol::v1;
use serde::Serialize;
use utoipa::ToSchema;

use super::HostUnscannedFile;
use crate::{
    Cluster, Error, Result,
    coverage::{Coverage, Gap},
};

/// One page of the files of a host that some ruleset could not scan, or scanned only partly.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = HostUnscannedPage)]
pub struct UnscannedPage {
    pub items: Vec<HostUnscannedFile>,
    /// The `cursor` parameter that requests the next page, or null on the last page.
    #[schema(required)]
    pub next_cursor: Option<String>,
    /// Number of files on all pages.
    pub total: u64,
    /// The files that are not counted, and that may belong to the host.
    #[schema(value_type = Vec<Gap>)]
    pub gaps: Coverage,
}

impl Cluster {
    /// Returns 1 to 1,000 of the unscanned files of `host`, which is escaped for display. The survey is bounded.
    pub fn unscanned_files<'a>(
        &'a self,
        host: &'a str,
        cursor: Option<&'a str>,
        limit: usize,
    ) -> BoxFuture<'a, Result<UnscannedPage>> {
        Box::pin(async move {
            let page = v1::ListHostsRequest {
                // One more than the limit shows whether there is another page.
                max_unscanned: u32::try_from(limit + 1).unwrap_or(u32::MAX),
                unscanned_after: cursor.map(parse_cursor).transpose()?,
                ..Default::default()
            };
            let survey = self.survey(Some(host), true, page).await?;
            let mut files = survey.unscanned;
            if files.iter().any(|file| file.position.is_none()) {
                return Err(Error::Unsupported { operation: "list the host's unscanned files".to_owned() });
            }
            let has_more = files.len() > limit;
            files.truncate(limit);
            let next = if has_more { files.last().and_then(|last| last.position) } else { None };
            Ok(UnscannedPage {
                items: files.into_iter().map(HostUnscannedFile::from).collect(),
                next_cursor: next.map(|next| format!("{}.{}.{}", next.corpus_id, next.segment, next.file)),
                total: survey.hosts.values().map(|(files, _)| files.unscanned).sum(),
                gaps: survey.gaps.into(),
            })
        })
    }
}

fn parse_cursor(cursor: &str) -> Result<v1::HostFilePosition> {
    let numbers: Option<Vec<u32>> = cursor.split('.').map(|number| number.parse().ok()).collect();
    match numbers.as_deref() {
        Some(&[corpus_id, segment, file]) => Ok(v1::HostFilePosition { corpus_id, segment, file }),
        _ => Err(Error::InvalidInput("invalid cursor; use the next_cursor of the previous page".to_owned())),
    }
}
