//! Sends batches of datagrams to the target without allocating. If the target is down, lines are lost and the filter
//! keeps running.

use std::io::{self, IoSlice};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::socket::{ControlMessage, MsgFlags, MultiHeaders, sendmmsg};
use tracing::{info, warn};

use crate::metrics::{Count, Tally};
use crate::pack::{MAX_DATAGRAMS, Packer};
use crate::shared::{Destination, ResolveTrigger};

/// How long a send may block on a slow metrics agent, while incoming datagrams pile up in the receive buffer. After one
/// timeout, the rest of the flush does not block.
const SEND_TIMEOUT: Duration = Duration::from_millis(100);

pub(crate) struct BatchSender {
    headers: MultiHeaders<()>,
    destination: Option<Destination>,
    socket: Option<OwnedFd>,
    /// Whether the last flush failed. Limits logging to one line at the start of an outage and one at the end.
    is_failing: bool,
    /// Whether a flush has succeeded since the socket was connected.
    ///
    /// UDP reports a refused datagram only on the next send, so it takes a second successful flush to show that the
    /// agent is reachable.
    has_sent: bool,
}

impl BatchSender {
    pub(crate) fn new(destination: Option<Destination>) -> Self {
        let headers = MultiHeaders::preallocate(MAX_DATAGRAMS, None);
        Self { headers, destination, socket: None, is_failing: false, has_sent: false }
    }

    pub(crate) fn redirect(&mut self, destination: Option<Destination>) {
        if self.destination != destination {
            (self.destination, self.socket) = (destination, None);
        }
    }

    /// Sends all datagrams in `packer` in order, and then clears `packer`. The result tells the caller whether to
    /// resolve the metrics agent's address again because of a send error.
    pub(crate) fn send(&mut self, packer: &mut Packer, tally: &mut Tally) -> ResolveTrigger {
        let error = self.send_all(packer, tally);
        packer.clear();
        let Some(error) = error else {
            let is_certain = self.has_sent || matches!(self.destination, Some(Destination::Unix(_)));
            if self.is_failing && is_certain {
                info!("target is reachable again");
                self.is_failing = false;
            }
            self.has_sent = true;
            return ResolveTrigger::None;
        };
        let trigger = if is_unreachable(&error) { ResolveTrigger::Refused } else { ResolveTrigger::Failed };
        if !self.is_failing {
            warn!(%error, "target is unreachable; lines are lost");
        }
        self.is_failing = true;
        trigger
    }

    fn send_all(&mut self, packer: &Packer, tally: &mut Tally) -> Option<io::Error> {
        let mut last_error = None;
        let (mut next, mut retried, mut flags) = (0, None, MsgFlags::MSG_NOSIGNAL);
        while next < packer.len() {
            match self.send_from(next, packer, flags) {
                Ok(sent) => {
                    (next..next + sent).for_each(|index| count_sent(packer, index, tally));
                    next += sent;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    tally.add(Count::SendErrors, 1);
                    // Retry once after a refused send. The error may have been caused by an earlier datagram, or the
                    // agent may have restarted since the socket was connected.
                    let should_retry = is_refusal(&error) && retried != Some(next);
                    if should_retry {
                        retried = Some(next);
                    } else {
                        tally.add(Count::LinesSendFailed, packer.datagram(next).1);
                        next += 1;
                    }
                    if error.kind() == io::ErrorKind::WouldBlock {
                        flags |= MsgFlags::MSG_DONTWAIT;
                    }
                    if matches!(self.destination, Some(Destination::Unix(_))) && is_refusal(&error) {
                        self.socket = None;
                    }
                    last_error = Some(error);
                }
            }
        }
        last_error
    }

    /// Sends datagrams starting at index `first` and returns how many were sent. An error means that the datagram at
    /// that index could not be sent.
    fn send_from(&mut self, first: usize, packer: &Packer, flags: MsgFlags) -> io::Result<usize> {
        let socket = match &self.socket {
            Some(socket) => socket,
            None => {
                self.has_sent = false;
                self.socket.insert(connect(self.destination.as_ref())?)
            }
        };
        let count = packer.len() - first;
        let slices: [[IoSlice<'_>; 1]; MAX_DATAGRAMS] = std::array::from_fn(|index| {
            let bytes = if index < count { packer.datagram(first + index).0 } else { &[] };
            [IoSlice::new(bytes)]
        });
        let no_addresses: [Option<()>; MAX_DATAGRAMS] = [None; MAX_DATAGRAMS]; // the socket is connected
        let no_control: [ControlMessage<'_>; 0] = [];
        let sent = sendmmsg(
            socket.as_raw_fd(),
            &mut self.headers,
            slices[..count].iter(),
            &no_addresses[..count],
            no_control,
            flags,
        );
        Ok(sent?.count())
    }
}

fn connect(destination: Option<&Destination>) -> io::Result<OwnedFd> {
    match destination {
        None => Err(io::Error::other("the target's host name has not been resolved")),
        Some(Destination::Udp(address)) => {
            let any = match address {
                SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
                SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
            };
            let socket = UdpSocket::bind(any)?;
            socket.connect(address)?;
            socket.set_write_timeout(Some(SEND_TIMEOUT))?;
            Ok(socket.into())
        }
        Some(Destination::Unix(path)) => {
            let socket = UnixDatagram::unbound()?;
            socket.connect(path)?;
            socket.set_write_timeout(Some(SEND_TIMEOUT))?;
            Ok(socket.into())
        }
    }
}

fn count_sent(packer: &Packer, index: usize, tally: &mut Tally) {
    let (bytes, lines) = packer.datagram(index);
    tally.add(Count::DatagramsSent, 1);
    tally.add(Count::BytesSent, bytes.len() as u64);
    tally.add(Count::LinesForwarded, lines);
}

fn is_refusal(error: &io::Error) -> bool {
    is_one_of(error, &[Errno::ECONNREFUSED, Errno::ECONNRESET, Errno::ENOTCONN])
}

/// Returns whether an error means that the address is unreachable, as opposed to a bad datagram or a busy receiver.
fn is_unreachable(error: &io::Error) -> bool {
    let unreachable =
        [Errno::ENETUNREACH, Errno::EHOSTUNREACH, Errno::EADDRNOTAVAIL, Errno::EAFNOSUPPORT, Errno::EPERM];
    is_refusal(error) || is_one_of(error, &unreachable)
}

fn is_one_of(error: &io::Error, errnos: &[Errno]) -> bool {
    errnos.iter().any(|errno| error.raw_os_error() == Some(*errno as i32))
}
