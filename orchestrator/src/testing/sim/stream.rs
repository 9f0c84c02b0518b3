//! Simulates the leader-to-worker direction of a gRPC stream. Messages are delayed but stay in order. A message is lost
//! only when the stream breaks, and all later messages are then lost too.

use openraft::async_runtime::AsyncRuntime as _;
use protocol::v1::{self, leader_message::Message};
use testkit::Rng;
use tokio::sync::mpsc;

use super::{network::Network, runtime::Runtime, tally};

/// Number of messages buffered at each end of the stream. A worker runs 3 jobs. For each job, it receives a grant and
/// at most 2 responses.
pub(super) const BUFFER_SIZE: usize = 64;
/// Time within which a real worker detects a dead connection: it pings after 10 s and waits 5 s.
const KEEP_ALIVE_MS: u64 = 15_000;
const GRANT_LOST: &str = "a stream broke with a grant unread";
const RESPONSE_LOST: &str = "a stream broke with a response unread";

pub(super) type Inbox = mpsc::Receiver<Box<v1::LeaderMessage>>;

pub(super) struct Stream {
    pub(super) network: Network,
    pub(super) member: u64,
    pub(super) worker: u64,
    pub(super) rng: Rng,
}

impl Stream {
    /// Returns a new worker inbox that receives the messages from the leader's queue `sent`. The forwarding task runs
    /// in the caller's simulated process.
    pub(super) fn open(self, sent: Inbox) -> Inbox {
        let (arrived, inbox) = mpsc::channel(BUFFER_SIZE);
        drop(Runtime::spawn(self.relay(sent, arrived))); // it ends when either side closes
        inbox
    }

    async fn relay(mut self, mut sent: Inbox, arrived: mpsc::Sender<Box<v1::LeaderMessage>>) {
        loop {
            let first = tokio::select! {
                biased;
                () = arrived.closed() => None,
                first = sent.recv() => first,
            };
            let Some(first) = first else { return };
            // Messages that are queued together are delivered as one batch.
            let mut batch = vec![first];
            while let Ok(next) = sent.try_recv() {
                batch.push(next);
            }
            let Some(delay) = self.network.delay(self.member, self.worker) else {
                batch.iter().for_each(|message| count_lost(message));
                // Both sides keep sending until a reset or the keepalive ends the stream.
                let longest_ms = if self.rng.one_in(4) { KEEP_ALIVE_MS } else { 500 };
                let silence = self.rng.millis(0, longest_ms);
                Runtime::sleep(silence).await;
                return;
            };
            Runtime::sleep(delay).await;
            for message in batch {
                // Even a healthy network occasionally resets a connection, possibly within a batch.
                if self.rng.one_in(200) {
                    count_lost(&message);
                    return;
                }
                if arrived.send(message).await.is_err() {
                    return;
                }
            }
        }
    }
}

fn count_lost(message: &v1::LeaderMessage) {
    if matches!(message.message, Some(Message::Grant(_))) {
        tally::count(GRANT_LOST);
    } else if matches!(message.message, Some(Message::Answer(_))) {
        tally::count(RESPONSE_LOST);
    }
}

#[test]
fn streams_break_with_unread_grants_and_responses() {
    tally::assert_all_occur(&[1], &[GRANT_LOST, RESPONSE_LOST]);
}
