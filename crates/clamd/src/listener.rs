//! Listens on Unix and TCP sockets.

use std::{
    fs::{self, Permissions},
    io::{self, ErrorKind},
    net::{SocketAddr, TcpListener},
    os::{
        fd::OwnedFd,
        unix::{
            fs::{FileTypeExt as _, PermissionsExt as _},
            net::{UnixListener, UnixStream},
        },
    },
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::{
    event::{PollFd, PollFlags, poll},
    io::Errno,
    net::{SocketFlags, accept_with, sockopt::set_tcp_nodelay},
};

#[derive(Debug, thiserror::Error)]
#[error("failed to listen on {address}")]
pub struct BindError {
    address: String,
    source: io::Error,
}

/// A listening socket. Dropping it removes the file of a Unix socket.
#[derive(Debug)]
pub struct Listener {
    socket: OwnedFd,
    path: Option<PathBuf>,
}

impl Listener {
    /// Creates a Unix socket, in place of one that no server listens on. As with clamd, every user who can reach its
    /// directory may connect.
    pub fn unix(path: &Path) -> Result<Self, BindError> {
        let bind = || {
            let is_socket = fs::symlink_metadata(path).is_ok_and(|metadata| metadata.file_type().is_socket());
            if is_socket && UnixStream::connect(path).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused) {
                fs::remove_file(path)?;
            }
            let socket = UnixListener::bind(path)?;
            socket.set_nonblocking(true)?;
            fs::set_permissions(path, Permissions::from_mode(0o666))?;
            Ok(Self { socket: socket.into(), path: Some(path.to_owned()) })
        };
        bind().map_err(|source| BindError { address: path.display().to_string(), source })
    }

    pub fn tcp(address: SocketAddr) -> Result<Self, BindError> {
        let bind = || {
            let socket = TcpListener::bind(address)?;
            socket.set_nonblocking(true)?;
            set_tcp_nodelay(&socket, true)?; // connections inherit it
            Ok(Self { socket: socket.into(), path: None })
        };
        bind().map_err(|source| BindError { address: address.to_string(), source })
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // The next server replaces a file that stays.
        let _ = self.path.as_ref().map(fs::remove_file);
    }
}

/// Waits up to `timeout` for a connection. Rotates `listeners`, so that they take turns.
pub(crate) fn accept(listeners: &mut [Listener], timeout: Duration) -> Option<OwnedFd> {
    listeners.rotate_left(listeners.len().min(1));
    let mut polled: Vec<_> = listeners.iter().map(|it| PollFd::new(&it.socket, PollFlags::IN)).collect();
    poll(&mut polled, timeout.try_into().ok().as_ref()).ok()?;
    let accepted = accept_with(polled.iter().find(|it| !it.revents().is_empty())?, SocketFlags::CLOEXEC);
    if matches!(accepted, Err(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::NOBUFS)) {
        std::thread::sleep(timeout); // the client stays in the backlog
    }
    accepted.ok()
}
