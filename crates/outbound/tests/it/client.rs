//! Requests to servers on loopback.

use std::{sync::Arc, time::Duration};

use outbound::{Client, Reach, RequestError};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpListener,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{ServerConfig, crypto::aws_lc_rs, pki_types::PrivatePkcs8KeyDer},
};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a listener and its URL. The URL contains a secret.
async fn listen(scheme_and_host: &str) -> (TcpListener, outbound::Url) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("{scheme_and_host}:{}/hunter2?hunter2", listener.local_addr().unwrap().port());
    (listener, outbound::parse_url(&url).unwrap())
}

/// Reads a request's head, and sends a response without a body.
async fn respond(mut stream: impl AsyncRead + AsyncWrite + Unpin, status: &str) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    stream.write_all(format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n").as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
}

async fn status(client: Client) -> Result<u16, RequestError> {
    Ok(client.get().send().await?.status().as_u16())
}

#[tokio::test]
async fn redirects_are_not_followed() {
    let (listener, url) = listen("http://localhost").await;
    let server = async { respond(listener.accept().await.unwrap().0, "307 Moved\r\nlocation: /next").await };
    let ((), status) = tokio::join!(server, status(Client::new(url, None, Reach::Internal, TIMEOUT).unwrap()));
    assert_eq!(status, Ok(307));
}

#[tokio::test]
async fn addresses_are_checked_as_literals_and_after_resolution() {
    let is_refused = |error| matches!(error, Some(RequestError::NotPublic { address }) if address.is_loopback());
    let (listener, url) = listen("http://127.0.0.1").await;
    assert_eq!(outbound::resolve(&url, Reach::Internal).await, Ok(vec![listener.local_addr().unwrap()]));
    assert!(is_refused(Client::new(url, None, Reach::Public, TIMEOUT).err()));

    let (_listener, url) = listen("http://localhost").await;
    assert!(is_refused(outbound::resolve(&url, Reach::Public).await.err()));
    assert!(is_refused(status(Client::new(url, None, Reach::Public, TIMEOUT).unwrap()).await.err()));
}

#[tokio::test]
async fn errors_omit_the_path_and_query() {
    let (listener, url) = listen("http://127.0.0.1").await;
    let impatient = Client::new(url.clone(), None, Reach::Internal, Duration::from_millis(20)).unwrap();
    assert_eq!(status(impatient).await, Err(RequestError::Timeout));

    let client = Client::new(url, None, Reach::Internal, TIMEOUT).unwrap();
    let server = async {
        loop {
            drop(listener.accept().await);
        }
    };
    let error = tokio::select! {
        () = server => unreachable!("the server runs forever"),
        status = status(client) => status.unwrap_err(),
    };
    assert!(!format!("{error} {error:?}").contains("hunter2"), "{error}");
}

#[tokio::test]
async fn only_the_given_ca_is_trusted() {
    let [own, other] = [(); 2].map(|()| rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap());
    let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|config| config.with_no_client_auth().with_single_cert(vec![own.cert.der().clone()], key.into()));
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let (listener, url) = listen("https://localhost").await;
    let request = async |ca: String| {
        let server = async {
            if let Ok(stream) = acceptor.accept(listener.accept().await.unwrap().0).await {
                respond(stream, "204 No Content").await;
            }
        };
        tokio::join!(server, status(Client::new(url.clone(), Some(&ca), Reach::Internal, TIMEOUT).unwrap())).1
    };

    assert_eq!(request(own.cert.pem()).await, Ok(204));
    let error = request(other.cert.pem()).await.unwrap_err().to_string();
    assert!(error.starts_with("failed to connect: invalid peer certificate"), "{error}");
    assert_eq!(Client::check_ca(&own.cert.pem()), Ok(()));
    for invalid in ["", "text", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"] {
        assert_eq!(Client::check_ca(invalid), Err(RequestError::InvalidCa));
    }
}
