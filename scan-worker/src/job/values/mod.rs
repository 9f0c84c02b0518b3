//! Keeps a result's findings consistent with the corpus's datasets.
//!
//! Each result has a record of the dataset values that its rules saw. After a dataset has changed, a check compares
//! the record with the current values, and scans the files that differ with all rules. Any other scan only updates the
//! record.
//!
//! ```text
//!  stored hashes ──► lookups ──► check: files that differ ──► scan ──► record: new digests, and the report
//! ```

mod check;
mod digests;
mod record;

pub(super) use digests::FileValues;
pub(super) use record::ValuesUpdate;

use std::collections::BTreeSet;

use corpus::{DatasetValues, ValueDigests};
use protocol::{ConvertError, v1};
use rules::DatasetVariable;
use store::{Store, keys};
use tracing::warn;
use types::{Digest, FileOrdinal, LeaseId, RulesetArtifact, RulesetSource, RulesetVersion, UnitSource};

use super::{InputError, Runner, ScanJob, Target, verdict::input_failure};
use crate::pool::AnalyzedRules;

/// The leader's request to maintain the record of a result's values.
#[derive(Clone, Copy, Debug)]
pub struct ValuesRequest {
    pub prior: PriorValues,
    /// Whether the job compares the record with the current values.
    pub is_check: bool,
}

/// The leader's knowledge of the values that the earlier result saw.
#[derive(Clone, Copy, Debug)]
pub enum PriorValues {
    /// They are in the object with this version and lease in its key. Without one, all are defaults.
    Recorded(Option<(RulesetVersion, LeaseId)>),
    /// They count as equal to the current ones.
    Assumed,
    /// They count as different from the current ones.
    Unknown,
}

impl ValuesRequest {
    pub(super) fn from_wire(request: &v1::ValuesRequest) -> Result<Self, ConvertError> {
        let prior = match (request.prior(), &request.object) {
            (v1::PriorValues::Recorded, None) => PriorValues::Recorded(None),
            (v1::PriorValues::Recorded, Some(object)) => {
                let lease = object.lease.ok_or_else(ConvertError::missing("values.object.lease"))?;
                PriorValues::Recorded(Some((RulesetVersion(object.version), lease.into())))
            }
            (v1::PriorValues::Assumed, _) => PriorValues::Assumed,
            (v1::PriorValues::Unknown | v1::PriorValues::Unspecified, _) => PriorValues::Unknown,
        };
        Ok(Self { prior, is_check: request.is_check })
    }

    /// Returns the report for a segment whose files are all gone, so that no values matter.
    pub(super) fn report_all_gone(self, job: &ScanJob) -> v1::ValuesResult {
        let object = v1::ValuesObject::None.into();
        v1::ValuesResult { object, revision: job.datasets_revision, is_checked: self.is_check, ..Default::default() }
    }
}

/// The record of the earlier result.
#[derive(Debug)]
pub(super) enum PriorRecord {
    Found(DatasetValues),
    Assumed,
    /// It never existed, or is lost.
    Unknown,
}

impl PriorRecord {
    /// Reads the record. Returns `None` unless the target has a [`ValuesRequest`].
    pub(super) async fn load(store: &Store, job: &ScanJob, target: &Target) -> Result<Option<Self>, InputError> {
        let Some(request) = target.values else { return Ok(None) };
        let (version, lease) = match request.prior {
            PriorValues::Recorded(Some(object)) => object,
            PriorValues::Recorded(None) => return Ok(Some(Self::Found(DatasetValues::default()))),
            PriorValues::Assumed => return Ok(Some(Self::Assumed)),
            PriorValues::Unknown => return Ok(Some(Self::Unknown)),
        };
        let key = keys::dataset_values(&target.key, version, &job.corpus.key, job.ordinal, lease);
        match objects::dataset_values(key).read(store).await? {
            Ok(record) => Ok(Some(Self::Found(record))),
            Err(loss) => {
                warn!(%loss, "recorded dataset values are lost; every file counts as changed");
                Ok(Some(Self::Unknown))
            }
        }
    }

    fn get(&self, file: FileOrdinal) -> ValueDigests {
        match self {
            Self::Found(record) => record.get(file),
            Self::Assumed | Self::Unknown => ValueDigests::UNKNOWN,
        }
    }
}

