//! Notices when a watched hunt catches up, so that the watch can report it before its interval has passed.

use std::time::Duration;

use protocol::v1;
use scheduling::State;
use tokio::time::{sleep, timeout};
use types::{CorpusId, RulesetId, RulesetVersion};

use crate::cluster::Replica;

/// Minimum time between two checks, and so between two messages.
const MIN_PAUSE: Duration = Duration::from_millis(2);
/// Further time for each hunt in a message, which bounds the share of the leader's time that a watch can take.
const PAUSE_PER_HUNT: Duration = Duration::from_micros(500);

type Hunt = (CorpusId, RulesetId, RulesetVersion);

/// The hunts that had not caught up in a watch's last message.
#[derive(Default)]
pub(super) struct Behind {
    hunts: Vec<Hunt>,
    pause: Duration,
}

impl Behind {
    /// Selects from the hunts that were `sent`, which must come from `state`.
    pub(super) fn new(state: &State, sent: &[v1::Hunt]) -> Self {
        let key = |hunt: &v1::Hunt| {
            let version = hunt.version.as_ref()?.version.as_ref()?.number;
            Some((CorpusId(hunt.corpus_id), RulesetId(hunt.ruleset_id), RulesetVersion(version)))
        };
        Self {
            hunts: sent.iter().filter_map(key).filter(|hunt| !has_caught_up(state, *hunt)).collect(),
            pause: MIN_PAUSE + PAUSE_PER_HUNT * u32::try_from(sent.len()).unwrap_or(u32::MAX),
        }
    }

    /// Waits until one of the hunts catches up, or until `interval` has passed.
    pub(super) async fn wait(&self, replica: &Replica, interval: Duration) {
        if self.hunts.is_empty() {
            return sleep(interval).await;
        }
        let mut applied = replica.view.watch_applied();
        let caught_up = async {
            loop {
                sleep(self.pause).await;
                let is_due = replica.view.read(|state| self.hunts.iter().any(|hunt| has_caught_up(state, *hunt)));
                if is_due || applied.changed().await.is_err() {
                    break;
                }
            }
        };
        let _ = timeout(interval, caught_up).await;
    }
}

fn has_caught_up(state: &State, (corpus, ruleset, version): Hunt) -> bool {
    state.coverage(corpus, ruleset).is_some_and(|coverage| coverage.is_caught_up(version))
}
