//! Ties charges to HTTP bodies, and takes them back from slow clients while other requests wait for memory.
//!
//! A server does not poll a body whose client has stopped reading. The waiting request therefore drops the body.

use std::{
    error::Error,
    fmt,
    pin::Pin,
    sync::{Arc, Mutex, Weak},
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use axum::body::{Body, Bytes, HttpBody};
use hyper::body::{Frame, SizeHint};
use tokio::time::Instant;
use types::Lock as _;

use super::{Account, CURRENT, Charge, KIB, Peer, UNMETERED_BYTES};

const MIN_BYTES_PER_SECOND: u32 = 256 << 10;
/// Time by which a client may fall behind the minimum rate.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// Maximum size of a frame that is passed to the connection, which keeps it until the client has read it.
const PIECE_BYTES: usize = 64 * KIB;

type Polled = Poll<Option<Result<Frame<Bytes>, axum::Error>>>;

/// The memory that a response needs while it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Download {
    /// The response is complete, so the charge becomes its size.
    Whole,
    /// The response is produced as it is read, so the charge stays. Large frames are added to it.
    Stream,
}

/// The error of a body whose client was too slow while other requests waited for its memory.
#[derive(Clone, Copy, Debug)]
pub struct TooSlow;

impl TooSlow {
    /// Returns whether `error` or one of its sources is this error.
    pub fn caused(error: &(dyn Error + 'static)) -> bool {
        std::iter::successors(Some(error), |cause| (*cause).source()).any(|cause| cause.is::<Self>())
    }
}

impl fmt::Display for TooSlow {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "the transfer was slower than {} KiB/s while other requests waited for the server's memory; try again",
            MIN_BYTES_PER_SECOND >> 10
        )
    }
}

impl Error for TooSlow {}

/// Wraps the body of a request whose memory is charged to `account`. It may fail with [`TooSlow`].
pub fn upload(body: Body, account: &Account) -> Body {
    register(account, body, None, GRACE_PERIOD)
}

/// Wraps the body of a response, and keeps `charge` until the client has read it. The body is polled in the charge's
/// account, and may fail with [`TooSlow`].
pub fn download(body: Body, charge: Charge, kind: Download) -> Body {
    download_with_credit(body, charge, kind, GRACE_PERIOD)
}

fn download_with_credit(body: Body, mut charge: Charge, kind: Download, credit: Duration) -> Body {
    if let (Download::Whole, Some(bytes)) = (kind, body.size_hint().exact()) {
        charge.set(metered(usize::try_from(bytes).unwrap_or(usize::MAX)));
    }
    let account = charge.account.clone();
    let kept_bytes = if kind == Download::Stream { charge.bytes() } else { 0 };
    register(&account, body, Some(Sending { charge, kept_bytes, unsent: Bytes::new() }), credit)
}

fn metered(bytes: usize) -> usize {
    if bytes > UNMETERED_BYTES { bytes } else { 0 }
}

fn register(account: &Account, body: Body, sending: Option<Sending>, credit: Duration) -> Body {
    let pace = Pace { credit, waiting_since: sending.is_some().then(Instant::now) };
    let shared = Arc::new(Shared(Mutex::new(Some(Transfer { body, sending, pace, waker: None }))));
    let peer: Weak<Shared> = Arc::downgrade(&shared);
    *account.holder.peer.locked() = Some(peer);
    Body::new(PacedBody(shared))
}

/// The time that a client may still keep the server waiting.
struct Pace {
    credit: Duration,
    /// Set while the transfer waits for the client, and not for the server.
    waiting_since: Option<Instant>,
}

impl Pace {
    fn stop_waiting(&mut self, now: Instant) {
        if let Some(since) = self.waiting_since.take() {
            self.credit = self.credit.saturating_sub(now - since);
        }
    }

    fn earn(&mut self, bytes: usize) {
        self.credit = GRACE_PERIOD.min(self.credit + Duration::from_secs(bytes as u64) / MIN_BYTES_PER_SECOND);
    }

    fn is_exhausted(&self, now: Instant) -> bool {
        self.waiting_since.is_some_and(|since| now - since >= self.credit)
    }
}

struct Transfer {
    body: Body,
    /// `None` in an upload.
    sending: Option<Sending>,
    pace: Pace,
    /// The task that waits for the next frame of an upload.
    waker: Option<Waker>,
}

struct Sending {
    charge: Charge,
    /// The size of the charge between frames.
    kept_bytes: usize,
    /// The rest of a large frame.
    unsent: Bytes,
}

impl Transfer {
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Polled {
        self.pace.stop_waiting(Instant::now());
        let polled = match &mut self.sending {
            Some(sending) => sending.poll_frame(&mut self.body, context),
            None => Pin::new(&mut self.body).poll_frame(context),
        };
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            self.pace.earn(frame.data_ref().map_or(0, Bytes::len));
        }
        if self.sending.is_some() && polled.is_ready() {
            self.pace.waiting_since = Some(Instant::now());
        } else if self.sending.is_none() && polled.is_pending() {
            self.pace.waiting_since = Some(Instant::now());
            self.waker = Some(context.waker().clone());
        }
        polled
    }

    fn unsent_bytes(&self) -> u64 {
        self.sending.as_ref().map_or(0, |sending| sending.unsent.len() as u64)
    }
}

