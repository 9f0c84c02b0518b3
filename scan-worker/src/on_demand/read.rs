//! Inspects or sends one stored file or archive member, if the file is listed in its corpus and the content still has
//! the expected SHA-256.

use std::{
    fs::Metadata,
    ops::Range,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    sync::Arc,
};

use corpus::{FileEntry, Presence};
use download::{Allocation, memfd};
use protocol::{
    files::{DOWNLOAD_CHUNK_BYTES, missing},
    v1::{self, read_file_order::Action, scan_done_report::Result as Outcome, scan_report::Report},
};
use scanner::{Launcher, content::MAX_UNSIZED_BYTES, inspector};
use sha2::{Digest as _, Sha256};
use telemetry::chain;
use tokio::sync::{Semaphore, mpsc};
use types::{ArchiveProblem, ArchiveReport, ContentHashes, Digest, Exception};

use super::find::{find_hashes, find_member_path, find_path};
use crate::{
    job::{Corpus, Runner},
    origin::{OpenError, Origin, require_container},
    stall::{self, CorpusFile},
};

/// Maximum number of segments that are searched for the path of a member.
const MAX_LIKELY_SEGMENTS: usize = 4;

/// The destination of a download.
pub(super) struct ChunkSender {
    pub(super) order: u64,
    pub(super) reports: mpsc::Sender<v1::ScanReport>,
    /// One permit for each chunk that the leader has room for.
    pub(super) credits: Arc<Semaphore>,
}

impl ChunkSender {
    async fn send(&self, chunk: v1::FileChunk) -> Result<(), String> {
        self.credits.acquire().await.map_err(|error| chain(&error))?.forget();
        let report = Report::Chunk(v1::ChunkReport { order: self.order, chunk: Some(chunk) });
        self.reports.send(v1::ScanReport { report: Some(report) }).await.map_err(|error| chain(&error))
    }
}

enum Failure {
    /// The requested file or member is not available. Holds the text that follows the path in the error message, such
    /// as "has changed or was deleted".
    Missing(String),
    Environment(String),
}

impl Failure {
    fn changed() -> Self {
        Self::Missing(missing::OTHER_CONTENT.to_owned())
    }

    fn too_slow() -> Self {
        Self::Missing(missing::TOO_SLOW.to_owned())
    }
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self::Environment(reason)
    }
}

/// Executes one inspection, read or download request. An `Err` indicates an infrastructure failure.
pub(super) async fn execute(
    runner: &Runner,
    launcher: &Launcher,
    order: v1::ReadFileOrder,
    sender: ChunkSender,
) -> Result<Outcome, String> {
    let (Some(corpus), Some(stored), Some(action)) = (order.corpus, order.file, order.action) else {
        return Err("the request to read a file is incomplete".to_owned());
    };
    let corpus = Corpus::from_wire(corpus).map_err(|error| chain(&error))?;
    let read = async {
        let file = OpenFile::open(runner, corpus, &stored, order.candidates.as_ref()).await?;
        match action {
            Action::Inspect(inspection) => file.inspect(runner, launcher, Parts::of_inspection(&inspection)?).await,
            Action::Read(range) => file.inspect(runner, launcher, Parts::of_range(&range)?).await,
            Action::DownloadCredits(credits) => {
                sender.credits.add_permits(credits as usize);
                match order.member {
                    Some(member) => Box::pin(file.download_member(runner, launcher, member, &sender)).await,
                    None => file.download(&sender).await,
                }
            }
        }
    };
    let path = corpus::display_key(&stored.path);
    match read.await {
        Ok(outcome) => Ok(outcome),
        Err(Failure::Missing(predicate)) => Ok(Outcome::Missing(format!("{path} {predicate}"))),
        Err(Failure::Environment(reason)) => Err(format!("failed to read {path}: {reason}")),
    }
}

/// The parts of a file to report. See [`inspector::Request`] for the fields.
#[derive(Default)]
struct Parts {
    member: Option<Digest>,
    details: bool,
    skipped_members: u64,
    format: bool,
    strings_from: Option<u64>,
    candidates: Option<inspector::StringScope>,
    wanted_strings: Vec<inspector::StringPattern>,
    windows: Vec<Range<u64>>,
}

impl Parts {
    fn of_inspection(inspection: &v1::Inspection) -> Result<Self, String> {
        let wanted = |v1::StringPattern { text, wide }| inspector::StringPattern { text, wide };
        Ok(Self {
            member: inspection.member().map_err(|error| chain(&error))?,
            details: inspection.details,
            skipped_members: inspection.skipped_members,
            format: inspection.format,
            strings_from: inspection.strings.then_some(0),
            candidates: match inspection.candidates() {
                v1::StringScope::Unspecified => None,
                v1::StringScope::FirstPage => Some(inspector::StringScope::FirstPage),
                v1::StringScope::All => Some(inspector::StringScope::All),
            },
            wanted_strings: inspection.wanted_strings.iter().cloned().map(wanted).collect(),
            windows: inspection.windows.iter().map(|range| window(range.offset, range.length)).collect(),
        })
    }

