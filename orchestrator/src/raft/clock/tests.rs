//! Tests of cluster time. The true time is `RIGHT`, and uptime starts at 0.

use super::{
    Source::{Storage, Voter, Worker},
    *,
};

const HOUR: i64 = 3_600_000;
const YEAR: i64 = 365 * 24 * HOUR;
const RIGHT: i64 = 50 * YEAR;
const MONTH_AGO: i64 = RIGHT - 30 * 24 * HOUR;
const WRONG: [i64; 4] = [RIGHT + YEAR, RIGHT - YEAR, RIGHT + 60_000, RIGHT - 60_000];

/// Builds a survey from sources, machines and times. The first reading is the leader's.
fn survey(voters: usize, readings: &[(Source, u64, i64)]) -> Survey {
    let mut readings =
        readings.iter().map(|&(source, machine, time)| Reading { source, machine, offset: Offset(time) });
    Survey { own: readings.next().unwrap(), others: readings.collect(), voters }
}

/// Returns a survey of programs that all run on the leader's machine.
fn one_machine(time: i64) -> Survey {
    survey(3, &[(Voter, 1, time), (Voter, 1, time), (Voter, 1, time), (Worker, 1, time), (Storage, 1, time)])
}

fn start(survey: &Survey, latest: i64, last_write: i64) -> Timekeeper {
    Timekeeper::start(survey, Some(Offset(latest)), Some(Offset(last_write)), 0)
}

fn running() -> Timekeeper {
    start(&one_machine(RIGHT), RIGHT, RIGHT)
}

/// Returns the time after the survey has stayed the same for `ms`.
fn after(mut timekeeper: Timekeeper, survey: &Survey, ms: i64) -> i64 {
    timekeeper.update(survey, 0);
    timekeeper.update(survey, ms.unsigned_abs());
    timekeeper.offset().unwrap().0
}

#[test]
fn no_single_clock_changes_the_time() {
    for (voters, wrong) in [1, 3, 5].into_iter().flat_map(|voters| WRONG.map(|wrong| (voters, wrong))) {
        let sources: Vec<_> = std::iter::repeat_n(Voter, voters).chain([Worker, Storage]).collect();
        for (faulty, is_shared) in (0..sources.len()).flat_map(|faulty| [(faulty, false), (faulty, true)]) {
            let reading = |(at, source): (usize, &Source)| {
                (*source, if is_shared { 1 } else { at as u64 + 1 }, if at == faulty { wrong } else { RIGHT })
            };
            let survey = survey(voters, &sources.iter().enumerate().map(reading).collect::<Vec<_>>());
            assert_eq!(after(running(), &survey, 10 * HOUR), RIGHT, "{survey:?}");
            assert_eq!(start(&survey, RIGHT, RIGHT).offset(), Some(Offset(RIGHT)), "{survey:?}");
        }
    }
}

#[test]
fn one_other_clock_is_enough_to_keep_the_time() {
    for (other, wrong) in [Voter, Worker, Storage].into_iter().flat_map(|other| WRONG.map(|wrong| (other, wrong))) {
        let survey = survey(3, &[(Voter, 1, wrong), (other, 2, RIGHT)]);
        assert_eq!(after(running(), &survey, 10 * HOUR), RIGHT, "{survey:?}");
        assert_eq!(start(&survey, RIGHT, RIGHT).offset(), Some(Offset(RIGHT)), "{survey:?}");
    }
}

#[test]
fn slow_worker_does_not_set_the_time_of_a_new_or_idle_cluster() {
    let new = survey(1, &[(Voter, 1, RIGHT), (Worker, 2, RIGHT - YEAR)]);
    assert_eq!(Timekeeper::start(&new, None, None, 0).offset(), Some(Offset(RIGHT)));
    let idle = survey(1, &[(Voter, 1, RIGHT), (Worker, 2, RIGHT - HOUR), (Storage, 1, RIGHT)]);
    assert_eq!(start(&idle, MONTH_AGO, MONTH_AGO).offset(), Some(Offset(RIGHT)));
}

