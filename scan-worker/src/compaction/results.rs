//! Rewrites one ruleset's findings and rule failures for the merged segment.
//!
//! Only the files' positions change. Finding IDs do not depend on positions, so triage decisions and alerts stay valid.

use std::collections::{BTreeMap, BTreeSet};

use findings::{Finding, RuleFailureRecord};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use protocol::{ConvertError, v1};
use store::{Store, keys};
use tokio::task::spawn_blocking;
use types::{CorpusKey, LeaseId, RuleFailures, RulesetKey, RulesetVersion, SegmentOrdinal};

use super::{
    CONCURRENT_READS, Error,
    layout::{Layout, Source},
    put_if_some,
    values::MergedValues,
};

/// Access to the stored findings and rule failures of one ruleset on one corpus.
struct Objects<'a> {
    store: &'a Store,
    ruleset: RulesetKey,
    corpus: &'a CorpusKey,
}

/// One ruleset's scan result for one source segment.
struct Input<'a> {
    source: &'a Source,
    version: RulesetVersion,
    lease: LeaseId,
    findings: u32,
    has_rule_failures: bool,
    /// The files that have an exception, ascending.
    excepted: Vec<u32>,
}

/// Writes the merged findings, rule failures and dataset values, and returns their summary. Also returns the keys of
/// the objects that they replace, each with its segment.
pub(super) async fn merge(
    store: &Store,
    corpus: &CorpusKey,
    lease: LeaseId,
    layout: &Layout,
    target: &v1::CompactTarget,
) -> Result<(v1::CompactedResult, Vec<(SegmentOrdinal, String)>), Error> {
    let ruleset = target.ruleset.clone().ok_or_else(ConvertError::missing("ruleset"))?.try_into()?;
    let version = RulesetVersion(target.version.as_ref().ok_or_else(ConvertError::missing("version"))?.number);
    let objects = Objects { store, ruleset, corpus };
    let inputs = objects.locate(layout, version, &target.inputs).await?;
    let values = MergedValues::read(store, &objects.ruleset, corpus, layout, &target.values);
    let ((mut rows, failures), values) = tokio::try_join!(objects.read_all(&inputs), values)?;
    for row in &mut rows {
        (row.version, row.segment) = (version.0, layout.ordinal.0);
    }
    let mut replaced = values.replaced.clone();
    for &Input { source: &Source { ordinal, .. }, version, lease, findings, has_rule_failures, .. } in &inputs {
        if findings > 0 {
            replaced.push((ordinal, keys::findings(&objects.ruleset, version, corpus, ordinal, lease)));
        }
        if has_rule_failures {
            replaced.push((ordinal, keys::rule_failures(&objects.ruleset, version, corpus, ordinal, lease)));
        }
    }
    let mut result = summarize(target.ruleset_id, &rows, &excepted(&inputs), &counted(&failures, &inputs));
    let failures = (!failures.is_empty()).then(|| RuleFailureRecord::encode(&failures).into());
    let encode = move || (!rows.is_empty()).then(|| findings::encode(&rows)).transpose();
    let rows = spawn_blocking(encode).await?.map_err(Error::Encode)?;
    let values_key = keys::dataset_values(&objects.ruleset, version, corpus, layout.ordinal, lease);
    let (values_object, (), ()) = tokio::try_join!(
        values.write(store, &values_key),
        put_if_some(store, keys::rule_failures(&objects.ruleset, version, corpus, layout.ordinal, lease), failures),
        put_if_some(store, keys::findings(&objects.ruleset, version, corpus, layout.ordinal, lease), rows),
    )?;
    result.set_values(values_object);
    Ok((result, replaced))
}

