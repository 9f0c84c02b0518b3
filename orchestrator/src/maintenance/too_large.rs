//! Rescans files that have the outcome `too_large`, but fit the size limit that their corpus has now.
//!
//! Raising the limit starts such a rescan, but that misses scans that were running under the old limit and hunts that
//! had ended. The state does not record the limit of a result, so the leader reads the files' sizes from the manifests.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use scheduling::{Corpus, RescanScope, State};
use store::Store;
use types::{CorpusId, Exception, FileOrdinal, RulesetId, SegmentOrdinal};

use super::Rescans;
use crate::{
    cluster::Replica,
    jobs::{Failure, Pass},
};

const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of manifests to read for one corpus in one poll.
const READS_PER_POLL: usize = 64;

/// The results of a corpus that were compared with its limits. Each is compared once, so a file that is no container,
/// or is larger than its listed size, is not rescanned forever.
pub(crate) struct Checked {
    max_file_bytes: u64,
    max_stored_bytes: u64,
    /// The newest ruleset and the next segment when these limits were first seen.
    last_ruleset: Option<RulesetId>,
    next_segment: SegmentOrdinal,
    results: BTreeSet<(RulesetId, SegmentOrdinal)>,
}

/// Checks the `too_large` files of all corpora. Leader only.
pub(crate) async fn step(
    replica: &Replica,
    store: &Store,
    rescans: &Rescans,
    corpora: &mut BTreeMap<CorpusId, Checked>,
    pass: &mut Pass,
) -> Result<(), Failure> {
    let (_, state) = replica.view.clone_state();
    corpora.retain(|id, checked| state.corpus(*id).is_some_and(|it| checked.has_limits_of(it)));
    for (id, corpus) in state.corpora().filter(|(id, _)| state.is_corpus_writable(*id)) {
        let checked = corpora.entry(id).or_insert_with(|| Checked::new(&state, corpus));
        checked.results.retain(|(_, segment)| corpus.segment(*segment).is_some());
        let fitting = checked.find_fitting(&state, store, id, corpus, pass).await;
        let hunts: BTreeSet<_> = fitting.iter().map(|(ruleset, _)| (id, *ruleset)).collect();
        let scope = RescanScope::Exceptions { kinds: vec![Exception::TooLarge], automatic: false };
        if pass.check(rescans.request(hunts.into_iter().collect(), scope, None).await).is_some() {
            // After a concurrent push, the rescan skips the pending segments, which may then advance without a job.
            let version = |of: &State, ruleset: RulesetId| of.ruleset(ruleset).map(|it| it.current().number);
            let is_current = |ruleset| replica.view.read(|now| version(now, ruleset)) == version(&state, ruleset);
            checked.results.extend(fitting.into_iter().filter(|(ruleset, _)| is_current(*ruleset)));
        }
    }
    Ok(())
}

impl Checked {
    fn new(state: &State, corpus: &Corpus) -> Self {
        Self {
            max_file_bytes: corpus.spec.max_file_bytes,
            max_stored_bytes: corpus.spec.max_stored_bytes(),
            last_ruleset: state.rulesets().map(|(id, _)| id).max(),
            next_segment: corpus.next_ordinal(),
            results: BTreeSet::new(),
        }
    }

    fn has_limits_of(&self, corpus: &Corpus) -> bool {
        (self.max_file_bytes, self.max_stored_bytes) == (corpus.spec.max_file_bytes, corpus.spec.max_stored_bytes())
    }

    /// Returns the size up to which a `too_large` file in this result is worth a rescan.
    ///
    /// A result that is newer than the limits has already shown that the file is no container. A new segment with
    /// several files may be a merge of older results.
    fn limit_for(&self, corpus: &Corpus, ruleset: RulesetId, segment: SegmentOrdinal) -> u64 {
        let is_new_file = segment >= self.next_segment && corpus.segment(segment).is_some_and(|it| it.files == 1);
        if is_new_file || Some(ruleset) > self.last_ruleset { self.max_file_bytes } else { self.max_stored_bytes }
    }

    /// Returns unchecked results in which a `too_large` file fits the limit. Marks the others as checked.
    async fn find_fitting(
        &mut self,
        state: &State,
        store: &Store,
        id: CorpusId,
        corpus: &Corpus,
        pass: &mut Pass,
    ) -> Vec<(RulesetId, SegmentOrdinal)> {
        let unchecked = state.too_large_files(id, |ruleset, segment| !self.results.contains(&(ruleset, segment)));
        let mut fitting = Vec::new();
        for (ruleset, segment, files) in unchecked.into_iter().take(READS_PER_POLL) {
            match smallest_size(store, corpus, segment, &files).await {
                Ok(Some(size)) if size <= self.limit_for(corpus, ruleset, segment) => fitting.push((ruleset, segment)),
                Ok(_) => self.results.extend([(ruleset, segment)]),
                Err(error) => {
                    pass.fail(telemetry::chain(&error));
                    break;
                }
            }
        }
        fitting
    }
}

/// Returns the listed size of the smallest of a segment's `files`, or `None` if the manifest is lost.
async fn smallest_size(
    store: &Store,
    corpus: &Corpus,
    segment: SegmentOrdinal,
    files: &[FileOrdinal],
) -> Result<Option<u64>, objects::ReadError> {
    let Some(digest) = corpus.segment(segment).map(|segment| segment.manifest) else { return Ok(None) };
    let Ok(manifest) = objects::manifest(digest).read_within(store, READ_TIMEOUT).await? else { return Ok(None) };
    Ok(files.iter().filter_map(|file| manifest.files.get(file.0 as usize)).map(|file| file.size).min())
}