#[test]
fn programs_on_one_machine_have_one_vote() {
    let wrong = RIGHT + YEAR;
    let survey = survey(1, &[(Voter, 1, RIGHT), (Worker, 2, wrong), (Worker, 2, wrong), (Worker, 2, wrong)]);
    assert_eq!(after(running(), &survey, 10 * HOUR), RIGHT);
}

#[test]
fn workers_cannot_overrule_the_voters_or_the_storage() {
    for other in [Voter, Storage] {
        let mut readings = vec![(Voter, 1, RIGHT), (other, 2, RIGHT)];
        readings.extend((3..9).map(|machine| (Worker, machine, RIGHT + YEAR)));
        assert_eq!(after(running(), &survey(3, &readings), 10 * HOUR), RIGHT);
    }
}

#[test]
fn majority_corrects_the_time_after_a_delay() {
    let right = survey(3, &[(Voter, 1, RIGHT), (Voter, 2, RIGHT)]);
    for wrong in WRONG {
        let timekeeper = Timekeeper::start(&one_machine(wrong), None, None, 0);
        assert_eq!([1_000, 3_000].map(|ms| after(timekeeper, &right, ms)), [wrong, RIGHT]);
    }
}

#[test]
fn only_clock_is_believed_after_an_hour() {
    for wrong in WRONG {
        assert_eq!([HOUR - 1, HOUR].map(|ms| after(running(), &one_machine(wrong), ms)), [RIGHT, wrong]);
    }
}

#[test]
fn machine_that_was_off_starts_at_the_right_time_and_delays_retention() {
    let timekeeper = start(&one_machine(RIGHT), MONTH_AGO, MONTH_AGO);
    assert_eq!(timekeeper.offset(), Some(Offset(RIGHT)));
    let jumps = [0, HOUR].map(|ms| timekeeper.recent_jump_ms(ms.unsigned_abs()));
    assert_eq!(jumps, [(RIGHT - MONTH_AGO).unsigned_abs(), 0]);
}

#[test]
fn only_clock_that_was_wrong_at_startup_is_followed_once_corrected() {
    let (ahead, behind) = (one_machine(RIGHT + YEAR), one_machine(RIGHT - YEAR));
    let (ahead, behind) = (start(&ahead, MONTH_AGO, MONTH_AGO), start(&behind, MONTH_AGO, MONTH_AGO));
    assert_eq!((behind.offset(), behind.is_confirmed()), (Some(Offset(MONTH_AGO)), false));
    assert_eq!([ahead, behind].map(|it| after(it, &one_machine(RIGHT), 3_000)), [RIGHT; 2]);
}

#[test]
fn log_that_was_ahead_of_its_own_machine_is_not_believed() {
    let timekeeper = start(&one_machine(RIGHT), RIGHT + YEAR, RIGHT - HOUR);
    assert_eq!((timekeeper.offset(), timekeeper.is_confirmed()), (Some(Offset(RIGHT)), true));
}

struct StoppedHost;

impl Host for StoppedHost {
    fn wall(&self) -> v1::ClockReading {
        v1::ClockReading { now_ms: (RIGHT + YEAR).unsigned_abs(), machine: 1 }
    }

    fn uptime_ms(&self) -> u64 {
        0
    }
}

#[test]
fn log_time_stays_ahead_until_it_is_rewound() {
    let (clock, right) = (Clock::new(Box::new(StoppedHost)), Timestamp(RIGHT.unsigned_abs()));
    clock.set(running());
    let ahead = right.plus_ms(60_000);
    assert_eq!([Timestamp(0), ahead, right].map(|latest| clock.log_time(latest)), [right, ahead, ahead]);
    assert_eq!(clock.now(), Some(right));
    clock.reset_log_time();
    assert_eq!(clock.log_time(right), right);
}
