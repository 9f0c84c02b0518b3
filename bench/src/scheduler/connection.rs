//! A minimal HTTP/2 client for one worker's gRPC stream.
//!
//! A full client would use as much CPU as the server under test. This client uses about 20% as much, and does not parse
//! headers. Any end of the stream counts as a failure, and [`super::control::LeaderTracker`] supplies the address to
//! reconnect to.

use std::{
    io::{self, ErrorKind, Read as _, Write as _},
    net::TcpStream,
    os::fd::{AsFd, BorrowedFd},
    sync::Arc,
};

use auth::credentials::MEMBER_NAME;
use prost::Message as _;
use protocol::v1::{LeaderMessage, WorkerMessage, worker_message::Message};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, Stream, pki_types::ServerName};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;
const GRPC_HEADER_BYTES: u32 = 5;
/// The initial HTTP/2 flow-control window.
const INITIAL_WINDOW: u32 = 65_535;
/// Our receive window, large enough for all the leader's messages in a run.
const RECEIVE_WINDOW: u32 = (1 << 31) - 1;

mod kind {
    pub(super) const DATA: u8 = 0;
    pub(super) const HEADERS: u8 = 1;
    pub(super) const RST_STREAM: u8 = 3;
    pub(super) const SETTINGS: u8 = 4;
    pub(super) const PING: u8 = 6;
    pub(super) const GOAWAY: u8 = 7;
    pub(super) const WINDOW_UPDATE: u8 = 8;
}
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const INITIAL_WINDOW_SIZE: u16 = 4;

pub(super) struct Connection {
    socket: TcpStream,
    tls: Option<Box<ClientConnection>>,
    /// Frames not yet written to the socket.
    unsent: Vec<u8>,
    /// A partially received frame.
    frame: Vec<u8>,
    /// A partially received gRPC message.
    message: Vec<u8>,
    /// The send windows of the connection and the stream, in bytes.
    windows: [i64; 2],
    initial_stream_window: i64,
}

