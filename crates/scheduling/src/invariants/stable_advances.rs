//! Invariant: an advance changes only the versions of results, and only in the idle segments that it names. It queues
//! no alert.

use super::Step;
use crate::{Command, State};

pub(super) fn check(step: &Step<'_>) {
    let Command::AdvanceSegments(advance) = step.command else { return };
    let coverages = [step.before, step.after].map(|state| state.coverage(advance.corpus, advance.ruleset));
    let ([Some(before), Some(after)], Some(corpus)) = (coverages, step.before.corpus(advance.corpus)) else { return };
    assert!(before.findings().eq(after.findings()), "a findings object changed");
    assert!(before.excepted().eq(after.excepted()), "an exception changed");
    let outbox = |state: &State| state.alerts(&corpus.key.tenant).map(|it| it.entries().cloned().collect::<Vec<_>>());
    assert_eq!(outbox(step.before), outbox(step.after), "pending alerts changed");
    for (segment, _) in corpus.segments().filter(|(it, _)| before.done_version(*it) != after.done_version(*it)) {
        assert_eq!([before, after].map(|it| it.done_version(segment)), [Some(advance.from), Some(advance.to)]);
        assert!(advance.segments.contains(segment.0), "segment {segment} was not named");
        assert!(!corpus.leased.contains(segment.0), "segment {segment} has a job");
        assert!(after.findings_version(segment).is_none_or(|version| version == advance.to));
    }
}
