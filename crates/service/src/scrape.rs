//! Reads the metrics of one of Dragnet's servers, without TLS.

use std::{io, time::Duration};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

/// Limit on a response. A leader with 50 tenants, 500 destinations and 500 feeds exports about 1 MiB.
const MAX_BYTES: u64 = 16 << 20;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the request timed out")]
    Timeout,
    #[error("the server responded with status {0}")]
    Status(u16),
    #[error("the response is not a complete page of metrics")]
    Incomplete,
}

/// Returns the metrics at `HOST:PORT` in OpenMetrics format. `token` is the server's bearer token, if it needs one.
pub async fn get(address: &str, token: Option<&str>, time_limit: Duration) -> Result<String, Error> {
    let response = timeout(time_limit, request(address, token)).await.map_err(|_| Error::Timeout)??;
    let (head, body) = response.split_once("\r\n\r\n").ok_or(Error::Incomplete)?;
    match head.split(' ').nth(1).and_then(|status| status.parse().ok()) {
        Some(200) if body.ends_with("# EOF\n") => Ok(body.to_owned()),
        Some(200) | None => Err(Error::Incomplete),
        Some(status) => Err(Error::Status(status)),
    }
}

async fn request(address: &str, token: Option<&str>) -> io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let authorization = token.map_or_else(String::new, |token| format!("Authorization: Bearer {token}\r\n"));
    // With HTTP/1.0, the response is never chunked and ends when the connection closes.
    stream.write_all(format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n{authorization}\r\n").as_bytes()).await?;
    let mut response = String::new();
    stream.take(MAX_BYTES).read_to_string(&mut response).await?;
    Ok(response)
}
