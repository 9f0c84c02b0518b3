//! Tests of caps, summaries and notices, over several rounds.

use findings::Finding;
use formats::{Discovery, Subject};
use scheduling::{Cursor, HuntKey};
use types::{Digest, Timestamp};

use super::*;
use crate::{
    ledger::{Limits, Reply},
    notices::{self, Activity},
    reader::Candidate,
};

const MINUTE: u64 = 60_000;
const CAP_2: Policy = Policy { cap: 2, summarizes: false, keeps_authors: true };
const CHAT: Policy = Policy { cap: 2, summarizes: true, keeps_authors: true };

/// A destination whose receiver is simulated.
struct Delivery {
    policy: Policy,
    tallies: Tallies,
    queue: Vec<Item>,
    next_sequence: u64,
    activity: Activity,
    /// The numbers of delivered and held-back alerts.
    counts: (u64, u64),
    notice_keys: Vec<Key>,
}

impl Delivery {
    fn new(policy: Policy) -> Self {
        let (tallies, activity) = (Tallies::default(), Activity::Running);
        Self { policy, tallies, queue: Vec::new(), next_sequence: 0, activity, counts: (0, 0), notice_keys: Vec::new() }
    }

    fn find(&mut self, rule: &str, count: usize, minute: u64, discovery: Discovery) {
        let hunt = Arc::new(HuntKey { ruleset: "rules".parse().unwrap(), corpus: "files".parse().unwrap() });
        for _ in 0..count {
            let alert = Arc::new(Alert::finding(Timestamp(minute * MINUTE), finding(rule), discovery));
            let id = alert.id("default");
            let content =
                Content::Alert(Candidate { alert, hunt: Arc::clone(&hunt), id, finding_id: None, previous: None });
            self.queue.push(Item { position: Cursor::at(self.next_sequence), content });
            self.next_sequence += 1;
        }
    }

    /// Runs a round in which the receiver accepts the first `accepted` messages, and returns those.
    fn round(&mut self, minute: u64, accepted: usize) -> Vec<String> {
        let first = self.queue.iter().find_map(|item| match &item.content {
            Content::Alert(candidate) => Some(candidate.alert.at),
            Content::Triage { .. } | Content::Lost { .. } => None,
        });
        let progress = OutboxProgress { at: first.unwrap_or(Timestamp(minute * MINUTE)), is_drained: first.is_none() };
        let due = notices::due(self.policy, &self.tallies, progress, &|_, _| self.activity);
        let mut round =
            Round::new("t", self.policy, self.tallies.clone(), progress, due, vec![false; self.queue.len()]);
        round.end_before_next_notice(&self.queue);
        self.notice_keys.extend(round.notice_keys());
        let Outgoing { mut keys, alerts } = round.outgoing(&self.queue);
        keys.truncate(accepted);
        let mut ledger = Ledger::new(Limits { batch_size: 1, concurrency: 1 });
        ledger.record(&[(keys, Reply::Accepted)]);

        let (settled, _) = round.settle(&self.queue, &ledger);
        self.queue.drain(..settled.items);
        self.counts = (self.counts.0 + settled.delivered, self.counts.1 + settled.held_back);
        if let Some(tallies) = settled.tallies {
            assert_eq!(tallies.check(), Ok(()));
            self.tallies = tallies;
        }
        alerts.iter().take(accepted).map(|alert| describe(alert)).collect()
    }

    /// Runs rounds until the queue is empty, and one more.
    fn drain(&mut self, minute: u64) -> Vec<String> {
        let mut messages = Vec::new();
        while !self.queue.is_empty() {
            messages.extend(self.round(minute, usize::MAX));
        }
        messages.extend(self.round(minute, usize::MAX));
        messages
    }
}

fn describe(alert: &Alert) -> String {
    match &alert.subject {
        Subject::Finding { finding, .. } => finding.rule.clone(),
        Subject::CapNotice(notice) => format!("{} of {} held back", notice.held_back, notice.rule),
        Subject::RetrohuntSummary(it) => format!("{} in {:?}, complete: {}", it.findings, it.rules, it.is_complete),
        Subject::Unscanned { .. } | Subject::Triage(_) | Subject::Verdict(_) | Subject::Test => {
            panic!("unexpected alert {alert:?}")
        }
    }
}

