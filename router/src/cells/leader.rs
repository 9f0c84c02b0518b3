//! Tracks the address of a cell's leader, and whether the cell is down.

use std::time::Duration;

use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

/// How long the router may have no contact with a leader before the cell counts as down. This is long enough for an
/// election. It is also short enough that a read across all cells finishes within the client's 5 s timeout.
pub(super) const DOWN_AFTER: Duration = Duration::from_secs(3);
/// How long the router rejects leaders with an older Raft term, counted from its last contact with a leader. It must
/// accept them eventually, because the term can go backwards when a cell is restored from a backup.
const TERM_VALIDITY: Duration = Duration::from_secs(1);

pub(super) struct Leader(watch::Sender<State>);

struct State {
    address: Option<String>,
    term: u64,
    /// The time of the last contact with a leader, if any.
    contact: Option<Instant>,
    down_at: Instant,
    /// The last reason why a member could not be used.
    problem: String,
}

impl Leader {
    pub(super) fn new() -> Self {
        let (down_at, problem) = (Instant::now() + DOWN_AFTER, String::new());
        Self(watch::Sender::new(State { address: None, term: 0, contact: None, down_at, problem }))
    }

    pub(super) fn last_contact(&self) -> Option<Instant> {
        self.0.borrow().contact
    }

    pub(super) fn is_down(&self) -> bool {
        self.0.borrow().down_at <= Instant::now()
    }

    pub(super) fn problem(&self) -> String {
        let problem = &self.0.borrow().problem;
        if problem.is_empty() { "its leader does not respond".to_owned() } else { problem.clone() }
    }

    /// Records that the member at `address` claims to be the leader.
    pub(super) fn confirm(&self, address: &str, term: u64) {
        self.0.send_if_modified(|state| {
            if term < state.term && state.contact.is_some_and(|contact| contact.elapsed() < TERM_VALIDITY) {
                return false;
            }
            // Within a term, keep the known address. The leader may be reachable at several addresses, and switching
            // between them would restart the calls in progress.
            let is_same = term == state.term && state.contact.is_some_and(|at| at.elapsed() < TERM_VALIDITY);
            if is_same && state.address.as_deref().is_some_and(|known| known != address) {
                return false;
            }
            let now = Instant::now();
            let is_news = state.address.as_deref() != Some(address) || state.down_at <= now;
            let (address, problem) = (Some(address.to_owned()), String::new());
            *state = State { address, term, contact: Some(now), down_at: now + DOWN_AFTER, problem };
            is_news
        });
    }

    /// Records that another member has named `address` as the leader.
    pub(super) fn redirect(&self, address: String) {
        self.0.send_modify(|state| state.address = Some(address));
    }

    pub(super) fn record_problem(&self, problem: String) {
        self.0.send_if_modified(|state| {
            state.problem = problem;
            false
        });
    }

    /// Waits until the leader's address is known and differs from `old`. Returns `None` once the cell is down.
    pub(super) async fn wait_for_address(&self, old: Option<&str>) -> Option<String> {
        let mut changes = self.0.subscribe();
        loop {
            let (address, down_at) = {
                let state = changes.borrow_and_update();
                (state.address.clone(), state.down_at)
            };
            if down_at <= Instant::now() {
                return None;
            }
            if address.is_some() && address.as_deref() != old {
                return address;
            }
            // Ignore the result: the loop rereads the state after both a change and a timeout.
            let _ = timeout_at(down_at, changes.changed()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_newer_term_replaces_a_responsive_leader() {
        let leader = Leader::new();
        leader.confirm("one:1", 7);
        // Keeps the contact recent however slowly the test runs.
        leader.0.send_modify(|state| state.contact = Some(Instant::now() + Duration::from_secs(3600)));
        leader.confirm("deposed:1", 6);
        leader.confirm("alias:1", 7);
        assert_eq!(leader.0.borrow().address.as_deref(), Some("one:1"));
        leader.confirm("two:1", 8);
        assert_eq!(leader.wait_for_address(Some("one:1")).await.unwrap(), "two:1");
    }

    #[tokio::test]
    async fn silent_cell_is_down_until_any_leader_responds() {
        let leader = Leader::new();
        leader.confirm("one:1", 7);
        leader.0.send_modify(|state| (state.contact, state.down_at) = (None, Instant::now()));
        assert_eq!(leader.wait_for_address(None).await, None);
        leader.confirm("restored:1", 1);
        assert_eq!(leader.wait_for_address(None).await.unwrap(), "restored:1");
    }
}
