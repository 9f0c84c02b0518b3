//! Invariant: segments are immutable, and a dropped segment never reappears. A merge changes no receipt and queues no
//! alert.

use types::CorpusId;

use super::Step;
use crate::{Event, HuntState, State};

pub(super) fn check(step: &Step<'_>) {
    for (id, before) in step.before.corpora() {
        let Some(after) = step.after.corpus(id) else { continue };
        assert!(before.dropped().is_subset(after.dropped()), "a dropped ordinal of corpus {id:?} was reused");
        for (ordinal, segment) in before.segments() {
            let is_kept = after.segment(ordinal) == Some(segment);
            assert!(is_kept || after.dropped().contains(ordinal.0), "segment {ordinal} changed");
        }
    }
    for event in step.events {
        match *event {
            Event::SegmentsMerged { corpus, omitted, .. } => check_removal(step, corpus, omitted.into()),
            Event::SegmentsDropped { corpus, files, .. } => check_removal(step, corpus, files),
            _ => {}
        }
    }
}

/// Checks a step that merged or dropped segments. `removed` is the number of files that left the corpus.
fn check_removal(step: &Step<'_>, id: CorpusId, removed: u64) {
    let [before, after] = [step.before, step.after].map(|state| state.corpus(id).expect("the corpus exists"));
    assert_eq!(before.files - removed, after.files);
    assert_eq!(before.gone_files - removed, after.gone_files, "a file that is not gone left the corpus");
    let outbox = |state: &State| state.outbox(&after.key.tenant).map(|it| it.entries().cloned().collect::<Vec<_>>());
    assert_eq!(outbox(step.before), outbox(step.after), "pending alerts changed");
    let receipts = |state: &State| {
        let hunts = state.hunts().filter(|hunt| hunt.corpus_id == id);
        hunts.filter(|hunt| removed == 0 || hunt.state == HuntState::Superseded).collect::<Vec<_>>()
    };
    for (before, mut after) in receipts(step.before).into_iter().zip(receipts(step.after)) {
        if before.stored_bytes == u64::MAX {
            after.stored_bytes = u64::MAX; // a saturated total is only a lower bound
        }
        assert_eq!(before, after, "a receipt changed");
    }
}
