//! Buffers the messages of a request, so that they can be resent to another server after a redirect.

use std::{
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream::BoxStream};
use types::Lock as _;

/// Maximum number of bytes to buffer so that an upload can be resent after a redirect.
///
/// Buffering the start of the upload is enough: servers redirect immediately, and flow control lets only about 1 MiB
/// through before then.
const MAX_REPLAY_BYTES: usize = 4 << 20;

/// The body of a request.
pub(crate) enum Source {
    Message(Bytes),
    Upload(Arc<Mutex<Upload>>),
}

/// A client's upload stream. The router reads the stream only as fast as the cell accepts the data.
pub(crate) struct Upload {
    rest: BoxStream<'static, Bytes>,
    /// The messages read so far, kept for resending. `None` once their size has exceeded `MAX_REPLAY_BYTES`.
    replay: Option<Vec<Bytes>>,
    bytes: usize,
    /// The number of the current attempt. Only this attempt is allowed to read from the stream.
    attempt: u64,
}

/// The messages to send during one attempt to forward a request.
pub(crate) enum Messages {
    Single(Option<Bytes>),
    Upload { upload: Arc<Mutex<Upload>>, attempt: u64, position: usize },
}

impl Source {
    pub(crate) fn upload(first: Bytes, rest: BoxStream<'static, Bytes>) -> Self {
        let upload = Upload { rest: rest.fuse().boxed(), bytes: first.len(), replay: Some(vec![first]), attempt: 0 };
        Self::Upload(Arc::new(Mutex::new(upload)))
    }

    /// Starts a new attempt to send the request, and ends the previous attempt. Returns `None` if an upload cannot be
    /// resent because its first messages are no longer buffered.
    pub(crate) fn open(&self) -> Option<Messages> {
        match self {
            Self::Message(message) => Some(Messages::Single(Some(message.clone()))),
            Self::Upload(shared) => {
                let mut upload = shared.locked();
                upload.replay.as_ref()?;
                upload.attempt += 1;
                Some(Messages::Upload { upload: Arc::clone(shared), attempt: upload.attempt, position: 0 })
            }
        }
    }
}

impl Upload {
    fn poll_message(&mut self, position: usize, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        if let Some(message) = self.replay.as_ref().and_then(|replay| replay.get(position)) {
            return Poll::Ready(Some(message.clone()));
        }
        let Some(message) = ready!(self.rest.poll_next_unpin(context)) else { return Poll::Ready(None) };
        // Include the per-message overhead, so that a flood of empty messages cannot exhaust memory.
        self.bytes += message.len() + size_of::<Bytes>();
        match &mut self.replay {
            Some(replay) if self.bytes <= MAX_REPLAY_BYTES => replay.push(message.clone()),
            Some(_) | None => self.replay = None,
        }
        Poll::Ready(Some(message))
    }
}

impl Stream for Messages {
    type Item = Bytes;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        match self.get_mut() {
            Self::Single(message) => Poll::Ready(message.take()),
            Self::Upload { upload, attempt, position } => {
                let mut upload = upload.locked();
                if upload.attempt != *attempt {
                    return Poll::Ready(None);
                }
                let message = ready!(upload.poll_message(*position, context));
                *position += 1;
                Poll::Ready(message)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;

    fn upload(chunk_bytes: usize) -> Source {
        let chunks = (1..=3).map(move |number| Bytes::from(vec![number; chunk_bytes]));
        Source::upload(Bytes::from_static(&[0]), stream::iter(chunks).boxed())
    }

    async fn numbers(messages: impl Stream<Item = Bytes>) -> Vec<u8> {
        messages.map(|message| message[0]).collect().await
    }

    #[tokio::test]
    async fn later_attempt_gets_every_message_and_ends_the_earlier_one() {
        let source = upload(10);
        let mut first = source.open().unwrap();
        assert_eq!(numbers((&mut first).take(2)).await, [0, 1]);
        let second = source.open().unwrap();
        assert_eq!(first.next().await, None);
        assert_eq!(numbers(second).await, [0, 1, 2, 3]);
    }

    #[tokio::test]
    async fn large_upload_is_sent_once_in_full() {
        let source = upload(MAX_REPLAY_BYTES / 2);
        assert_eq!(numbers(source.open().unwrap()).await, [0, 1, 2, 3]);
        assert!(source.open().is_none());
    }
}
