//! Has a worker scan a list of stored files, and tells what its results say about each file and member.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use protocol::v1::{self, FileException, OrderKind, scan_order::Part};
use scheduling::{Corpus, State};
use store::Store;
use tokio::time::Instant;
use tonic::Status;
use types::{CorpusId, Digest, DisabledRules, FileOrdinal, MEMBER_SEPARATOR, RulesetArtifact, SegmentOrdinal, Tenant};

use super::SETUP_TIMEOUT;
use crate::leader::{job, on_demand::Dispatcher};

const NOT_REACHED: &str = "the test reached its limit on time or matches";

/// The position of a stored file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileId {
    pub(crate) corpus: CorpusId,
    pub(crate) segment: SegmentOrdinal,
    pub(crate) file: FileOrdinal,
}

/// A stored file, or an archive member in it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Place {
    pub(crate) id: FileId,
    pub(crate) corpus: String,
    pub(crate) path: Vec<u8>,
    /// The hash of the stored file, if a scan has computed it.
    pub(crate) sha256: Option<Digest>,
    pub(crate) member: Option<MemberId>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MemberId {
    /// The names at all levels, joined and escaped as in [`v1::SampleMatch`].
    pub(crate) name: String,
    /// The member's hash. `None` selects every member of this name.
    pub(crate) sha256: Option<Digest>,
}

impl MemberId {
    pub(crate) fn new(path: &[String], sha256: Option<Digest>) -> Self {
        Self { name: corpus::display_key(path.join(MEMBER_SEPARATOR).as_bytes()), sha256 }
    }
}

impl Place {
    pub(super) fn member_name(&self) -> &str {
        self.member.as_ref().map_or("", |member| &member.name)
    }

    /// Returns the hashes of the stored file and of the member as messages have them: empty if there is none.
    pub(super) fn wire_hashes(&self) -> (Vec<u8>, Vec<u8>) {
        let bytes = |hash: Option<Digest>| hash.map(|hash| hash.as_bytes().to_vec()).unwrap_or_default();
        (bytes(self.sha256), bytes(self.member.as_ref().and_then(|member| member.sha256)))
    }
}

/// The rules and limits of a scan of listed files.
pub(super) struct Job {
    artifact: Vec<u8>,
    uses_known_bad: bool,
    deadline: Instant,
    pub(super) disabled: DisabledRules,
    pub(super) with_patterns: bool,
}

impl Job {
    pub(super) fn new(rules: &RulesetArtifact, deadline: Instant) -> Result<Self, Status> {
        let artifact = serde_json::to_vec(rules).map_err(|error| Status::internal(error.to_string()))?;
        let uses_known_bad = rules::uses_known_bad(&rules.sources);
        Ok(Self { artifact, uses_known_bad, deadline, disabled: DisabledRules::default(), with_patterns: false })
    }
}

/// Scans the stored files of one tenant.
pub(crate) struct FileScanner<'a> {
    dispatcher: &'a Dispatcher,
    store: &'a Store,
    tenant: &'a Tenant,
    /// The tenant's corpora. A suspended one has no reference.
    corpora: BTreeMap<CorpusId, (Arc<Corpus>, Option<v1::CorpusRef>)>,
    pub(super) read_files: u64,
    pub(super) read_bytes: u64,
}

