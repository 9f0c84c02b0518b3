//! Reads the bytes around the matches of a rule test.

use client::{Cluster, Error, locate};
use protocol::v1;
use serde::Deserialize;
use types::Digest;
use utoipa::ToSchema;

use super::RuleTestMatch;

/// Identifies the matches of one rule in one file, with the values that a test returned.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TestContextRequest {
    pub corpus: String,
    pub path: String,
    /// SHA-256 of the stored file.
    #[schema(pattern = "^[0-9a-f]{64}$")]
    pub sha256: String,
    /// SHA-256 of the archive member that matched, if one did.
    #[schema(pattern = "^[0-9a-f]{64}$")]
    pub member_sha256: Option<String>,
    #[schema(max_items = 64)]
    pub matches: Vec<TestedRange>,
}

/// The bytes that a pattern matched.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TestedRange {
    pub offset: u64,
    pub length: u64,
}

/// Up to 1 KiB around one match.
#[derive(Debug)]
pub struct ContextWindow {
    /// The offset of the first byte, which is at most that of the match.
    pub offset: u64,
    pub data: Vec<u8>,
}

impl From<&RuleTestMatch> for TestContextRequest {
    fn from(found: &RuleTestMatch) -> Self {
        let ranges = found.patterns.iter().map(|found| TestedRange { offset: found.offset, length: found.length });
        Self {
            corpus: found.corpus.clone(),
            path: found.path.clone(),
            sha256: found.sha256.clone(),
            member_sha256: found.member_sha256.clone(),
            matches: ranges.collect(),
        }
    }
}

impl TestContextRequest {
    /// Has a worker read one window for each match. The read is recorded in the audit log.
    ///
    /// An analyst gets only the windows of matches that a test has reported in the last hour.
    pub async fn read(&self, cluster: &Cluster) -> client::Result<Vec<ContextWindow>> {
        let file = locate::stored_file(&self.corpus, &self.path, parse_sha256(&self.sha256)?);
        let member = self.member_sha256.as_deref().map(parse_sha256).transpose()?;
        let ranges: Vec<_> =
            self.matches.iter().map(|found| v1::ByteRange::around_match(found.offset, found.length)).collect();
        let inspection = v1::Inspection {
            member_sha256: member.map(|sha256| sha256.as_bytes().to_vec()).unwrap_or_default(),
            windows: ranges.clone(),
            ..Default::default()
        };
        let windows = cluster.inspect_file(file, inspection).await?.windows;
        Ok(ranges.into_iter().zip(windows).map(|(range, data)| ContextWindow { offset: range.offset, data }).collect())
    }
}

fn parse_sha256(text: &str) -> client::Result<Digest> {
    text.parse().map_err(|_| Error::InvalidInput("a SHA-256 must have 64 lower-case hex digits".to_owned()))
}
