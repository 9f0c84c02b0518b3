//! Opens the listening sockets. This happens before any thread starts.

use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrStorage, bind, getsockname, socket};
use nix::sys::socket::{setsockopt, sockopt};

use crate::config::Listen;

/// Permissions of the Unix socket file, which match those of a metrics agent's socket. Any client in the pod may write
/// to the socket, but no client may read from it.
const SOCKET_MODE: u32 = 0o722;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to listen on {listen}")]
    Bind { listen: Listen, source: io::Error },
    #[error("{path} exists and is not a socket")]
    NotASocket { path: PathBuf },
    #[error("another process listens on {path}")]
    SocketInUse { path: PathBuf },
}

/// A listening socket, read by one worker.
#[derive(Debug)]
pub(crate) struct Listener {
    fd: OwnedFd,
    /// Maximum time that the worker thread can sleep without the socket filling up.
    ///
    /// For UDP, this is a conservative estimate: the time to fill half the receive buffer at 1 GB/s, which is faster
    /// than one core can send over loopback.
    ///
    /// Zero for a Unix socket, whose queue may hold only 10 datagrams and blocks clients when full.
    pub(crate) max_sleep: Duration,
    /// The socket file to remove on drop.
    path: Option<PathBuf>,
}

impl Listener {
    /// Opens a socket for the address `listen`. If `multi_thread` is set, opens one UDP socket per core on a shared
    /// port.
    ///
    /// Returns the bound address and the sockets. If `listen` has port 0, the returned address has the port that the
    /// kernel chose.
    pub(crate) fn bind(listen: &Listen, multi_thread: bool, buffer_bytes: usize) -> Result<(Listen, Vec<Self>), Error> {
        let bind_error = |source| Error::Bind { listen: listen.clone(), source };
        match listen {
            Listen::Udp(address) => {
                let first = udp(*address, false).map_err(bind_error)?;
                let address = local_address(&first).unwrap_or(*address);
                let mut sockets = vec![first];
                if multi_thread {
                    // Replace the first socket with one SO_REUSEPORT socket per core. The first bind omitted that
                    // option to check that the port is free. Otherwise this process could silently share the port with
                    // another filter.
                    sockets.clear();
                    let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
                    for _ in 0..cores {
                        sockets.push(udp(address, true).map_err(bind_error)?);
                    }
                }
                let listeners = sockets.into_iter().map(|fd| Self::from_udp(fd, buffer_bytes)).collect();
                Ok((Listen::Udp(address), listeners))
            }
            Listen::Unix(path) => {
                remove_stale(path)?;
                let socket = UnixDatagram::bind(path).map_err(bind_error)?;
                fs::set_permissions(path, Permissions::from_mode(SOCKET_MODE)).map_err(bind_error)?;
                let listener = Self { fd: socket.into(), max_sleep: Duration::ZERO, path: Some(path.clone()) };
                Ok((listen.clone(), vec![listener]))
            }
        }
    }

    fn from_udp(fd: OwnedFd, buffer_bytes: usize) -> Self {
        // Exceeding the system maximum requires CAP_NET_ADMIN. Without it, the kernel silently caps the size.
        if setsockopt(&fd, sockopt::RcvBufForce, &buffer_bytes).is_err() {
            let _unchanged_is_fine = setsockopt(&fd, sockopt::RcvBuf, &buffer_bytes);
        }
        let _infallible_on_linux = setsockopt(&fd, sockopt::RxqOvfl, &1);
        let granted = nix::sys::socket::getsockopt(&fd, sockopt::RcvBuf).unwrap_or(0);
        Self { fd, max_sleep: Duration::from_nanos(granted as u64 / 2), path: None }
    }
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

impl AsRawFd for Listener {
    fn as_raw_fd(&self) -> RawFd {
        self.fd.as_raw_fd()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Some(path) = &self.path {
            let _gone_already_is_fine = fs::remove_file(path);
        }
    }
}

fn udp(address: SocketAddr, share_port: bool) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let fd = socket(family, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None)?;
    if share_port {
        setsockopt(&fd, sockopt::ReusePort, &true)?;
    }
    bind(fd.as_raw_fd(), &SockaddrStorage::from(address))?;
    Ok(fd)
}

fn local_address(fd: &OwnedFd) -> Option<SocketAddr> {
    let address: SockaddrStorage = getsockname(fd.as_raw_fd()).ok()?;
    let v4 = address.as_sockaddr_in().map(|address| SocketAddr::V4((*address).into()));
    v4.or_else(|| address.as_sockaddr_in6().map(|address| SocketAddr::V6((*address).into())))
}

/// Removes a socket file left by a killed process. Fails if the path is not a socket or is still in use.
fn remove_stale(path: &Path) -> Result<(), Error> {
    let Ok(found) = fs::symlink_metadata(path) else { return Ok(()) };
    if !found.file_type().is_socket() {
        return Err(Error::NotASocket { path: path.to_owned() });
    }
    let is_served = UnixDatagram::unbound().and_then(|socket| socket.connect(path)).is_ok();
    if is_served {
        return Err(Error::SocketInUse { path: path.to_owned() });
    }
    let _bind_reports_failure = fs::remove_file(path);
    Ok(())
}
