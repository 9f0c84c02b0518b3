//! Wrong proofs: every hunt with a unit that workers left out of a file which it matches begins anew.
//!
//! Workers note such units in object storage, and ask for the rulesets of the job at hand. Only the leader knows all others: those that have
//! caught up, are paused, or come back from retirement. It goes by the cluster's time alone, as a worker's clock may be anywhere.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use scheduling::{Again, State};
use serde::{Deserialize, Serialize};
use store::{Store, keys};
use tokio::time::{MissedTickBehavior, interval, timeout};
use tonic::Status;
use types::{CorpusId, Digest, RulesetId, Timestamp};

use crate::node::Node;

/// How often a leader looks: one request to the storage, as long as no proof was wrong.
const LOOK: Duration = Duration::from_secs(5);
const DEADLINE: Duration = Duration::from_secs(60);

/// What the leader needs of [`keys::WRONG_PROOFS`].
#[derive(Deserialize)]
struct WrongProofs {
    units: BTreeMap<Digest, WrongProof>,
}

#[derive(Deserialize)]
struct WrongProof {
    found_at_ms: u64,
}

/// When a leader first saw that a unit's proof is wrong. [`keys::NOTICED_PROOFS`] has one for each such unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Notice {
    /// By a worker's clock. It only tells this finding from a later one, after somebody has emptied the workers' list.
    found_at_ms: u64,
    /// Answers from before may lack the unit's findings.
    noticed_at: Timestamp,
}

