//! Sends one call from many callers at once.

use std::{cell::Cell, fmt, time::Duration};

use futures::{StreamExt as _, future::LocalBoxFuture, stream::FuturesUnordered};
use tokio::time::{Instant, sleep, timeout_at};

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time within which the first caller must get its whole answer.
const FIRST_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) struct Call {
    pub(super) name: String,
    /// Makes one attempt as the caller with this number, and reads the whole response.
    pub(super) send: Box<dyn Fn(usize) -> LocalBoxFuture<'static, Outcome>>,
}

pub(super) enum Outcome {
    Done,
    /// The server asks for a retry.
    Refused,
    Failed(String),
}

#[derive(Default)]
pub(super) struct Counts {
    done: u32,
    pub(super) refused: u32,
    pub(super) cancelled: u32,
    pub(super) failed: u32,
    first_error: Option<String>,
}

impl Counts {
    pub(super) fn add(&mut self, other: &Self) {
        self.done += other.done;
        self.refused += other.refused;
        self.cancelled += other.cancelled;
        self.failed += other.failed;
    }

    fn fail(&mut self, error: String) {
        self.failed += 1;
        self.first_error.get_or_insert(error);
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { done, refused, cancelled, failed, first_error } = self;
        write!(f, "{done} done, {refused} refusals, {cancelled} cancelled")?;
        first_error.iter().try_for_each(|error| write!(f, ", {failed} FAILED: {error}"))
    }
}

/// Runs the callers until all have their answers, or until `limit` has passed and one has.
pub(super) async fn run(call: &Call, callers: u32, limit: Duration) -> Counts {
    let refusals = Cell::new(0);
    let caller = async |number| loop {
        match (call.send)(number).await {
            Outcome::Done => return Ok(()),
            Outcome::Failed(error) => return Err(error),
            Outcome::Refused => refusals.set(refusals.get() + 1),
        }
        sleep(RETRY_DELAY).await;
    };
    let mut running: FuturesUnordered<_> = (0..callers as usize).map(&caller).collect();
    let started = Instant::now();
    let mut counts = Counts::default();
    loop {
        let deadline = started + if counts.done == 0 { FIRST_TIMEOUT.max(limit) } else { limit };
        match timeout_at(deadline, running.next()).await {
            Ok(Some(Ok(()))) => counts.done += 1,
            Ok(Some(Err(error))) => counts.fail(error),
            Ok(None) | Err(_) => break,
        }
    }
    counts.refused = refusals.get();
    counts.cancelled = callers - counts.done - counts.failed;
    if counts.cancelled == callers {
        counts.fail("no caller got an answer in time".to_owned());
    }
    counts
}
