//! Adds up the receipts of all slices, and compares the sums with the running totals of the whole state.

use std::collections::BTreeMap;

use types::{ArchiveTotals, CorpusId, Exception, Outcome, OutcomeCounts, RulesetId};

use crate::{HuntState, HuntView, State, model::Model};

/// Corpus and hunt totals, summed over the slices checked so far.
///
/// Superseded hunts and scanned bytes are left out. Their totals include results that have since been replaced, so they
/// cannot be recomputed from the slices.
#[derive(Default)]
pub struct SliceTotals {
    corpora: BTreeMap<CorpusId, CorpusSums>,
    hunts: BTreeMap<(CorpusId, RulesetId), HuntSums>,
}

#[derive(Debug, Default, PartialEq)]
struct CorpusSums {
    files: u64,
    bytes: u64,
    gone_files: u64,
}

#[derive(Debug, Default, PartialEq)]
struct HuntSums {
    outcomes: OutcomeCounts,
    partly_scanned: u64,
    packed_programs: u64,
    missing_files: u64,
    done_bytes: u64,
    findings: u64,
    rule_failures: u64,
    index_excluded: u64,
    archives: ArchiveTotals,
    is_behind: bool,
}

impl SliceTotals {
    pub(super) fn add(&mut self, model: &Model) {
        for id in model.corpora.keys().copied() {
            let sums = self.corpora.entry(id).or_default();
            sums.files += model.files(id);
            sums.bytes = sums.bytes.saturating_add(model.bytes(id));
        }
        for (id, ..) in &model.gone {
            self.corpora.entry(*id).or_default().gone_files += 1;
        }
        for hunt in model.hunt_views().filter(is_current) {
            self.hunts.entry((hunt.corpus_id, hunt.ruleset_id)).or_default().add(&hunt);
        }
    }

    /// Compares the totals in `whole` with the sums over its slices, and describes each difference. Every slice must
    /// have been added first.
    pub fn differences(&self, whole: &State) -> Vec<String> {
        let mut differences = Vec::new();
        for (id, corpus) in whole.corpora() {
            let totals = CorpusSums { files: corpus.files, bytes: corpus.bytes, gone_files: corpus.gone_files };
            let sums = self.corpora.get(&id);
            if sums != Some(&totals) {
                differences.push(format!("totals of corpus {id:?}: {totals:?} instead of {sums:?}"));
            }
        }
        for hunt in whole.hunts().filter(is_current) {
            let (key, mut totals) = ((hunt.corpus_id, hunt.ruleset_id), HuntSums::default());
            totals.add(&hunt);
            let sums = self.hunts.get(&key);
            if sums != Some(&totals) {
                differences.push(format!("totals of hunt {key:?}: {totals:?} instead of {sums:?}"));
            }
        }
        differences
    }
}

impl HuntSums {
    fn add(&mut self, hunt: &HuntView) {
        self.outcomes.add(Outcome::Matched, hunt.outcomes.matched);
        self.outcomes.add(Outcome::Clean, hunt.outcomes.clean);
        for exception in Exception::ALL {
            self.outcomes.add(Outcome::Excepted(exception), hunt.outcomes.count(exception));
        }
        self.partly_scanned += hunt.partly_scanned;
        self.packed_programs += hunt.packed_programs;
        self.missing_files += hunt.missing_files;
        self.done_bytes = self.done_bytes.saturating_add(hunt.done_bytes);
        self.findings += hunt.findings;
        self.rule_failures += hunt.rule_failures.files;
        self.index_excluded += hunt.index_excluded;
        self.archives.merge(&hunt.archives);
        self.is_behind |= hunt.caught_up_at.is_none();
    }
}

fn is_current(hunt: &HuntView) -> bool {
    hunt.state != HuntState::Superseded
}
