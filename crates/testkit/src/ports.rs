//! Reserves loopback ports for the servers that tests start.
//!
//! A process takes its ports from blocks that it locks until it exits, so concurrent tests never get the same port.

use std::fs::{self, File, Permissions};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::Range;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process;
use std::sync::{Mutex, PoisonError};

use rustix::net::{self, AddressFamily, SocketFlags, SocketType};

/// Directory with one lock file per block. It ignores `TMPDIR`, because all users of a machine share its ports.
const LOCKS: &str = "/tmp/dragnet-test-ports";

/// The blocks lie above the ports of `e2e/cluster/api-server.sh`, and below the ephemeral range, from which the kernel
/// could assign a port to another socket before the server binds it.
const FIRST_PORT: u16 = 22_000;
const BLOCKS: u16 = 168;
const BLOCK_PORTS: u16 = 64;

/// Returns a free loopback port that no other call returns, in this or any other running process.
pub fn free_port() -> u16 {
    free_ports(1)
}

/// Returns `127.0.0.1:PORT` for a [`free_port`].
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

/// Like [`free_port`], but returns the first of `count` consecutive ports.
///
/// # Panics
/// If `count` exceeds 64, or if all ports are reserved.
pub fn free_ports(count: u16) -> u16 {
    static RESERVED: Mutex<Vec<(File, Range<u16>)>> = Mutex::new(Vec::new());
    assert!(count <= BLOCK_PORTS, "cannot reserve more than {BLOCK_PORTS} consecutive ports");
    let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        let Some((_, unused)) = reserved.iter_mut().find(|(_, unused)| unused.len() >= usize::from(count)) else {
            reserved.push(lock_block());
            continue;
        };
        let first = unused.start;
        unused.start += count;
        if (first..unused.start).all(|port| probe(port).is_ok()) {
            return first;
        }
    }
}

/// Checks that a server could bind `port`. The socket does not listen: a process that another thread is starting
/// inherits it until `exec`, and would keep the port busy.
fn probe(port: u16) -> rustix::io::Result<()> {
    let socket = net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    net::sockopt::set_socket_reuseaddr(&socket, true)?;
    net::bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))
}

/// Locks an unused block, and returns the lock and the ports.
fn lock_block() -> (File, Range<u16>) {
    if fs::create_dir(LOCKS).is_ok() {
        fs::set_permissions(LOCKS, Permissions::from_mode(0o1777)).expect("the owner can change the mode");
    }
    // Start at a different block in each process, so that a test rarely meets the clients of one that has just ended.
    let start = u16::try_from(process::id() % u32::from(BLOCKS)).expect("the remainder is small");
    let mut blocks = (start..BLOCKS).chain(0..start).map(|block| FIRST_PORT + block * BLOCK_PORTS);
    let locked = blocks.find_map(|first| {
        // Reading suffices for a lock, and is all that the file of another user allows.
        let path = Path::new(LOCKS).join(first.to_string());
        let file = File::open(&path).or_else(|_| File::create_new(&path)).ok()?;
        file.try_lock().is_ok().then_some((file, first..first + BLOCK_PORTS))
    });
    locked.unwrap_or_else(|| panic!("failed to lock a file in {LOCKS}; check its permissions, or run fewer tests"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_of_a_listener_is_not_free() {
        let port = free_port();
        let _listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        assert_eq!(probe(port), Err(rustix::io::Errno::ADDRINUSE));
    }

    #[test]
    fn reserved_ports_are_not_handed_out_again() {
        let first = free_ports(60);
        let (_lock, block) = lock_block();
        assert!(!block.contains(&first));
        assert!((0..100).all(|_| !(first..first + 60).contains(&free_port())));
    }
}