    fn of_range(range: &v1::ContentRange) -> Result<Self, String> {
        Ok(Self {
            member: range.member().map_err(|error| chain(&error))?,
            details: false,
            skipped_members: 0,
            format: false,
            strings_from: range.strings.then_some(range.offset),
            candidates: None,
            wanted_strings: Vec::new(),
            windows: (!range.strings).then(|| window(range.offset, range.length)).into_iter().collect(),
        })
    }
}

fn window(offset: u64, length: u32) -> Range<u64> {
    offset..offset.saturating_add(length.into())
}

struct OpenFile {
    corpus: Corpus,
    source: Origin,
    entry: FileEntry,
    file: Arc<CorpusFile>,
    /// The expected hash, which has not been verified yet.
    sha256: Digest,
    /// The segments that probably list the file.
    likely_segments: Vec<u32>,
    _allocation: Option<Allocation>,
}

/// Opens a listed file. An oversized download also holds temporary space.
async fn open_entry(
    corpus: &Corpus,
    source: &Origin,
    entry: &FileEntry,
) -> Result<(Arc<CorpusFile>, Option<Allocation>), OpenError> {
    let is_oversized = corpus.oversized().contains(&entry.size);
    let scans_large_files = corpus.archives.is_some_and(|limits| limits.scan_large_files);
    if is_oversized && let Origin::Bucket(bucket) = source {
        let (file, allocation) = bucket.download_container(entry, scans_large_files, false).await?;
        return Ok((CorpusFile::new(Arc::new(file)), Some(allocation)));
    }
    let (source, entry, max_bytes) = (source.clone(), entry.clone(), corpus.max_stored_bytes());
    let opened = stall::blocking(move || {
        let open = source.opener(max_bytes)(&entry)?;
        let open = if is_oversized && !scans_large_files { require_container(open)? } else { open };
        Ok((CorpusFile::new(open.file), None))
    });
    opened.await.map_err(|error| OpenError::Transient(chain(&error)))?
}

/// Finds out whether a file that no longer matches its listing was changed or deleted.
async fn explain_gone(source: &Origin, entry: &FileEntry) -> Failure {
    let predicate = match source.look_up(vec![entry.key.clone()], Vec::new()).await.as_deref() {
        Ok([Presence::Present(_)]) => missing::MODIFIED,
        Ok([Presence::Absent]) => missing::DELETED,
        Ok(_) | Err(_) => missing::CHANGED_OR_DELETED,
    };
    Failure::Missing(predicate.to_owned())
}

impl OpenFile {
    async fn open(
        runner: &Runner,
        corpus: Corpus,
        stored: &v1::StoredFile,
        candidates: Option<&v1::CandidateSegments>,
    ) -> Result<Self, Failure> {
        let sha256 = stored.digest().map_err(|error| chain(&error))?;
        let found = find_path(runner, &corpus, &stored.path, stored.segment, candidates).await?;
        let not_listed = || Failure::Missing(format!("{} {} at present", missing::NOT_LISTED, corpus.key.name));
        let (source, entry) = found.ok_or_else(not_listed)?;
        let others = candidates.map_or(&[][..], |it| &it.ordinals[..]).iter().copied();
        let likely_segments = stored.segment.into_iter().chain(others).take(MAX_LIKELY_SEGMENTS).collect();
        let opened = open_entry(&corpus, &source, &entry).await;
        match opened {
            Ok((file, _allocation)) => Ok(Self { corpus, source, entry, file, sha256, likely_segments, _allocation }),
            Err(OpenError::Outcome(Exception::Gone)) => Err(Box::pin(explain_gone(&source, &entry)).await),
            Err(OpenError::Outcome(Exception::TooLarge)) => {
                Err(Failure::Missing(format!("{} of {} bytes", missing::TOO_LARGE, corpus.max_file_bytes)))
            }
            Err(OpenError::Outcome(_)) => Err("the worker cannot open it; check its permissions".to_owned().into()),
            Err(OpenError::Transient(reason)) => Err(reason.into()),
        }
    }

    async fn inspect(&self, runner: &Runner, launcher: &Launcher, parts: Parts) -> Result<Outcome, Failure> {
        let member = parts.member;
        let member_path = Box::pin(self.member_path(runner, member)).await.unwrap_or_default();
        let recorded = if member.is_none() { Box::pin(self.recorded_hashes(runner)).await } else { None };
        let request = inspector::Request { recorded, member_path, ..self.request(runner, launcher, parts) };
        let report = self.report_of(inspector::inspect(launcher, self.file.file(), &request).await).await?;
        let modified_at_ms = if member.is_none() { self.modified_at_ms().await } else { None };
        Ok(Outcome::Inspected(v1::InspectFileResponse { modified_at_ms, ..response(report) }))
    }

