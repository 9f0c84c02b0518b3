//! Binds dual-stack (IPv6 and IPv4) ports.
//!
//! `[::]` covers all addresses of both families. On a kernel without IPv6, binding falls back to `0.0.0.0`, so `[::]`
//! works on every machine.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener},
};

/// Binds a non-blocking listener for use with an async runtime.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = bind_any(address, TcpListener::bind)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Calls `bind` with `address`, falling back from `[::]` to `0.0.0.0` if IPv6 is unavailable.
///
/// If the fallback also fails, returns the error for the original address.
pub fn bind_any<T>(address: SocketAddr, bind: impl Fn(SocketAddr) -> io::Result<T>) -> io::Result<T> {
    let is_ipv6_wildcard = address.is_ipv6() && address.ip().is_unspecified();
    match bind(address) {
        // These two errors would occur with IPv4 too, so they get no fallback.
        Err(error)
            if is_ipv6_wildcard
                && !matches!(error.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied) =>
        {
            bind((Ipv4Addr::UNSPECIFIED, address.port()).into()).map_err(|_| error)
        }
        bound => bound,
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::RefCell, net::TcpStream};

    use super::*;

    /// Binds `address` on a simulated kernel without IPv6. Returns the result and the addresses that were tried.
    fn tried(address: &str) -> (io::Result<()>, Vec<String>) {
        let tried = RefCell::default();
        let bound = bind_any(address.parse().unwrap(), |address| {
            RefCell::<Vec<String>>::borrow_mut(&tried).push(address.to_string());
            if address.is_ipv4() { Ok(()) } else { Err(io::Error::other("address family not supported")) }
        });
        (bound, tried.into_inner())
    }

    #[test]
    fn ipv6_wildcard_falls_back_to_ipv4() {
        let (bound, addresses) = tried("[::]:7601");
        assert!(bound.is_ok());
        assert_eq!(addresses, ["[::]:7601", "0.0.0.0:7601"]);
    }

    #[test]
    fn specific_address_has_no_fallback() {
        let (bound, addresses) = tried("[::1]:7601");
        assert!(bound.is_err());
        assert_eq!(addresses, ["[::1]:7601"]);
    }

    #[test]
    fn wildcard_listener_accepts_ipv4() {
        let listener = listen("[::]:0".parse().unwrap()).unwrap();
        let port = listener.local_addr().unwrap().port();
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    }

    #[test]
    fn port_in_use_is_reported() {
        let holder = listen("[::]:0".parse().unwrap()).unwrap();
        let error = listen(holder.local_addr().unwrap()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }
}
