//! Skips missing or corrupt findings objects, so that a command can print the rest and fail at the end.

use std::{fmt, time::Duration};

use anyhow::{Result, bail};
use findings::Finding;
use protocol::{
    client,
    v1::{self, storage_client::StorageClient},
};
use tonic::Code;

use super::{ObjectReader, read::fetch};
use crate::{
    commands::names::key_name,
    render::{one_line, plural},
    report::notify,
};

/// Maximum number of damaged objects to print and report to the leader. The leader finds any others itself.
const MAX_REPORTED: u64 = 10;
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The error for an object that decodes but has a different number of findings than the leader recorded.
#[derive(Debug)]
pub(super) struct CountMismatch {
    pub(super) key: String,
    pub(super) found: usize,
    pub(super) expected: u32,
}

impl fmt::Display for CountMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "object {} holds {} findings, the leader knows of {}", self.key, self.found, self.expected)
    }
}

impl std::error::Error for CountMismatch {}

/// The findings objects that could not be read.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct SkippedObjects {
    objects: u64,
    findings: u64,
}

impl SkippedObjects {
    /// Returns the rows of an object, or none if it is lost. A failure of the whole storage is an error.
    pub async fn fetch(&mut self, object: &v1::FindingsObject, objects: &mut ObjectReader<'_>) -> Result<Vec<Finding>> {
        let error = match fetch(object, objects).await {
            Err(error) if error.chain().any(is_lost_object) => error,
            other => return other,
        };
        self.objects += 1;
        self.findings += u64::from(object.findings);
        if self.objects <= MAX_REPORTED {
            let (ruleset, corpus) = (key_name(object.ruleset.as_ref()), key_name(object.corpus.as_ref()));
            let segment = object.segment.as_ref().map_or(0, |segment| segment.ordinal);
            let (count, reason) = (plural(object.findings.into(), "finding"), one_line(&format!("{error:#}")));
            notify(format!("warning: skipped {count} of {ruleset} in segment {segment} of {corpus}: {reason}"));
            let cluster = objects.cluster();
            let request = v1::VerifySegmentRequest { tenant: String::new(), corpus_id: object.corpus_id, segment };
            let verify = |channel| {
                let request = request.clone();
                async move { StorageClient::new(channel).verify_segment(request).await }
            };
            // Ignore errors: the call only speeds up the repair, and older leaders do not implement it.
            let _ = cluster.leader().call(REPORT_TIMEOUT, verify).await;
        }
        Ok(Vec::new())
    }

    pub fn is_empty(self) -> bool {
        self.objects == 0
    }

    /// Fails if anything was skipped.
    pub fn check(self) -> Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        bail!(
            "the result is incomplete: {} in {} could not be read. Active hunts scan those segments again \
             automatically, see `dragnet cluster storage`; `dragnet hunt again RULESET` rescans a whole hunt",
            plural(self.findings, "finding"),
            plural(self.objects, "object")
        )
    }
}

fn is_lost_object(error: &(dyn std::error::Error + 'static)) -> bool {
    use findings::Error::{Corrupt, Read};
    error.is::<CountMismatch>()
        || matches!(error.downcast_ref::<findings::Error>(), Some(Corrupt { .. } | Read { .. }))
        || matches!(error.downcast_ref::<store::Error>(), Some(store::Error::NotFound { .. }))
        || matches!(error.downcast_ref::<client::Error>(), Some(client::Error::Rejected(it)) if it.code() == Code::NotFound)
}