/// The state of one ruleset's values during a job.
#[derive(Debug)]
pub(super) struct TrackedValues {
    prior: PriorRecord,
    is_check: bool,
    /// The variables of the rules whose results are reused. Empty if the job need not know them.
    reused_variables: BTreeSet<DatasetVariable>,
    /// The files that the check scans again.
    changed: BTreeSet<FileOrdinal>,
    /// The files whose new results the check ignores, because their lookups failed during the scan.
    withdrawn: BTreeSet<FileOrdinal>,
    /// Whether the check has left out files, because their current values are unknown.
    is_incomplete: bool,
}

impl TrackedValues {
    /// Returns whether the job compares the values of all files with the record.
    pub(super) fn compares(&self) -> bool {
        self.is_check && !self.reused_variables.is_empty()
    }

    pub(super) fn is_withdrawn(&self, file: FileOrdinal) -> bool {
        self.withdrawn.contains(&file)
    }
}

impl Target {
    pub(super) fn is_check(&self) -> bool {
        self.values.is_some_and(|request| request.is_check)
    }
}

impl Runner {
    /// Starts to track the values of a ruleset whose new rules are `delta`.
    pub(super) async fn track_values(
        &self,
        job: &ScanJob,
        target: &Target,
        delta: &AnalyzedRules,
        prior: PriorRecord,
    ) -> Result<TrackedValues, v1::ruleset_result::Verdict> {
        let is_check = target.is_check();
        let mut reused_variables = BTreeSet::new();
        if target.from.is_some() && (is_check || delta.uses_enrichment()) {
            let found = self.reused_variables(target, delta).await;
            reused_variables = found.map_err(|error| input_failure(job, "failed to load the ruleset", &error))?;
        }
        Ok(TrackedValues {
            prior,
            is_check,
            reused_variables,
            changed: BTreeSet::new(),
            withdrawn: BTreeSet::new(),
            is_incomplete: false,
        })
    }

    /// Returns the variables of the rules that `delta` reuses. This is much faster than an analysis of those rules.
    async fn reused_variables(
        &self,
        target: &Target,
        delta: &AnalyzedRules,
    ) -> Result<BTreeSet<DatasetVariable>, InputError> {
        if let Some(variables) = delta.reused_variables.get() {
            return Ok(variables.clone());
        }
        let artifact = self.inputs.artifact(target, target.to.digest).await?;
        let units = delta.reused_units.clone();
        let variables = tokio::task::spawn_blocking(move || variables_of(&artifact, &units)).await?;
        Ok(delta.reused_variables.get_or_init(|| variables).clone())
    }
}

/// Returns the dataset variables that the sorted `units` use.
fn variables_of(artifact: &RulesetArtifact, units: &[Digest]) -> BTreeSet<DatasetVariable> {
    let uses_any = |source| !rules::dataset_variables(std::slice::from_ref(source)).is_empty();
    let is_candidate: Vec<_> = artifact.sources.iter().map(uses_any).collect();
    let mut variables = BTreeSet::new();
    for UnitSource { digest, source, ranges, .. } in &artifact.units {
        if !is_candidate[*source as usize] || units.binary_search(digest).is_err() {
            continue;
        }
        let RulesetSource { namespace, text } = &artifact.sources[*source as usize];
        let parts: Vec<_> = ranges.iter().filter_map(|(start, end)| text.get(*start as usize..*end as usize)).collect();
        let text = if parts.is_empty() { text.clone() } else { parts.join("\n") };
        variables.extend(rules::dataset_variables(&[RulesetSource { namespace: namespace.clone(), text }]));
    }
    variables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_given_units_and_their_dependencies_count() {
        let text =
            "private rule a { condition: known_good } rule b { condition: a } rule c { condition: prevalence > 1 }";
        let artifact = rules::split(vec![RulesetSource { namespace: "n".to_owned(), text: text.to_owned() }]);
        let of_rule = |name: &str| {
            let unit = artifact.units.iter().find(|unit| unit.rules == [name]).unwrap();
            variables_of(&artifact, &[unit.digest])
        };
        assert_eq!(of_rule("b"), [DatasetVariable::KnownGood].into());
        assert_eq!(of_rule("c"), [DatasetVariable::Prevalence].into());
    }
}
