//! The TLS layer between a connection and its socket.
//!
//! TLS protocol messages, such as the handshake, are sent before replies. Replies are encrypted in chunks as they are
//! sent, so a large reply is held in memory only once and does not hold up other connections.

use std::io::{self, ErrorKind, Read, Write};

use tokio_rustls::rustls::{Error, InvalidMessage, ServerConnection};

use super::buffers::{Pending, Sent};

/// Number of bytes to encrypt at a time.
const CHUNK_BYTES: usize = 64 * 1024;
/// Error reply for clients that connect without TLS. It is sent as plaintext so that such a client can display it.
const TLS_ONLY: &[u8] = b"-ERR this port speaks TLS only\r\n";

pub(super) struct Tls {
    connection: ServerConnection,
    /// Encrypted bytes that have not been sent yet.
    encrypted: Pending,
}

impl Tls {
    pub(super) fn new(mut connection: ServerConnection) -> Self {
        connection.set_buffer_limit(None); // input is already limited to `CHUNK_BYTES` at a time
        Self { connection, encrypted: Pending::default() }
    }

    /// Returns whether the handshake is still in progress.
    pub(super) fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// Returns whether all encrypted bytes have been sent.
    pub(super) fn is_flushed(&self) -> bool {
        self.encrypted.is_empty()
    }

    /// Reads plaintext. Returns 0 at the end of the stream, and fails with [`ErrorKind::WouldBlock`] if no plaintext is
    /// available.
    pub(super) fn read(&mut self, stream: &mut (impl Read + Write), buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.connection.reader().read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                // Treat a missing `close_notify` as a normal close. A truncated request is never executed.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                read => return read,
            }
            match self.connection.read_tls(stream) {
                Ok(0) => return Ok(0),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            }
            let processed = self.connection.process_new_packets();
            if matches!(processed, Err(Error::InvalidMessage(InvalidMessage::InvalidContentType)))
                && self.connection.is_handshaking()
            {
                let _ = stream.write(TLS_ONLY); // the send buffer is empty, so this does not block
                return Err(ErrorKind::InvalidData.into());
            }
            self.collect_encrypted();
            let sent = self.encrypted.send(stream);
            processed.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
            sent?;
        }
    }

    /// Encrypts and sends `plaintext`, like [`Pending::send`].
    pub(super) fn send(&mut self, plaintext: &mut Pending, stream: &mut impl Write) -> io::Result<(Sent, usize)> {
        let (sent, bytes) = plaintext.send(&mut EncryptingWriter { tls: &mut *self, stream: &mut *stream })?;
        match sent {
            Sent::All if !self.encrypted.is_empty() => Ok((self.encrypted.send(stream)?.0, bytes)),
            sent => Ok((sent, bytes)),
        }
    }

    /// Sends `close_notify` on a best-effort basis, so that the client does not see a truncated stream.
    pub(super) fn send_close_notify(&mut self, stream: &mut impl Write) {
        if self.encrypted.is_empty() && !self.connection.is_handshaking() {
            self.connection.send_close_notify();
            self.collect_encrypted();
            let _ = self.encrypted.send(stream);
        }
    }

    fn collect_encrypted(&mut self) {
        let mut bytes = Vec::new();
        while self.connection.wants_write() {
            if self.connection.write_tls(&mut bytes).is_err() {
                break; // writing to a `Vec` cannot fail
            }
        }
        self.encrypted.push_owned(bytes);
    }
}

/// A writer that encrypts one chunk at a time, and only after the previous chunk has been sent.
struct EncryptingWriter<'a, W> {
    tls: &'a mut Tls,
    stream: &'a mut W,
}

impl<W: Write> Write for EncryptingWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Self { tls, stream } = self;
        if tls.encrypted.send(stream)?.0 != Sent::All {
            return Err(ErrorKind::WouldBlock.into());
        }
        let taken = tls.connection.writer().write(&bytes[..bytes.len().min(CHUNK_BYTES)])?;
        tls.collect_encrypted();
        tls.encrypted.send(stream)?;
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
