//! Uses the content index and the stored hashes to estimate how much of a corpus sample a hunt would have to read, in
//! total and per rule.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use content_index::Query;
use protocol::v1;
use rules::Units;
use tokio::time::{Instant, timeout_at};
use types::{Digest, FileOrdinal};

use super::{Failure, environment};
use crate::{
    identities::StoredIdentities,
    job::{
        Corpus, Runner,
        identities::SegmentIdentities,
        index::{candidates, hunts_hashes, skips_unlisted},
    },
    origin::Origin,
    pool::SegmentFiles,
};

/// Time budget for estimating the effect of content indexes in a rule test.
///
/// The budget is divided equally among the indexed corpora. Once a corpus has used its share, its remaining segments
/// are skipped.
const TIME_LIMIT: Duration = Duration::from_secs(2);
/// Hard timeout for the content index estimates. `TIME_LIMIT` alone is not enough, because it is checked only between
/// segments, and one segment takes seconds with thousands of rules.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The sample of a corpus in which a hunt may skip files.
pub(super) struct IndexedSample {
    /// The position of this sample's result in the test's results.
    pub(super) position: usize,
    pub(super) corpus: Corpus,
    pub(super) segments: Vec<v1::SegmentSample>,
}

/// A running estimate of how much of a sample must be read.
struct Totals {
    estimate: v1::IndexEstimate,
    /// For each rule unit that the content index can narrow, by position, the total size of the files that it cannot
    /// rule out. The other units, of which a hash list has thousands, select every file and need no query.
    unit_bytes: BTreeMap<usize, u64>,
    /// Whether there are such other units.
    selects_everything: bool,
    /// The part of the estimate's indexed bytes that stored hashes rule out for all units.
    excluded_by_hash_bytes: u64,
}

impl Runner {
    /// Adds a content index estimate to each sample's result. Skips a sample if its corpus is unreadable, or if none of
    /// its manifests can be read.
    pub(super) async fn estimate_with_index(
        &self,
        units: Arc<Units>,
        samples: Vec<IndexedSample>,
        results: &mut [v1::SampleResult],
    ) {
        let time_limit = TIME_LIMIT / u32::try_from(samples.len().max(1)).unwrap_or(u32::MAX);
        let abort_at = Instant::now() + TIMEOUT;
        for IndexedSample { position, corpus, mut segments } in samples {
            let Ok(source) = self.open_corpus(&corpus).await else { continue };
            // Sorting by digest shuffles the segments, so the sample stays random if time runs out.
            segments.sort_by_cached_key(|sample| sample.segment.as_ref().map(|segment| segment.manifest.clone()));
            let mut totals = Totals::new(&units);
            let stop_at = Instant::now() + time_limit;
            for segment in segments {
                // A segment that fails is left out of the estimate.
                let _ = timeout_at(abort_at, self.add_segment(&units, &corpus, &source, segment, &mut totals)).await;
                if Instant::now() >= stop_at.min(abort_at) {
                    break;
                }
            }
            results[position].index = (totals.estimate.files > 0).then(|| totals.finish(&units));
        }
    }

    async fn add_segment(
        &self,
        units: &Arc<Units>,
        corpus: &Corpus,
        source: &Origin,
        sample: v1::SegmentSample,
        totals: &mut Totals,
    ) -> Result<(), Failure> {
        let digest = sample.segment.unwrap_or_default().manifest().map_err(environment)?;
        let files = self.load_files(corpus, source, digest).await?;
        // The first query matches nothing. Its candidates are therefore the files that must be read regardless of the
        // rules.
        let per_unit = totals.unit_bytes.keys().map(|position| Query::unit(Arc::clone(units), *position));
        let queries = [Query::any_literal(Vec::new())].into_iter().chain(per_unit).collect();
        let found = match corpus.index_percent {
            Some(_) => candidates(self.inputs.store(), &digest, &files, queries).await.unwrap_or_default(),
            None => Vec::new(),
        };
        let by_hash = Box::pin(self.unlisted_files(units, corpus, digest, &files)).await.unwrap_or_default();
        // The estimate applies to the bytes that the test scanned, which already omit these files.
        let sampled: Vec<_> = sample.files.into_iter().map(FileOrdinal).collect();
        let unmatchable = self.unmatchable(&files, vec![Arc::clone(units)], sampled.clone()).await;
        for file in sampled.into_iter().filter(|file| !unmatchable.contains(file)) {
            match files.manifest.files.get(file.0 as usize).map(|entry| entry.size) {
                Some(size) if by_hash.contains(&file) => totals.add_excluded_by_hash(size),
                Some(size) if size <= files.max_file_bytes => totals.add(file, size, &found),
                Some(_) | None => {}
            }
        }
        Ok(())
    }

