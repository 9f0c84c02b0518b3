//! Finds the account that owns the client end of a local TCP connection.
//!
//! `sock_diag(7)` looks up one socket by both addresses in constant time. On kernels without `inet_diag`, the tables in
//! `/proc/net` are searched instead.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader},
    net::{IpAddr, SocketAddr},
};

use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink::SOCK_DIAG, recv, send, socket_with,
};

/// Constants from `linux/sock_diag.h` and `linux/netlink.h`.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const NLMSG_ERROR: u16 = 2;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IPPROTO_TCP: u8 = 6;

/// TCP states of a connected client, including a client that has shut down its sending half
/// (`include/net/tcp_states.h`).
const ESTABLISHED: u8 = 1;
const FIN_WAIT1: u8 = 4;
const FIN_WAIT2: u8 = 5;

const HEADER: usize = 16;
/// Offsets in `struct inet_diag_msg`, which follows the header.
const FAMILY: usize = HEADER;
const STATE: usize = HEADER + 1;
const LOCAL_PORT: usize = HEADER + 4;
const REMOTE_PORT: usize = HEADER + 6;
const LOCAL_ADDRESS: usize = HEADER + 8;
const REMOTE_ADDRESS: usize = HEADER + 24;
const UID: usize = HEADER + 64;
const INODE: usize = HEADER + 68;

/// A TCP socket as the kernel reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Socket {
    local: SocketAddr,
    remote: SocketAddr,
    state: u8,
    uid: u32,
    inode: u32,
}

impl Socket {
    /// Returns the user ID of this socket's owner. Returns `None` unless the socket is the open client end of the
    /// connection from `client` to `server`.
    fn owner_if_client(&self, client: SocketAddr, server: SocketAddr) -> Option<u32> {
        // When no connection matches, `sock_diag` returns a listener on the client's port.
        let is_connected = matches!(self.state, ESTABLISHED | FIN_WAIT1 | FIN_WAIT2);
        // A closed socket lingers without an inode, and is reported as owned by root.
        let is_open = self.inode != 0;
        (is_connected && is_open && (self.local, self.remote) == (client, server)).then_some(self.uid)
    }
}

/// Returns the user ID of the process that connected from `client` to `server`.
///
/// Returns `None` if the client is on another machine or in another network namespace, or has closed its socket.
pub fn owner(client: SocketAddr, server: SocketAddr) -> io::Result<Option<u32>> {
    owner_with(query_sock_diag, canonical(client), canonical(server))
}

fn owner_with(
    look_up: impl Fn(SocketAddr, SocketAddr) -> io::Result<Option<Socket>>,
    client: SocketAddr,
    server: SocketAddr,
) -> io::Result<Option<u32>> {
    match look_up(client, server) {
        Ok(Some(socket)) => Ok(socket.owner_if_client(client, server)),
        // ENOENT can also mean that the kernel lacks `inet_diag`. If the server's socket can be found, `inet_diag`
        // works and the client's socket really is absent. This check avoids a table search for remote clients.
        Ok(None) if matches!(look_up(server, client), Ok(Some(_))) => Ok(None),
        Ok(None) | Err(_) => search_tables(client, server),
    }
}

/// Converts an IPv4-mapped address, as reported by a dual-stack listener, to IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

fn query_sock_diag(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<Socket>> {
    let socket = socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, Some(SOCK_DIAG))?;
    send(&socket, &encode_request(local, remote), SendFlags::empty())?;
    let mut response = [0; 4096];
    // The kernel queues the response before `send` returns.
    let (read, _) = recv(&socket, &mut response[..], RecvFlags::DONTWAIT)?;
    parse_response(&response[..read])
}

