//! Reads the findings that have not been printed yet, according to a cursor.

use std::collections::HashSet;

use findings::Finding;
use protocol::v1;
use tonic::Streaming;
use types::Digest;

use super::{
    Cursor, Filter, ObjectId, ObjectReader, ReadSummary,
    download::object_key,
    read::{list, read_object, sort},
};
use crate::{Error, Result};

/// One pass over the leader's list of findings objects, which yields the findings that have not been printed yet.
pub struct UnseenReader<'a> {
    filter: &'a Filter,
    /// A description of the filters that select which findings to print.
    selection: String,
    objects: Streaming<v1::FindingsObject>,
    listed: HashSet<ObjectId>,
    summary: ReadSummary,
}

/// The findings in one findings object that have not been printed yet.
pub struct UnseenBatch {
    pub object: ObjectId,
    /// Sorted by file and member. Each ID appears once.
    pub findings: Vec<Finding>,
}

impl<'a> UnseenReader<'a> {
    /// Starts a pass over the findings objects.
    ///
    /// If the caller filters the findings further, it must describe that filter in `extra_filter`. Changing the text
    /// causes all objects to be read again, since a new filter may select other findings.
    pub async fn start(reader: &ObjectReader<'_>, filter: &'a Filter, extra_filter: &str) -> Result<Self> {
        let selection = format!("{:?} {} {extra_filter}", filter.rule, filter.gone);
        let objects = list(reader.cluster(), filter).await?;
        Ok(Self { filter, selection, objects, listed: HashSet::new(), summary: ReadSummary::default() })
    }

    /// Reads the next findings object and returns its unprinted findings. Skips objects that are fully printed
    /// according to `cursor`.
    ///
    /// A missing or corrupt object is counted in the summary, and is retried on the next pass.
    pub async fn next(&mut self, reader: &mut ObjectReader<'_>, cursor: &Cursor) -> Result<Option<UnseenBatch>> {
        while let Some(listed) = self.objects.message().await.map_err(Error::interrupted)? {
            let (key, ..) = object_key(&listed)?;
            let object = ObjectId::new(Digest::of_parts([key.as_bytes(), self.selection.as_bytes()]));
            self.listed.insert(object);
            if cursor.has_object(&object) {
                continue;
            }
            let skipped = self.summary.skipped;
            let mut findings = read_object(&listed, reader, self.filter, &mut None, &mut self.summary).await?;
            if self.summary.skipped != skipped {
                continue;
            }
            sort(&mut findings);
            let mut ids = HashSet::new();
            findings.retain(|finding| {
                let id = finding.id();
                !cursor.has_finding(&id) && ids.insert(id)
            });
            return Ok(Some(UnseenBatch { object, findings }));
        }
        Ok(None)
    }

    /// Ends the pass after [`Self::next`] has returned `None`, and removes from `cursor` the findings objects that the
    /// cluster no longer lists.
    pub fn finish(self, cursor: &mut Cursor) -> ReadSummary {
        cursor.retain_objects(&self.listed);
        self.summary
    }

    /// Ends the pass early, before all findings objects have been read.
    pub fn stop(self) -> ReadSummary {
        ReadSummary { stopped_early: true, ..self.summary }
    }
}
