//! `operator probe URL`: an HTTP check for images without a shell.

use std::{process::ExitCode, time::Duration};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::{Instant, sleep, timeout},
};

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Maximum number of response bytes to print.
const MAX_RESPONSE_BYTES: u64 = 1 << 20;

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("{0:?} is not a URL of the form http://HOST:PORT/PATH")]
    Url(String),
    #[error("request to {address} failed")]
    Request { address: String, source: std::io::Error },
    #[error("request to {address} timed out")]
    Timeout { address: String },
    #[error("unexpected response: {status}")]
    Status { status: String },
}

/// Polls `url` until it returns 200 or `wait` has passed, and prints the response.
pub async fn run(url: &str, wait: Duration) -> ExitCode {
    let end = Instant::now() + wait;
    loop {
        match get(url).await {
            Ok(body) => {
                println!("{}", body.trim_end());
                return ExitCode::SUCCESS;
            }
            Err(error) if Instant::now() + RETRY_DELAY >= end || matches!(error, Error::Url(_)) => {
                let source = std::error::Error::source(&error).map_or_else(String::new, |source| format!(": {source}"));
                eprintln!("{url}: {error}{source}");
                return ExitCode::FAILURE;
            }
            Err(_later) => sleep(RETRY_DELAY).await,
        }
    }
}

async fn get(url: &str) -> Result<String, Error> {
    let invalid = || Error::Url(url.to_owned());
    let rest = url.strip_prefix("http://").ok_or_else(invalid)?;
    let (address, path) = rest.split_once('/').unwrap_or((rest, ""));
    if address.is_empty() || !address.contains(':') {
        return Err(invalid());
    }
    let failed = |source| Error::Request { address: address.to_owned(), source };
    let exchange = async {
        let mut stream = TcpStream::connect(address).await.map_err(failed)?;
        let request = format!("GET /{path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.map_err(failed)?;
        let mut response = Vec::new();
        stream.take(MAX_RESPONSE_BYTES).read_to_end(&mut response).await.map_err(failed)?;
        Ok(String::from_utf8_lossy(&response).into_owned())
    };
    let response =
        timeout(ATTEMPT_TIMEOUT, exchange).await.map_err(|_| Error::Timeout { address: address.to_owned() })??;
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or((&response, ""));
    let status = head.lines().next().unwrap_or_default();
    if status.split(' ').nth(1) == Some("200") {
        Ok(body.to_owned())
    } else {
        Err(Error::Status { status: status.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    async fn server(response: &'static str) -> (String, impl Future<Output = ()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serve = async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 1024];
            let _ = stream.read(&mut request).await.unwrap();
            stream.write_all(response.as_bytes()).await.unwrap();
        };
        (format!("http://{address}/readyz"), serve)
    }

    #[tokio::test]
    async fn status_200_succeeds() {
        let (url, serve) = server("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nok\n").await;
        let (response, ()) = tokio::join!(get(&url), serve);
        assert_eq!(response.unwrap(), "ok\n");
    }

    #[tokio::test]
    async fn other_status_fails() {
        let (url, serve) = server("HTTP/1.1 503 Service Unavailable\r\n\r\nwaiting\n").await;
        let (response, ()) = tokio::join!(get(&url), serve);
        assert!(response.unwrap_err().to_string().contains("503"));
    }

    #[tokio::test]
    async fn invalid_url_is_rejected() {
        for url in ["https://a:1/", "http://a/", "nonsense"] {
            assert!(matches!(get(url).await, Err(Error::Url(_))), "{url}");
        }
    }
}