/// Builds the request: a `struct nlmsghdr` followed by a `struct inet_diag_req_v2`.
fn encode_request(client: SocketAddr, server: SocketAddr) -> Vec<u8> {
    const LENGTH: u32 = 72;
    let mut request = Vec::with_capacity(LENGTH as usize);
    request.extend(LENGTH.to_ne_bytes());
    request.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    request.extend(NLM_F_REQUEST.to_ne_bytes());
    request.extend([0; 8]); // sequence number and port
    request.extend([if client.is_ipv4() { AF_INET } else { AF_INET6 }, IPPROTO_TCP, 0, 0]);
    request.extend(u32::MAX.to_ne_bytes()); // any state
    request.extend(client.port().to_be_bytes());
    request.extend(server.port().to_be_bytes());
    for address in [client.ip(), server.ip()] {
        match address {
            IpAddr::V4(address) => {
                request.extend(address.octets());
                request.extend([0; 12]);
            }
            IpAddr::V6(address) => request.extend(address.octets()),
        }
    }
    request.extend([0; 4]); // any interface
    request.extend([0xff; 8]); // no cookie
    request
}

fn parse_response(response: &[u8]) -> io::Result<Option<Socket>> {
    if u16::from_ne_bytes(field(response, 4)?) == NLMSG_ERROR {
        let error = io::Error::from_raw_os_error(i32::from_ne_bytes(field(response, HEADER)?).wrapping_neg());
        return if error.kind() == io::ErrorKind::NotFound { Ok(None) } else { Err(error) };
    }
    let ([family], [state]) = (field(response, FAMILY)?, field(response, STATE)?);
    let address = |ip, port| {
        let ip = match family {
            AF_INET => IpAddr::from(field::<4>(response, ip)?),
            _ => IpAddr::from(field::<16>(response, ip)?),
        };
        io::Result::Ok(canonical(SocketAddr::new(ip, u16::from_be_bytes(field(response, port)?))))
    };
    Ok(Some(Socket {
        local: address(LOCAL_ADDRESS, LOCAL_PORT)?,
        remote: address(REMOTE_ADDRESS, REMOTE_PORT)?,
        state,
        uid: u32::from_ne_bytes(field(response, UID)?),
        inode: u32::from_ne_bytes(field(response, INODE)?),
    }))
}

fn field<const N: usize>(response: &[u8], offset: usize) -> io::Result<[u8; N]> {
    let bytes = response.get(offset..).and_then(<[u8]>::first_chunk).copied();
    bytes.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the sock_diag response is truncated"))
}

fn search_tables(client: SocketAddr, server: SocketAddr) -> io::Result<Option<u32>> {
    if client.is_ipv4()
        && let Some(uid) = search_table("/proc/net/tcp", client, server)?
    {
        return Ok(Some(uid));
    }
    // Some runtimes, such as Java, make IPv4 connections from IPv6 sockets.
    match search_table("/proc/net/tcp6", to_ipv6_mapped(client), to_ipv6_mapped(server)) {
        Err(error) if client.is_ipv4() && error.kind() == io::ErrorKind::NotFound => Ok(None),
        found => found,
    }
}

fn to_ipv6_mapped(address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) => SocketAddr::new(ip.to_ipv6_mapped().into(), address.port()),
        IpAddr::V6(_) => address,
    }
}

fn search_table(path: &str, client: SocketAddr, server: SocketAddr) -> io::Result<Option<u32>> {
    let endpoints = [client, server].map(format_table_address);
    for line in BufReader::new(File::open(path)?).lines().skip(1) {
        let line = line?;
        let fields: Vec<_> = line.split_ascii_whitespace().collect();
        if let [_, local, remote, state, _, _, _, uid, _, inode, ..] = fields[..]
            && [local, remote] == endpoints
            && let (Ok(state), Ok(uid), Ok(inode)) = (u8::from_str_radix(state, 16), uid.parse(), inode.parse())
        {
            return Ok(Socket { local: client, remote: server, state, uid, inode }.owner_if_client(client, server));
        }
    }
    Ok(None)
}

