//! Plans one round of alert delivery, and computes the progress to commit afterwards.
//!
//! A round may end early, and the stored counters (`Tallies`) must cover only the alerts whose progress is committed.
//! The policy that holds back alerts therefore runs twice: over the whole round to choose what to send, then over the
//! completed part to update the counters.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use formats::Alert;
use scheduling::Tallies;

use crate::{
    alerted::Outcomes,
    ledger::{Key, Ledger, Outcome},
    notices::{Notice, OutboxProgress},
    policy::{self, Policy, Verdict},
    reader::{Candidate, Content, Item},
};

/// The inputs of a round, all read from the same version of the replicated state.
pub(crate) struct Round {
    policy: Policy,
    tallies: Tallies,
    notices: Vec<(Key, Notice)>,
    /// For each queued alert, whether its finding is suppressed or triaged as a false positive. The length of this list
    /// is the number of alerts in the round.
    silenced: Vec<bool>,
    /// Whether the previous versions of changed files had alerted before the round.
    previous: Outcomes,
}

/// The state of one pass over the alerts of a round.
struct Pass {
    tallies: Tallies,
    outcomes: Outcomes,
}

/// The notices and alerts to send, in order.
pub(crate) struct Outgoing {
    pub(crate) keys: Vec<Key>,
    pub(crate) alerts: Vec<Arc<Alert>>,
}

/// The result of a delivery round. Counts only the alerts ahead of the first one that still has to be sent.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RoundResult {
    /// The number of completed items at the front of the queue.
    pub(crate) items: usize,
    pub(crate) delivered: u64,
    pub(crate) held_back: u64,
    pub(crate) failed: u64,
    /// The updated counters for hourly caps and retrohunt summaries, or `None` if they are unchanged.
    pub(crate) tallies: Option<Tallies>,
}

impl Round {
    pub(crate) fn new(
        tenant: &str,
        policy: Policy,
        mut tallies: Tallies,
        progress: OutboxProgress,
        notices: Vec<Notice>,
        silenced: Vec<bool>,
    ) -> Self {
        tallies.windows.retain(|_, window| window.held_back > 0 || !policy::has_ended(window, progress.at));
        let notices = notices.into_iter().map(|notice| (Key::Notice(notice.alert.id(tenant)), notice)).collect();
        Self { policy, tallies, notices, silenced, previous: Outcomes::new() }
    }

    pub(crate) fn with_previous(self, previous: Outcomes) -> Self {
        Self { previous, ..self }
    }

    pub(crate) fn notice_keys(&self) -> Vec<Key> {
        self.notices.iter().map(|(key, _)| *key).collect()
    }

    /// Ends the round before the first alert that must wait for a notice. The notice reports that the alert's rule
    /// exceeded its hourly cap, and is sent in the next round.
    pub(crate) fn end_before_next_notice(&mut self, window: &[Item]) {
        let mut pass = self.start_pass();
        let must_wait = |(index, item): (usize, &Item)| {
            let needs_notice =
                matches!(&item.content, Content::Alert(it) if self.policy.needs_notice_before(&pass.tallies, it));
            self.decide(&mut pass, index, item, None);
            needs_notice && index > 0
        };
        if let Some(length) = window.iter().enumerate().position(must_wait) {
            self.silenced.truncate(length);
        }
    }

    pub(crate) fn outgoing(&self, window: &[Item]) -> Outgoing {
        let notices = self.notices.iter().map(|(key, notice)| (*key, Arc::clone(&notice.alert)));
        let (mut keys, mut alerts): (Vec<_>, Vec<_>) = notices.unzip();
        let mut pass = self.start_pass();
        for (index, item) in window.iter().enumerate().take(self.silenced.len()) {
            if let Content::Alert(Candidate { alert, .. }) | Content::Triage { alert, .. } = &item.content
                && self.decide(&mut pass, index, item, None) == Verdict::Send
            {
                keys.push(Key::Alert(item.position));
                alerts.push(Arc::clone(alert));
            }
        }
        Outgoing { keys, alerts }
    }

    /// Returns the round's result, and whether each of the completed alerts was delivered.
    pub(crate) fn settle(&self, window: &[Item], ledger: &Ledger) -> (RoundResult, Outcomes) {
        let mut settled = RoundResult::default();
        let mut pass = self.start_pass();
        for (index, item) in window.iter().enumerate().take(self.silenced.len()) {
            let outcome = ledger.outcome(Key::Alert(item.position));
            match (&item.content, outcome, self.decide(&mut pass, index, item, outcome)) {
                (Content::Lost { alerts, .. }, ..) => settled.failed += alerts,
                (_, Some(Outcome::Delivered), _) => settled.delivered += 1,
                (_, Some(Outcome::Failed), _) => settled.failed += 1,
                (_, None, Verdict::HoldBack) => settled.held_back += 1,
                (_, None, Verdict::Repeat) => {}
                (_, None, Verdict::Send) => break,
            }
            if let Content::Triage { others, .. } = item.content {
                settled.held_back += others;
            }
            settled.items += 1;
        }
        let Pass { tallies, outcomes } = self.pass_over(&window[..settled.items], ledger);
        settled.tallies = Some(tallies).filter(|it| *it != self.tallies);
        (settled, outcomes)
    }

    fn start_pass(&self) -> Pass {
        Pass { tallies: self.tallies.clone(), outcomes: Outcomes::new() }
    }

    fn pass_over(&self, handled: &[Item], ledger: &Ledger) -> Pass {
        let mut pass = self.start_pass();
        let sent = self.notices.iter().filter(|(key, _)| ledger.outcome(*key).is_some());
        sent.for_each(|(_, notice)| notice.record(&mut pass.tallies));
        for (index, item) in handled.iter().enumerate() {
            self.decide(&mut pass, index, item, ledger.outcome(Key::Alert(item.position)));
        }
        pass
    }

    /// Decides the fate of an item. An alert without an `outcome` is expected to be delivered if it is sent.
    fn decide(&self, pass: &mut Pass, index: usize, item: &Item, outcome: Option<Outcome>) -> Verdict {
        let candidate = match &item.content {
            Content::Alert(candidate) => candidate,
            Content::Triage { .. } => return Verdict::Send,
            Content::Lost { .. } => return Verdict::HoldBack,
        };
        let previous = candidate.previous.and_then(|it| pass.outcomes.get(&it.id).or(self.previous.get(&it.id)));
        let previous_has_alerted = previous.copied().unwrap_or_default();
        let (verdict, has_alerted) = if previous_has_alerted {
            (Verdict::Repeat, true)
        } else if self.silenced[index] {
            (Verdict::HoldBack, false)
        } else {
            let verdict = self.policy.decide(&mut pass.tallies, candidate);
            (verdict, verdict == Verdict::Send)
        };
        let has_alerted = outcome.map_or(has_alerted, |outcome| outcome == Outcome::Delivered);
        pass.outcomes.insert(candidate.id, has_alerted);
        verdict
    }
}