type Notices = BTreeMap<Digest, Notice>;

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("failed to read or write which proofs are wrong")]
    Store(#[from] store::Error),
    #[error("failed to understand which proofs are wrong")]
    Format(#[from] serde_json::Error),
    #[error("failed to make answers owed again")]
    Log(#[source] Box<Status>),
}

/// While this node leads: makes owed again what was answered with a wrong proof.
pub(crate) async fn keep_looking(node: Arc<Node>) {
    let looking = async {
        let mut tick = interval(LOOK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            if !node.raft.is_leader() {
                continue;
            }
            // What stands in the way is the storage or the cluster itself, and others say so.
            match timeout(DEADLINE, look(&node)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::debug!(error = telemetry::chain(&error), "wrong proofs are looked at later"),
                Err(_) => tracing::debug!("wrong proofs are looked at later: there was no answer in time"),
            }
        }
    };
    node.stop.run_until_cancelled(looking).await;
}

async fn look(node: &Node) -> Result<(), Error> {
    let Some(wrong) = node.store.get_optional(keys::WRONG_PROOFS).await? else { return Ok(()) };
    let wrong: WrongProofs = serde_json::from_slice(&wrong)?;
    let in_log = |status: Status| Error::Log(Box::new(status));
    node.check_leads().await.map_err(in_log)?;
    // After the list was read: whatever is granted from now on runs its units on every file.
    let now = node.view.time();
    let (_, state) = node.view.freeze();
    let notices = notice(&node.store, &state, &wrong, now).await?;
    for (before, hunts) in stale_hunts(&state, &notices) {
        let count = hunts.len();
        let segments = node.ask_again(hunts, Again::Everything { before }, None).await.map_err(in_log)?;
        tracing::warn!(hunts = count, segments, "a proof was wrong, so all hunts with its rule begin anew");
    }
    Ok(())
}

/// Keeps the time of each unit that is new, so that the next leader does not begin the same hunts once more.
async fn notice(store: &Store, state: &State, wrong: &WrongProofs, now: Timestamp) -> Result<Notices, Error> {
    let kept = store.get_optional(keys::NOTICED_PROOFS).await?;
    // If it is damaged, all is noticed anew: that costs a sweep, and no answer.
    let kept: Notices = kept.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
    let mut notices = Notices::new();
    for (unit, WrongProof { found_at_ms }) in &wrong.units {
        let known = kept.get(unit).copied().filter(|notice| notice.found_at_ms == *found_at_ms);
        let notice = known.unwrap_or_else(|| {
            // Who asked with a clock that is ahead has left hunts whose answers seem to be of the future.
            let times = hunts_with(state, *unit).into_iter().map(|(_, answers_since)| answers_since.plus_ms(1));
            Notice { found_at_ms: *found_at_ms, noticed_at: times.fold(now, Timestamp::max) }
        });
        notices.insert(*unit, notice);
    }
    if notices != kept {
        store.put(keys::NOTICED_PROOFS, serde_json::to_vec(&notices)?.into()).await?;
    }
    Ok(notices)
}

/// Hunts that may have answers from before a wrong proof was noticed, by the latest such time. One that has ended keeps its answers until it
/// goes on: nobody would give it others.
fn stale_hunts(state: &State, notices: &Notices) -> BTreeMap<Timestamp, Vec<(CorpusId, RulesetId)>> {
    let mut latest: BTreeMap<(CorpusId, RulesetId), Timestamp> = BTreeMap::new();
    for (unit, notice) in notices {
        for (hunt, answers_since) in hunts_with(state, *unit) {
            if answers_since < notice.noticed_at && !state.has_ended(hunt) {
                let before = latest.entry(hunt).or_insert(notice.noticed_at);
                *before = notice.noticed_at.max(*before);
            }
        }
    }
    let mut stale: BTreeMap<Timestamp, Vec<_>> = BTreeMap::new();
    for (hunt, before) in latest {
        stale.entry(before).or_default().push(hunt);
    }
    stale
}

/// Hunts whose current version has the unit, each with the time that none of its answers is older than.
fn hunts_with(state: &State, unit: Digest) -> Vec<((CorpusId, RulesetId), Timestamp)> {
    let has_unit = |id: RulesetId| state.ruleset(id).is_some_and(|it| it.units().binary_search(&unit).is_ok());
    let mut hunts = Vec::new();
    for (corpus, _) in state.corpora() {
        for (ruleset, coverage) in state.coverage_of(corpus) {
            if has_unit(ruleset) {
                hunts.push(((corpus, ruleset), coverage.answers_since()));
            }
        }
    }
    hunts
}

#[cfg(test)]
mod tests {
    use scheduling::{Command, RulesetState, Stamp};

    use super::*;
    use crate::scene::state_of;

    /// Both tenants' rulesets have it.
    fn unit() -> Digest {
        Digest::of(b"unit")
    }

    fn wrong(unit: Digest, found_at_ms: u64) -> WrongProofs {
        WrongProofs { units: BTreeMap::from([(unit, WrongProof { found_at_ms })]) }
    }

    fn commit(state: &mut State, command: Command) {
        state.apply(Stamp { index: 100, at: Timestamp(1), first_slot: 0 }, command);
    }

    fn store() -> (tempfile::TempDir, Store) {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        (dir, store)
    }

    /// What a leader does at that time. Returns the hunts that begin anew.
    async fn look_at(store: &Store, state: &mut State, wrong: &WrongProofs, now: u64) -> Vec<(CorpusId, RulesetId)> {
        let notices = notice(store, state, wrong, Timestamp(now)).await.unwrap();
        let mut begun = Vec::new();
        for (before, hunts) in stale_hunts(state, &notices) {
            begun.extend(hunts.iter().copied());
            commit(state, Command::AskAgain { hunts, what: Again::Everything { before } });
        }
        begun
    }

    fn scene() -> (State, Vec<(CorpusId, RulesetId)>) {
        let state = state_of(&[("red", 1), ("blue", 1)]);
        let hunts: Vec<_> = hunts_with(&state, unit()).into_iter().map(|(hunt, _)| hunt).collect();
        assert_eq!(hunts.len(), 2);
        (state, hunts)
    }

    #[tokio::test]
    async fn every_hunt_with_the_unit_begins_anew_once_whatever_a_workers_clock_says() {
        let ((_dir, store), (mut state, hunts)) = (store(), scene());
        assert!(look_at(&store, &mut state, &wrong(Digest::of(b"other"), 0), 10).await.is_empty());
        assert_eq!(look_at(&store, &mut state, &wrong(unit(), 0), 20).await, hunts);
        assert!(look_at(&store, &mut state, &wrong(unit(), 0), 30).await.is_empty(), "nor does the next leader");

        let ahead = Again::Everything { before: Timestamp(9_000) };
        commit(&mut state, Command::AskAgain { hunts: hunts.clone(), what: ahead });
        assert_eq!(look_at(&store, &mut state, &wrong(unit(), 7), 40).await, hunts, "it was found out once more");
        assert!(look_at(&store, &mut state, &wrong(unit(), 7), 50).await.is_empty());
    }

    #[tokio::test]
    async fn a_retired_ruleset_begins_anew_when_it_comes_back() {
        let ((_dir, store), (mut state, hunts)) = (store(), scene());
        let key = state.ruleset(hunts[0].1).unwrap().key.clone();
        commit(&mut state, Command::SetRulesetState { key: key.clone(), state: RulesetState::Retired });
        assert_eq!(look_at(&store, &mut state, &wrong(unit(), 0), 20).await, [hunts[1]]);
        let again = Command::PutRuleset {
            key,
            digest: Digest::of(b"rules"),
            units: vec![unit()],
            corpora: types::CorpusSelection::All,
            source_bytes: 1,
            priority: scheduling::Priority::default(),
        };
        commit(&mut state, again);
        assert_eq!(look_at(&store, &mut state, &wrong(unit(), 0), 30).await, [hunts[0]]);
    }
}
