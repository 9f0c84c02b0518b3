//! Checks that this cell's workers can read the corpora of a tenant that is moving here. Otherwise, workers that see an
//! empty directory would report every file as deleted (`gone`).
//!
//! For each corpus, a worker opens one file and looks it up in the corpus's datasets. This probe is an ordinary
//! on-demand scan with a rule that always matches, so workers of older releases support it too.

use std::{
    collections::{BTreeMap, BTreeSet},
    os::unix::ffi::OsStringExt as _,
    sync::Mutex,
    time::Duration,
};

use protocol::{
    client,
    v1::{self, file_fact::Knowledge, scan_done_report::Result as Report, scan_file_order::File, scan_order::Part},
};
use scheduling::{Corpus, State};
use store::{Store, keys};
use tokio::time::timeout;
use tonic::Status;
use types::{Digest, FileOrdinal, Lock as _, RulesetSource, SegmentOrdinal, Tenant};

use super::{Cell, storage_failure};
use crate::leader::{
    job,
    on_demand::{Dispatcher, NoWorker},
};

const RULE: &str = "rule probe { condition: true }";
const SCAN_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of problems after which the remaining corpora are skipped.
const MAX_PROBLEMS: usize = 20;

/// The segments that are being probed, keyed by a temporary corpus ID.
///
/// Workers need a corpus ID to request segments from the leader, but a corpus has no real ID until its import finishes.
#[derive(Default)]
pub(crate) struct ProbedSegments(Mutex<BTreeMap<u32, (Tenant, v1::Segment)>>);

/// A temporary corpus ID, which is released when dropped.
struct TemporaryId<'p> {
    segments: &'p ProbedSegments,
    id: u32,
}

impl ProbedSegments {
    /// Answers a `ListSegments` request for a probe's temporary corpus ID with the one segment being probed. Returns
    /// `None` for any other ID.
    pub(crate) fn list(&self, request: &v1::ListSegmentsRequest) -> Option<v1::ListSegmentsResponse> {
        let (owner, segment) = self.0.locked().get(&request.corpus_id).cloned()?;
        let is_visible = request.tenant.is_empty() || request.tenant == owner.0.as_str();
        is_visible.then(|| v1::ListSegmentsResponse { segments: vec![segment], ..Default::default() })
    }

    fn register(&self, tenant: Tenant, segment: v1::Segment) -> TemporaryId<'_> {
        let mut segments = self.0.locked();
        // Real IDs count up from 1.
        let id = (0..=u32::MAX).rev().find(|id| !segments.contains_key(id)).expect("each probe holds only one ID");
        segments.insert(id, (tenant, segment));
        TemporaryId { segments: self, id }
    }
}

impl Drop for TemporaryId<'_> {
    fn drop(&mut self) {
        self.segments.0.locked().remove(&self.id);
    }
}

/// Checks that a cell's workers can read the corpora of an imported tenant.
pub(crate) struct WorkerProbe<'n> {
    pub(crate) cell: &'n Cell,
    pub(crate) dispatcher: &'n Dispatcher,
}

enum Outcome {
    /// The worker read the file. Holds one error message for each dataset that the worker could not query.
    Opened(Vec<String>),
    Failed(String),
    NoWorker,
}

impl WorkerProbe<'_> {
    /// Probes the corpora in `scratch`, a temporary state built from the tenant's imported data. Returns the problems
    /// found. Skips corpora that are suspended or have no files.
    pub(super) async fn run(&self, tenant: &Tenant, scratch: &State) -> Result<Vec<String>, Status> {
        let rules = store_rule(&self.cell.store).await?;
        let mut problems = Vec::new();
        for (id, corpus) in scratch.corpora() {
            let Some(reference) = job::corpus_ref(scratch, id) else { continue };
            let of_corpus = |problem| format!("corpus {} at {}: {problem}", corpus.key.name, corpus.spec.url);
            match self.probe_corpus(corpus, &reference, rules).await? {
                Outcome::Opened(unavailable) => problems.extend(unavailable.into_iter().map(of_corpus)),
                Outcome::Failed(problem) => problems.push(of_corpus(problem)),
                Outcome::NoWorker => return Ok(vec![format!("this cell has no worker that serves tenant {tenant}")]),
            }
            if problems.len() >= MAX_PROBLEMS {
                break;
            }
        }
        Ok(problems)
    }

    /// Probes one file each from the first, middle and last segments, until a probe succeeds. Several files are tried
    /// because any one of them may have been deleted recently.
    async fn probe_corpus(&self, corpus: &Corpus, reference: &v1::CorpusRef, rules: Digest) -> Result<Outcome, Status> {
        let segments = corpus.segments().map(|(ordinal, _)| ordinal);
        let live: Vec<_> = segments.filter(|segment| !corpus.is_all_gone(*segment)).collect();
        let positions = BTreeSet::from([0, live.len() / 2, live.len().saturating_sub(1)]);
        let mut outcome = Outcome::Opened(Vec::new());
        for segment in positions.into_iter().filter_map(|position| live.get(position).copied()) {
            // Skip a segment whose manifest is missing. The check for missing objects reports it.
            let Some((segment, key)) = smallest_file(&self.cell.store, corpus, segment).await? else { continue };
            let temporary = self.cell.probed_segments.register(corpus.key.tenant.clone(), segment);
            // Lift the corpus's size limit, so that the worker reads the file however large it is.
            let probed = v1::CorpusRef { id: temporary.id, max_file_bytes: u64::MAX, ..reference.clone() };
            outcome = self.scan(&corpus.key.tenant, v1::CorpusRef { archives: None, ..probed }, &key, rules).await?;
            if !matches!(outcome, Outcome::Failed(_)) {
                break;
            }
        }
        Ok(outcome)
    }

    async fn scan(&self, tenant: &Tenant, corpus: v1::CorpusRef, key: &[u8], rules: Digest) -> Result<Outcome, Status> {
        let target = v1::ScanTarget {
            ruleset: Some(v1::Key { tenant: tenant.to_string(), name: "probe".to_owned() }),
            to: Some(v1::VersionRef { number: 1, digest: rules.as_bytes().to_vec() }),
            ..v1::ScanTarget::default()
        };
        let order = v1::ScanFileOrder {
            storage_url: self.cell.store.url().to_owned(),
            storage_marker: self.cell.store.marker().unwrap_or_default().to_owned(),
            targets: vec![target],
            file: Some(File::StoredPath(path_of(&corpus.url, key))),
            corpora: vec![corpus],
            ..Default::default()
        };
        let (assignment, report) = match self.dispatcher.assign(tenant, &[rules]).await {
            Ok(assigned) => assigned,
            Err(NoWorker::Missing | NoWorker::NotStarted(_)) => return Ok(Outcome::NoWorker),
            Err(NoWorker::Starting) => return Err(client::failing("a worker is starting for the check")),
            Err(NoWorker::Busy) => return Err(client::failing("all workers are busy with on-demand scans")),
        };
        let scan = async {
            assignment.send(Part::Begin(order)).await.ok()?;
            report.await.ok()
        };
        let worker = &assignment.worker;
        let reason = match timeout(SCAN_TIMEOUT, scan).await {
            Ok(None) => return Err(client::failing(format!("worker {worker} disconnected during the check"))),
            Ok(Some(Report::Answer(response))) => match response.answers.iter().find_map(failure) {
                Some(reason) => reason,
                None => return Ok(Outcome::Opened(unavailable_datasets(worker, &response))),
            },
            Ok(Some(Report::Missing(_))) => "the location is not accessible".to_owned(),
            Ok(Some(Report::Hindered(reason))) => reason,
            Ok(Some(_)) => "its response does not match the request".to_owned(),
            Err(_) => format!("no result in {SCAN_TIMEOUT:?}"),
        };
        Ok(Outcome::Failed(format!("worker {worker} cannot read {}: {reason}", corpus::display_key(key))))
    }
}