    fn request(&self, runner: &Runner, launcher: &Launcher, parts: Parts) -> inspector::Request {
        let Parts { member, details, skipped_members, format, strings_from, candidates, wanted_strings, windows } =
            parts;
        let name = self.entry.key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        inspector::Request {
            sha256: self.sha256,
            recorded: None,
            name: String::from_utf8_lossy(name).into_owned(),
            encoding: self.source.object_reads(&self.entry).encoding,
            member,
            details,
            skipped_members,
            format,
            strings_from,
            candidates,
            wanted_strings,
            windows,
            archives: self.corpus.archives,
            max_member_bytes: self.corpus.max_file_bytes,
            passwords: Arc::clone(&runner.passwords.borrow().passwords),
            time_limit: launcher.file_timeout,
            min_free_bytes: runner.buckets.temp_space().min_free_bytes(),
            member_path: Vec::new(),
        }
    }

    /// Returns the report of an inspector that has just finished.
    async fn report_of(
        &self,
        outcome: Result<inspector::Outcome, inspector::Error>,
    ) -> Result<inspector::Report, Failure> {
        // The file could have changed after the inspector verified its hash, so check it again.
        let source = self.source.clone();
        let entry = self.entry.clone();
        let file = Arc::clone(&self.file);
        if !stall::blocking(move || source.is_unchanged(&entry, file.file())).await.map_err(|error| chain(&error))? {
            return Err(Failure::changed());
        }
        if self.is_oversized() && matches!(outcome, Err(inspector::Error::TimedOut)) {
            return Err(Failure::too_slow());
        }
        match outcome.map_err(|error| chain(&error))? {
            inspector::Outcome::Inspected(report) => Ok(*report),
            inspector::Outcome::Changed => Err(Failure::changed()),
            inspector::Outcome::NoSuchMember(report) => Err(self.missing_member(&report)),
        }
    }

    async fn metadata(&self) -> Option<Metadata> {
        let file = Arc::clone(&self.file);
        stall::blocking(move || file.file().metadata()).await.ok()?.ok()
    }

    fn is_oversized(&self) -> bool {
        self.corpus.oversized().contains(&self.entry.size)
    }

    /// Returns the path of a container's `member`, so that the inspector can skip the other entries.
    async fn member_path(&self, runner: &Runner, member: Option<Digest>) -> Option<Vec<String>> {
        let member = member.filter(|_| self.is_oversized())?;
        find_member_path(runner, &self.corpus, self.likely_segments.clone(), self.sha256, member).await
    }

    /// Returns the hashes from the scan of a container, which could take minutes to compute again.
    async fn recorded_hashes(&self, runner: &Runner) -> Option<ContentHashes> {
        if !self.is_oversized() {
            return None;
        }
        let metadata = self.metadata().await?;
        let ctime = metadata.ctime().wrapping_mul(1_000_000_000).wrapping_add(metadata.ctime_nsec());
        let ctime = matches!(self.source, Origin::Directory(_)).then_some(ctime);
        find_hashes(runner, &self.corpus, self.likely_segments.clone(), &self.entry, ctime).await
    }

    /// Explains why the inspector did not find a member.
    fn missing_member(&self, report: &ArchiveReport) -> Failure {
        let problems = || report.problems.iter().map(|unopened| unopened.problem);
        if self.is_oversized() && problems().any(|problem| problem == ArchiveProblem::TimeLimit) {
            return Failure::too_slow();
        }
        Failure::Missing(match problems().find(|problem| *problem != ArchiveProblem::ContainerBytes) {
            _ if self.corpus.archives.is_none() => "is in a corpus with archive scanning off".to_owned(),
            Some(problem) => format!("could not be unpacked far enough to find the member: {problem}"),
            None => missing::NO_SUCH_MEMBER.to_owned(),
        })
    }

    /// Returns the modification time of a file in a directory. An object's local copy has only the download's time.
    async fn modified_at_ms(&self) -> Option<i64> {
        let Origin::Directory(_) = self.source else { return None };
        let metadata = self.metadata().await?;
        metadata.mtime().checked_mul(1000)?.checked_add(metadata.mtime_nsec() / 1_000_000)
    }

    /// Sends the file to the leader. First reads the file once to verify its hash, so that a file that has already
    /// changed is not sent. For a container, that would take longer than the leader waits.
    async fn download(&self, sender: &ChunkSender) -> Result<Outcome, Failure> {
        let content = Content { file: Arc::clone(&self.file), sha256: self.sha256, listed_size: self.entry.size };
        let size = if self.is_oversized() { self.entry.size } else { content.read_verified(None).await? };
        content.send(sender, size).await
    }

