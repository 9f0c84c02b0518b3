//! Scans single files on demand, and converts the results.

use std::{fs::File, io, os::unix::fs::FileExt as _, sync::Arc, time::Duration};

use findings::{Finding, Match};
use futures::{Stream, future::BoxFuture, stream};
use protocol::{
    MAX_MESSAGE_BYTES,
    client::Error as CallError,
    v1::{self, on_demand_client::OnDemandClient, scan_file_request::Part},
};
use tonic::Status;
use types::{ArchiveReport, Cause, Decision, Digest, Exception, FileOrdinal, ScanFacts, Severity};

use crate::{Cluster, Result, dataset_values::to_enrichment, names::key_name};

/// The leader's size limit for uploaded files.
pub const MAX_UPLOAD_BYTES: u64 = 512 << 20;
/// Upload chunk size. The leader accepts chunks up to 4 times as large.
const CHUNK_BYTES: usize = 256 << 10;
/// Timeout per file. The first file may have to wait for thousands of rules to compile.
const SCAN_TIMEOUT: Duration = Duration::from_secs(330);

/// The file to upload and its size in bytes, or `None` for a stored file.
pub type Content = Option<(Arc<File>, u64)>;

/// The result of scanning one file, on a cluster or locally.
#[derive(Debug, Default)]
pub struct FileScan {
    pub bytes: u64,
    /// Whether every rule is disabled or private.
    pub no_rules: bool,
    pub findings: Vec<Finding>,
    pub archive: Option<ArchiveReport>,
    /// Number of UPX-packed programs among the file and its members.
    pub packed_programs: u32,
    /// The failures of the scan and of single rules, each with an unescaped explanation.
    pub failures: Vec<(Cause, String)>,
}

impl FileScan {
    pub fn failed(cause: Cause, reason: String) -> Self {
        Self { failures: vec![(cause, reason)], ..Self::default() }
    }

    pub fn from_response(response: &v1::ScanFileResponse, tenant: String) -> Result<Self> {
        let (archive, no_rules) = (response.archive.clone().map(ArchiveReport::from), response.no_rules);
        let answers = response.answers.iter().filter(|_| !no_rules);
        let mut failures: Vec<_> = answers.filter_map(|answer| failure(answer, archive.as_ref())).collect();
        failures.dedup(); // every ruleset repeats errors about the file itself
        failures
            .extend(response.answers.is_empty().then(|| (Cause::Failed, "no ruleset returned a result".to_owned())));
        Ok(Self {
            bytes: response.bytes,
            no_rules,
            findings: findings(response, tenant)?,
            archive,
            packed_programs: response.packed_programs,
            failures,
        })
    }

    pub fn decide(&self) -> Decision {
        let failures = self.failures.iter().map(|(cause, _)| *cause);
        let problems = self.archive.iter().flat_map(ArchiveReport::causes).chain(failures).collect();
        ScanFacts { has_rules: !self.no_rules, is_matched: !self.findings.is_empty(), is_pending: false, problems }
            .decide()
    }
}

/// Returns the reason why no dataset set the `unset_variables` of `response`, for
/// [`describe_unset`](crate::dataset_values::describe_unset).
pub fn unset_reason(response: &v1::ScanFileResponse) -> String {
    match &response.datasets[..] {
        [] if response.corpus.is_empty() => "the file was looked up in no dataset".to_owned(),
        [] => format!("corpus {} has no datasets", response.corpus),
        datasets => format!("no such value comes from {}", datasets.join(" or ")),
    }
}

/// Returns the reason why a ruleset's result is incomplete, unless it only repeats a problem of the `archive`.
fn failure(answer: &v1::FileAnswer, archive: Option<&ArchiveReport>) -> Option<(Cause, String)> {
    let v1::FileAnswer { ruleset, version: _, exception, partly_scanned, failed, unanswered, reason } = answer;
    let name = key_name(ruleset.as_ref());
    let excepted = v1::ExceptedFile { file: 0, exception: *exception.max(partly_scanned) };
    // A later release may send an exception that this one does not know.
    let exception = <(FileOrdinal, Exception)>::try_from(&excepted).map_or(Exception::Abandoned, |(_, it)| it);
    let is_repeated = archive.is_some_and(|report| report.causes().any(|cause| cause.exception() == exception));
    let cause = if is_repeated { Cause::Failed } else { exception.into() };
    let text = match exception {
        _ if !failed.is_empty() => format!("ruleset {name} failed: {failed}"),
        _ if !unanswered.is_empty() => format!("ruleset {name}: {}", unanswered.join("; ")),
        _ if excepted.exception == 0 || is_repeated => return None,
        Exception::TooLarge => "it exceeds its corpus's size limit".to_owned(),
        Exception::Gone => "it changed or vanished after it was listed".to_owned(),
        Exception::Unreadable if reason.is_empty() => "the file could not be read to its end".to_owned(),
        Exception::Unreadable => reason.clone(),
        Exception::TimedOut => format!("ruleset {name}: timed out"),
        Exception::Crashed => format!("ruleset {name}: the scanner crashed or reported an error"),
        Exception::Abandoned => format!("ruleset {name}: the worker returned no result"),
    };
    Some((cause, text))
}

impl Cluster {
    /// Scans one file on a worker. Fails if the file needs the given passwords and an older release has ignored them.
    pub fn scan_file(
        &self,
        parameters: v1::ScanFileWish,
        content: Content,
    ) -> BoxFuture<'_, Result<v1::ScanFileResponse, CallError>> {
        Box::pin(async move {
            let response = self.call_with(SCAN_TIMEOUT, |channel| {
                let mut client = OnDemandClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
                let request = request(parameters.clone(), content.clone());
                async move { client.scan_file(request).await }
            });
            let response = response.await?.into_inner();
            if !parameters.passwords.is_empty() && lacked_passwords(&response) {
                let status =
                    Status::unimplemented("the leader or the worker runs an older release that ignores passwords");
                return Err(CallError::Rejected(Box::new(status)));
            }
            Ok(response)
        })
    }
}

