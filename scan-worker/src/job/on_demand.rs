//! On-demand scan of a single file. It needs no lease and writes no findings to storage.

use std::sync::Arc;

use corpus::{FileEntry, Manifest};
use findings::RuleFailureRecord;
use protocol::v1::{self, ruleset_result::Verdict};
use telemetry::chain;
use tokio_util::sync::CancellationToken;
use types::{ArchiveLimits, ArchiveReport, FileOrdinal, SegmentOrdinal};

use super::{CorpusDatasets, Runner, Target, answers, merge::Merged, prepare::PreparedTarget, scan::ScanError};
use crate::{
    origin::Origin,
    pool::{Meter, SegmentFiles, TaskOwner},
};

/// A file to scan on demand, and its location.
pub struct OnDemandFile {
    pub source: Origin,
    pub entry: FileEntry,
    /// Size limit for the file and for each of its members.
    pub max_file_bytes: u64,
    /// `None` if archives are not opened.
    pub archives: Option<ArchiveLimits>,
    /// Corpus name. Empty for an uploaded file.
    pub corpus: String,
    /// Datasets to look the file up in.
    pub datasets: CorpusDatasets,
}

impl Runner {
    /// Scans one file with the given rulesets. An error means that the environment failed, not the file or the rules.
    ///
    /// `passwords` are tried before the worker's own, on this file only.
    pub async fn run_on_demand(
        &self,
        file: OnDemandFile,
        targets: Vec<Target>,
        passwords: &[v1::Secret],
    ) -> Result<v1::ScanFileResponse, String> {
        let tenant = targets.first().map(|target| target.key.tenant.clone()).ok_or("the request has no ruleset")?;
        let owner = TaskOwner { tenant, meter: Meter::default(), lease: None, job: None };
        let OnDemandFile { source, entry, max_file_bytes, archives, corpus, datasets } = file;
        let (path, bytes) = (source.path_of(&entry), entry.size);
        let manifest = Arc::new(Manifest { files: vec![entry], discriminator: 0 });
        let (prepared, mut results) = self.prepare_on_demand(targets).await?;
        let synced = self.sync_false_negatives(&prepared).await;
        synced.map_err(|error| format!("failed to synchronize prefilter false negatives: {}", chain(&error)))?;

        let mut files = SegmentFiles::new(source, manifest, None, max_file_bytes);
        self.enable_archives(&mut files, archives).await;
        let passwords_tried = add_passwords(&mut files, passwords);
        let never_cancelled = CancellationToken::new(); // callers cancel by dropping the future
        let mut scanned = match self.scan_files(owner, files, &prepared, datasets.clone(), &never_cancelled).await {
            Ok(scanned) => scanned,
            Err(ScanError::Cancelled) => return Err("the scan was cancelled".to_owned()),
            Err(ScanError::Transient(reason)) => return Err(reason),
        };
        self.record_metrics(&scanned);
        self.enrich_findings(&mut scanned).await;

        let sha256 = scanned.hashes.get(FileOrdinal(0)).map(|sha256| sha256.as_bytes().to_vec()).unwrap_or_default();
        let archive = scanned.archive_reports().into_values().next();
        // Each finding names its own engine. The response names libyara unless every ruleset uses YARA-X.
        let engine = prepared.iter().map(|target| target.parts.delta.engine).min().unwrap_or_default();
        let mut findings = Vec::new();
        let mut packed_programs = 0;
        for (target, merged) in scanned.merge(&corpus, SegmentOrdinal(0), prepared) {
            match merged {
                Ok(Merged { rows, rule_failures, done }) => {
                    findings.extend(rows.into_iter().map(finding));
                    packed_programs = done.packed.iter().map(|file| file.programs).fold(packed_programs, u32::max);
                    results.push(completed(&target, &done, &rule_failures, archive.as_ref()));
                }
                Err(Verdict::Failed(reason) | Verdict::Hindered(reason)) => results.push(failed(&target, reason)),
                Err(Verdict::Done(_)) => {}
            }
        }
        Ok(v1::ScanFileResponse {
            findings,
            answers: results,
            path,
            bytes,
            sha256,
            corpus,
            worker: String::new(), // filled in by the leader
            engine: engine.name().to_owned(),
            engine_version: engine::version_of(engine).to_owned(),
            archives_enabled: archives.is_some(),
            archive: archive.map(Into::into),
            passwords_tried,
            packed_programs,
            datasets: datasets.names.iter().map(ToString::to_string).collect(),
            // The leader sets these.
            no_rules: false,
            unset_variables: Vec::new(),
        })
    }

    /// Loads the requested rulesets. Returns the usable rulesets, and a failure result for each unusable ruleset.
    async fn prepare_on_demand(
        &self,
        targets: Vec<Target>,
    ) -> Result<(Vec<PreparedTarget>, Vec<v1::FileAnswer>), String> {
        let mut results = Vec::new();
        let mut prepared = Vec::new();
        for target in targets {
            match self.inputs.parts(&target).await {
                Ok(parts) => match parts.failure() {
                    Some(failure) => results.push(failed(&target, failure.clone())),
                    None => prepared.push(PreparedTarget::new(prepared.len(), target, parts)),
                },
                Err(error) if error.is_transient() => {
                    return Err(format!("failed to load ruleset {}: {}", target.key, chain(&error)));
                }
                Err(error) => results.push(failed(&target, chain(&error))),
            }
        }
        Ok((prepared, results))
    }
}

/// Adds a request's passwords to those for `files`. Returns false if there are none, or if archives are off.
fn add_passwords(files: &mut SegmentFiles, passwords: &[v1::Secret]) -> bool {
    let Some(unpack) = files.unpack.as_mut().filter(|_| !passwords.is_empty()) else { return false };
    let extra: Vec<_> = passwords.iter().map(|password| password.expose().as_bytes()).collect();
    unpack.passwords = Arc::new(unpack.passwords.with_extra(&extra));
    true
}

fn completed(
    target: &Target,
    done: &v1::ScanDone,
    rule_failures: &[RuleFailureRecord],
    archive: Option<&ArchiveReport>,
) -> v1::FileAnswer {
    // Repeat the archive's first problem in `reason`, because older clients show that field but ignore the archive
    // report.
    let unopened = archive.and_then(|report| report.problems.first()).filter(|_| !done.excepted.is_empty());
    let reason = done.reasons.first().map(|first| first.reason.clone());
    v1::FileAnswer {
        exception: done.excepted.first().map_or(0, |excepted| excepted.exception),
        partly_scanned: done.partly_scanned.first().map_or(0, |file| file.exception),
        reason: reason
            .or_else(|| Some(format!("archive not fully scanned: {}", unopened?.problem)))
            .unwrap_or_default(),
        unanswered: rule_failures.iter().map(|failure| format!("{}: {}", failure.rule, failure.reason)).collect(),
        ..failed(target, String::new())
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
        facts: finding.enrichment.into_iter().map(answers::to_wire).collect(),
        member: finding.member.map(Into::into),
        engine: finding.engine,
        engine_version: finding.engine_version,
        severity_override: 0, // set by the leader
    }
}