/// Formats an address as `/proc/net/tcp` does, in native-endian 32-bit words: `0100007F:1DB1`.
fn format_table_address(address: SocketAddr) -> String {
    let octets = match address.ip() {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let words = octets.as_chunks().0.iter().map(|word| u32::from_ne_bytes(*word));
    let words: String = words.map(|word| format!("{word:08X}")).collect();
    format!("{words}:{:04X}", address.port())
}

#[cfg(test)]
mod tests {
    use std::{
        io::Write as _,
        net::{Shutdown, TcpListener, TcpStream},
    };

    use super::*;

    struct Connection {
        client: TcpStream,
        peer: SocketAddr,
        server: SocketAddr,
        _accepted: TcpStream,
    }

    /// Opens a test connection. Returns `None` on a machine without IPv6.
    fn connect(listen: &str, to: &str) -> Option<Connection> {
        let listener = TcpListener::bind(listen).ok()?;
        let port = listener.local_addr().unwrap().port();
        let client = TcpStream::connect(format!("{to}:{port}")).unwrap();
        let (accepted, peer) = listener.accept().unwrap();
        Some(Connection { client, peer, server: accepted.local_addr().unwrap(), _accepted: accepted })
    }

    /// Looks up the owner in two ways: normally, and with a simulated kernel that lacks `inet_diag`.
    fn owners(client: SocketAddr, server: SocketAddr) -> [Option<u32>; 2] {
        let without_inet_diag = owner_with(|_, _| Ok(None), canonical(client), canonical(server));
        [owner(client, server).unwrap(), without_inet_diag.unwrap()]
    }

    fn own_uid() -> Option<u32> {
        Some(rustix::process::geteuid().as_raw())
    }

    #[test]
    fn finds_the_owner_over_both_address_families() {
        for (listen, to) in [
            ("127.0.0.1:0", "127.0.0.1"),
            ("[::]:0", "127.0.0.1"),
            ("[::]:0", "[::1]"),
            ("[::]:0", "[::ffff:127.0.0.1]"),
        ] {
            let Some(connection) = connect(listen, to) else { continue };
            assert_eq!(owners(connection.peer, connection.server), [own_uid(); 2], "{listen} {to}");
        }
    }

    #[test]
    fn half_closed_connection_keeps_its_owner() {
        let connection = connect("127.0.0.1:0", "127.0.0.1").unwrap();
        connection.client.shutdown(Shutdown::Write).unwrap();
        assert_eq!(owners(connection.peer, connection.server), [own_uid(); 2]);
    }

    #[test]
    fn closed_connection_is_not_attributed_to_root() {
        let Connection { mut client, peer, server, _accepted } = connect("127.0.0.1:0", "127.0.0.1").unwrap();
        client.write_all(b"do this for me").unwrap();
        drop(client);
        assert_eq!(owners(peer, server), [None; 2]);
    }

    #[test]
    fn remote_client_is_not_attributed_to_a_listener_on_its_source_port() {
        let connection = connect("127.0.0.1:0", "127.0.0.1").unwrap();
        for (listen, remote) in [("0.0.0.0:0", "192.0.2.1"), ("[::]:0", "192.0.2.1"), ("127.0.0.1:0", "127.0.0.1")] {
            let Ok(listener) = TcpListener::bind(listen) else { continue };
            let client = SocketAddr::new(remote.parse().unwrap(), listener.local_addr().unwrap().port());
            assert_eq!(owners(client, connection.server), [None; 2], "{listen}");
        }
    }

    #[test]
    fn requires_a_connected_socket_with_both_addresses() {
        let [client, server, other] = ["10.0.0.1:1", "10.0.0.2:2", "10.0.0.3:1"].map(|text| text.parse().unwrap());
        let socket = Socket { local: client, remote: server, state: ESTABLISHED, uid: 7, inode: 1 };
        assert_eq!(socket.owner_if_client(client, server), Some(7));
        assert_eq!(socket.owner_if_client(other, server), None);
        assert_eq!(socket.owner_if_client(client, other), None);
        // SYN_SENT, SYN_RECV, TIME_WAIT, CLOSE, LISTEN, NEW_SYN_RECV
        for state in [2, 3, 6, 7, 10, 12] {
            assert_eq!(Socket { state, ..socket }.owner_if_client(client, server), None, "state {state}");
        }
    }

    #[test]
    fn unknown_socket_has_no_owner() {
        let connection = connect("127.0.0.1:0", "127.0.0.1").unwrap();
        assert_eq!(owners("192.0.2.1:9".parse().unwrap(), connection.server), [None; 2]);
    }
}
