//! Plans the repair of lost objects, without doing any I/O.

use std::collections::{BTreeMap, BTreeSet};

use scheduling::{Command, State};
use types::{CorpusId, RulesetId, SegmentOrdinal};

use super::object::{Attempt, Object};

#[derive(Default)]
struct Work {
    rescan: BTreeMap<RulesetId, BTreeSet<SegmentOrdinal>>,
    list_now: bool,
}

/// Returns one repair command for each corpus with repairable damage.
///
/// A lost manifest is repaired by a listing, which either rebuilds the manifest or stores its files as a new segment.
/// Lost findings and hashes are repaired by a rescan. Lost rulesets must be pushed again by a user.
///
/// Skips ended hunts, and tenants that are frozen or suspended.
pub(crate) fn plan(state: &State, damaged: impl IntoIterator<Item = Object>) -> Vec<Command> {
    let mut work: BTreeMap<CorpusId, Work> = BTreeMap::new();
    for object in damaged.into_iter().filter(|object| object.key(state).is_some()) {
        let Some((corpus, segment)) = object.segment().filter(|(id, _)| state.is_corpus_writable(*id)) else {
            continue;
        };
        let mut rulesets = Vec::new();
        match object {
            Object::Ruleset(..) => {}
            Object::Manifest(..) => {
                // A failing listing is retried soon anyway.
                if state.corpus(corpus).is_some_and(|it| !it.is_listing() && it.listing.failed == 0) {
                    work.entry(corpus).or_default().list_now = true;
                }
                // Earlier releases abandon a segment whose manifest is lost.
                let abandoned = state.coverage_of(corpus).filter(|(_, it)| it.abandon_reason(segment).is_some());
                rulesets.extend(abandoned.map(|(ruleset, _)| ruleset));
            }
            // Rescan for all rulesets: if a file has changed, its new hash must not be paired with an old result.
            Object::Hashes(..) => rulesets.extend(state.coverage_of(corpus).map(|(ruleset, _)| ruleset)),
            Object::Findings(attempt) | Object::RuleFailures(attempt) => rulesets.push(attempt.ruleset),
        }
        for ruleset in rulesets.into_iter().filter(|ruleset| !state.has_ended((corpus, *ruleset))) {
            work.entry(corpus).or_default().rescan.entry(ruleset).or_default().insert(segment);
        }
    }
    let command = |(corpus, Work { rescan, list_now }): (CorpusId, Work)| {
        let rescan = rescan.into_iter().map(|(ruleset, segments)| (ruleset, segments.into_iter().collect()));
        Command::Repair { corpus, rescan: rescan.collect(), list_now }
    };
    work.into_iter().map(command).collect()
}

/// Describes how the object gets repaired.
pub(crate) fn remedy(state: &State, object: Object) -> &'static str {
    let is_scanning = |Attempt { corpus, ruleset, .. }: Attempt| {
        state
            .ruleset(ruleset)
            .zip(state.corpus(corpus))
            .is_some_and(|(ruleset, corpus)| state.hunts_in(ruleset, corpus))
    };
    match object {
        Object::Ruleset(..) => "push the same rules again with `dragnet rules push`",
        Object::Manifest(..) => "automatic: the corpus is listed again",
        Object::Findings(attempt) | Object::RuleFailures(attempt) if !is_scanning(attempt) => {
            "the hunt is not active; the segment is scanned again if it resumes"
        }
        Object::Findings(_) | Object::RuleFailures(_) | Object::Hashes(..) => "automatic: the segment is scanned again",
    }
}

#[cfg(test)]
mod tests {
    use scheduling::{AttemptResult, Event, RulesetState, ScanDone, SegmentGrant, Stamp};
    use types::Timestamp;

    use super::*;
    use crate::testing::fixtures::{SESSION, state_with};

    const CORPUS: CorpusId = CorpusId(1);
    const RULESET: RulesetId = RulesetId(1);
    const SEGMENT: SegmentOrdinal = SegmentOrdinal(1);

    fn commit(state: &mut State, index: u64, command: Command) -> Vec<Event> {
        state.apply(Stamp { index, at: Timestamp(9), first_slot: 0 }, command)
    }

    fn scan(state: &mut State, index: u64) {
        let grants = vec![SegmentGrant { session: SESSION, corpus: CORPUS, segment: SEGMENT, rulesets: vec![RULESET] }];
        let events = commit(state, index, Command::GrantSegments { grants });
        let [Event::LeaseGranted { lease, .. }] = events[..] else { panic!("{events:?}") };
        let outcome = AttemptResult::Done(ScanDone { matched: 1, findings: 1, ..ScanDone::default() });
        commit(state, index + 1, Command::SettleCompact { lease, outcome, others: Vec::new() });
    }

    /// Returns a state with a corpus of 3 segments, one of which is scanned. Also returns the scanned segment's
    /// manifest, hashes and findings objects.
    fn scanned() -> (State, [Object; 3]) {
        let mut state = state_with(&[("red", 3)]);
        assert_eq!(Object::of_segment(&state, CORPUS, SEGMENT), [Object::Manifest(CORPUS, SEGMENT)]);
        scan(&mut state, 100);
        let objects = Object::of_segment(&state, CORPUS, SEGMENT).try_into().unwrap();
        (state, objects)
    }

    #[test]
    fn lost_findings_make_only_their_segment_pending() {
        let (mut state, [_, hashes, findings]) = scanned();
        let repair = Command::Repair { corpus: CORPUS, rescan: vec![(RULESET, vec![SEGMENT])], list_now: false };
        assert_eq!(plan(&state, [hashes]), std::slice::from_ref(&repair));
        assert_eq!(plan(&state, [findings]), std::slice::from_ref(&repair));
        assert_eq!(repair.format(), 6);

        commit(&mut state, 200, repair);
        assert_eq!(state.hunts().next().unwrap().pending_files, 3);
        scan(&mut state, 300);

        assert_eq!(state.hunts().next().unwrap().outcomes.matched, 1, "the file counts once");
        assert_eq!((findings.key(&state), plan(&state, [findings])), (None, Vec::new()));
    }

    #[test]
    fn a_lost_manifest_makes_a_listing_due() {
        let (mut state, [manifest, ..]) = scanned();
        assert_eq!(state.listings_due(Timestamp(9)), 0);
        for command in plan(&state, [manifest]) {
            commit(&mut state, 200, command);
        }
        assert_eq!((state.listings_due(Timestamp(9)), state.hunts().next().unwrap().outcomes.matched), (1, 1));
    }

    #[test]
    fn a_retired_hunt_keeps_its_receipt() {
        let (mut state, [_, _, findings]) = scanned();
        let key = state.ruleset(RULESET).unwrap().key.clone();
        commit(&mut state, 200, Command::SetRulesetState { key, state: RulesetState::Retired });
        assert_eq!(plan(&state, [findings]), []);
        assert!(remedy(&state, findings).contains("not active"));
    }
}
