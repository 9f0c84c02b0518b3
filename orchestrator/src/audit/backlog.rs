//! Queues audit records for the leader, and rate-limits the records of denied calls.
//!
//! Only a caller's first few distinct denials in each time window get their own record. The rest are counted, and
//! summarized in one record per kind of call when the window closes. While the denials continue, each window is twice
//! as long as the last.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use scheduling::AuditAction;
use tokio::time::Instant;

const MIN_WINDOW: Duration = Duration::from_secs(10);
const MAX_WINDOW: Duration = Duration::from_secs(600);
/// Maximum number of denied calls that are recorded individually, per caller and rate-limit window.
const MAX_IMMEDIATE: usize = 10;
/// Maximum number of callers with their own rate-limit window. All additional callers share a single window.
///
/// With about 50 kinds of calls and 1 KiB per record, all windows together take at most 15 MiB.
const MAX_CALLERS: usize = 256;
/// Queue length at which the backlog counts as full. While it is full, denied calls are counted instead of recorded
/// individually.
const MAX_WAITING: usize = 1_000;
const OTHER_CALLERS: &str = "other callers";

#[derive(Debug, Default)]
pub(super) struct Backlog {
    waiting: VecDeque<AuditAction>,
    windows: BTreeMap<String, Window>,
}

#[derive(Debug)]
struct Window {
    length: Duration,
    ends: Instant,
    /// The denials that were recorded individually, as pairs of call name and reason.
    recorded: BTreeSet<(String, Option<String>)>,
    /// Counts of the denials that were not recorded individually, keyed by the name of the call. Each entry keeps the
    /// reason for its first denial.
    folded: BTreeMap<String, AuditAction>,
}

impl Window {
    fn new(now: Instant, length: Duration) -> Self {
        Self { length, ends: now + length, recorded: BTreeSet::new(), folded: BTreeMap::new() }
    }

    fn drain_into(&mut self, waiting: &mut VecDeque<AuditAction>) {
        waiting.extend(std::mem::take(&mut self.folded).into_values().inspect(log));
    }
}

impl Backlog {
    /// Queues a record, unless the backlog is full.
    pub(super) fn push(&mut self, action: AuditAction) {
        if self.waiting.len() < MAX_WAITING {
            self.waiting.push_back(action);
        }
    }

    /// Queues an audit record for the first of `count` denied calls, unless it is rate-limited, and counts the others.
    /// Returns whether a record was queued.
    pub(super) fn add_denials(&mut self, mut action: AuditAction, count: u64, now: Instant) -> bool {
        if self.windows.len() >= MAX_CALLERS && !self.windows.contains_key(&action.caller) {
            action = AuditAction { caller: OTHER_CALLERS.to_owned(), tenant: None, ..action };
        }
        let window = self.windows.entry(action.caller.clone()).or_insert_with(|| Window::new(now, MIN_WINDOW));
        let is_queued = window.recorded.len() < MAX_IMMEDIATE
            && self.waiting.len() < MAX_WAITING
            && window.recorded.insert((action.call.clone(), action.denied.clone()));
        if is_queued {
            log(&action);
            self.waiting.push_back(action.clone());
        }
        let others = count.saturating_sub(u64::from(is_queued));
        if others > 0 {
            let summary = window.folded.entry(action.call.clone()).or_insert(action);
            summary.coalesced = summary.coalesced.saturating_add(others);
        }
        is_queued
    }

    /// Closes the expired rate-limit windows, and queues summary records for the denials counted in them. While the
    /// backlog is full, the windows stay open and keep counting.
    pub(super) fn close_windows(&mut self, now: Instant) {
        self.windows.retain(|_, window| {
            if now < window.ends || self.waiting.len() >= MAX_WAITING {
                return true;
            }
            let was_used = !window.recorded.is_empty() || !window.folded.is_empty();
            window.drain_into(&mut self.waiting);
            *window = Window::new(now, (window.length * 2).min(MAX_WINDOW));
            was_used
        });
    }