impl Connection {
    /// Connects, with TLS if `tls` is set, and starts the call. The first message must be [`Message::Hello`].
    pub(super) fn open(address: &str, tls: Option<&Arc<ClientConfig>>) -> io::Result<Self> {
        let secure = |config: &Arc<ClientConfig>| {
            let name = ServerName::try_from(MEMBER_NAME).map_err(io::Error::other)?;
            ClientConnection::new(Arc::clone(config), name).map(Box::new).map_err(io::Error::other)
        };
        let socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        socket.set_nonblocking(true)?;
        let mut connection = Self {
            socket,
            tls: tls.map(secure).transpose()?,
            unsent: PREFACE.to_vec(),
            frame: Vec::new(),
            message: Vec::new(),
            windows: [INITIAL_WINDOW.into(); 2],
            initial_stream_window: INITIAL_WINDOW.into(),
        };
        let mut settings = INITIAL_WINDOW_SIZE.to_be_bytes().to_vec();
        settings.extend(RECEIVE_WINDOW.to_be_bytes());
        connection.put(kind::SETTINGS, 0, 0, &settings);
        connection.put(kind::WINDOW_UPDATE, 0, 0, &(RECEIVE_WINDOW - INITIAL_WINDOW).to_be_bytes());
        connection.put(kind::HEADERS, END_HEADERS, 1, &headers(address));
        Ok(connection)
    }

    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }

    /// Queues a message for [`Self::flush`] to send.
    pub(super) fn queue(&mut self, message: Message) -> io::Result<()> {
        let message = WorkerMessage { message: Some(message) };
        let length = u32::try_from(message.encoded_len()).map_err(io::Error::other)?;
        let size = i64::from(length + GRPC_HEADER_BYTES);
        if self.windows.iter().any(|window| *window < size) {
            return Err(io::Error::other("the HTTP/2 send window is exhausted"));
        }
        self.windows.iter_mut().for_each(|window| *window -= size);
        self.head(kind::DATA, 0, 1, length + GRPC_HEADER_BYTES);
        self.unsent.push(0);
        self.unsent.extend(length.to_be_bytes());
        message.encode(&mut self.unsent).map_err(io::Error::other)
    }

    /// Writes as much as the socket accepts. Returns whether data remains unsent.
    pub(super) fn flush(&mut self) -> io::Result<bool> {
        let mut written = 0;
        while written < self.unsent.len() {
            let sent = match &mut self.tls {
                Some(tls) => Stream::new(&mut **tls, &mut self.socket).write(&self.unsent[written..]),
                None => self.socket.write(&self.unsent[written..]),
            };
            match sent {
                Ok(count) => written += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.unsent.drain(..written);
        Ok(!self.unsent.is_empty())
    }

    /// Reads into the shared `buffer` and passes each complete message to `on_message`. An error means that the stream
    /// has ended.
    pub(super) fn receive(&mut self, buffer: &mut [u8], mut on_message: impl FnMut(LeaderMessage)) -> io::Result<()> {
        // Drain the TLS buffer, because epoll does not report data that is buffered there. The socket itself is read
        // only once, as for plaintext, because epoll reports any data left in it.
        while self.receive_some(buffer, &mut on_message)? && self.tls.as_ref().is_some_and(|tls| !tls.wants_read()) {}
        if self.tls.is_some() && !self.unsent.is_empty() {
            self.flush()?; // data queued during the handshake
        }
        Ok(())
    }

    /// Reads once. Returns `false` if no data was available.
    fn receive_some(&mut self, buffer: &mut [u8], on_message: &mut impl FnMut(LeaderMessage)) -> io::Result<bool> {
        let read = match &mut self.tls {
            Some(tls) => Stream::new(&mut **tls, &mut self.socket).read(buffer),
            None => self.socket.read(buffer),
        };
        let count = match read {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => count,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => return Ok(false),
            Err(error) => return Err(error),
        };
        if self.frame.is_empty() {
            let used = self.frames(&buffer[..count], on_message)?;
            self.frame.extend_from_slice(&buffer[used..count]);
        } else {
            let mut bytes = std::mem::take(&mut self.frame);
            bytes.extend_from_slice(&buffer[..count]);
            let used = self.frames(&bytes, on_message)?;
            bytes.drain(..used);
            self.frame = bytes;
        }
        Ok(true)
    }

    /// Processes complete frames and returns the number of bytes consumed.
    fn frames(&mut self, bytes: &[u8], on_message: &mut impl FnMut(LeaderMessage)) -> io::Result<usize> {
        let mut used = 0;
        while let Some(head) = bytes[used..].first_chunk::<FRAME_HEADER_BYTES>() {
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            let Some(body) = bytes.get(used + FRAME_HEADER_BYTES..used + FRAME_HEADER_BYTES + length) else { break };
            let (kind, flags, stream) = (head[3], head[4], head[8]);
            used += FRAME_HEADER_BYTES + length;
            match kind {
                kind::DATA => self.data(body, on_message)?,
                kind::SETTINGS if flags & ACK == 0 => {
                    self.settings(body);
                    self.put(kind::SETTINGS, ACK, 0, &[]);
                    self.flush()?;
                }
                kind::PING if flags & ACK == 0 => {
                    self.put(kind::PING, ACK, 0, body);
                    self.flush()?;
                }
                kind::WINDOW_UPDATE => self.windows[usize::from(stream != 0)] += i64::from(number(body)),
                kind::RST_STREAM | kind::GOAWAY => return Err(ErrorKind::ConnectionReset.into()),
                _ => {}
            }
            if matches!(kind, kind::DATA | kind::HEADERS) && flags & END_STREAM != 0 {
                return Err(ErrorKind::ConnectionReset.into());
            }
        }
        Ok(used)
    }

    fn data(&mut self, body: &[u8], on_message: &mut impl FnMut(LeaderMessage)) -> io::Result<()> {
        let mut buffered = std::mem::take(&mut self.message);
        let mut rest = if buffered.is_empty() {
            body
        } else {
            buffered.extend_from_slice(body);
            &buffered[..]
        };
        let head = GRPC_HEADER_BYTES as usize;
        while let Some(length) = rest.get(1..head).map(number)
            && let Some(message) = rest.get(head..head + length as usize)
        {
            on_message(LeaderMessage::decode(message).map_err(io::Error::other)?);
            rest = &rest[head + length as usize..];
        }
        self.message = rest.to_vec();
        Ok(())
    }

    fn settings(&mut self, body: &[u8]) {
        for setting in body.as_chunks::<6>().0 {
            if setting[..2] == INITIAL_WINDOW_SIZE.to_be_bytes() {
                let window = i64::from(number(&setting[2..]));
                self.windows[1] += window - self.initial_stream_window;
                self.initial_stream_window = window;
            }
        }
    }

    fn put(&mut self, kind: u8, flags: u8, stream: u8, body: &[u8]) {
        self.head(kind, flags, stream, u32::try_from(body.len()).expect("outgoing frames are small"));
        self.unsent.extend_from_slice(body);
    }

    fn head(&mut self, kind: u8, flags: u8, stream: u8, length: u32) {
        self.unsent.extend_from_slice(&length.to_be_bytes()[1..]);
        self.unsent.extend_from_slice(&[kind, flags, 0, 0, 0, stream]);
    }
}

/// Encodes the HTTP/2 request headers with HPACK, using only its static table. The byte constants encode indices into
/// that table.
fn headers(address: &str) -> Vec<u8> {
    const METHOD_POST: u8 = 0x83;
    const SCHEME_HTTP: u8 = 0x86;
    let mut bytes = vec![METHOD_POST, SCHEME_HTTP];
    let mut text = |name: &[u8], value: &str| {
        bytes.extend_from_slice(name);
        bytes.push(u8::try_from(value.len()).expect("header values are short"));
        bytes.extend_from_slice(value.as_bytes());
    };
    text(&[0x04], "/dragnet.v1.Worker/Work"); // :path
    text(&[0x01], address); // :authority
    text(&[0x0f, 31 - 15], "application/grpc"); // content-type
    text(b"\x00\x02te", "trailers");
    bytes
}

fn number(bytes: &[u8]) -> u32 {
    bytes.first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes))
}
