//! Output buffering for connections.

use std::{
    collections::VecDeque,
    io::{self, Write},
};

/// A connection's unsent output.
#[derive(Debug, Default)]
pub(super) struct Pending {
    /// Non-empty chunks, in send order.
    chunks: VecDeque<Vec<u8>>,
    /// Number of bytes of the first chunk already sent.
    sent: usize,
}

/// The result of sending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sent {
    All,
    /// Sending paused at `MAX_BYTES_PER_TURN` to give other connections a turn. The socket may accept more.
    TurnLimit,
    /// The socket's send buffer is full.
    Blocked,
}

/// Size at which an output chunk stops growing. Further output starts a new chunk, so that a reallocation never copies
/// a large buffer.
const MAX_CHUNK_BYTES: usize = 64 * 1024;
/// Maximum number of bytes sent to one connection before other connections get a turn. Without a limit, a fast client
/// would starve the others.
const MAX_BYTES_PER_TURN: usize = 256 * 1024;

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.chunks.iter().map(Vec::len).sum::<usize>() - self.sent
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        match self.chunks.back_mut() {
            Some(last) if last.len() < MAX_CHUNK_BYTES => last.extend_from_slice(bytes),
            _none if bytes.is_empty() => {}
            _none => self.chunks.push_back(bytes.to_vec()),
        }
    }

    /// Like [`Pending::push`], but takes ownership instead of copying.
    pub(super) fn push_owned(&mut self, bytes: Vec<u8>) {
        if !bytes.is_empty() {
            self.chunks.push_back(bytes);
        }
    }

    /// Sends pending output, up to `MAX_BYTES_PER_TURN`. Returns the reason that sending stopped, and the number of
    /// bytes sent.
    pub(super) fn send(&mut self, to: &mut impl Write) -> io::Result<(Sent, usize)> {
        let mut total = 0;
        while let Some(chunk) = self.chunks.front() {
            if total >= MAX_BYTES_PER_TURN {
                return Ok((Sent::TurnLimit, total));
            }
            let rest = &chunk[self.sent..];
            match to.write(&rest[..rest.len().min(MAX_BYTES_PER_TURN)]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(bytes) => {
                    total += bytes;
                    self.sent += bytes;
                    if bytes == rest.len() {
                        self.chunks.pop_front();
                        self.sent = 0;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok((Sent::Blocked, total)),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok((Sent::All, total))
    }
}

/// Clears a buffer, and frees its memory if the capacity exceeds `keep` bytes.
pub(super) fn recycle(buffer: &mut Vec<u8>, keep: usize) {
    buffer.clear();
    if buffer.capacity() > keep {
        *buffer = Vec::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A writer that alternates between returning `WouldBlock` and accepting up to `max_write` bytes.
    struct ShortWriter {
        max_write: usize,
        blocked: bool,
        taken: Vec<u8>,
    }

    impl Write for ShortWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.blocked = !self.blocked;
            if self.blocked {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            let bytes = &bytes[..bytes.len().min(self.max_write)];
            self.taken.extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn partial_writes_preserve_content_and_order() {
        let mut pending = Pending::default();
        let mut writer = ShortWriter { max_write: 3, blocked: false, taken: Vec::new() };
        pending.push(b"hello ");
        assert_eq!(pending.send(&mut writer).unwrap(), (Sent::Blocked, 0));
        pending.push(b"world");
        let mut total = 0;
        loop {
            let (sent, bytes) = pending.send(&mut writer).unwrap();
            total += bytes;
            if sent == Sent::All {
                break;
            }
        }
        assert_eq!(writer.taken, b"hello world");
        assert_eq!((total, pending.len()), (11, 0));
    }

    /// A writer that accepts everything and records each buffer's address and length.
    #[derive(Default)]
    struct RecordingWriter(Vec<(*const u8, usize)>);

    impl Write for RecordingWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.push((bytes.as_ptr(), bytes.len()));
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn large_reply_is_sent_in_turns_without_copying() {
        let reply = vec![b'x'; 2 * MAX_BYTES_PER_TURN + 1];
        let (start, mut pending, mut writer) = (reply.as_ptr(), Pending::default(), RecordingWriter::default());
        pending.push(b"before");
        pending.push_owned(reply);
        pending.push(b"after");
        assert_eq!(pending.len(), 2 * MAX_BYTES_PER_TURN + 12);
        assert_eq!(pending.send(&mut writer).unwrap(), (Sent::TurnLimit, MAX_BYTES_PER_TURN + 6));
        assert_eq!(pending.send(&mut writer).unwrap(), (Sent::TurnLimit, MAX_BYTES_PER_TURN));
        assert_eq!(pending.send(&mut writer).unwrap(), (Sent::All, 6));
        let lengths: Vec<_> = writer.0.iter().map(|(_, length)| *length).collect();
        assert_eq!(lengths, [6, MAX_BYTES_PER_TURN, MAX_BYTES_PER_TURN, 1, 5]);
        assert_eq!(writer.0[1].0, start, "nothing was copied");
    }
}
