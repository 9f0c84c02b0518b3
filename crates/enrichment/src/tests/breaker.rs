use std::time::Duration;

use crate::{Breaker, Limits, Permit};

/// A breaker and a clock.
struct Fixture {
    breaker: Breaker,
    now: Duration,
}

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

impl Fixture {
    /// Creates a breaker that opens for 10 s after 3 failures.
    fn new() -> Self {
        Self { breaker: Breaker::new(Limits { failures: 3, cool_down: secs(10) }), now: secs(1000) }
    }

    fn open() -> Self {
        let mut fixture = Self::new();
        (0..3).for_each(|_| fixture.fail_once());
        fixture
    }

    fn acquire(&mut self) -> Permit {
        self.breaker.try_acquire(self.now).expect("the breaker allows a request")
    }

    fn assert_blocked(&mut self) {
        assert_eq!(self.breaker.try_acquire(self.now), None);
    }

    fn fail_once(&mut self) {
        let permit = self.acquire();
        self.breaker.record_failure(permit, self.now);
    }

    fn wait(&mut self, time: Duration) {
        self.now += time;
    }
}

#[test]
fn opens_after_consecutive_failures() {
    let mut fixture = Fixture::new();
    fixture.fail_once();
    fixture.fail_once();
    let last = fixture.acquire();
    assert!(fixture.breaker.record_failure(last, fixture.now), "the third failure opens the breaker");
    fixture.assert_blocked();
}

#[test]
fn success_resets_the_failure_count() {
    let mut fixture = Fixture::new();
    for _ in 0..10 {
        fixture.fail_once();
        fixture.fail_once();
        let permit = fixture.acquire();
        assert!(!fixture.breaker.record_success(permit), "the breaker was never open");
    }
    assert!(fixture.breaker.is_closed());
}

#[test]
fn allows_one_trial_after_the_cool_down() {
    let mut fixture = Fixture::open();
    fixture.wait(secs(9));
    fixture.assert_blocked();
    fixture.wait(secs(1));
    let _trial = fixture.acquire();
    fixture.assert_blocked();
    fixture.wait(secs(100));
    fixture.assert_blocked();
}

#[test]
fn successful_trial_closes_the_breaker() {
    let mut fixture = Fixture::open();
    fixture.wait(secs(10));
    let trial = fixture.acquire();
    assert!(fixture.breaker.record_success(trial));
    assert!(fixture.breaker.is_closed());
    // The failure count has been reset.
    fixture.fail_once();
    fixture.fail_once();
    let _third = fixture.acquire();
}

#[test]
fn failed_trial_reopens_the_breaker() {
    let mut fixture = Fixture::open();
    fixture.wait(secs(10));
    let trial = fixture.acquire();
    fixture.wait(secs(2));
    assert!(fixture.breaker.record_failure(trial, fixture.now));
    fixture.wait(secs(9));
    fixture.assert_blocked();
    fixture.wait(secs(1));
    let _second = fixture.acquire();
}

#[test]
fn cancelled_trial_allows_another() {
    let mut fixture = Fixture::open();
    fixture.wait(secs(10));
    let trial = fixture.acquire();
    fixture.breaker.cancel(trial);
    let _other = fixture.acquire();
    fixture.assert_blocked();
}

#[test]
fn ignores_results_from_before_a_state_change() {
    let mut fixture = Fixture::new();
    let (slow, slower, slowest) = (fixture.acquire(), fixture.acquire(), fixture.acquire());
    (0..3).for_each(|_| fixture.fail_once());
    assert!(!fixture.breaker.record_success(slow), "a success from before the breaker opened does not close it");
    fixture.assert_blocked();
    fixture.wait(secs(10));
    let trial = fixture.acquire();
    assert!(!fixture.breaker.record_failure(slower, fixture.now));
    fixture.breaker.cancel(slowest);
    fixture.assert_blocked();
    assert!(fixture.breaker.record_success(trial));
}

#[test]
fn opens_after_one_failure_with_a_limit_of_one() {
    let mut breaker = Breaker::new(Limits { failures: 1, cool_down: secs(1) });
    let permit = breaker.try_acquire(secs(0)).unwrap();
    assert!(breaker.record_failure(permit, secs(0)));
    assert_eq!(breaker.try_acquire(secs(0)), None);
}