    /// Returns the files that a hunt for hashes would skip, or `None` if `units` are no such hunt.
    async fn unlisted_files(
        &self,
        units: &Arc<Units>,
        corpus: &Corpus,
        manifest: Digest,
        files: &SegmentFiles,
    ) -> Option<BTreeSet<FileOrdinal>> {
        if !hunts_hashes(units) {
            return None;
        }
        let stored = StoredIdentities::read(self.inputs.store(), &corpus.key.tenant, manifest).await.ok();
        let identities = SegmentIdentities::new(stored, files.hashes.clone()).await.ok()?;
        let mut unlisted = BTreeSet::new();
        if skips_unlisted(units) {
            unlisted = self.look_up_stored(files, &identities.known, corpus.datasets.clone(), &[]).await.unlisted();
        }
        self.excluded_by_hash(files, &identities.known, vec![Arc::clone(units)], &unlisted).await.pop()
    }
}

impl Totals {
    fn new(units: &Arc<Units>) -> Self {
        let is_selective = |position: &usize| !Query::unit(Arc::clone(units), *position).selects_everything();
        let unit_bytes: BTreeMap<_, _> = (0..units.len()).filter(is_selective).map(|position| (position, 0)).collect();
        let selects_everything = unit_bytes.len() < units.len();
        Self { estimate: v1::IndexEstimate::default(), unit_bytes, selects_everything, excluded_by_hash_bytes: 0 }
    }

    fn add_excluded_by_hash(&mut self, size: u64) {
        self.estimate.files += 1;
        self.estimate.bytes += size;
        self.estimate.indexed_bytes += size;
        self.excluded_by_hash_bytes += size;
    }

    /// Adds a file to the estimate.
    ///
    /// `found` holds the files that the content index cannot rule out: first those that are always read, then one set
    /// per unit in `unit_bytes`. It is empty if the segment has no usable index.
    fn add(&mut self, file: FileOrdinal, size: u64, found: &[BTreeSet<FileOrdinal>]) {
        let mut is_candidate = true;
        if let Some((always, per_unit)) = found.split_first()
            && !always.contains(&file)
        {
            self.estimate.indexed_bytes += size;
            is_candidate = self.selects_everything;
            for (bytes, _) in self.unit_bytes.values_mut().zip(per_unit).filter(|(_, found)| found.contains(&file)) {
                *bytes += size;
                is_candidate = true;
            }
        }
        self.estimate.files += 1;
        self.estimate.bytes += size;
        self.estimate.candidate_files += u64::from(is_candidate);
        self.estimate.candidate_bytes += if is_candidate { size } else { 0 };
    }

    fn finish(self, units: &Units) -> v1::IndexEstimate {
        let remaining_bytes = self.estimate.indexed_bytes - self.excluded_by_hash_bytes;
        let candidate_bytes = |position: usize| self.unit_bytes.get(&position).copied().unwrap_or(remaining_bytes);
        let with_candidates = units.iter().zip((0..units.len()).map(candidate_bytes)).filter(|(_, bytes)| *bytes > 0);
        let rules = with_candidates.flat_map(|(unit, bytes)| {
            let namespace = units.namespace(unit);
            let candidates =
                move |rule: &String| v1::RuleCandidates { namespace: namespace.to_owned(), rule: rule.clone(), bytes };
            unit.rules.iter().map(candidates)
        });
        v1::IndexEstimate { rules: rules.collect(), ..self.estimate }
    }
}

#[cfg(test)]
mod tests {
    use types::RulesetSource;

    use super::*;

    #[test]
    fn file_excluded_by_hash_is_a_candidate_of_no_rule() {
        let text = format!("import \"hash\" rule r {{ condition: hash.md5(0, filesize) == \"{}\" }}", "1".repeat(32));
        let artifact = rules::split(vec![RulesetSource { namespace: "n".to_owned(), text }]);
        let units = Arc::new(rules::program(&artifact, None).units);
        let mut totals = Totals::new(&units);
        totals.add_excluded_by_hash(90);
        totals.add(FileOrdinal(1), 10, &[BTreeSet::new()]);
        let rules = vec![v1::RuleCandidates { namespace: "n".to_owned(), rule: "r".to_owned(), bytes: 10 }];
        let expected = v1::IndexEstimate {
            files: 2,
            bytes: 100,
            candidate_files: 1,
            candidate_bytes: 10,
            indexed_bytes: 100,
            rules,
        };
        assert_eq!(totals.finish(&units), expected);
    }
}
