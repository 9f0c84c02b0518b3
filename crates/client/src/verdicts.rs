//! Gets the verdict of a file.

use std::{collections::BTreeMap, time::Duration};

use futures::future::BoxFuture;
use protocol::{
    Channel, non_empty,
    v1::{self, search_client::SearchClient},
};
use serde::Serialize;
use tokio::time::Instant;
use types::{FileVerdict, Name};
use utoipa::{
    ToSchema,
    openapi::{Object, ObjectBuilder, Type},
};

use crate::{Cluster, Result};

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
                let call = async |channel: Channel, request| SearchClient::new(channel).get_verdict(request).await;
                let answer = answer(corpus, self.call_new_service("get the verdict", request.clone(), call).await?);
                if answer.verdict != FileVerdict::Pending || started.elapsed() >= wait {
                    return Ok(answer);
                }
            }
        })
    }
}

fn answer(corpus: &Name, response: v1::GetVerdictResponse) -> VerdictAnswer {
    let v1::GetVerdictResponse { verdict, key, etag, version_id, sha256, rulesets, reasons, causes } = response;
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
    }
}