impl<'a> FileScanner<'a> {
    pub(crate) fn new(dispatcher: &'a Dispatcher, store: &'a Store, state: &State, tenant: &'a Tenant) -> Self {
        let own = state.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant);
        let corpora = own.filter_map(|(id, _)| Some((id, (state.shared_corpus(id)?, job::corpus_ref(state, id)))));
        Self { dispatcher, store, tenant, corpora: corpora.collect(), read_files: 0, read_bytes: 0 }
    }

    /// Scans those of `files` that `scans` lacks, and adds a result for each. Sends no order if there are none.
    pub(super) async fn scan(
        &mut self,
        job: &Job,
        files: impl IntoIterator<Item = FileId>,
        scans: &mut Scans,
    ) -> Result<(), Status> {
        let files: BTreeSet<_> = files.into_iter().filter(|id| !scans.contains(*id)).collect();
        let lists = self.select(&files, scans);
        let time_limit = job.deadline.saturating_duration_since(Instant::now());
        if lists.is_empty() || time_limit.is_zero() {
            return Ok(());
        }
        let has_roles = lists.iter().filter_map(|list| list.corpus.as_ref()).any(crate::leader::orders::needs_roles);
        let kind = if job.uses_known_bad || has_roles { OrderKind::DatasetRoles } else { OrderKind::TestFiles };
        let order = Part::TestRules(v1::TestRulesOrder {
            storage_url: self.store.url().to_owned(),
            storage_marker: self.store.marker().unwrap_or_default().to_owned(),
            tenant: self.tenant.to_string(),
            artifact: job.artifact.clone(),
            time_limit_ms: time_limit.as_millis().try_into().unwrap_or(u64::MAX),
            disabled: v1::RuleRef::entries_of(&job.disabled),
            files: lists,
            with_patterns: job.with_patterns,
            ..Default::default()
        });
        let timeout = time_limit + SETUP_TIMEOUT + protocol::ruleset_allowance(job.artifact.len());
        let response = Box::pin(super::send(self.dispatcher, self.tenant, kind, order, timeout)).await?;
        for tested in response.tested {
            let (corpus, segment) = (CorpusId(tested.corpus_id), SegmentOrdinal(tested.segment));
            let id = FileId { corpus, segment, file: FileOrdinal(tested.file) };
            if !files.contains(&id) {
                continue;
            }
            if tested.exception() == FileException::Unspecified {
                self.read_files += 1;
                self.read_bytes = self.read_bytes.saturating_add(tested.bytes);
            }
            scans.0.insert(id, Scan::from(tested));
        }
        Ok(())
    }

    /// Returns the lists for an order. Gives each of `files` the result that it keeps unless the worker reports one.
    fn select(&self, files: &BTreeSet<FileId>, scans: &mut Scans) -> Vec<v1::CorpusSample> {
        let has_only_old_workers =
            self.dispatcher.has_workers(self.tenant) && !self.dispatcher.supports(self.tenant, OrderKind::TestFiles);
        let mut lists = BTreeMap::<CorpusId, v1::CorpusSample>::new();
        let files = Vec::from_iter(files.iter().copied());
        for group in files.chunk_by(|a, b| (a.corpus, a.segment) == (b.corpus, b.segment)) {
            let FileId { corpus: id, segment: ordinal, .. } = group[0];
            let reason = match self.corpora.get(&id).map(|(corpus, reference)| (corpus.segment(ordinal), reference)) {
                _ if has_only_old_workers => "the workers run an older release; upgrade them",
                Some((_, None)) => "the corpus is suspended; ask a curator to approve its location",
                None | Some((None, _)) => "the corpus changed during the test; run it again",
                Some((Some(segment), reference)) => {
                    let new_list = || v1::CorpusSample { corpus: reference.clone(), ..Default::default() };
                    lists.entry(id).or_insert_with(new_list).segments.push(v1::SegmentSample {
                        segment: Some(v1::Segment::new(ordinal, segment)),
                        files: group.iter().map(|id| id.file.0).collect(),
                    });
                    NOT_REACHED
                }
            };
            scans.0.extend(group.iter().map(|id| (*id, Scan::Failed(reason.to_owned()))));
        }
        lists.into_values().collect()
    }
}

/// The results of the files that were sent to a worker with the same rules.
#[derive(Default)]
pub(super) struct Scans(BTreeMap<FileId, Scan>);

enum Scan {
    Done(Box<Scanned>),
    Gone,
    Failed(String),
}