impl Sending {
    fn poll_frame(&mut self, body: &mut Body, context: &mut Context<'_>) -> Polled {
        if self.unsent.is_empty() {
            let account = self.charge.account.clone();
            let polled = ready!(CURRENT.sync_scope(account, || Pin::new(body).poll_frame(context)));
            let data = polled.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
            let Some(large) = data.filter(|data| data.len() > PIECE_BYTES) else {
                self.charge.set(self.kept_bytes);
                return Poll::Ready(polled);
            };
            self.unsent = large.clone();
            self.charge.set(self.kept_bytes + self.unsent.len());
        }
        // A slice would keep the whole frame allocated after the transfer is cut.
        let piece = Bytes::copy_from_slice(&self.unsent.split_to(self.unsent.len().min(PIECE_BYTES)));
        if self.unsent.is_empty() {
            self.unsent = Bytes::new();
            self.charge.set(self.kept_bytes);
        }
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }
}

/// A transfer, or `None` once it has been cut.
struct Shared(Mutex<Option<Transfer>>);

impl Peer for Shared {
    fn cut_if_slow(&self) {
        // A transfer that is being polled is not slow, and it may be the caller.
        let Ok(mut transfer) = self.0.try_lock() else { return };
        let cut = transfer.take_if(|transfer| transfer.pace.is_exhausted(Instant::now()));
        drop(transfer);
        if let Some(waker) = cut.and_then(|transfer| transfer.waker) {
            waker.wake();
        }
    }
}

struct PacedBody(Arc<Shared>);

impl HttpBody for PacedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        match self.0.0.locked().as_mut() {
            Some(transfer) => transfer.poll_frame(context),
            None => Poll::Ready(Some(Err(axum::Error::new(TooSlow)))),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.0.0.locked().as_ref().is_some_and(|transfer| transfer.unsent_bytes() == 0 && transfer.body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        let transfer = self.0.0.locked();
        let exact =
            transfer.as_ref().and_then(|sending| Some(sending.body.size_hint().exact()? + sending.unsent_bytes()));
        exact.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::{
        super::{Budget, Busy, MIB},
        *,
    };

    async fn next(body: &mut Body) -> Option<Result<usize, axum::Error>> {
        let frame = poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await?;
        Some(frame.map(|frame| frame.data_ref().map_or(0, Bytes::len)))
    }

    /// Returns a response that takes the whole share of the owner `red`.
    fn response(budget: &Budget, credit: Duration) -> Body {
        let charge = budget.account("red").charge_now(1);
        download_with_credit(Body::from(vec![7; 4 * MIB]), charge, Download::Whole, credit)
    }

    #[tokio::test]
    async fn response_is_charged_until_it_has_been_read() {
        let budget = Budget::new(8 * MIB);
        let mut body = response(&budget, GRACE_PERIOD);
        assert_eq!(next(&mut body).await.unwrap().unwrap(), PIECE_BYTES);
        assert_eq!((budget.usage().used, body.size_hint().exact()), (4 * MIB, Some((4 * MIB - PIECE_BYTES) as u64)));
        let rest = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        assert!(rest == vec![7; 4 * MIB - PIECE_BYTES]);
        assert_eq!(budget.usage().used, 0);
    }

    #[tokio::test]
    async fn stalled_reader_is_cut_only_for_a_request_that_needs_its_memory() {
        let budget = Budget::new(8 * MIB);
        let account = |owner| budget.account(owner).with_max_wait(Duration::ZERO);
        let patient = response(&budget, GRACE_PERIOD);
        assert_eq!(account("red").charge(MIB).await.unwrap_err(), Busy);
        drop(patient);

        let mut stalled = response(&budget, Duration::ZERO);
        drop(account("blue").charge(2 * MIB).await.unwrap());
        assert_eq!(budget.usage().used, 4 * MIB);
        let charge = account("red").charge(MIB).await.unwrap();
        assert_eq!(budget.usage().used, charge.bytes());
        assert!(TooSlow::caused(&next(&mut stalled).await.unwrap().unwrap_err()));
    }

    #[tokio::test]
    async fn stalled_upload_gives_its_memory_to_a_waiting_request() {
        let budget = Budget::new(8 * MIB);
        let account = budget.account("red");
        let charge = account.charge(4 * MIB).await.unwrap();
        let mut body = register(&account, Body::new(Silent), None, Duration::ZERO);
        let read = async move {
            let _charge = charge;
            next(&mut body).await.unwrap().unwrap_err()
        };
        let other = budget.account("red");
        let (error, granted) = tokio::join!(read, other.charge(MIB));
        assert!(TooSlow::caused(&error) && granted.is_ok());
    }

    struct Silent;

    impl HttpBody for Silent {
        type Data = Bytes;
        type Error = axum::Error;

        fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Polled {
            Poll::Pending
        }
    }

    #[test]
    fn trickle_uses_up_the_grace_period() {
        let pieces_until_slow = |interval: Duration| {
            let mut pace = Pace { credit: GRACE_PERIOD, waiting_since: None };
            let mut now = Instant::now();
            (0..1_000).find(|_| {
                pace.stop_waiting(now);
                pace.earn(PIECE_BYTES);
                pace.waiting_since = Some(now);
                now += interval;
                pace.is_exhausted(now)
            })
        };
        assert_eq!(pieces_until_slow(Duration::from_millis(250)), None);
        assert_eq!(pieces_until_slow(Duration::from_secs(1)), Some(12));
    }
}
