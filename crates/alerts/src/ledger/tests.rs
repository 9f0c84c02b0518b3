//! Runs the ledger against simulated receivers.

use testkit::Rng;

use super::*;

fn keys(count: u64) -> Vec<Key> {
    (0..count).map(|sequence| Key::Alert(Cursor::at(sequence))).collect()
}

/// Sends up to `waves` waves, and returns the sizes of their requests.
fn run(ledger: &mut Ledger, keys: &[Key], waves: usize, mut receiver: impl FnMut(&[Key]) -> Reply) -> Vec<Vec<usize>> {
    let mut sizes = Vec::new();
    for _ in 0..waves {
        let mut wave = ledger.next_wave(keys);
        if wave.is_empty() {
            let Some(probe) = ledger.next_probe(keys) else { break };
            wave.push(vec![probe]);
        }
        sizes.push(wave.iter().map(Vec::len).collect());
        let requests = wave.iter().map(|indices| indices.iter().map(|index| keys[*index]).collect::<Vec<_>>());
        let replies: Vec<_> = requests.map(|request| (request.clone(), receiver(&request))).collect();
        ledger.record(&replies);
    }
    sizes
}

fn with_outcome(ledger: &Ledger, keys: &[Key], outcome: Outcome) -> Vec<Key> {
    keys.iter().copied().filter(|key| ledger.outcome(*key) == Some(outcome)).collect()
}

fn rejecting(bad: &[Key]) -> impl Fn(&[Key]) -> Reply {
    move |request| if request.iter().any(|key| bad.contains(key)) { Reply::Rejected } else { Reply::Accepted }
}

#[test]
fn requests_are_concurrent_only_after_a_success() {
    let (mut ledger, keys) = (Ledger::new(Limits { batch_size: 10, concurrency: 3 }), keys(55));
    assert_eq!(run(&mut ledger, &keys, 2, |_| Reply::Unavailable), [[10], [10]]);
    assert_eq!(run(&mut ledger, &keys, 9, |_| Reply::Accepted), [vec![10], vec![10, 10, 10], vec![10, 5]]);
}

#[test]
fn one_bad_alert_fails_at_any_position_in_a_batch() {
    let keys = keys(20);
    for bad in keys.chunks(1) {
        let mut ledger = Ledger::new(Limits { batch_size: 100, concurrency: 4 });
        run(&mut ledger, &keys, 30, rejecting(bad));
        assert_eq!(with_outcome(&ledger, &keys, Outcome::Failed), bad);
        assert_eq!(with_outcome(&ledger, &keys, Outcome::Delivered).len(), 19);
    }
}

#[test]
fn receiver_that_starts_to_reject_everything_loses_nothing() {
    let (mut ledger, keys) = (Ledger::new(Limits { batch_size: 1, concurrency: 4 }), keys(30));
    // The receiver starts rejecting in the middle of a wave, but still accepts that wave's last request.
    let mut replies = [Reply::Accepted, Reply::Rejected, Reply::Rejected, Reply::Rejected, Reply::Accepted].into_iter();
    run(&mut ledger, &keys, 500, |_| replies.next().unwrap_or(Reply::Rejected));
    assert_eq!(with_outcome(&ledger, &keys, Outcome::Failed), []);

    run(&mut ledger, &keys, 500, rejecting(&keys[1..2]));
    assert_eq!(with_outcome(&ledger, &keys, Outcome::Failed), keys[1..2]);
    assert_eq!(with_outcome(&ledger, &keys, Outcome::Delivered).len(), 29);
}

#[test]
fn batches_shrink_to_the_receivers_size_limit() {
    let (mut ledger, keys) = (Ledger::new(Limits { batch_size: 1000, concurrency: 4 }), keys(2000));
    let reply = |request: &[Key]| if request.len() > 70 { Reply::Rejected } else { Reply::Accepted };
    assert!(run(&mut ledger, &keys, 100, reply).len() < 30);
    assert_eq!(with_outcome(&ledger, &keys, Outcome::Delivered), keys);
}

#[test]
fn good_alerts_are_delivered_once_whatever_else_happens() {
    for seed in 0..200 {
        let (mut rng, keys) = (Rng::new(seed), keys(40));
        let bad: Vec<_> = keys.iter().copied().filter(|_| rng.percent(seed % 50)).collect();
        let mut ledger = Ledger::new(Limits { batch_size: 1 + rng.index(30), concurrency: 1 + rng.index(4) });
        let mut received = Vec::new();
        run(&mut ledger, &keys, 400, |request| {
            let reply = if rng.one_in(4) { Reply::Unavailable } else { rejecting(&bad)(request) };
            received.extend(request.iter().copied().filter(|_| reply == Reply::Accepted));
            reply
        });
        received.sort();
        let good: Vec<_> = keys.iter().copied().filter(|key| !bad.contains(key)).collect();
        assert_eq!((&received, &with_outcome(&ledger, &keys, Outcome::Delivered)), (&good, &good), "seed {seed}");
    }
}