    /// Unpacks one member into an anonymous file, and sends that to the leader.
    async fn download_member(
        &self,
        runner: &Runner,
        launcher: &Launcher,
        member: v1::WantedMember,
        sender: &ChunkSender,
    ) -> Result<Outcome, Failure> {
        let sha256 = member.digest().map_err(|error| chain(&error))?;
        let parts = Parts { member: Some(sha256), ..Parts::default() };
        let request = inspector::Request { member_path: member.path, ..self.request(runner, launcher, parts) };
        let file = memfd::create(request.max_member_bytes).map_err(|error| chain(&error))?;
        let destination = file.try_clone().map_err(|error| chain(&error))?;
        let outcome = inspector::extract(launcher, self.file.file(), &request, destination).await;
        let size = self.report_of(outcome).await?.size;
        if size > request.max_member_bytes {
            return Err(Failure::Missing(missing::MEMBER_TOO_LARGE.to_owned()));
        }
        Content { file: CorpusFile::new(Arc::new(file)), sha256, listed_size: size }.send(sender, size).await
    }
}

/// The bytes of a download.
struct Content {
    file: Arc<CorpusFile>,
    /// The expected hash, which has not been verified yet.
    sha256: Digest,
    listed_size: u64,
}

impl Content {
    async fn send(&self, sender: &ChunkSender, size: u64) -> Result<Outcome, Failure> {
        if size == 0 {
            sender.send(v1::FileChunk::default()).await?;
        }
        self.read_verified(Some((sender, size))).await?;
        Ok(Outcome::Downloaded(v1::DownloadDone {}))
    }

    /// Reads the whole file, verifies its hash and returns its size.
    ///
    /// If `destination` is `Some((sender, expected_size))`, also streams the content to `sender`. The last chunk is
    /// withheld if the hash differs.
    async fn read_verified(&self, destination: Option<(&ChunkSender, u64)>) -> Result<u64, Failure> {
        // The listed size of a pseudo-file is wrong, and its content may be endless.
        let max_bytes = destination.map_or(self.listed_size.max(MAX_UNSIZED_BYTES as u64), |(_, size)| size);
        let (mut hasher, mut offset) = (Sha256::new(), 0);
        loop {
            let data = self.read_chunk(offset).await?;
            if data.is_empty() {
                let is_expected = hasher.finalize()[..] == self.sha256.as_bytes()[..];
                return if is_expected { Ok(offset) } else { Err(Failure::changed()) };
            }
            offset += data.len() as u64;
            if offset > max_bytes {
                return Err(Failure::changed());
            }
            hasher.update(&data);
            if let Some((sender, size)) = destination {
                if offset == size && hasher.clone().finalize()[..] != self.sha256.as_bytes()[..] {
                    return Err(Failure::changed());
                }
                sender.send(v1::FileChunk { size, data }).await?;
            }
        }
    }

    async fn read_chunk(&self, offset: u64) -> Result<Vec<u8>, String> {
        let file = Arc::clone(&self.file);
        let read = stall::blocking(move || {
            let mut data = vec![0; DOWNLOAD_CHUNK_BYTES];
            let length = file.file().read_at(&mut data, offset).map_err(|error| chain(&error))?;
            data.truncate(length);
            Ok(data)
        });
        read.await.map_err(|error| chain(&error))?
    }
}

fn candidate_strings(candidates: inspector::Candidates) -> v1::CandidateStrings {
    let inspector::Candidates { items, is_restricted, is_packed } = candidates;
    let items = items.into_iter().map(|inspector::StringPattern { text, wide }| v1::StringPattern { text, wide });
    v1::CandidateStrings { items: items.collect(), is_restricted, is_packed }
}

fn response(report: inspector::Report) -> v1::InspectFileResponse {
    let inspector::Report { size, windows, details, format, strings, candidates, has_wanted_strings } = report;
    let response = v1::InspectFileResponse {
        size,
        windows,
        format: format.map(Into::into),
        strings: strings.map(Into::into),
        candidates: candidates.map(candidate_strings),
        has_wanted_strings,
        ..Default::default()
    };
    let Some(inspector::Details { md5, sha1, archive, members, has_more_members, packed_programs }) = details else {
        return response;
    };
    let (archive, members) = (archive.map(Into::into), members.into_iter().map(Into::into).collect());
    let has_more_members = Some(has_more_members);
    v1::InspectFileResponse {
        md5: md5.to_vec(),
        sha1: sha1.to_vec(),
        archive,
        members,
        has_more_members,
        packed_programs,
        ..response
    }
}
