//! Tests the runner with a scripted job.

use tokio::sync::mpsc;
use tonic::Status;

use super::{record::GRACE, *};

const TICK: Duration = Duration::from_millis(1);

struct Member(Mutex<Option<u64>>);

impl Host for Member {
    fn tenure(&self, _: Scope) -> Option<u64> {
        *self.0.locked()
    }

    fn now(&self) -> Timestamp {
        Timestamp(7)
    }
}

type Action = fn(&mut Pass) -> Result<(), Failure>;

/// A job that announces each step with its number of resets, and then waits for an action.
struct Scripted {
    started: mpsc::Sender<u32>,
    actions: mpsc::Receiver<Action>,
    resets: u32,
    finished: u32,
}

impl Job for Scripted {
    fn step<'a>(&'a mut self, pass: &'a mut Pass) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            self.started.send(self.resets).await.unwrap();
            let action = self.actions.recv().await.unwrap();
            self.finished += 1;
            action(pass)
        })
    }

    fn reset(&mut self) {
        self.resets += 1;
    }
}

struct Control<'a> {
    jobs: &'a Jobs,
    member: &'a Member,
    stop: &'a CancellationToken,
    started: mpsc::Receiver<u32>,
    actions: mpsc::Sender<Action>,
}

impl Control<'_> {
    /// Ends the running step with `action`, and returns the number of resets before the next one.
    async fn finish(&mut self, action: Action) -> u32 {
        self.actions.send(action).await.unwrap();
        self.started.recv().await.unwrap()
    }

    /// Returns the last success, the number of failures and the error.
    fn health(&self) -> (u64, u64, Option<String>) {
        let [job] = self.jobs.health(self.member).try_into().unwrap();
        (job.last_success_ms, job.failures, job.error)
    }
}

fn spec() -> Spec {
    Spec::new("test", Scope::Leader, TICK)
}

/// Runs `test` once the first step has started. Returns the number of steps that finished.
async fn run(spec: Spec, test: impl AsyncFnOnce(&mut Control<'_>)) -> u32 {
    let (jobs, member, stop) = (Jobs::default(), Member(Mutex::new(Some(1))), CancellationToken::new());
    let (started, actions) = (mpsc::channel(1), mpsc::channel(1));
    let mut job = Scripted { started: started.0, actions: actions.1, resets: 0, finished: 0 };
    let mut control = Control { jobs: &jobs, member: &member, stop: &stop, started: started.1, actions: actions.0 };
    let test = async {
        control.started.recv().await;
        test(&mut control).await;
        stop.cancel();
    };
    tokio::join!(jobs.run(&member, spec, &mut job, &stop), test);
    job.finished
}

#[tokio::test]
async fn partly_failed_step_is_a_failure_until_a_complete_one_succeeds() {
    run(spec(), async |job| {
        job.finish(|pass| {
            pass.fail("denied".to_owned());
            pass.fail(Failure::transient("busy"));
            Ok(())
        })
        .await;
        job.finish(|pass| {
            pass.defer();
            Ok(())
        })
        .await;
        assert_eq!(job.health(), (0, 1, Some("denied".to_owned())));
        assert_eq!(job.finish(|_| Ok(())).await, 0);
        assert_eq!(job.health(), (7, 1, None));
    })
    .await;
}

#[tokio::test]
async fn failures_and_progress_end_with_the_term() {
    run(spec(), async |job| {
        job.finish(|_| Err("denied".to_owned().into())).await;
        *job.member.0.locked() = None;
        assert_eq!(job.jobs.health(job.member), []);
        *job.member.0.locked() = Some(3);
        assert_eq!(job.finish(|_| Err("deposed".to_owned().into())).await, 1);
        assert_eq!(job.health(), (0, 1, None));
    })
    .await;
}

#[tokio::test]
async fn hung_step_is_reported_and_can_outlast_a_shutdown() {
    let finished = run(Spec { stuck_after: TICK, must_finish: true, ..spec() }, async |job| {
        while job.health().2.is_none() {
            tokio::task::yield_now().await;
        }
        assert_eq!(job.health(), (0, 1, Some("it has been running for more than 0 s".to_owned())));
        job.stop.cancel();
        tokio::task::yield_now().await;
        job.actions.send(|_| Ok(())).await.unwrap();
    });
    assert_eq!(finished.await, 1);
    assert_eq!(run(spec(), async |_| {}).await, 0, "other steps are cancelled");
}

#[test]
fn transient_failure_counts_only_if_it_lasts() {
    let (mut record, member, start) = (Record::new(spec()), Member(Mutex::new(Some(1))), Instant::now());
    let mut add = |status: Option<Status>, after: Duration| {
        record.add(1, status.map(Failure::from).as_ref(), Timestamp(after.as_secs() + 1), start + after);
        record.to_wire(&member).map(|job| (job.failures, job.failing_since_ms)).unwrap()
    };
    let redirect = || Some(protocol::client::not_leader(None));
    assert_eq!([Duration::ZERO, GRACE - TICK, GRACE].map(|after| add(redirect(), after)), [(0, 0), (0, 0), (1, 1)]);
    assert_eq!([add(None, GRACE), add(redirect(), GRACE)], [(1, 0); 2]);
    assert_eq!(add(Some(protocol::client::failing("403")), GRACE), (2, 31));
}

#[test]
fn jump_of_cluster_time_does_not_make_a_failure_older() {
    struct At(Timestamp);
    impl Host for At {
        fn tenure(&self, _: Scope) -> Option<u64> {
            Some(1)
        }

        fn now(&self) -> Timestamp {
            self.0
        }
    }
    // No local time elapses before an instant in the future.
    let start = Instant::now() + Duration::from_secs(3_600);
    let mut record = Record::new(spec());
    record.add(1, Some(&Failure::from(protocol::client::failing("403"))), Timestamp(1_000), start);
    let since_ms = |now_ms| record.to_wire(&At(Timestamp(now_ms))).unwrap().failing_since_ms;
    assert_eq!(since_ms(3_010), 1_000);
    assert_eq!(since_ms(600_000), 600_000);
}

#[test]
fn pauses_that_begin_at_similar_times_end_together() {
    let end_ms = |elapsed_ms| {
        let elapsed = Duration::from_millis(elapsed_ms);
        (elapsed + until_nearest_slot(elapsed, Duration::from_secs(1))).as_millis()
    };
    assert_eq!([0, 3, 124, 126, 250].map(end_ms), [1000, 1000, 1000, 1250, 1250]);
}
