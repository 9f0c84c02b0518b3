//! Sends plain HTTP requests, blocking the thread.

use std::fmt::Display;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use crate::TIMEOUT;

/// Sends `GET path`. Returns the status and the body, or `None` if there is no response.
pub fn get(address: impl Display, path: &str) -> Option<(u16, String)> {
    request(address, "GET", path, "")
}

/// Like [`get`], with any method and a body.
pub fn request(address: impl Display, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
    request_with(address, method, path, body, "")
}

/// Like [`request`], with more headers. Each line of `headers` ends in `\r\n`.
pub fn request_with(
    address: impl Display,
    method: &str,
    path: &str,
    body: &str,
    headers: &str,
) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect(address.to_string()).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    // With HTTP/1.0, the response is never chunked and ends when the connection closes.
    let head = format!("{method} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Length: {}\r\n{headers}", body.len());
    stream.write_all(format!("{head}\r\n{body}").as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}
