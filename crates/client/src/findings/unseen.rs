//! Reads the findings that have not been printed yet, according to a cursor.

use findings::{Finding, Presence};
use futures::future::BoxFuture;
use types::Digest;

use super::{Cursor, Filter, ObjectId, ObjectReader, Pass, ReadSummary, read::sort};
use crate::Result;

/// One pass over the leader's list of findings objects, which yields the findings that have not been printed yet.
pub struct UnseenReader<'a> {
    pass: Pass<'a>,
    /// A description of the filters that select which findings to print.
    selection: String,
}

/// Findings of one findings object that have not been printed yet.
pub struct UnseenBatch {
    /// The object, if it has no further findings to print.
    pub object: Option<ObjectId>,
    /// Sorted by file and member.
    pub findings: Vec<Finding>,
    pub presence: Presence,
}

impl<'a> UnseenReader<'a> {
    /// Starts a pass over the findings objects.
    ///
    /// If the caller filters the findings further, it must describe that filter in `extra_filter`. Changing the text
    /// causes all objects to be read again, since a new filter may select other findings.
    pub fn start<'b>(
        reader: &'b ObjectReader<'_>,
        filter: &'a Filter,
        extra_filter: &'b str,
    ) -> BoxFuture<'b, Result<Self>>
    where
        'a: 'b,
    {
        Box::pin(async move {
            let severity = filter.min_severity.map(|min| format!(" {min}")).unwrap_or_default();
            let policy = filter.describe_policy();
            let selection = format!("{:?} {} {extra_filter}{severity}{policy}", filter.rule, filter.gone);
            Ok(Self { pass: Pass::start(reader.cluster(), filter).await?, selection })
        })
    }

    /// Reads the next findings object and returns its unprinted findings. Skips objects that are fully printed
    /// according to `cursor`.
    ///
    /// A missing or corrupt object is counted in the summary, and is retried on the next pass.
    pub fn next<'b>(
        &'b mut self,
        reader: &'b mut ObjectReader<'_>,
        cursor: &'b Cursor,
    ) -> BoxFuture<'b, Result<Option<UnseenBatch>>> {
        Box::pin(async move {
            let is_printed = |key: &str| cursor.has_object(&object_id(key, &self.selection));
            let Some(mut batch) = self.pass.next_with(reader, &mut None, is_printed).await? else { return Ok(None) };
            batch.findings.retain(|finding| !cursor.has_finding(&finding.id()));
            sort(&mut batch.findings);
            let object = batch.is_last.then(|| object_id(&batch.key, &self.selection));
            Ok(Some(UnseenBatch { object, findings: batch.findings, presence: batch.presence }))
        })
    }

    /// Ends the pass after [`Self::next`] has returned `None`, and removes from `cursor` the findings objects that the
    /// cluster no longer lists.
    pub fn finish(self, cursor: &mut Cursor) -> ReadSummary {
        cursor.retain_objects(&self.pass.keys().map(|key| object_id(key, &self.selection)).collect());
        self.pass.finish(false)
    }

    /// Ends the pass early, before all findings objects have been read.
    pub fn stop(self) -> ReadSummary {
        self.pass.finish(true)
    }
}

fn object_id(key: &str, selection: &str) -> ObjectId {
    ObjectId::new(Digest::of_parts([key.as_bytes(), selection.as_bytes()]))
}
