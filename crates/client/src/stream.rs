//! Helpers for streamed responses.

use std::time::Duration;

use tokio::time::timeout;
use tonic::Streaming;

use crate::{Error, Result};

/// Timeout for each message of a stream. It is longer than the 20 s that the leader may spend reading a chunk.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the next message, or `None` at the end of the stream. Fails if none arrives within 30 s.
pub async fn next_message<T>(messages: &mut Streaming<T>) -> Result<Option<T>> {
    let message = timeout(MESSAGE_TIMEOUT, messages.message()).await.map_err(|_| Error::Timeout(MESSAGE_TIMEOUT))?;
    message.map_err(Error::interrupted)
}

/// A buffer that reassembles an object from chunks.
#[derive(Default)]
pub(crate) struct ChunkBuffer {
    bytes: Vec<u8>,
    expected_bytes: u64,
}

impl ChunkBuffer {
    pub(crate) fn add(&mut self, chunk: Vec<u8>, expected_bytes: u64) {
        self.bytes.extend(chunk);
        self.expected_bytes = expected_bytes;
    }

    pub(crate) fn finish(self) -> Result<Vec<u8>> {
        let Self { bytes, expected_bytes } = self;
        if bytes.len() as u64 != expected_bytes {
            return Err(Error::Truncated { received: bytes.len() as u64, expected: expected_bytes });
        }
        Ok(bytes)
    }
}
