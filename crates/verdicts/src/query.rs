//! Answers for the verdict of one file.
//!
//! An answer is derived from the current results, so it never lags behind a scan, a suppression or a triage decision.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use findings::{Finding, Matcher};
use scheduling::{Corpus, Gate};
use service::budget::{self, MIB};
use store::{Store, opaque_etag};
use types::{
    Cause, Digest, FileOrdinal, FileVerdict, Lock as _, Name, RulesetVersion, SegmentOrdinal, Tenant, Timestamp,
};

use crate::{
    FileVersion, KeptObjects, PlaceResult, ReadError, WantedPlace,
    assessment::{self, Assessment},
    evaluation::Evaluation,
    explanation::Facts,
    key_cache::{KeyCache, KeyStorage},
    shared_reads::{SegmentObjects, SharedReads},
};

const CONCURRENT_MANIFESTS: usize = 64;
/// Memory for the stored objects of one segment. The default budget allows 32 answers at once for each tenant.
const ANSWER_BYTES: usize = MIB;

/// The position of a stored file.
pub type Place = (SegmentOrdinal, FileOrdinal);

/// The version of a file that a caller asks about. `None` accepts any value.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    pub key: Vec<u8>,
    pub etag: Option<String>,
    pub version_id: Option<String>,
    pub sha256: Option<Digest>,
}

/// A verdict with its grounds.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    pub verdict: FileVerdict,
    pub causes: BTreeSet<Cause>,
    /// The version that has the verdict, if it is known.
    pub file: Option<FileVersion>,
    /// The version of each gating ruleset that last scanned the file.
    pub rulesets: BTreeMap<Name, RulesetVersion>,
    /// Explanations for people.
    pub reasons: Vec<String>,
    /// Whether the file is clean only because a curator released it.
    pub released: bool,
}

/// Finds files and derives their verdicts.
pub struct Queries {
    store: Store,
    keys: KeyCache,
    reads: SharedReads,
    matchers: Mutex<BTreeMap<Tenant, Arc<Matcher>>>,
}

impl Wanted {
    /// Returns whether the caller names a version, and not just the last known one.
    pub fn names_version(&self) -> bool {
        self.etag.is_some() || self.version_id.is_some() || self.sha256.is_some()
    }

    /// Returns whether an answer's `file` is known to be the wanted version.
    ///
    /// An unread file may lack the value that the caller names. Its verdict then applies only if a look-up of the key
    /// shows that the file has not been replaced.
    pub fn is_proven_by(&self, file: &FileVersion) -> bool {
        if self.version_id.is_some() {
            return self.version_id == file.version_id;
        }
        self.sha256.is_none() || self.sha256 == file.sha256 || self.etag.is_some()
    }

    fn accepts(&self, file: &FileVersion, verdict: FileVerdict) -> bool {
        // A file that cannot be read never gets a hash, and may get no version ID. Its caller must not wait forever.
        let is_unread = verdict == FileVerdict::Incomplete && file.sha256.is_none();
        let etag_suffices = is_unread && file.version_id.is_none() && self.etag.is_some();
        self.key == file.key
            && self.etag.as_ref().is_none_or(|etag| opaque_etag(etag) == file.etag)
            && (self.version_id.is_none() || self.version_id == file.version_id || etag_suffices)
            && (self.sha256.is_none() || self.sha256 == file.sha256 || is_unread)
    }
}

impl Answer {
    pub fn pending(reason: impl Into<String>) -> Self {
        Self { reasons: vec![reason.into()], ..Self::default() }
    }
}

impl Queries {
    pub fn new(store: Store, keys: Box<dyn KeyStorage>) -> Self {
        Self { store, keys: KeyCache::new(keys), reads: SharedReads::default(), matchers: Mutex::default() }
    }

    /// Returns the places in `segments` that may hold a version of `key`, including gone ones.
    pub async fn find(&self, corpus: &Corpus, segments: Vec<u32>, key: &[u8]) -> Result<Vec<Place>, ReadError> {
        let live: Vec<_> =
            segments.into_iter().map(SegmentOrdinal).filter_map(|it| Some((it, *corpus.segment(it)?))).collect();
        let mut places = Vec::new();
        for batch in live.chunks(CONCURRENT_MANIFESTS) {
            places.extend(self.keys.find(&self.store, batch, key).await?);
        }
        Ok(places)
    }

