//! Builds and writes a result's new record of values, and the report about it.

use std::collections::{BTreeSet, HashSet};

use corpus::{DatasetValues, ValueDigests};
use findings::{Finding, FindingId};
use protocol::v1::{self, ruleset_result::Verdict};
use rules::DatasetVariable;
use store::{Store, keys};
use types::FileOrdinal;

use super::{
    PriorRecord, TrackedValues,
    digests::{column, select},
};
use crate::{
    job::{ScanJob, Target, prepare::PreparedTarget, scan::ScannedSegment, verdict::transient_failure},
    pool::FileOutcome,
};

/// The record and the report of one ruleset's result.
pub(in crate::job) struct ValuesUpdate {
    /// The record to write, if any.
    record: Option<DatasetValues>,
    report: v1::ValuesResult,
    /// The files that a check scanned again.
    changed: BTreeSet<FileOrdinal>,
    /// The earlier findings in those files.
    earlier_findings: HashSet<(u32, FindingId)>,
}

impl ValuesUpdate {
    /// Finishes the checks among `prepared`, and returns the update for each ruleset whose values are tracked.
    pub(in crate::job) fn for_all(
        job: &ScanJob,
        prepared: &mut [PreparedTarget],
        scanned: &ScannedSegment,
    ) -> Vec<Option<Self>> {
        let has_checks = prepared.iter().any(|prepared| prepared.target.is_check());
        let reports = if has_checks { scanned.archive_reports() } else { Default::default() };
        let update = |prepared: &mut PreparedTarget| {
            prepared.finish_check(scanned, &reports);
            Some(Self::new(job, prepared, prepared.values.as_ref()?, scanned))
        };
        prepared.iter_mut().map(update).collect()
    }

    fn new(job: &ScanJob, prepared: &PreparedTarget, values: &TrackedValues, scanned: &ScannedSegment) -> Self {
        let results = scanned.result.results.iter();
        let read = results.filter(|result| matches!(result.outcome, FileOutcome::Scanned { .. }));
        let read = read.map(|result| result.file).collect();
        let mut builder = Builder { prepared, values, scanned, read, is_current: !values.is_incomplete };
        let record: DatasetValues = scanned.files.ordinals().map(|file| (file, builder.digests(file))).collect();

        let covers_all_files = prepared.target.from.is_none() || (values.is_check && !values.is_incomplete);
        let object = match &values.prior {
            PriorRecord::Assumed if !covers_all_files => v1::ValuesObject::Unspecified,
            _ if record.is_empty() => v1::ValuesObject::None,
            PriorRecord::Found(prior) if *prior == record => v1::ValuesObject::Kept,
            PriorRecord::Found(_) | PriorRecord::Assumed | PriorRecord::Unknown => v1::ValuesObject::Written,
        };
        let is_current = builder.is_current && (covers_all_files || matches!(values.prior, PriorRecord::Found(_)));
        // The loss of its earlier findings turns a check into a full scan.
        let is_full_check = values.is_check && prepared.target.from.is_none();
        let changed = if is_full_check { builder.read } else { values.changed.clone() };
        let report = v1::ValuesResult {
            object: object.into(),
            revision: if is_current { job.datasets_revision } else { None },
            is_checked: values.is_check && is_current,
            changed_files: count(changed.len()),
            started_findings: 0,
            ended_findings: 0,
        };
        let earlier_findings = findings_in(&changed, &prepared.prior.rows);
        Self { record: (object == v1::ValuesObject::Written).then_some(record), report, changed, earlier_findings }
    }

    /// Returns the report for a result with these `rows`.
    pub(in crate::job) fn report(&self, rows: &[Finding]) -> v1::ValuesResult {
        let findings = findings_in(&self.changed, rows);
        v1::ValuesResult {
            started_findings: count(findings.difference(&self.earlier_findings).count()),
            ended_findings: count(self.earlier_findings.difference(&findings).count()),
            ..self.report
        }
    }

    /// Writes the record, unless it is empty or unchanged.
    pub(in crate::job) async fn write(&self, store: &Store, job: &ScanJob, target: &Target) -> Result<(), Verdict> {
        let Some(record) = &self.record else { return Ok(()) };
        let key = keys::dataset_values(&target.key, target.to.number, &job.corpus.key, job.ordinal, job.lease);
        let put = store.put(&key, record.encode()).await;
        put.map_err(|error| transient_failure(job, "failed to write the dataset values", &error))
    }
}

/// Computes the rows of one ruleset's new record.
struct Builder<'a> {
    prepared: &'a PreparedTarget,
    values: &'a TrackedValues,
    scanned: &'a ScannedSegment,
    /// The files that rules of the job have run on.
    read: BTreeSet<FileOrdinal>,
    /// Whether the rows so far hold the answers of the recorded versions, wherever the job has replaced them.
    is_current: bool,
}

impl Builder<'_> {
    fn digests(&mut self, file: FileOrdinal) -> ValueDigests {
        let PreparedTarget { target, parts, .. } = self.prepared;
        let TrackedValues { prior, reused_variables, .. } = self.values;
        if !self.scanned.files.is_opened(file) {
            return ValueDigests::DEFAULT;
        }
        let gets_all_rules = target.from.is_none() || target.excepted.contains(&file);
        if let Some(full) = &parts.full
            && gets_all_rules
        {
            let seen = self.seen(file, &full.dataset_variables);
            return select(seen.unwrap_or(ValueDigests::DEFAULT), &full.dataset_variables);
        }
        let mut digests = prior.get(file);
        if self.values.is_check {
            if let (PriorRecord::Assumed, Some(current)) = (prior, self.scanned.lookups.values(file)) {
                digests = current.digests;
            }
            return select(digests, reused_variables);
        }
        let Some(seen) = self.seen(file, &parts.delta.dataset_variables) else { return digests };
        for variable in &parts.delta.dataset_variables {
            let column = column(*variable);
            if reused_variables.contains(variable) && digests.0[column] != seen.0[column] {
                // The new rules saw other values than the reused ones, so some findings are wrong under any version.
                digests.0[column] = ValueDigests::UNKNOWN_DIGEST;
                self.is_current = false;
            } else {
                digests.0[column] = seen.0[column];
            }
        }
        digests
    }

    /// Returns the values that rules with these `variables` saw in a file, or would have seen if it had been read.
    /// Returns `None` if the file's result depends on no value.
    fn seen(&mut self, file: FileOrdinal, variables: &BTreeSet<DatasetVariable>) -> Option<ValueDigests> {
        if variables.is_empty() {
            return None;
        }
        let ScannedSegment { lookups, hashes, superseded, .. } = self.scanned;
        let values = lookups.values(file);
        self.is_current &= values.is_none_or(|values| values.flaws.is_current());
        let values = values.filter(|values| values.has_members && !values.flaws.is_unavailable);
        if !self.read.contains(&file) || superseded.contains(&file) {
            return values.map(|values| values.digests);
        }
        // The file may have changed since it was hashed for the lookup.
        let is_same_content = hashes.get(file).is_none_or(|sha256| !lookups.is_of_other_content(file, sha256));
        if let Some(values) = values
            && is_same_content
        {
            return Some(values.digests);
        }
        self.is_current = false;
        Some(ValueDigests::UNKNOWN)
    }
}

fn findings_in(files: &BTreeSet<FileOrdinal>, rows: &[Finding]) -> HashSet<(u32, FindingId)> {
    rows.iter().filter(|row| files.contains(&FileOrdinal(row.file))).map(|row| (row.file, row.id())).collect()
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
