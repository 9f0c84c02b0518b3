//! Opens a stream to an orchestrator, performs the `Hello`/`Welcome` handshake, and detects a frozen orchestrator.

use std::time::Duration;

use protocol::{
    Channel, client,
    dialer::Dialer,
    probe::Probe,
    v1::{LeaderMessage, Welcome, WorkerMessage, leader_message, worker_client::WorkerClient, worker_message::Message},
};
use tokio::{
    sync::mpsc,
    time::{error::Elapsed, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

/// Timeout for the handshake. It is long enough for a busy leader to commit the one log entry that a handshake
/// requires.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time after which a worker that has lost its leader checks whether a slow handshake can still succeed.
const SLOW_HANDSHAKE: Duration = Duration::from_millis(200);
/// Timeout for the status request that checks whether a silent member is alive.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Capacity of the outgoing queue: one result per job and a heartbeat, plus headroom.
const OUTBOX_CAPACITY: usize = 64;

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Address(#[from] client::Error),
    #[error("the call failed: {}", .0.message())]
    Call(Box<Status>),
    #[error("handshake timed out after {HANDSHAKE_TIMEOUT:?}")]
    Timeout(#[from] Elapsed),
    #[error("the member does not respond")]
    Silent,
    #[error("protocol error: {what}")]
    Protocol { what: &'static str },
}

impl Error {
    /// Returns the leader's address, if the node sent a redirect.
    pub(super) fn leader_hint(&self) -> Option<String> {
        match self {
            Self::Call(status) => client::leader_hint(status),
            Self::Address(_) | Self::Timeout(_) | Self::Silent | Self::Protocol { .. } => None,
        }
    }

    /// Returns whether the member could not be reached at all.
    pub(super) fn is_unreachable(&self) -> bool {
        match self {
            Self::Call(status) => client::is_transport_error(status),
            Self::Timeout(_) | Self::Silent => true,
            Self::Address(_) | Self::Protocol { .. } => false,
        }
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        Self::Call(Box::new(status))
    }
}

/// A stream that has completed the handshake.
pub(super) struct Stream {
    pub(super) welcome: Welcome,
    pub(super) outbox: mpsc::Sender<WorkerMessage>,
    pub(super) inbox: Streaming<LeaderMessage>,
    pub(super) channel: Channel,
}

/// Opens a stream. With `is_hurried`, gives up on a frozen member before the handshake times out.
pub(super) async fn connect(dialer: &Dialer, address: &str, hello: Message, is_hurried: bool) -> Result<Stream, Error> {
    let channel = dialer.channel(address)?;
    tokio::select! {
        biased;
        opened = timeout(HANDSHAKE_TIMEOUT, open(channel.clone(), hello)) => opened?,
        () = wait_until_silent(&channel, SLOW_HANDSHAKE), if is_hurried => Err(Error::Silent),
    }
}

/// Sends a status request after every `delay`, and completes when the member fails to respond to one.
pub(super) async fn wait_until_silent(channel: &Channel, delay: Duration) {
    loop {
        sleep(delay).await;
        if matches!(Box::pin(Probe::send(channel.clone(), PROBE_TIMEOUT)).await, Probe::Silent) {
            return;
        }
    }
}

async fn open(channel: Channel, hello: Message) -> Result<Stream, Error> {
    let mut client = WorkerClient::new(channel.clone())
        .max_decoding_message_size(protocol::MAX_MESSAGE_BYTES)
        .max_encoding_message_size(protocol::MAX_MESSAGE_BYTES);
    let (outbox, messages) = mpsc::channel(OUTBOX_CAPACITY);
    outbox.try_send(WorkerMessage { message: Some(hello) }).expect("an empty channel has capacity");
    let mut inbox = client.work(ReceiverStream::new(messages)).await?.into_inner();
    let first = inbox.message().await?.ok_or(Error::Protocol { what: "the stream ended before Welcome" })?;
    let Some(leader_message::Message::Welcome(welcome)) = first.message else {
        return Err(Error::Protocol { what: "expected Welcome as the first message" });
    };
    if welcome.session.is_none() {
        return Err(Error::Protocol { what: "Welcome has no session" });
    }
    Ok(Stream { welcome, outbox, inbox, channel })
}
