//! Gets the verdicts of files, and manages their releases.

use std::{collections::BTreeMap, time::Duration};

use futures::future::BoxFuture;
use protocol::{non_empty, v1};
use serde::Serialize;
use tokio::time::Instant;
use types::{Digest, FileVerdict, Name};
use utoipa::{
    ToSchema,
    openapi::{Object, ObjectBuilder, Type},
};

use crate::{Cluster, Result, call::TIMEOUT};

/// Identifies one version of a file. Each value that is set must equal the scanned version's.
#[derive(Clone, Debug, Default)]
pub struct VerdictQuery {
    /// The file's path relative to the corpus's URL, or its whole path or URL.
    pub key: Vec<u8>,
    pub etag: Option<String>,
    pub version_id: Option<String>,
    pub sha256: Option<String>,
}

/// The verdict of one version of a file.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct VerdictAnswer {
    #[schema(schema_with = verdict_schema)]
    pub verdict: FileVerdict,
    /// The codes of the reasons why a match may have been missed, such as `encrypted`, `timed_out` or `no_rules`.
    pub causes: Vec<String>,
    pub corpus: String,
    /// The file's path relative to the corpus's URL.
    pub key: String,
    /// The ETag of the version that has the verdict, without quotes. Null if the version is unknown.
    #[schema(required)]
    pub etag: Option<String>,
    /// Null unless the bucket has versioning.
    #[schema(required)]
    pub version_id: Option<String>,
    /// Null if the file was not read.
    #[schema(required)]
    pub sha256: Option<String>,
    /// The version of each gating ruleset that last scanned the file. It omits those that have no result.
    pub rulesets: BTreeMap<String, u32>,
    /// Explanations for people, such as the rules that matched.
    pub reasons: Vec<String>,
    /// Whether the file is clean only because a curator released it. It was not scanned in full.
    pub released: bool,
}

/// A curator's decision to accept content that cannot be scanned in full.
#[derive(Clone, Debug, Serialize)]
pub struct FileRelease {
    pub sha256: String,
    pub user: String,
    pub at_ms: u64,
    pub reason: String,
}

fn verdict_schema() -> Object {
    let names = FileVerdict::ALL.map(FileVerdict::as_str);
    let schema = ObjectBuilder::new().schema_type(Type::String).enum_values(Some(names));
    schema.description(Some("Only `clean` allows the file's use.")).build()
}

impl Cluster {
    /// Returns a file's verdict. While that is pending, waits for up to `wait`.
    pub fn verdict<'a>(
        &'a self,
        corpus: &'a Name,
        query: VerdictQuery,
        wait: Duration,
    ) -> BoxFuture<'a, Result<VerdictAnswer>> {
        Box::pin(async move {
            let VerdictQuery { key, etag, version_id, sha256 } = query;
            let mut request =
                v1::GetVerdictRequest { corpus: Some(self.key(corpus)), key, etag, version_id, sha256, wait_ms: 0 };
            let started = Instant::now();
            loop {
                request.wait_ms = u64::try_from(wait.saturating_sub(started.elapsed()).as_millis()).unwrap_or(u64::MAX);
                let answer = answer(corpus, self.call("get the verdict", TIMEOUT, request.clone()).await?);
                if answer.verdict != FileVerdict::Pending || started.elapsed() >= wait {
                    return Ok(answer);
                }
            }
        })
    }

    /// Releases the content of the incomplete file at `key`. Returns `false` if it already has a release.
    pub fn release_file(
        &self,
        corpus: &Name,
        key: Vec<u8>,
        sha256: Digest,
        reason: String,
    ) -> BoxFuture<'_, Result<bool>> {
        let (corpus, sha256) = (Some(self.key(corpus)), sha256.to_string());
        self.change_release("release the file", v1::ReleaseFileRequest { corpus, sha256, key, reason, withdraw: false })
    }

    /// Withdraws a release. Returns `false` if there is none.
    pub fn withdraw_release(&self, corpus: &Name, sha256: Digest) -> BoxFuture<'_, Result<bool>> {
        let (corpus, sha256) = (Some(self.key(corpus)), sha256.to_string());
        let request = v1::ReleaseFileRequest { corpus, sha256, withdraw: true, ..Default::default() };
        self.change_release("withdraw the release", request)
    }

    fn change_release(&self, operation: &'static str, request: v1::ReleaseFileRequest) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let response = self.call(operation, TIMEOUT, request).await?;
            Ok(response.changed)
        })
    }

    /// Returns a corpus's releases, sorted by SHA-256.
    pub fn releases<'a>(&'a self, corpus: &'a Name) -> BoxFuture<'a, Result<Vec<FileRelease>>> {
        Box::pin(async move {
            let mut all = Vec::<FileRelease>::new();
            loop {
                let after = all.last().map(|last| last.sha256.clone()).unwrap_or_default();
                let request = v1::ListReleasesRequest { corpus: Some(self.key(corpus)), after };
                let page = self.call("list the releases", TIMEOUT, request).await?;
                if page.releases.is_empty() {
                    return Ok(all);
                }
                for v1::FileRelease { sha256, user, at_ms, reason } in page.releases {
                    all.push(FileRelease { sha256, user, at_ms, reason });
                }
            }
        })
    }
}

fn answer(corpus: &Name, response: v1::GetVerdictResponse) -> VerdictAnswer {
    let v1::GetVerdictResponse { verdict, key, etag, version_id, sha256, rulesets, reasons, causes, released } =
        response;
    VerdictAnswer {
        verdict: FileVerdict::ALL.into_iter().find(|it| it.as_str() == verdict).unwrap_or(FileVerdict::Pending),
        corpus: corpus.to_string(),
        key: String::from_utf8_lossy(&key).into_owned(),
        etag: non_empty(etag),
        version_id: non_empty(version_id),
        sha256: non_empty(sha256),
        rulesets: BTreeMap::from_iter(rulesets),
        reasons,
        causes,
        released,
    }
}
