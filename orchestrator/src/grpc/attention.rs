//! Adds to responses what clients need for their list of problems: stalls, and the unscanned files that need no action.

use protocol::v1;
use scheduling::{Stall, StallPhase, StalledWork, State};
use types::{CorpusId, RulesetId, RulesetVersion, Timestamp};

use crate::metrics::{ChangingFiles, Stalls};

pub(super) fn stalls_of(stalls: &Stalls, corpus: CorpusId, now: Timestamp) -> Vec<v1::Stall> {
    stalls.of(corpus).into_iter().map(|stall| message(stall, now)).collect()
}

fn message(Stall { corpus: _, work, phase, since, worker, lost_jobs }: Stall, now: Timestamp) -> v1::Stall {
    let work = match work {
        StalledWork::Listing => v1::StalledWork::Listing,
        StalledWork::LookUp => v1::StalledWork::LookUp,
        StalledWork::Scan => v1::StalledWork::Scan,
        StalledWork::Maintenance => v1::StalledWork::Maintenance,
    };
    let phase = match phase {
        StallPhase::NoWorkers => v1::StallPhase::NoWorkers,
        StallPhase::Running => v1::StallPhase::Running,
        StallPhase::Retrying => v1::StallPhase::Retrying,
        StallPhase::Waiting => v1::StallPhase::Waiting,
        StallPhase::Queued => v1::StallPhase::Queued,
    };
    let stalled_ms = now.0.saturating_sub(since.0);
    let worker = worker.unwrap_or_default();
    v1::Stall { work: work.into(), phase: phase.into(), stalled_ms, worker, lost_jobs }
}

/// Flags the active hunts whose corpus has a stalled listing. Their state does not change.
pub(super) fn flag_overdue_listings(stalls: &Stalls, hunts: &mut [v1::Hunt]) {
    for hunt in active(hunts) {
        let listing = stalls.of(CorpusId(hunt.corpus_id)).into_iter().find(|stall| stall.work == StalledWork::Listing);
        hunt.listing_overdue_since_ms = listing.map(|stall| stall.since.0);
    }
}

/// Sets [`v1::Hunt::changing_files`] of the active hunts. Their state does not change.
pub(super) fn count_changing_files(changing: &ChangingFiles, hunts: &mut [v1::Hunt]) {
    for hunt in active(hunts) {
        hunt.changing_files = changing.get(CorpusId(hunt.corpus_id));
    }
}

fn active(hunts: &mut [v1::Hunt]) -> impl Iterator<Item = &mut v1::Hunt> {
    hunts.iter_mut().filter(|hunt| matches!(hunt.state(), v1::HuntState::Running | v1::HuntState::CaughtUp))
}

/// Sets [`v1::Hunt::unscanned_without_action`] of the current hunts.
pub(super) fn count_without_action(state: &State, hunts: &mut [v1::Hunt]) {
    for hunt in hunts.iter_mut().filter(|hunt| hunt.state() != v1::HuntState::Superseded) {
        let id = CorpusId(hunt.corpus_id);
        let ruleset = RulesetId(hunt.ruleset_id);
        let version = hunt.version.as_ref().and_then(|version| version.version.as_ref());
        if let (Some(corpus), Some(coverage), Some(version)) = (state.corpus(id), state.coverage(id, ruleset), version)
        {
            hunt.unscanned_without_action = coverage.unscanned_without_action(RulesetVersion(version.number), corpus);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stalled_listing_of_its_own_corpus_flags_an_active_hunt() {
        let stall = |corpus, work| {
            let phase = StallPhase::Running;
            let worker = Some("w".to_owned());
            Stall { corpus: CorpusId(corpus), work, phase, since: Timestamp(5_000), worker, lost_jobs: 0 }
        };
        let stalls = Stalls::default();
        stalls.set(vec![stall(1, StalledWork::Scan), stall(2, StalledWork::Listing), stall(2, StalledWork::Scan)]);
        let hunt = |(corpus_id, state): (u32, v1::HuntState)| v1::Hunt {
            corpus_id,
            state: state.into(),
            ..v1::Hunt::default()
        };
        let mut hunts =
            [(1, v1::HuntState::Running), (2, v1::HuntState::CaughtUp), (2, v1::HuntState::Paused)].map(hunt);
        flag_overdue_listings(&stalls, &mut hunts);
        assert_eq!(hunts.map(|hunt| hunt.listing_overdue_since_ms), [None, Some(5_000), None]);

        let texts: Vec<_> =
            stalls_of(&stalls, CorpusId(1), Timestamp(70_000)).iter().map(|stall| stall.describe("a")).collect();
        assert_eq!(texts, ["the scan of corpus a has not advanced for 1 minute: worker w has the job"]);
    }
}
