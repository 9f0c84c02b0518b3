//! Invariant: attempt counters are reset only by a result, a new version or a rescan.

use super::Step;
use crate::Event;

pub(super) fn check(step: &Step<'_>) {
    for (corpus, _) in step.before.corpora() {
        let Some(dropped) = step.after.corpus(corpus).map(|corpus| corpus.dropped()) else { continue };
        for (ruleset, coverage) in step.before.coverage_of(corpus) {
            let Some(after) = step.after.coverage(corpus, ruleset) else {
                assert!(step.events.contains(&Event::HuntDeleted { corpus, ruleset }));
                continue;
            };
            for (segment, before) in coverage.attempts().filter(|(segment, _)| !dropped.contains(segment.0)) {
                let done = step.events.iter().any(|event| {
                    matches!(event, Event::SegmentDone { corpus: c, segment: s, ruleset: r, .. }
                        if (*c, *s, *r) == (corpus, segment, ruleset))
                });
                let new_version = step
                    .events
                    .iter()
                    .any(|event| matches!(event, Event::RulesetPut { ruleset: r, created: true, .. } if *r == ruleset));
                let rescanned = step.events.iter().any(|event| {
                    matches!(event, Event::RescanScheduled { corpus: c, ruleset: r, .. } if (*c, *r) == (corpus, ruleset))
                });
                let now = after.attempts_of(segment);
                let grown = now.acquired >= before.acquired
                    && now.failed >= before.failed
                    && now.lost >= before.lost
                    && now.returned >= before.returned;
                assert!(done || new_version || rescanned || grown, "{before:?} became {now:?}");
                assert!(!done || now == Default::default(), "attempts of a done segment were not reset: {now:?}");
            }
        }
    }
}