/// Stores the probe's ruleset and returns its digest. Garbage collection removes the ruleset after the tenant import.
async fn store_rule(store: &Store) -> Result<Digest, Status> {
    let artifact = rules::split(vec![RulesetSource { namespace: "probe".to_owned(), text: RULE.to_owned() }]);
    let json = serde_json::to_vec(&artifact).map_err(|error| Status::internal(error.to_string()))?;
    store.put_new(&keys::ruleset(&artifact.digest()), json.into()).await.map_err(storage_failure)?;
    Ok(artifact.digest())
}

/// Returns a segment and the key of its smallest file, ignoring files that are marked as gone. Returns `None` if the
/// segment's manifest is lost.
async fn smallest_file(
    store: &Store,
    corpus: &Corpus,
    segment: SegmentOrdinal,
) -> Result<Option<(v1::Segment, Vec<u8>)>, Status> {
    let Some(descriptor) = corpus.segment(segment).copied() else { return Ok(None) };
    let Ok(manifest) = objects::manifest(descriptor.manifest).read(store).await.map_err(storage_failure)? else {
        return Ok(None);
    };
    let present = (0..).zip(manifest.files).filter(|(file, _)| !corpus.is_gone(segment, FileOrdinal(*file)));
    // Opening an empty object does not prove that it can be read.
    let smallest = present.map(|(_, entry)| entry).min_by_key(|entry| (entry.size == 0, entry.size));
    Ok(smallest.map(|entry| (v1::Segment::new(segment, &descriptor), entry.key)))
}

/// Returns the full path that workers use for the file `key`. `url` is the root of the corpus.
pub(crate) fn path_of(url: &str, key: &[u8]) -> Vec<u8> {
    let directory = url::Url::parse(url).ok().filter(|url| url.scheme() == "file");
    let mut path = match directory.and_then(|url| url.to_file_path().ok()) {
        Some(directory) => directory.into_os_string().into_vec(),
        None => url.trim_end_matches('/').as_bytes().to_vec(),
    };
    if path.last() != Some(&b'/') {
        path.push(b'/');
    }
    path.extend_from_slice(key);
    path
}

fn unavailable_datasets(worker: &str, response: &v1::ScanFileResponse) -> Vec<String> {
    let facts = response.findings.iter().flat_map(|finding| &finding.facts);
    let problems = facts.filter_map(|v1::FileFact { dataset, knowledge, .. }| match knowledge {
        Some(Knowledge::Unavailable(reason)) => {
            Some(format!("worker {worker} cannot reach dataset {dataset}: {reason}"))
        }
        Some(Knowledge::Value(_)) | None => None,
    });
    problems.collect()
}

/// Returns the reason why the file could not be scanned, or `None` if it has a scan result.
fn failure(result: &v1::FileAnswer) -> Option<String> {
    match result.exception() {
        v1::FileException::Unspecified => Some(result.failed.clone()).filter(|reason| !reason.is_empty()),
        v1::FileException::Gone => Some("the file is missing or has changed; is its volume mounted?".to_owned()),
        _ if !result.reason.is_empty() => Some(result.reason.clone()),
        exception => Some(exception.as_str_name().trim_start_matches("FILE_EXCEPTION_").to_lowercase()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_written_as_in_findings() {
        for (url, path) in [
            ("file:///my%20files", "/my files/a/b"),
            ("file:///", "/a/b"),
            ("s3://bucket/my%20files/", "s3://bucket/my%20files/a/b"),
        ] {
            assert_eq!(path_of(url, b"a/b"), path.as_bytes());
        }
    }
}
