//! The progress of hunts, and an estimate of the remaining time from successive observations of it.
//!
//! Unlike a [receipt](crate::receipt), progress includes the files that running jobs have scanned, so it can decrease
//! when a job is lost. For an estimate from a single observation of the queue, see [`crate::eta`].

mod estimator;

use std::collections::BTreeMap;

use protocol::v1;

pub use estimator::{Amount, Estimator, Rate, Sample};

impl Sample {
    /// Returns the progress of one hunt.
    pub fn from_hunt(hunt: &v1::Hunt) -> Self {
        let pending = hunt.pending_files.saturating_sub(hunt.uncommitted_files);
        let bytes = hunt.done_bytes.saturating_add(hunt.uncommitted_bytes).min(hunt.stored_bytes);
        Self {
            done: Amount { files: hunt.stored_files.saturating_sub(pending), bytes },
            total: Amount { files: hunt.stored_files, bytes: hunt.stored_bytes },
            is_total_known: hunt.listed_once,
        }
    }

    /// Returns the combined progress of several hunts.
    ///
    /// A worker reads a file once for all rulesets, so each corpus counts once, with the progress of its slowest hunt.
    pub fn from_hunts<'a>(hunts: impl IntoIterator<Item = &'a v1::Hunt>) -> Self {
        let mut corpora: BTreeMap<u32, Self> = BTreeMap::new();
        for hunt in hunts {
            let sample = Self::from_hunt(hunt);
            let slowest = corpora.entry(hunt.corpus_id).or_insert(sample);
            if sample.done.work() < slowest.done.work() {
                *slowest = sample;
            }
        }
        corpora.into_values().fold(Self { is_total_known: true, ..Self::default() }, |sum, corpus| Self {
            done: sum.done.saturating_add(corpus.done),
            total: sum.total.saturating_add(corpus.total),
            is_total_known: sum.is_total_known && corpus.is_total_known,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hunt(corpus_id: u32, committed: u64, uncommitted: u64) -> v1::Hunt {
        v1::Hunt {
            corpus_id,
            stored_files: 100,
            stored_bytes: 1_000,
            pending_files: 100 - committed,
            done_bytes: committed * 10,
            uncommitted_files: uncommitted,
            uncommitted_bytes: uncommitted * 10,
            listed_once: true,
            ..v1::Hunt::default()
        }
    }

    #[test]
    fn running_jobs_count_but_never_exceed_the_total() {
        assert_eq!(Sample::from_hunt(&hunt(1, 20, 0)).done, Amount { files: 20, bytes: 200 });
        assert_eq!(Sample::from_hunt(&hunt(1, 20, 5)).done, Amount { files: 25, bytes: 250 });
        assert_eq!(Sample::from_hunt(&hunt(1, 20, 500)).done, Amount { files: 100, bytes: 1_000 });
    }

    #[test]
    fn each_corpus_counts_once_with_its_slowest_hunt() {
        let unlisted = v1::Hunt { listed_once: false, ..hunt(2, 1, 2) };
        let (done, total) = (Amount { files: 33, bytes: 330 }, Amount { files: 200, bytes: 2_000 });
        let sample = Sample::from_hunts(&[hunt(1, 20, 40), unlisted, hunt(1, 30, 0)]);
        assert_eq!(sample, Sample { done, total, is_total_known: false });
    }
}