/// Returns the rule failures to count in receipts. Failures stored by release 0.1 are excluded, because that release
/// did not count them.
fn counted<'f>(failures: &'f [RuleFailureRecord], inputs: &[Input<'_>]) -> Vec<&'f RuleFailureRecord> {
    let sources = inputs.iter().filter(|input| input.has_rule_failures).map(|input| input.source);
    let files: BTreeSet<_> = sources.flat_map(Source::moves).map(|(_, new)| new.0).collect();
    failures.iter().filter(|failure| files.contains(&failure.file)).collect()
}

/// Returns the new ordinals of the files that have an exception. They do not count as matched.
fn excepted(inputs: &[Input<'_>]) -> BTreeSet<u32> {
    let moves = inputs
        .iter()
        .flat_map(|input| input.source.moves().filter(|(old, _)| input.excepted.binary_search(&old.0).is_ok()));
    moves.map(|(_, new)| new.0).collect()
}

fn summarize(
    ruleset_id: u32,
    rows: &[Finding],
    excepted: &BTreeSet<u32>,
    failures: &[&RuleFailureRecord],
) -> v1::CompactedResult {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let matched: BTreeSet<_> = rows.iter().map(|row| row.file).filter(|file| !excepted.contains(file)).collect();
    let failed: BTreeSet<_> = failures.iter().map(|failure| failure.file).collect();
    let mut summary = RuleFailures { files: failed.len() as u64, ..RuleFailures::default() };
    summary.add_rules(failures.iter().map(|failure| (failure.rule.as_str(), failure.reason.as_str())));
    let gaps = (!summary.is_empty()).then(|| summary.into());
    v1::CompactedResult { ruleset_id, matched: count(matched.len()), findings: count(rows.len()), gaps, values: 0 }
}

impl Objects<'_> {
    /// Finds the ruleset version and lease ID under which each source segment's result is stored.
    ///
    /// The leader records the lease only for results with findings. For the others, the latest scan attempt in storage
    /// is used, as it is for receipts.
    async fn locate<'l>(
        &self,
        layout: &'l Layout,
        done: RulesetVersion,
        inputs: &[v1::CompactInput],
    ) -> Result<Vec<Input<'l>>, Error> {
        let named = |input: &v1::CompactInput| {
            let object = input.object.as_ref()?;
            Some((RulesetVersion(object.version), LeaseId::from(object.lease?)))
        };
        let prefix = keys::attempts(&self.ruleset, done, self.corpus);
        let is_all_named = inputs.iter().all(|input| named(input).is_some());
        let latest = if is_all_named { BTreeMap::new() } else { self.latest_rule_failures(&prefix).await? };
        let locate = |input: &v1::CompactInput| {
            let segment = SegmentOrdinal(input.segment);
            let name = named(input).or_else(|| Some((done, *latest.get(&segment)?)));
            let (version, lease) =
                name.ok_or_else(|| Error::RuleFailuresMissing { prefix: prefix.clone(), segment })?;
            let source = layout.source(segment)?;
            let (findings, excepted) = (input.findings, input.excepted.clone());
            Ok(Input { source, version, lease, findings, has_rule_failures: input.has_gaps, excepted })
        };
        inputs.iter().map(locate).collect()
    }

    async fn latest_rule_failures(&self, prefix: &str) -> Result<BTreeMap<SegmentOrdinal, LeaseId>, Error> {
        let mut latest = BTreeMap::new();
        let objects = self.store.list(prefix).await?;
        let attempts = objects.iter().filter_map(|object| keys::Attempt::parse(&object.key));
        for attempt in attempts.filter(|attempt| attempt.output == keys::AttemptOutput::RuleFailures) {
            let lease = latest.entry(attempt.segment).or_insert(attempt.lease);
            *lease = attempt.lease.max(*lease);
        }
        Ok(latest)
    }

    /// Reads the findings and rule failures of all inputs. Their file ordinals are renumbered for the merged segment.
    async fn read_all(&self, inputs: &[Input<'_>]) -> Result<(Vec<Finding>, Vec<RuleFailureRecord>), Error> {
        let reads: Vec<_> = inputs.iter().map(|input| self.read(input)).collect();
        let mut reads = stream::iter(reads).buffered(CONCURRENT_READS);
        let (mut rows, mut failures) = (Vec::new(), Vec::new());
        while let Some((more_rows, more_failures)) = reads.try_next().await? {
            rows.extend(more_rows);
            failures.extend(more_failures);
        }
        Ok((rows, failures))
    }

    async fn read(&self, input: &Input<'_>) -> Result<(Vec<Finding>, Vec<RuleFailureRecord>), Error> {
        let (rows, failures) = tokio::join!(self.read_findings(input), self.read_rule_failures(input));
        Ok((rows?, failures?))
    }

    async fn read_findings(&self, input: &Input<'_>) -> Result<Vec<Finding>, Error> {
        let &Input { source, version, lease, .. } = input;
        if input.findings == 0 {
            return Ok(Vec::new());
        }
        let key = keys::findings(&self.ruleset, version, self.corpus, source.ordinal, lease);
        let mut rows = objects::findings(key.clone()).read(self.store).await??;
        rows.retain(|row| (row.version, row.segment) == (version.0, source.ordinal.0));
        if rows.len() != input.findings as usize {
            return Err(Error::damaged(&key, &"it has the wrong number of findings"));
        }
        renumber(&mut rows, |row| &mut row.file, source, &key)?;
        Ok(rows)
    }

    async fn read_rule_failures(&self, input: &Input<'_>) -> Result<Vec<RuleFailureRecord>, Error> {
        let &Input { source, version, lease, .. } = input;
        let key = keys::rule_failures(&self.ruleset, version, self.corpus, source.ordinal, lease);
        let stored = if input.has_rule_failures {
            Some(self.store.get(&key).await?)
        } else {
            self.store.get_optional(&key).await?
        };
        let Some(bytes) = stored else { return Ok(Vec::new()) };
        let mut failures = RuleFailureRecord::decode(&bytes).map_err(|error| Error::damaged(&key, &error))?;
        renumber(&mut failures, |failure| &mut failure.file, source, &key)?;
        Ok(failures)
    }
}

/// Renumbers the file ordinals in `records` for the merged segment. Removes the records of files that the merge omits.
fn renumber<T>(records: &mut Vec<T>, file: fn(&mut T) -> &mut u32, source: &Source, key: &str) -> Result<(), Error> {
    if records.iter_mut().any(|record| *file(record) as usize >= source.positions.len()) {
        return Err(Error::damaged(key, &"it refers to a file that the segment does not have"));
    }
    records.retain_mut(|record| {
        let file = file(record);
        source.positions[*file as usize].inspect(|new| *file = new.0).is_some()
    });
    Ok(())
}
