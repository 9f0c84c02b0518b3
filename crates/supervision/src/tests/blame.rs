use types::Exception;

use crate::{ExitCause, InFlight, RetryDecision, retry_decisions};

fn files(sequences: [u64; 3], suspect: bool) -> Vec<InFlight> {
    sequences.into_iter().map(|sequence| InFlight { sequence, suspect }).collect()
}

#[test]
fn only_last_started_file_is_suspected() {
    let decisions = retry_decisions(ExitCause::Crashed, 8, &files([7, 8, 9], false));
    assert_eq!(decisions, [RetryDecision::Resend, RetryDecision::RetryIsolated, RetryDecision::Resend]);
}

#[test]
fn second_crash_marks_file_as_crashed() {
    let decisions = retry_decisions(ExitCause::Crashed, 7, &files([7, 8, 9], true));
    assert_eq!(decisions[0], RetryDecision::Excepted(Exception::Crashed));
    assert_eq!(decisions[1], RetryDecision::Resend, "a suspect that was not started is retried");
}

#[test]
fn hang_marks_file_as_timed_out() {
    let decisions = retry_decisions(ExitCause::Hung, 9, &files([7, 8, 9], false));
    assert_eq!(decisions[2], RetryDecision::Excepted(Exception::TimedOut));
}

#[test]
fn crash_before_first_file_blames_no_file() {
    assert!(
        retry_decisions(ExitCause::Crashed, 0, &files([1, 2, 3], true))
            .iter()
            .all(|decide| *decide == RetryDecision::Resend)
    );
}
