//! Invariant: the counts in every receipt are consistent.
//!
//! Each stored file either has an outcome or is pending. The archive totals equal the sums over the scanned segments.

use types::ArchiveTotals;

use super::Step;
use crate::HuntState;

pub(super) fn check(step: &Step<'_>) {
    for hunt in step.after.hunts() {
        assert_eq!(hunt.stored_files, hunt.outcomes.total() + hunt.pending_files);
        let corpus = step.after.corpus(hunt.corpus_id).expect("the hunt's corpus exists");
        let ruleset = step.after.ruleset(hunt.ruleset_id).expect("the hunt's ruleset exists");
        let coverage = step.after.coverage(hunt.corpus_id, hunt.ruleset_id).expect("the hunt's coverage exists");
        let expired = coverage.hunt(hunt.version.number).expect("the hunt's totals exist").expired_files;
        let files: u64 = corpus.segments().map(|(_, segment)| u64::from(segment.files)).sum();
        assert_eq!(hunt.stored_files, files + expired);
        assert!(hunt.index_excluded <= hunt.outcomes.clean, "the index excluded files that are not clean");
        assert!(hunt.partly_scanned <= hunt.outcomes.matched, "a partly scanned file has not matched");
        if hunt.version.number != ruleset.current().number {
            continue; // its segments may since have been scanned at a later version
        }
        assert_eq!(expired, 0, "the current receipt counts files that left the corpus");
        let segments = coverage.pending(hunt.version.number, corpus);
        let pending = corpus.segments().filter(|(ordinal, _)| segments.contains(ordinal.0));
        let pending: u64 = pending.map(|(_, segment)| u64::from(segment.files)).sum();
        assert_eq!(hunt.pending_files, pending + hunt.held_files);
        let is_complete = hunt.pending_files == 0 && hunt.missing_files == 0 && hunt.listed_once;
        let awaits_checks = !coverage.unchecked().is_empty() && hunt.state != HuntState::Retired;
        assert_eq!(hunt.caught_up_at.is_some(), is_complete && !awaits_checks);
        let mut archives = ArchiveTotals::new(coverage.opens_archives());
        let done = coverage.archives().filter(|(segment, _)| !segments.contains(segment.0));
        done.for_each(|(_, segment)| archives.merge(&segment.totals()));
        assert_eq!(hunt.archives, archives);
        assert!(
            archives.incomplete <= hunt.outcomes.matched + hunt.outcomes.excepted() + hunt.held_files,
            "an incomplete archive is clean"
        );
        assert!(!step.after.hunts_in(ruleset, corpus) || archives.enabled == corpus.spec.archives.is_some());
        let must_follow = archives.enabled && step.after.hunts_in(ruleset, corpus);
        assert!(!must_follow || hunt.archive_formats == corpus.archive_formats, "results predate the formats");
        assert!(coverage.outdated().is_subset(&segments), "an outdated segment is not pending");
    }
}
