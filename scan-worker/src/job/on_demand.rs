//! On-demand scan of a single file. It needs no lease and writes no findings to storage.

use std::sync::Arc;

use corpus::{FileEntry, Hashes, Manifest};
use findings::LookupResult;
use protocol::v1;
use telemetry::chain;
use tokio_util::sync::CancellationToken;
use types::{FileOrdinal, Name, SegmentOrdinal};

use super::{
    PreparedTarget, Runner, Target, collect_hashes, files_with_hits,
    lookups::LookupResults,
    merge::{Merged, Prior, SegmentContext},
    merge_target,
};
use crate::{
    origin::Origin,
    pool::{FindingsBudget, Meter, SegmentFiles, Task, TaskOwner, plan::passes},
};

/// A file to scan on demand, and its location.
pub struct OnDemandFile {
    pub source: Origin,
    pub entry: FileEntry,
    pub max_file_bytes: u64,
    /// Corpus name. Empty for an uploaded file.
    pub corpus: String,
    /// Datasets to look the file up in.
    pub datasets: Vec<Name>,
}

impl Runner {
    /// Scans one file with the given rulesets. An error means that the environment failed, not the file or the rules.
    pub async fn run_on_demand(
        &self,
        file: OnDemandFile,
        targets: Vec<Target>,
    ) -> Result<v1::ScanFileResponse, String> {
        let tenant = targets.first().map(|target| target.key.tenant.clone()).ok_or("the order names no ruleset")?;
        let owner = TaskOwner { tenant, meter: Meter::default(), lease: None };
        let OnDemandFile { source, entry, max_file_bytes, corpus, datasets } = file;
        let (path, bytes) = (source.path_of(&entry), entry.size);
        let manifest = Arc::new(Manifest { files: vec![entry], discriminator: 0 });
        let mut results = Vec::new();
        let mut prepared = Vec::new();
        for target in targets {
            match self.inputs.parts(&target).await {
                Ok(parts) => match parts.full.failure.get() {
                    Some(failure) => results.push(failed(&target, failure.clone())),
                    None => {
                        prepared.push(PreparedTarget { index: prepared.len(), target, parts, prior: Prior::default() })
                    }
                },
                Err(error) if error.is_transient() => {
                    return Err(format!("the ruleset {} cannot be had: {}", target.key, chain(&error)));
                }
                Err(error) => results.push(failed(&target, chain(&error))),
            }
        }
        let synced = self.sync_false_negatives(&prepared).await;
        synced.map_err(|error| format!("a wrong proof may hide findings: {}", chain(&error)))?;
        let passes = passes(1, &prepared.iter().map(PreparedTarget::work).collect::<Vec<_>>());
        let mut files = SegmentFiles::new(source, Arc::clone(&manifest), None, max_file_bytes);
        let mut lookups = LookupResults::default();
        let never_cancelled = CancellationToken::new(); // callers cancel by dropping the future
        let dropped = || "the scan was dropped".to_owned();
        let ordinal = FileOrdinal(0);
        if !datasets.is_empty() && prepared.iter().any(|prepared| prepared.parts.full.uses_enrichment) {
            files = self.hash_files(&owner, files, &[ordinal], &never_cancelled).await.ok_or_else(dropped)?;
            if let Some(hashes) = &files.hashes {
                lookups.look_up(&self.datasets, &datasets, hashes, [ordinal].into_iter()).await;
            }
            files.enrichment = lookups.variables();
        }
        let parts = prepared.iter().map(|prepared| prepared.parts.clone()).collect();
        let (task, scanned) = Task::new(owner, files, parts, passes.clone(), FindingsBudget::default());
        let mut scanned = self.run_task(Arc::clone(&task), scanned, &never_cancelled).await.ok_or_else(dropped)?;
        if let Some(reason) = scanned.transient_failure {
            return Err(reason);
        }
        self.record_metrics(&scanned);
        let mut hashes = task.files.hashes.clone().unwrap_or_else(|| Hashes::unknown(1));
        collect_hashes(&mut hashes, &scanned);
        lookups.look_up(&self.datasets, &datasets, &hashes, files_with_hits(&scanned)).await;
        let segment = SegmentContext {
            lookups: &lookups,
            now: findings::now(),
            corpus: &corpus,
            ordinal: SegmentOrdinal(0),
            manifest: &manifest,
            hashes: &hashes,
            source: &task.files.source,
        };
        let mut findings = Vec::new();
        for prepared in prepared {
            let target = prepared.target.clone();
            match merge_target(&segment, prepared, &passes, &mut scanned) {
                Ok(Merged { rows, rule_failures, done }) => {
                    findings.extend(rows.into_iter().map(finding));
                    results.push(v1::FileAnswer {
                        exception: done.excepted.first().map_or(0, |excepted| excepted.exception),
                        reason: done.reasons.first().map(|first| first.reason.clone()).unwrap_or_default(),
                        unanswered: rule_failures
                            .into_iter()
                            .map(|rule_failure| format!("{}: {}", rule_failure.rule, rule_failure.reason))
                            .collect(),
                        ..failed(&target, String::new())
                    });
                }
                Err(v1::ruleset_result::Verdict::Failed(reason) | v1::ruleset_result::Verdict::Hindered(reason)) => {
                    results.push(failed(&target, reason));
                }
                Err(v1::ruleset_result::Verdict::Done(_)) => {}
            }
        }
        let sha256 = hashes.get(ordinal).map(|sha256| sha256.as_bytes().to_vec()).unwrap_or_default();
        Ok(v1::ScanFileResponse {
            findings,
            answers: results,
            path,
            bytes,
            sha256,
            corpus,
            worker: String::new(), // filled in by the leader
            engine: engine::ENGINE_NAME.to_owned(),
            engine_version: engine::engine_version().to_owned(),
        })
    }
}

fn failed(target: &Target, failed: String) -> v1::FileAnswer {
    let version = v1::VersionRef { number: target.to.number.0, digest: target.to.digest.as_bytes().to_vec() };
    let ruleset = Some((&target.key).into());
    v1::FileAnswer { ruleset, version: Some(version), exception: 0, failed, ..v1::FileAnswer::default() }
}

fn finding(finding: findings::Finding) -> v1::FileFinding {
    let pattern = |found: findings::Match| {
        let findings::Match { pattern, offset, length, data, xor_key } = found;
        v1::PatternMatch { pattern, offset, length, data, xor_key: xor_key.map(u32::from) }
    };
    let fact = |fact: findings::Enrichment| {
        let findings::Enrichment { dataset, version, result } = fact;
        let knowledge = match result {
            LookupResult::Found(value) => Some(v1::file_fact::Knowledge::Value(value)),
            LookupResult::Missing => None,
            LookupResult::Unavailable(reason) => Some(v1::file_fact::Knowledge::Unavailable(reason)),
        };
        v1::FileFact { dataset, version, knowledge }
    };
    v1::FileFinding {
        ruleset: finding.ruleset,
        version: finding.version,
        namespace: finding.namespace,
        rule: finding.rule,
        tags: finding.tags,
        metadata: finding.metadata,
        matches: finding.matches.into_iter().map(pattern).collect(),
        matches_truncated: finding.matches_truncated,
        unit: finding.unit.as_bytes().to_vec(),
        facts: finding.enrichment.into_iter().map(fact).collect(),
    }
}
