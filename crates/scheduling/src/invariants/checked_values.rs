//! Invariant: a result that may rest on other dataset values stays unchecked until a job has renewed it, or until its
//! rules are known to use none. Revisions never decrease.

use types::SegmentOrdinal;

use super::Step;
use crate::Event;

pub(super) fn check(step: &Step<'_>) {
    for (id, corpus) in step.after.corpora() {
        let revision = step.before.corpus(id).map_or(0, |before| before.datasets.revision());
        assert!(revision <= corpus.datasets.revision(), "the revision of corpus {id:?} decreased");
        assert!(corpus.datasets.is_valid(&corpus.spec.datasets), "the versions of corpus {id:?} are inconsistent");
        for (ruleset, coverage) in step.after.coverage_of(id) {
            assert!(coverage.are_values_valid(), "the values of {ruleset:?} in corpus {id:?} are inconsistent");
            assert!(corpus.datasets.is_tracked() || coverage.unchecked().is_empty(), "an untracked corpus has marks");
            let Some(before) = step.before.coverage(id, ruleset) else { continue };
            for segment in (before.unchecked() - coverage.unchecked()).iter().map(SegmentOrdinal) {
                let Some(version) = coverage.done_version(segment) else { continue };
                let has_result = step.events.contains(&Event::SegmentDone { corpus: id, segment, ruleset, version });
                assert!(has_result || coverage.is_exempt(version), "segment {segment} lost its mark without a check");
            }
        }
    }
}
