//! Invariant: the files of a segment never change, and a dropped segment never reappears. A merge changes no receipt and queues no
//! alert.

use types::CorpusId;

use super::Step;
use crate::{Event, HuntState, HuntView, State};

pub(super) fn check(step: &Step<'_>) {
    for (id, before) in step.before.corpora() {
        let Some(after) = step.after.corpus(id) else { continue };
        assert!(before.dropped().is_subset(after.dropped()), "a dropped ordinal of corpus {id:?} was reused");
        for (ordinal, segment) in before.segments() {
            let is_kept = after.segment(ordinal) == Some(segment)
                || after.predecessors.shared_manifest(ordinal) == Some(segment.manifest);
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
    let outbox = |state: &State| state.alerts(&after.key.tenant).map(|it| it.entries().cloned().collect::<Vec<_>>());
    assert_eq!(outbox(step.before), outbox(step.after), "pending alerts changed");
    let receipts = |state: &State| {
        let hunts = state.hunts().filter(|hunt| hunt.corpus_id == id);
        hunts.filter(|hunt| removed == 0 || hunt.state == HuntState::Superseded).collect::<Vec<_>>()
    };
    for (before, mut after) in receipts(step.before).into_iter().zip(receipts(step.after)) {
        if before.stored_bytes == u64::MAX {
            after.stored_bytes = u64::MAX; // a saturated total is only a lower bound
        }
        if before.rescans_formats && joins_a_sweep(step, &before) {
            after.rescans_formats = true;
        }
        if after.unchecked_segments > 0 {
            // Unchecked segments were merged, or the merge lost a record.
            after.unchecked_segments = before.unchecked_segments;
            after.caught_up_at = before.caught_up_at;
            after.state = before.state;
        }
        assert_eq!(before, after, "a receipt changed");
    }
}

/// Returns whether a step merged [outdated](crate::Coverage::outdated) segments with segments that the hunt has yet to
/// scan for another reason.
///
/// All of their files stay pending, but no longer only because of newer archive formats. The hunt may therefore stop
/// reporting a rescan for formats.
fn joins_a_sweep(step: &Step<'_>, hunt: &HuntView) -> bool {
    let [before, after] = [step.before, step.after].map(|it| it.corpus(hunt.corpus_id).expect("the corpus exists"));
    let sources = after.dropped() - before.dropped();
    let outdated = step.before.coverage(hunt.corpus_id, hunt.ruleset_id).expect("the coverage exists").outdated();
    !sources.is_disjoint(outdated) && !sources.is_subset(outdated)
}