fn finding(rule: &str) -> Finding {
    Finding {
        tenant: "t".to_owned(),
        ruleset: "rules".to_owned(),
        version: 1,
        corpus: "files".to_owned(),
        segment: 0,
        file: 0,
        key: Vec::new(),
        path: Vec::new(),
        size: 0,
        sha256: Digest::of(b""),
        member: None,
        namespace: String::new(),
        id_namespace: None,
        rule: rule.to_owned(),
        tags: Vec::new(),
        metadata: "[]".to_owned(),
        unit: Digest::of(b""),
        engine: String::new(),
        engine_version: String::new(),
        matches: Vec::new(),
        matches_truncated: false,
        found_in: 1,
        first_found: None,
        enrichment: Vec::new(),
        severity_override: None,
        host: None,
        lifecycle: None,
        gone_reason: None,
    }
}

#[test]
fn noisy_rule_gets_one_early_notice_and_one_at_the_end_of_its_hour() {
    let mut delivery = Delivery::new(CAP_2);
    delivery.find("noisy", 5, 0, Discovery::Live);
    delivery.find("quiet", 1, 0, Discovery::Live);
    assert_eq!(delivery.drain(0), ["noisy", "noisy", "quiet"]);
    assert_eq!(delivery.drain(1), ["3 of noisy held back"]);

    delivery.find("noisy", 3, 30, Discovery::Live);
    delivery.activity = Activity::CaughtUp;
    assert_eq!(delivery.drain(59), [""; 0]);
    assert_eq!(delivery.drain(61), ["3 of noisy held back"]);
    assert_ne!(delivery.notice_keys[0], delivery.notice_keys[1], "a receiver would drop the second notice");

    delivery.find("noisy", 3, 62, Discovery::Live);
    assert_eq!(delivery.drain(62), ["noisy", "noisy", "1 of noisy held back"]);
    assert_eq!((delivery.counts, delivery.tallies.windows.len()), ((5, 7), 1));
}

#[test]
fn backlog_is_capped_by_the_hours_in_which_it_was_found() {
    let mut delivery = Delivery::new(CAP_2);
    delivery.find("a", 3, 0, Discovery::Live);
    delivery.find("a", 4, 90, Discovery::Live);
    assert_eq!(delivery.drain(1440), ["a", "a", "1 of a held back", "a", "a", "2 of a held back"]);
}

#[test]
fn failed_attempts_use_up_neither_the_cap_nor_a_notice() {
    let mut delivery = Delivery::new(CAP_2);
    delivery.find("a", 4, 0, Discovery::Live);
    assert_eq!([0, 1, 0].map(|accepted| delivery.round(0, accepted).len()), [0, 1, 0]);
    assert_eq!((delivery.counts, delivery.queue.len()), ((1, 0), 3));
    assert_eq!(delivery.round(0, 1), ["a"]);
    assert_eq!(delivery.round(5, 0), [""; 0]);
    assert_eq!((delivery.drain(5), delivery.counts), (vec!["2 of a held back".to_owned()], (2, 2)));
}

#[test]
fn chat_gets_a_summary_every_15_minutes_and_when_the_hunt_catches_up() {
    let mut delivery = Delivery::new(CHAT);
    delivery.find("a", 30, 0, Discovery::Retroactive);
    delivery.find("a", 1, 1, Discovery::Live);
    delivery.find("b", 4, 2, Discovery::Retroactive);
    assert_eq!(delivery.drain(14), ["a"]);
    assert_eq!(delivery.drain(15), [r#"34 in [("a", 30), ("b", 4)], complete: false"#]);

    delivery.find("b", 2, 16, Discovery::Retroactive);
    delivery.activity = Activity::CaughtUp;
    assert_eq!(delivery.drain(16), [r#"2 in [("b", 2)], complete: true"#]);
    assert_eq!((delivery.drain(60), delivery.counts), (Vec::new(), (1, 36)));
}

#[test]
fn tallies_stay_within_their_limits_without_dropping_alerts() {
    let mut delivery = Delivery::new(CHAT);
    for rule in 0..Tallies::MAX_WINDOWS {
        let name = format!("{rule}{}", "é".repeat(200));
        delivery.find(&name, 1, 0, Discovery::Live);
        delivery.find(&name, 1, 0, Discovery::Retroactive);
    }
    delivery.find("uncapped", 5, 0, Discovery::Live);
    assert_eq!((delivery.drain(0).len(), delivery.counts), (1005, (1005, 1000)));
}
