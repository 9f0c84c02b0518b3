//! Sends and receives frames and file descriptors over a Unix socket.

use std::{
    collections::VecDeque,
    fs::File,
    io::{IoSlice, IoSliceMut},
    mem::MaybeUninit,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    sync::Arc,
};

use rustix::{
    io::Errno,
    net::{
        RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
        recvmsg, sendmsg,
    },
};
use serde::{Serialize, de::DeserializeOwned};

use super::{MAX_CONTAINER_REPLY_BYTES, MAX_FILES_PER_BATCH, MAX_FRAME_BYTES};

const HEADER_BYTES: usize = 4;
const READ_BYTES: usize = 64 << 10;
const CONTROL_BYTES: usize = rustix::cmsg_space!(ScmRights(MAX_FILES_PER_BATCH));

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the socket between supervisor and scanner failed")]
    Socket(#[from] Errno),
    #[error("failed to encode a scanner protocol frame")]
    Encode(#[from] rmp_serde::encode::Error),
    #[error("failed to decode a scanner protocol frame")]
    Decode(#[from] rmp_serde::decode::Error),
    #[error("a scanner protocol frame of {bytes} bytes is too long")]
    TooLong { bytes: usize },
    #[error("received a frame with too few file descriptors")]
    DescriptorsMissing,
}

fn encode<T: Serialize>(value: &T, max_bytes: usize) -> Result<Vec<u8>, Error> {
    let mut bytes = vec![0; HEADER_BYTES];
    rmp_serde::encode::write(&mut bytes, value)?;
    let header = header(bytes.len() - HEADER_BYTES, max_bytes)?;
    bytes[..HEADER_BYTES].copy_from_slice(&header);
    Ok(bytes)
}

fn header(length: usize, max_bytes: usize) -> Result<[u8; HEADER_BYTES], Error> {
    let valid = u32::try_from(length).ok().filter(|_| length <= max_bytes);
    valid.map(u32::to_le_bytes).ok_or(Error::TooLong { bytes: length })
}

/// Received bytes and descriptors that have not been consumed yet.
#[derive(Debug)]
struct Inbox {
    /// Holds data in `consumed..filled`. The rest is kept, so that it is not zeroed before every read.
    bytes: Vec<u8>,
    consumed: usize,
    filled: usize,
    descriptors: VecDeque<OwnedFd>,
    /// Maximum frame size in bytes.
    max_frame_bytes: usize,
}

impl Inbox {
    fn new(max_frame_bytes: usize) -> Self {
        Self { bytes: Vec::new(), consumed: 0, filled: 0, descriptors: VecDeque::new(), max_frame_bytes }
    }

    /// Reads from the socket once. Returns 0 if the peer has closed it.
    ///
    /// Descriptors are received into `control`. The kernel closes any that do not fit.
    fn fill(
        &mut self,
        socket: BorrowedFd<'_>,
        flags: RecvFlags,
        mut control: RecvAncillaryBuffer<'_>,
    ) -> Result<usize, Errno> {
        let buffered = self.filled - self.consumed;
        if self.consumed > 0 {
            self.bytes.copy_within(self.consumed..self.filled, 0);
            (self.consumed, self.filled) = (0, buffered);
        }
        // A large frame is read in steps of the socket buffer's size.
        let missing = self.frame_length().map_or(0, |length| (HEADER_BYTES + length).saturating_sub(buffered));
        let end = buffered + missing.clamp(READ_BYTES, 4 * READ_BYTES);
        if end > self.bytes.len() {
            self.bytes.reserve(buffered + missing + READ_BYTES - self.bytes.len());
            self.bytes.resize(end, 0);
        }
        let result = recvmsg(
            socket,
            &mut [IoSliceMut::new(&mut self.bytes[buffered..end])],
            &mut control,
            flags | RecvFlags::CMSG_CLOEXEC,
        );
        self.filled += result.as_ref().map_or(0, |message| message.bytes);
        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(descriptors) = message {
                self.descriptors.extend(descriptors);
            }
        }
        result.map(|message| message.bytes)
    }

    fn frame_length(&self) -> Option<usize> {
        let header = self.bytes[self.consumed..self.filled].first_chunk::<HEADER_BYTES>()?;
        Some(u32::from_le_bytes(*header) as usize)
    }

    fn take<T: DeserializeOwned>(&mut self) -> Result<Option<T>, Error> {
        let Some(length) = self.frame_length() else { return Ok(None) };
        if length > self.max_frame_bytes {
            return Err(Error::TooLong { bytes: length });
        }
        let start = self.consumed + HEADER_BYTES;
        let Some(frame) = self.bytes[..self.filled].get(start..start + length) else { return Ok(None) };
        let value = rmp_serde::from_slice(frame)?;
        self.consumed = start + length;
        // Free the buffer: rules arrive in a frame of many megabytes, and memory use peaks while compiling them.
        if length > 16 * READ_BYTES {
            self.bytes = self.bytes[self.consumed..self.filled].to_vec();
            (self.consumed, self.filled) = (0, self.bytes.len());
        }
        Ok(Some(value))
    }
}

/// The scanner's end of the socket, which uses blocking I/O.
#[derive(Debug)]
pub struct BlockingConnection {
    socket: OwnedFd,
    inbox: Inbox,
    max_reply_bytes: usize,
}

impl BlockingConnection {
    pub fn new(socket: OwnedFd) -> Self {
        Self { socket, inbox: Inbox::new(MAX_FRAME_BYTES), max_reply_bytes: MAX_FRAME_BYTES }
    }

    /// Sets the maximum reply size in bytes that the supervisor accepts.
    pub fn limit_replies(&mut self, max_bytes: usize) {
        self.max_reply_bytes = max_bytes;
    }

    /// Raises the maximum reply size to fit the result of a large container.
    pub fn allow_container_replies(&mut self) {
        self.max_reply_bytes = self.max_reply_bytes.max(MAX_CONTAINER_REPLY_BYTES);
    }

    /// Returns the next frame, or `None` if the supervisor has closed the socket.
    pub fn receive<T: DeserializeOwned>(&mut self) -> Result<Option<T>, Error> {
        loop {
            if let Some(value) = self.inbox.take()? {
                return Ok(Some(value));
            }
            let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
            match self.inbox.fill(self.socket.as_fd(), RecvFlags::empty(), RecvAncillaryBuffer::new(&mut space)) {
                Ok(0) => return Ok(None),
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns the next descriptor received with a frame.
    pub fn descriptor(&mut self) -> Result<OwnedFd, Error> {
        self.inbox.descriptors.pop_front().ok_or(Error::DescriptorsMissing)
    }

    pub fn send<T: Serialize>(&mut self, value: &T) -> Result<(), Error> {
        let bytes = encode(value, self.max_reply_bytes)?;
        let mut sent = 0;
        while sent < bytes.len() {
            match rustix::net::send(&self.socket, &bytes[sent..], SendFlags::NOSIGNAL) {
                Ok(more) => sent += more,
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

#[derive(Debug)]
struct Outgoing {
    bytes: Arc<Vec<u8>>,
    sent: usize,
    /// The file descriptors to send with the frame's first byte. The caller also keeps a reference to each file, in
    /// order to check the file after the scan.
    descriptors: Vec<Arc<File>>,
}

/// The result of [`Connection::receive`].
#[derive(Debug)]
pub enum Received<T> {
    Frame(T),
    Nothing,
    Closed,
}

/// The supervisor's end of the socket, which uses non-blocking writes. A blocking write could deadlock if the scanner
/// were blocked on sending results at the same time.
#[derive(Debug)]
pub struct Connection {
    socket: OwnedFd,
    inbox: Inbox,
    outbox: VecDeque<Outgoing>,
}

impl Connection {
    /// Creates a connection that fails if a reply exceeds `max_reply_bytes` bytes.
    pub fn new(socket: OwnedFd, max_reply_bytes: usize) -> Self {
        Self { socket, inbox: Inbox::new(max_reply_bytes), outbox: VecDeque::new() }
    }

    /// Raises the maximum reply size to fit the result of a large container.
    pub(crate) fn allow_container_replies(&mut self) {
        self.inbox.max_frame_bytes = self.inbox.max_frame_bytes.max(MAX_CONTAINER_REPLY_BYTES);
    }

    /// Queues a frame for sending. The queue stays bounded because the caller limits the number of batches in flight.
    pub fn queue<T: Serialize>(&mut self, value: &T, descriptors: Vec<Arc<File>>) -> Result<(), Error> {
        self.outbox.push_back(Outgoing { bytes: encode(value, MAX_FRAME_BYTES)?.into(), sent: 0, descriptors });
        Ok(())
    }

    /// Queues a frame with a value that is already encoded, without copying it.
    pub fn queue_encoded(&mut self, value: &Arc<Vec<u8>>) -> Result<(), Error> {
        let parts = [Arc::new(header(value.len(), MAX_FRAME_BYTES)?.into()), Arc::clone(value)];
        self.outbox.extend(parts.map(|bytes| Outgoing { bytes, sent: 0, descriptors: Vec::new() }));
        Ok(())
    }

    pub fn wants_to_write(&self) -> bool {
        !self.outbox.is_empty()
    }

    /// Sends as much as the socket accepts without blocking.
    pub fn flush(&mut self) -> Result<(), Errno> {
        while let Some(frame) = self.outbox.front_mut() {
            match send_some(self.socket.as_fd(), frame) {
                Ok(sent) => frame.sent += sent,
                Err(Errno::AGAIN) => return Ok(()),
                Err(Errno::INTR) => continue,
                Err(error) => return Err(error),
            }
            if frame.sent == frame.bytes.len() {
                self.outbox.pop_front();
            }
        }
        Ok(())
    }

    pub fn receive<T: DeserializeOwned>(&mut self) -> Result<Received<T>, Error> {
        loop {
            if let Some(value) = self.inbox.take()? {
                return Ok(Received::Frame(value));
            }
            // No control buffer: the supervisor accepts no descriptors from a scanner.
            match self.inbox.fill(self.socket.as_fd(), RecvFlags::DONTWAIT, RecvAncillaryBuffer::default()) {
                Ok(0) => return Ok(Received::Closed),
                Ok(_) | Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return Ok(Received::Nothing),
                Err(Errno::CONNRESET | Errno::PIPE) => return Ok(Received::Closed),
                Err(error) => return Err(error.into()),
            }
        }
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// Sends one byte on an unused socket, together with `file` if there is one.
pub fn send_file(socket: BorrowedFd<'_>, file: Option<File>) -> Result<(), Errno> {
    let descriptors = file.into_iter().map(Arc::new).collect();
    send_some(socket, &Outgoing { bytes: Arc::new(vec![0]), sent: 0, descriptors }).map(drop)
}

/// Receives the byte and the file that [`send_file`] has sent.
pub fn receive_file(socket: BorrowedFd<'_>) -> Result<Option<File>, Errno> {
    let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let Some(RecvAncillaryMessage::ScmRights(mut descriptors)) = control.drain().next() else { return Ok(None) };
    Ok(descriptors.next().map(File::from))
}

fn send_some(socket: BorrowedFd<'_>, frame: &Outgoing) -> Result<usize, Errno> {
    let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
    if frame.sent > 0 || frame.descriptors.is_empty() {
        return rustix::net::send(socket, &frame.bytes[frame.sent..], flags);
    }
    let descriptors: Vec<_> = frame.descriptors.iter().map(|descriptor| descriptor.as_fd()).collect();
    let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
    let mut control = SendAncillaryBuffer::new(&mut space);
    assert!(
        control.push(SendAncillaryMessage::ScmRights(&descriptors)),
        "a batch must have at most MAX_FILES_PER_BATCH descriptors"
    );
    sendmsg(socket, &[IoSlice::new(&frame.bytes)], &mut control, flags)
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};

    use super::*;

    fn pair() -> (Connection, BlockingConnection) {
        let (supervisor_end, scanner_end) =
            socketpair(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None).unwrap();
        (Connection::new(supervisor_end, 1 << 20), BlockingConnection::new(scanner_end))
    }

    #[test]
    fn frames_and_descriptors_arrive_in_order() {
        let (mut supervisor, mut scanner) = pair();
        let dir = tempfile::tempdir().unwrap();
        for number in 0..3_u32 {
            let path = dir.path().join(number.to_string());
            std::fs::write(&path, number.to_string()).unwrap();
            supervisor.queue(&number, vec![Arc::new(File::open(path).unwrap())]).unwrap();
        }
        supervisor.flush().unwrap();
        for number in 0..3_u32 {
            assert_eq!(scanner.receive::<u32>().unwrap(), Some(number));
            let mut text = String::new();
            File::from(scanner.descriptor().unwrap()).read_to_string(&mut text).unwrap();
            assert_eq!(text, number.to_string());
        }
        assert!(scanner.descriptor().is_err());
    }

    #[test]
    fn frame_larger_than_socket_buffer_does_not_block_supervisor() {
        let (mut supervisor, mut scanner) = pair();
        let long = "x".repeat(3 << 20);
        supervisor.queue(&long, Vec::new()).unwrap();
        supervisor.flush().unwrap();
        assert!(supervisor.wants_to_write());
        let received = std::thread::scope(|scope| {
            let receiver = scope.spawn(|| scanner.receive::<String>().unwrap());
            while supervisor.wants_to_write() {
                supervisor.flush().unwrap();
                std::thread::yield_now();
            }
            receiver.join().unwrap()
        });
        assert_eq!(received, Some(long));
    }

    #[test]
    fn supervisor_rejects_descriptors_and_oversized_frames() {
        let (mut supervisor, mut scanner) = pair();
        let (read_end, sent) = rustix::pipe::pipe().unwrap();
        let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
        let mut control = SendAncillaryBuffer::new(&mut space);
        let descriptors = [sent.as_fd()];
        assert!(control.push(SendAncillaryMessage::ScmRights(&descriptors)));
        let frame = encode(&7_u32, MAX_FRAME_BYTES).unwrap();
        sendmsg(&scanner.socket, &[IoSlice::new(&frame)], &mut control, SendFlags::empty()).unwrap();
        drop(sent);
        assert!(matches!(supervisor.receive::<u32>().unwrap(), Received::Frame(7)));
        assert_eq!(rustix::io::read(&read_end, &mut [0; 1]), Ok(0), "the write end is closed");

        let long = "x".repeat(1 << 20);
        scanner.limit_replies(1 << 20);
        assert!(matches!(scanner.send(&long), Err(Error::TooLong { .. })));
        rustix::net::send(&scanner.socket, &u32::MAX.to_le_bytes(), SendFlags::empty()).unwrap();
        assert!(matches!(supervisor.receive::<String>(), Err(Error::TooLong { .. })));
    }

    #[test]
    fn closed_socket_is_distinguished_from_no_data() {
        let (mut supervisor, scanner) = pair();
        assert!(matches!(supervisor.receive::<u32>().unwrap(), Received::Nothing));
        drop(scanner);
        assert!(matches!(supervisor.receive::<u32>().unwrap(), Received::Closed));
    }
}
