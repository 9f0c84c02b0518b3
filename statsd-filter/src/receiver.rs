//! Receives batches of datagrams from one socket without allocating.

#![expect(clippy::disallowed_types, reason = "this program has no async runtime, so it cannot use tokio's clock")]

use std::io::IoSliceMut;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::socket::{ControlMessageOwned, MsgFlags, MultiHeaders, recvmmsg, recvmsg};

use crate::filter::Received;

/// Number of datagrams to receive per system call. Larger batches gain nothing: at 32, the system call overhead is only
/// 5% of the time spent in the kernel.
pub(crate) const BATCH: usize = 32;
/// Buffer size per datagram, enough for the largest UDP payload.
///
/// The buffers for a batch reserve 2 MiB but use much less memory. Only written pages become resident, and a small
/// datagram touches one page.
const SLOT_BYTES: usize = 1 << 16;
/// Interval between reads of the kernel's drop counter.
const DROPS_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct BatchReceiver {
    headers: MultiHeaders<()>,
    buffer: Vec<u8>,
    /// Buffer for the control message that carries the kernel's drop counter.
    control: Vec<u8>,
    next_drop_check: Instant,
    /// Last value of the kernel's drop counter. It starts at 0 for a new socket and wraps around.
    last_drop_count: u32,
    /// Total number of dropped datagrams that the kernel has reported.
    pub(crate) kernel_drops: u64,
}

impl BatchReceiver {
    pub(crate) fn new() -> Self {
        Self {
            headers: MultiHeaders::preallocate(BATCH, None),
            buffer: vec![0; BATCH * SLOT_BYTES],
            control: nix::cmsg_space!(u32),
            next_drop_check: Instant::now(),
            last_drop_count: 0,
            kernel_drops: 0,
        }
    }

    /// Passes up to `BATCH` queued datagrams to `each`, and returns whether more may be queued.
    pub(crate) fn receive(
        &mut self,
        socket: &impl AsRawFd,
        now: Instant,
        mut each: impl FnMut(Received<'_>),
    ) -> Result<bool, Errno> {
        // The drop counter arrives as a control message. `recvmmsg` cannot read it reliably, because the `nix` crate
        // does not reset the control buffer's length between calls. Read the counter periodically with a single
        // `recvmsg` instead.
        if now >= self.next_drop_check {
            self.next_drop_check = now + DROPS_INTERVAL;
            return self.receive_one(socket, each);
        }
        let mut slots = self.buffer.as_chunks_mut::<SLOT_BYTES>().0.iter_mut();
        let mut slices: [[IoSliceMut<'_>; 1]; BATCH] =
            std::array::from_fn(|_| [IoSliceMut::new(slots.next().expect("the buffer has BATCH slots"))]);
        let flags = MsgFlags::MSG_DONTWAIT;
        let received = match recvmmsg(socket.as_raw_fd(), &mut self.headers, slices.iter_mut(), flags, None) {
            Ok(received) => received,
            Err(errno) => return handle_receive_error(errno),
        };
        let mut count = 0;
        for message in received {
            let bytes = message.iovs().next().unwrap_or_default();
            each(Received { bytes, truncated: message.flags.contains(MsgFlags::MSG_TRUNC) });
            count += 1;
        }
        Ok(count == BATCH)
    }

    fn receive_one(&mut self, socket: &impl AsRawFd, mut each: impl FnMut(Received<'_>)) -> Result<bool, Errno> {
        let mut slices = [IoSliceMut::new(&mut self.buffer[..SLOT_BYTES])];
        let flags = MsgFlags::MSG_DONTWAIT;
        let message = match recvmsg::<()>(socket.as_raw_fd(), &mut slices, Some(&mut self.control), flags) {
            Ok(message) => message,
            Err(errno) => return handle_receive_error(errno),
        };
        for control in message.cmsgs()? {
            if let ControlMessageOwned::RxqOvfl(drops) = control {
                self.kernel_drops += u64::from(drops.wrapping_sub(self.last_drop_count));
                self.last_drop_count = drops;
            }
        }
        let bytes = message.iovs().next().unwrap_or_default();
        each(Received { bytes, truncated: message.flags.contains(MsgFlags::MSG_TRUNC) });
        Ok(true)
    }
}

fn handle_receive_error(errno: Errno) -> Result<bool, Errno> {
    match errno {
        Errno::EAGAIN => Ok(false),
        Errno::EINTR => Ok(true),
        errno => Err(errno),
    }
}