    /// Returns the verdict of the wanted version, given the `places` of its key that are not gone.
    pub async fn answer(
        &self,
        gate: &Gate,
        places: &[Place],
        wanted: &Wanted,
        now: Timestamp,
    ) -> Result<Answer, ReadError> {
        let ticket = self.reads.ticket();
        let matcher = self.matcher(gate, now).await;
        let mut answers = Vec::new();
        // Uploads wait for verdicts, so these have their own share, which the tenant's other calls cannot use up.
        let owner = format!("(verdicts of {})", gate.corpus.key.tenant);
        let account = budget::process().account(&owner).without_refusals();
        for &place in places {
            let _memory = account.charge(ANSWER_BYTES).await;
            let shared = self.reads.read(&self.store, gate, place.0, ticket).await?;
            answers.extend(self.answer_at(gate, &matcher, place, &shared.objects, wanted).await?);
        }
        let mut answer = match (answers.pop(), answers.is_empty()) {
            (Some(answer), true) => answer,
            // A job stores a file's new version before it reports the old one as gone.
            (Some(_), false) => Answer::pending("the file has changed, and its new version is being stored"),
            (None, _) if places.is_empty() => {
                Answer::pending("the corpus has no file with this key yet, or it was deleted")
            }
            (None, _) => Answer::pending("this version of the file has not been read yet, or it was replaced"),
        };
        let obstacles = gate.hunts.iter().filter_map(|hunt| Some((&hunt.ruleset.name, hunt.obstacle?)));
        answer.reasons.extend(obstacles.map(|(name, obstacle)| format!("gating ruleset {name} {obstacle}")));
        Ok(answer)
    }

    /// Reads the pinned findings that [`Self::explain`] needs, once for all segments of the gate's corpus.
    pub async fn read_kept(&self, gate: &Gate, objects: &KeptObjects) -> Result<Vec<Finding>, ReadError> {
        objects.read(&self.store, gate).await
    }

    /// Returns the results of the gate's hunts for some `places`, which must be files of the live `segment`.
    pub async fn explain(
        &self,
        gate: &Gate,
        segment: SegmentOrdinal,
        places: &[WantedPlace],
        kept: &[Finding],
        now: Timestamp,
    ) -> Result<Vec<PlaceResult>, ReadError> {
        let matcher = self.matcher(gate, now).await;
        crate::places::evaluate(&self.store, gate, &matcher, segment, places, kept).await
    }

    /// Returns the verdict of one stored file, or `None` if it is not the wanted version.
    async fn answer_at(
        &self,
        gate: &Gate,
        matcher: &Arc<Matcher>,
        (segment, file): Place,
        objects: &SegmentObjects,
        wanted: &Wanted,
    ) -> Result<Option<Answer>, ReadError> {
        let Some(version) = objects.files.get(file) else { return Ok(None) };
        let identities = objects.files.identities.as_ref();
        let mut assessments = Vec::new();
        for download in &objects.downloads {
            assessments.push(Assessment::decode(download.clone(), gate, matcher, Some(file)).await?);
        }
        let evaluation = Evaluation::new(gate, segment, assessments, identities);
        let evidence = evaluation.evidence(&self.store, gate, segment).await?;
        let answer = Facts { gate, segment, file, identities, evaluation, evidence }.explain(wanted);
        if !wanted.accepts(&version, answer.verdict) {
            return Ok(None);
        }
        Ok(Some(Answer { file: Some(version), ..answer }))
    }

    async fn matcher(&self, gate: &Gate, now: Timestamp) -> Arc<Matcher> {
        let tenant = &gate.corpus.key.tenant;
        let cached = self.matchers.locked().get(tenant).cloned().unwrap_or_default();
        let matcher = assessment::refresh(cached, gate, now).await;
        self.matchers.locked().insert(tenant.clone(), Arc::clone(&matcher));
        matcher
    }
}