    pub(super) fn close_all_windows(&mut self) {
        self.windows.values_mut().for_each(|window| window.drain_into(&mut self.waiting));
    }

    /// Removes and returns the oldest records, at most `limit`.
    pub(super) fn take(&mut self, limit: usize) -> Vec<AuditAction> {
        self.waiting.drain(..limit.min(self.waiting.len())).collect()
    }

    /// Returns undelivered records to the front of the queue.
    pub(super) fn put_back(&mut self, actions: Vec<AuditAction>) {
        actions.into_iter().rev().for_each(|action| self.waiting.push_front(action));
    }
}

fn log(action: &AuditAction) {
    let AuditAction { caller, call, denied, coalesced, .. } = action;
    tracing::warn!(audit = true, caller, call, reason = denied.as_deref(), calls = coalesced.max(&1), "call denied");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn denial(caller: &str, reason: impl ToString) -> AuditAction {
        AuditAction::new(caller.to_owned(), "Scan/PutCorpus").with_denial(reason.to_string())
    }

    fn calls(actions: &[AuditAction]) -> u64 {
        actions.iter().map(|action| action.coalesced.max(1)).sum()
    }

    #[test]
    fn repeated_denials_become_one_record_and_a_count() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        for _ in 0..500 {
            backlog.add_denials(denial("ada", "no"), 1, now);
        }
        assert!(backlog.add_denials(denial("bob", "no"), 1, now), "another caller has its own limit");
        backlog.close_windows(now + MIN_WINDOW / 2);
        assert_eq!(backlog.take(usize::MAX), [denial("ada", "no"), denial("bob", "no")]);
        backlog.close_windows(now + MIN_WINDOW);
        assert_eq!(backlog.take(usize::MAX), [AuditAction { coalesced: 499, ..denial("ada", "no") }]);
        backlog.close_windows(now + MIN_WINDOW * 3);
        assert!(backlog.windows.is_empty() && backlog.waiting.is_empty());
    }

    #[test]
    fn an_hour_of_denials_is_counted_in_few_records() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        let mut records = Vec::new();
        for number in 0..36_000 {
            let now = start + Duration::from_millis(number * 100);
            backlog.add_denials(denial("ada", number), 1, now);
            backlog.close_windows(now);
            records.extend(backlog.take(usize::MAX));
        }
        backlog.close_all_windows();
        records.extend(backlog.take(usize::MAX));
        assert_eq!((records.len(), calls(&records)), (11 * (MAX_IMMEDIATE + 1), 36_000));
    }

    #[test]
    fn a_million_refusals_in_batches_are_counted_in_few_records() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        let mut records = Vec::new();
        for (number, call) in (0..4_000).zip(protocol::WEB_CALLS.into_iter().cycle()) {
            let now = start + Duration::from_millis(number * 900);
            let action = AuditAction::new("anonymous".to_owned(), call).with_denial(number.to_string());
            backlog.add_denials(action, 250, now);
            backlog.close_windows(now);
            records.extend(backlog.take(usize::MAX));
        }
        backlog.close_all_windows();
        records.extend(backlog.take(usize::MAX));
        assert_eq!((records.len(), calls(&records)), (11 * (MAX_IMMEDIATE + protocol::WEB_CALLS.len()), 1_000_000));
    }

    #[test]
    fn backlog_is_bounded_and_lossless_without_a_leader() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        for number in 0..20_000 {
            let now = start + Duration::from_secs(number / 1_000);
            backlog.add_denials(denial(&format!("caller-{}", number % 2_000), number), 1, now);
            backlog.close_windows(now);
        }
        assert_eq!((backlog.waiting.len(), backlog.windows.len()), (MAX_WAITING, MAX_CALLERS + 1));
        backlog.close_all_windows();
        assert_eq!(calls(&backlog.take(usize::MAX)), 20_000);
    }
}