/// Returns whether part of the file stayed encrypted in a scan that used no passwords of the request.
fn lacked_passwords(response: &v1::ScanFileResponse) -> bool {
    let mut problems = response.archive.iter().flat_map(|report| &report.problems);
    !response.passwords_tried && problems.any(|part| part.problem() == v1::ArchiveProblem::Encrypted)
}

/// Returns the request stream: the scan parameters, then the content in chunks that are read on demand.
fn request(parameters: v1::ScanFileWish, content: Content) -> impl Stream<Item = v1::ScanFileRequest> + Send + 'static {
    let first = v1::ScanFileRequest { part: Some(Part::Wish(parameters)) };
    let chunks = stream::unfold((content, 0), |(content, from)| async move {
        let (file, bytes) = content.as_ref()?;
        let length = usize::try_from(bytes - from).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        // If the file has shrunk, the stream ends early and the leader reports an error.
        let chunk = read(file, from, length).ok().filter(|chunk| !chunk.is_empty())?;
        let next = from + chunk.len() as u64;
        Some((v1::ScanFileRequest { part: Some(Part::Chunk(chunk)) }, (content, next)))
    });
    futures::StreamExt::chain(stream::iter([first]), chunks)
}

fn read(file: &File, from: u64, length: usize) -> io::Result<Vec<u8>> {
    let mut chunk = vec![0; length];
    let read = file.read_at(&mut chunk, from)?;
    chunk.truncate(read);
    Ok(chunk)
}

/// Converts the matches of an on-demand scan to findings of `tenant`. These findings belong to no segment.
fn findings(response: &v1::ScanFileResponse, tenant: String) -> Result<Vec<Finding>> {
    let sha256 = Digest::try_from(response.sha256.as_slice()).unwrap_or_else(|_| Digest::of(b""));
    let pattern = |found: &v1::PatternMatch| Match {
        pattern: found.pattern.clone(),
        offset: found.offset,
        length: found.length,
        data: found.data.clone(),
        xor_key: found.xor_key.and_then(|key| key.try_into().ok()),
    };
    let finding = |found: &v1::FileFinding| {
        // Older workers name one engine for the whole response.
        let (engine, engine_version) = if found.engine.is_empty() {
            (response.engine.clone(), response.engine_version.clone())
        } else {
            (found.engine.clone(), found.engine_version.clone())
        };
        Ok(Finding {
            tenant: tenant.clone(),
            ruleset: found.ruleset.clone(),
            version: found.version,
            corpus: response.corpus.clone(),
            segment: 0,
            file: 0,
            key: response.path.clone(),
            path: response.path.clone(),
            size: response.bytes,
            sha256,
            member: found.member.clone().map(TryInto::try_into).transpose()?,
            namespace: found.namespace.clone(),
            rule: found.rule.clone(),
            tags: found.tags.clone(),
            metadata: found.metadata.clone(),
            unit: found.unit()?,
            engine,
            engine_version,
            matches: found.matches.iter().map(pattern).collect(),
            matches_truncated: found.matches_truncated,
            found_in: found.version,
            first_found: Some(findings::now()),
            id_namespace: None,
            severity_override: Severity::ALL.into_iter().find(|it| found.severity_override() == (*it).into()),
            host: None,
            lifecycle: None,
            gone_reason: None,
            enrichment: found.facts.iter().cloned().map(to_enrichment).collect(),
        })
    };
    response.findings.iter().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn complete_ruleset_does_not_hide_an_incomplete_one() {
        let complete = v1::FileAnswer::default;
        let causes = |answers| {
            let response = v1::ScanFileResponse { answers, ..Default::default() };
            Vec::from_iter(FileScan::from_response(&response, String::new()).unwrap().decide().causes)
        };
        assert_eq!([causes(vec![complete()]), causes(vec![])], [vec![], vec![Cause::Failed]]);
        for (other, cause) in [
            (v1::FileAnswer { exception: v1::FileException::TimedOut.into(), ..complete() }, Cause::TimedOut),
            (v1::FileAnswer { partly_scanned: v1::FileException::Crashed.into(), ..complete() }, Cause::Crashed),
            (v1::FileAnswer { failed: "it is damaged".to_owned(), ..complete() }, Cause::Failed),
            (v1::FileAnswer { unanswered: vec!["slow: it gave up".to_owned()], ..complete() }, Cause::Failed),
            (v1::FileAnswer { exception: 1000, ..complete() }, Cause::Failed),
        ] {
            assert_eq!(causes(vec![complete(), other]), [cause]);
        }
    }

    #[test]
    fn ignored_passwords_matter_only_for_encrypted_files() {
        let lacked = |problem: v1::ArchiveProblem, passwords_tried: bool| {
            let problems = vec![v1::UnopenedPart { problem: problem.into(), ..Default::default() }];
            let archive = Some(v1::ArchiveReport { problems, ..Default::default() });
            lacked_passwords(&v1::ScanFileResponse { archive, passwords_tried, ..Default::default() })
        };
        assert!(lacked(v1::ArchiveProblem::Encrypted, false));
        assert!(!lacked(v1::ArchiveProblem::Encrypted, true));
        assert!(!lacked(v1::ArchiveProblem::Unsupported, false));
    }
}
