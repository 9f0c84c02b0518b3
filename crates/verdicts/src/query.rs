//! Answers for the verdict of one file.
//!
//! An answer is derived from the current results, so it never lags behind a scan, a suppression or a triage decision.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
};

use findings::Matcher;
use futures::future::{try_join, try_join_all};
use scheduling::{Corpus, Gate};
use store::{Store, opaque_etag};
use tokio::sync::Semaphore;
use types::{Cause, Digest, FileOrdinal, FileVerdict, Name, RulesetVersion, SegmentOrdinal, Tenant, Timestamp};

use crate::{
    FileVersion, ReadError, SegmentFiles,
    evaluation::{self, Evaluation},
    key_cache::KeyCache,
};

const CONCURRENT_MANIFESTS: usize = 64;
/// Maximum number of segments whose objects are in memory for answers, at a few megabytes each.
const CONCURRENT_ANSWERS: usize = 32;
const MAX_REASONS: usize = 20;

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
}

/// Finds files and derives their verdicts.
pub struct Queries {
    store: Store,
    keys: KeyCache,
    matchers: Mutex<BTreeMap<Tenant, Arc<Matcher>>>,
    answers: Semaphore,
}

impl Wanted {
    /// Returns whether the caller names a version, and not just the last known one.
    pub fn names_version(&self) -> bool {
        self.etag.is_some() || self.version_id.is_some() || self.sha256.is_some()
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
    pub fn new(store: Store) -> Self {
        Self {
            store,
            keys: KeyCache::default(),
            matchers: Mutex::default(),
            answers: Semaphore::new(CONCURRENT_ANSWERS),
        }
    }

    /// Returns the places in `segments` that may hold a version of `key`, including gone ones.
    pub async fn find(&self, corpus: &Corpus, segments: Vec<u32>, key: &[u8]) -> Result<Vec<Place>, ReadError> {
        let live: Vec<_> =
            segments.into_iter().map(SegmentOrdinal).filter_map(|it| Some((it, *corpus.segment(it)?))).collect();
        let mut places = Vec::new();
        for batch in live.chunks(CONCURRENT_MANIFESTS) {
            let searches: Vec<_> =
                batch.iter().map(|(_, segment)| self.keys.find(&self.store, *segment, key)).collect();
            for ((segment, _), files) in batch.iter().zip(try_join_all(searches).await?) {
                places.extend(files.into_iter().map(|file| (*segment, file)));
            }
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
        let (matcher, mut answers) = (self.matcher(gate, now).await, Vec::new());
        for &(segment, file) in places {
            let _permit = self.answers.acquire().await;
            let files = SegmentFiles::read(&self.store, &gate.corpus, segment);
            let evaluation = Evaluation::read(&self.store, gate, &matcher, segment);
            let (files, evaluation) = try_join(files, evaluation).await?;
            let answer = explain(gate, (segment, file), &evaluation, wanted);
            if let Some(version) = files.get(file).filter(|version| wanted.accepts(version, answer.verdict)) {
                answers.push(Answer { file: Some(version), ..answer });
            }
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

    async fn matcher(&self, gate: &Gate, now: Timestamp) -> Arc<Matcher> {
        let (tenant, matchers) =
            (&gate.corpus.key.tenant, || self.matchers.lock().unwrap_or_else(PoisonError::into_inner));
        let cached = matchers().get(tenant).cloned().unwrap_or_default();
        let matcher = evaluation::refresh(cached, gate, now).await;
        matchers().insert(tenant.clone(), Arc::clone(&matcher));
        matcher
    }
}

/// Returns a stored file's verdict and its reasons.
fn explain(gate: &Gate, (segment, file): Place, evaluation: &Evaluation, wanted: &Wanted) -> Answer {
    let decision = gate.decisions(segment, &evaluation.evidence).find(|(it, _)| *it == file);
    let (verdict, causes) = decision.map_or((FileVerdict::Clean, BTreeSet::new()), |(_, it)| (it.verdict, it.causes));
    let mut answer = Answer { verdict, causes, ..Answer::default() };
    let findings = evaluation.findings.iter().filter(|finding| finding.file == file.0);
    let rules: BTreeSet<_> = findings.map(|it| (!it.is_blocking, &it.ruleset, &it.rule)).collect();
    for (is_ignored, ruleset, rule) in rules.into_iter().take(MAX_REASONS) {
        let but = if is_ignored { ", but the finding is suppressed or a false positive" } else { "" };
        answer.reasons.push(format!("rule {rule} of ruleset {ruleset} matched{but}"));
    }
    for hunt in &gate.hunts {
        let name = &hunt.ruleset.name;
        answer.rulesets.extend(hunt.version_of(segment).map(|version| (name.clone(), version)));
        let skipped = hunt.stored.as_ref().zip(hunt.version_of(segment)).map(|(it, at)| it.disabled_rules(at).len());
        let disabled = gate.policy.as_ref().map(|policy| policy.disabled_rules(name).len());
        if evaluation.evidence.without_rules.contains(&hunt.ruleset) {
            answer.reasons.push(format!("all rules of ruleset {name} were disabled or private"));
        } else if let Some(disabled @ 1..) = skipped.max(disabled) {
            answer.reasons.push(format!("overrides disable {disabled} of the rules of ruleset {name}"));
        }
        answer.reasons.push(match hunt.unscanned(segment).find(|(it, _)| *it == file) {
            Some((_, Cause::Changed)) if !wanted.names_version() => {
                return Answer::pending("the file was changed or deleted after it was listed");
            }
            Some((_, cause)) => format!("ruleset {name} did not scan all of the file: {cause}"),
            None if hunt.has_scanned(segment) || hunt.obstacle.is_some() => continue,
            None if hunt.holds_rules(segment) => format!("a read budget holds some rules of ruleset {name}"),
            None => format!("ruleset {name} has yet to scan the file"),
        });
    }
    if evaluation.has_lost_findings {
        answer.reasons.push("the findings of the file's segment are lost; see `dragnet status`".to_owned());
    }
    answer
}