/// The result for the content that a [`Place`] is expected to have.
#[derive(Clone, Copy)]
pub(super) enum Reading<'a> {
    Scanned(&'a Scanned),
    /// The file was deleted, or has other content now.
    Gone,
    /// The file was not scanned, for this reason.
    Unknown(&'a str),
}

/// A file that was scanned, perhaps only in part.
pub(super) struct Scanned {
    /// The worker's result, without its matches.
    file: v1::TestedFile,
    /// The findings by the name of their member, which is empty for the stored file.
    hits: BTreeMap<String, Vec<v1::SampleMatch>>,
}

impl From<v1::TestedFile> for Scan {
    fn from(file: v1::TestedFile) -> Self {
        let cause = match file.exception() {
            FileException::Unspecified if file.exception == 0 => return Self::Done(Box::new(file.into())),
            FileException::Gone => return Self::Gone,
            FileException::TimedOut => "the scan timed out",
            FileException::Crashed => "the scanner crashed",
            FileException::TooLarge => "the file exceeds the corpus's size limit",
            FileException::Unreadable | FileException::Abandoned | FileException::Unspecified => {
                "the file is unreadable"
            }
        };
        Self::Failed(if file.reason.is_empty() { cause.to_owned() } else { file.reason })
    }
}

impl From<v1::TestedFile> for Scanned {
    fn from(mut file: v1::TestedFile) -> Self {
        let mut hits = BTreeMap::<String, Vec<_>>::new();
        for hit in std::mem::take(&mut file.matches) {
            hits.entry(hit.member.clone()).or_default().push(hit);
        }
        Self { file, hits }
    }
}

impl Scans {
    pub(super) fn contains(&self, id: FileId) -> bool {
        self.0.contains_key(&id)
    }

    /// Returns the result of the file `id`, which must have the content of `place`'s stored file.
    pub(super) fn reading(&self, id: FileId, place: &Place) -> Reading<'_> {
        match self.0.get(&id) {
            Some(Scan::Done(scanned)) => match (Digest::try_from(scanned.file.sha256.as_slice()), place.sha256) {
                (Ok(actual), Some(expected)) if actual != expected => Reading::Gone,
                _ => Reading::Scanned(scanned),
            },
            Some(Scan::Gone) => Reading::Gone,
            Some(Scan::Failed(reason)) => Reading::Unknown(reason),
            None => Reading::Unknown(NOT_REACHED),
        }
    }
}

impl Reading<'_> {
    pub(super) fn is_scanned(self) -> bool {
        matches!(self, Self::Scanned(_))
    }
}

impl Scanned {
    pub(super) fn sha256(&self) -> &[u8] {
        &self.file.sha256
    }

    /// Returns the findings in exactly the content at `place`.
    pub(super) fn hits_at<'a>(&'a self, place: &'a Place) -> impl Iterator<Item = &'a v1::SampleMatch> {
        let wanted = place.member.as_ref().and_then(|member| member.sha256);
        let hits = self.hits.get(place.member_name()).into_iter().flatten();
        hits.filter(move |hit| wanted.is_none_or(|sha256| hit.member_sha256 == sha256.as_bytes()))
    }

    /// Returns the findings in the content at `place`, and in its members at any depth.
    pub(super) fn hits_within<'a>(&'a self, place: &'a Place) -> impl Iterator<Item = &'a v1::SampleMatch> {
        let prefix = place.member.as_ref().map_or_else(String::new, |member| member.name.clone() + MEMBER_SEPARATOR);
        let members = self.hits.range(prefix.clone()..).take_while(move |(name, _)| name.starts_with(&prefix));
        self.hits_at(place).chain(members.filter(|(name, _)| !name.is_empty()).flat_map(|(_, hits)| hits))
    }

    /// Returns the reason why [`Self::hits_at`] may lack a finding of a selected rule, given its namespace and name.
    ///
    /// An archive that always stops at the same point raises no doubt, because an earlier scan reached the content.
    pub(super) fn doubt_at(&self, selects: impl Fn(&str, &str) -> bool) -> Option<&str> {
        let has_failed = self.file.failed_rules.iter().any(|failed| selects(&failed.namespace, &failed.rule));
        (has_failed || self.file.is_interrupted).then_some(&self.file.reason)
    }

    /// Like [`Self::doubt_at`], for [`Self::hits_within`].
    pub(super) fn doubt_within(&self, place: &Place, selects: impl Fn(&str, &str) -> bool) -> Option<&str> {
        if self.file.is_partial && place.member.is_none() {
            return Some(&self.file.reason);
        }
        self.doubt_at(selects)
    }
}
