//! Generates user and maintenance commands for existing hunts: pause, retire, resume, set share, rescan and expire.
//!
//! Each command is chosen from the current state, and may be stale when it reaches the log.

use scheduling::{Command, Event, RescanScope, RulesetState, Share, State};
use testkit::Rng;
use types::{Exception, Timestamp};

use super::tally;

const STATE_SET: &str = "a ruleset was paused, retired or resumed";
const SHARE_SET: &str = "a tenant's share changed";
const RESCANNED: &str = "scanned segments became pending again";
const HUNT_DELETED: &str = "a hunt was deleted";
const VERSION_DELETED: &str = "a version was deleted";
const ADVANCED: &str = "segments advanced without jobs";

/// Returns a random command, or `None` if the state has nothing for it to act on.
pub(super) fn command(state: &State, rng: &mut Rng) -> Option<Command> {
    match rng.below(12) {
        0 => set_state(state, rng, RulesetState::Paused),
        1 => set_state(state, rng, RulesetState::Retired),
        2..4 => set_state(state, rng, RulesetState::Active),
        4 => set_share(state, rng),
        5..7 => rescan(state, rng),
        // Generate `RecordEnded` or `DeleteExpired` in the same way as real garbage collection.
        _ => state.next_retention_command(state.now(), pick(rng, &[0, 0, 3_000])?),
    }
}

/// Counts the events that these commands cause, and advances.
pub(super) fn count(event: &Event) {
    let counted = [
        (STATE_SET, matches!(event, Event::RulesetStateSet { .. })),
        (SHARE_SET, matches!(event, Event::ShareSet { .. })),
        (RESCANNED, matches!(event, Event::RescanScheduled { segments, .. } if *segments > 0)),
        (HUNT_DELETED, matches!(event, Event::HuntDeleted { .. })),
        (VERSION_DELETED, matches!(event, Event::VersionDeleted { .. })),
        (ADVANCED, matches!(event, Event::SegmentsAdvanced { segments: 1.., .. })),
    ];
    if let Some((name, _)) = counted.into_iter().find(|(_, occurred)| *occurred) {
        tally::count(name);
    }
}

fn set_state(state: &State, rng: &mut Rng, to: RulesetState) -> Option<Command> {
    let others = state.rulesets().filter(|(_, ruleset)| ruleset.state != to);
    let keys: Vec<_> = others.map(|(_, ruleset)| ruleset.key.clone()).collect();
    Some(Command::SetRulesetState { key: pick(rng, &keys)?, state: to })
}

fn set_share(state: &State, rng: &mut Rng) -> Option<Command> {
    let tenants: Vec<_> = state.corpora().map(|(_, corpus)| corpus.key.tenant.clone()).collect();
    let weight = pick(rng, &[1, 100, 300, Share::MAX_WEIGHT])?;
    let max_jobs = pick(rng, &[None, None, Some(1), Some(2)])?;
    Some(Command::SetShare { tenant: pick(rng, &tenants)?, share: Share { weight, max_jobs } })
}

fn rescan(state: &State, rng: &mut Rng) -> Option<Command> {
    let hunts: Vec<_> = state.hunts().map(|hunt| (hunt.corpus_id, hunt.ruleset_id)).collect();
    let scope = match rng.below(5) {
        0 => RescanScope::Exceptions { kinds: Exception::ALL.to_vec(), automatic: rng.one_in(2) },
        1 => RescanScope::Incomplete,
        2 => RescanScope::Everything { before: state.now() },
        _ => RescanScope::Everything { before: Timestamp(u64::MAX) },
    };
    Some(Command::Rescan { hunts: vec![pick(rng, &hunts)?], scope })
}

fn pick<T: Clone>(rng: &mut Rng, choices: &[T]) -> Option<T> {
    let position = rng.below(choices.len().max(1) as u64);
    choices.get(usize::try_from(position).unwrap()).cloned()
}

#[test]
fn hunts_are_retired_rescanned_and_deleted() {
    tally::assert_all_occur(&[10, 2], &[STATE_SET, SHARE_SET, RESCANNED, HUNT_DELETED, VERSION_DELETED]);
}

#[test]
fn segments_advance_without_jobs() {
    tally::assert_all_occur(&[20], &[ADVANCED]);
}
