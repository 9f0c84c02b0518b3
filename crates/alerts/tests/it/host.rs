//! A cluster of one member without Raft.

use std::{
    collections::BTreeSet,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use alerts::Host;
use findings::Finding;
use futures::future::BoxFuture;
use scheduling::{AlertCommand, Command, Event, Progress, Stamp, State, VerdictCommand};
use tokio::sync::watch;
use types::{CorpusId, DestinationKey, Tenant, Timestamp};

#[derive(Default)]
pub(crate) struct Member {
    pub(crate) state: Mutex<State>,
    index: watch::Sender<u64>,
    pub(crate) is_follower: AtomicBool,
    /// Makes every commit of progress fail.
    pub(crate) lacks_quorum: AtomicBool,
    /// Makes `mark_gone` fail, as a member of an older release does.
    pub(crate) has_old_peer: AtomicBool,
    /// The findings in storage.
    pub(crate) findings: Mutex<Vec<Finding>>,
}

impl Member {
    pub(crate) fn try_apply(&self, command: Command) -> Result<Vec<Event>, String> {
        let mut state = self.state.lock().unwrap();
        let index = *self.index.borrow() + 1;
        let events = state.apply(Stamp { index, at: self.now(), first_slot: 0 }, command);
        self.index.send_replace(index);
        match &events[..] {
            [Event::Rejected { rejection }] => Err(rejection.to_string()),
            _ => Ok(events),
        }
    }

    #[track_caller]
    pub(crate) fn apply(&self, command: Command) -> Vec<Event> {
        self.try_apply(command).unwrap()
    }
}

impl Host for Member {
    fn with_state(&self, read: &mut dyn FnMut(&State)) {
        read(&self.state.lock().unwrap());
    }

    fn find_findings(&self, _: Tenant, ids: BTreeSet<u128>) -> BoxFuture<'_, Result<Vec<Finding>, String>> {
        let is_wanted = |finding: &&Finding| ids.contains(&u128::from_be_bytes(*finding.id().as_bytes()));
        let found: Vec<_> = self.findings.lock().unwrap().iter().filter(is_wanted).cloned().collect();
        Box::pin(async { Ok(found) })
    }

    fn watch_state(&self) -> watch::Receiver<u64> {
        self.index.subscribe()
    }

    fn now(&self) -> Timestamp {
        findings::now()
    }

    fn is_leader(&self) -> bool {
        !self.is_follower.load(Ordering::SeqCst)
    }

    fn confirm_leadership(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.is_leader() })
    }

    fn commit(&self, progress: Progress) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            if self.lacks_quorum.load(Ordering::SeqCst) {
                return Err("no quorum".to_owned());
            }
            self.try_apply(Command::Alerts(AlertCommand::Progress(progress))).map(drop)
        })
    }

    fn commit_verdicts(&self, corpus: CorpusId, command: VerdictCommand) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            if self.lacks_quorum.load(Ordering::SeqCst) {
                return Err("no quorum".to_owned());
            }
            self.try_apply(Command::Verdicts { corpus, command }).map(drop)
        })
    }

    fn mark_gone(&self, key: DestinationKey, generation: u64, revision: u64) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            if self.has_old_peer.load(Ordering::SeqCst) {
                return Err("a member is too old".to_owned());
            }
            self.try_apply(Command::Alerts(AlertCommand::Gone { key, generation, revision })).map(drop)
        })
    }
}
