//! Authentication for the metrics endpoint: bearer token, TLS or mTLS, all of which Prometheus Operator monitors
//! support.
//!
//! Health checks need no authentication and also work in plaintext on the same port, because kubelet probes have no
//! credentials.

use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use auth::{accounts::Accounts, credentials, tls::ServerCertFiles};
use axum::{
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use tokio::{net::TcpStream, task::spawn_blocking, time::Instant};
use tokio_rustls::{TlsAcceptor, rustls::ServerConfig, server::TlsStream};
use types::Lock as _;

/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;
/// Minimum interval between reloads of the token and certificate files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const MIN_TOKEN_LEN: usize = 16;

/// Metrics authentication flags, for `#[command(flatten)]` in a program's `Args`.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
#[command(next_help_heading = "Metrics")]
#[group(skip)]
pub struct Args {
    /// File whose first line is the token required for metrics, sent as `Authorization: Bearer <token>`
    #[arg(long, env = "DRAGNET_METRICS_TOKEN_FILE", value_name = "FILE")]
    pub metrics_token_file: Option<PathBuf>,

    /// Directory with tls.crt and tls.key for serving metrics over TLS only. If it also has ca.crt, clients need a
    /// certificate signed by that CA, or the token if one is set
    #[arg(long, env = "DRAGNET_METRICS_TLS", value_name = "DIR")]
    pub metrics_tls: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to read the metrics token from {path}")]
    Token { path: PathBuf, source: io::Error },
    #[error("the metrics token in {path} must have at least {MIN_TOKEN_LEN} characters")]
    ShortToken { path: PathBuf },
    #[error("failed to load the TLS certificate for metrics")]
    Certificate(#[from] credentials::Error),
}

/// The access policy for metrics.
///
/// Token and certificate files may be rotated at any time. If a reload fails, the previous credentials stay in effect.
#[derive(Clone, Debug, Default)]
pub struct MetricsAuth {
    inner: Arc<Inner>,
    /// An additional authentication check that applies with or without TLS.
    extra_check: Option<ExtraCheck>,
    /// The local accounts that may use routes other than the health checks.
    accounts: Option<Accounts>,
}

#[derive(Clone)]
struct ExtraCheck(Arc<dyn Fn(&HeaderMap) -> bool + Send + Sync>);

#[derive(Debug, Default)]
struct Inner {
    token: Option<Reloading<Arc<str>>>,
    tls: Option<Reloading<TlsConfig>>,
}

#[derive(Clone)]
struct TlsConfig {
    config: Arc<ServerConfig>,
    files: ServerCertFiles,
}

/// A cached value that is periodically reloaded from `path`.
struct Reloading<T> {
    path: PathBuf,
    read: fn(&Path, Option<&T>) -> Result<T, Error>,
    state: Mutex<(T, Instant)>,
}

/// The transport security of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    Plaintext,
    Tls,
    /// TLS with a verified client certificate.
    MutualTls,
}

impl MetricsAuth {
    pub fn new(args: &Args) -> Result<Self, Error> {
        let Args { metrics_token_file, metrics_tls } = args;
        let token = metrics_token_file.clone().map(|path| Reloading::new(path, read_token)).transpose()?;
        let tls = metrics_tls.clone().map(|path| Reloading::new(path, read_tls)).transpose()?;
        Ok(Self { inner: Arc::new(Inner { token, tls }), extra_check: None, accounts: None })
    }

    /// Adds another way to authenticate: a metrics request is also allowed if `extra_check` accepts the request's
    /// headers.
    ///
    /// This lets a more privileged credential for the same port, such as an admin token, grant access to metrics.
    #[must_use]
    pub fn or_allow(self, extra_check: impl Fn(&HeaderMap) -> bool + Send + Sync + 'static) -> Self {
        Self { extra_check: Some(ExtraCheck(Arc::new(extra_check))), ..self }
    }

    /// Restricts every route except the health checks to these local accounts. `None` restricts nothing.
    #[must_use]
    pub fn restricted_to(self, accounts: Option<Accounts>) -> Self {
        Self { accounts, ..self }
    }

    /// Returns the reason why the client's local account is denied access, or `None` if access is allowed.
    pub(crate) async fn account_rejection(&self, stream: &TcpStream) -> io::Result<Option<String>> {
        let Some(accounts) = self.accounts.clone() else { return Ok(None) };
        let (client, server) = (stream.peer_addr()?, stream.local_addr()?);
        let account = spawn_blocking(move || accounts.authenticate(client, server)).await.map_err(io::Error::other)?;
        Ok(account.err().map(|rejected| rejected.to_string()))
    }

    /// Performs the TLS handshake if TLS is configured and the client starts one. Otherwise returns the plaintext
    /// stream.
    pub(crate) async fn open(&self, stream: TcpStream) -> io::Result<Connection> {
        let Some(tls) = &self.inner.tls else { return Ok(Connection::Plaintext(stream)) };
        let mut first = [0];
        stream.peek(&mut first).await?;
        if first != [TLS_HANDSHAKE] {
            return Ok(Connection::Plaintext(stream));
        }
        Ok(Connection::Tls(Box::new(TlsAcceptor::from(tls.current().config).accept(stream).await?)))
    }

    /// Returns the error response for a request to `path`, or `None` if the request is allowed.
    pub(crate) fn rejection(&self, path: &str, headers: &HeaderMap, transport: Transport) -> Option<Response> {
        let Inner { token, tls } = &*self.inner;
        let passes_extra_check =
            || self.extra_check.as_ref().is_some_and(|ExtraCheck(extra_check)| extra_check(headers));
        if path != "/metrics" || transport == Transport::MutualTls || passes_extra_check() {
            return None;
        }
        if tls.is_some() && transport == Transport::Plaintext {
            return Some((StatusCode::FORBIDDEN, "metrics require TLS; use https\n").into_response());
        }
        let wants_certificate = tls.as_ref().is_some_and(|tls| tls.current().files.requests_client_certificate());
        let message = match token {
            Some(token) if has_token(headers, &token.current()) => return None,
            Some(_) => "metrics require a token; send 'Authorization: Bearer <token>'\n",
            None if wants_certificate => "metrics require a client certificate\n",
            None => return None,
        };
        Some((StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, "Bearer")], message).into_response())
    }
}

/// An accepted connection, either plaintext or TLS.
pub(crate) enum Connection {
    Plaintext(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Connection {
    pub(crate) fn transport(&self) -> Transport {
        match self {
            Self::Plaintext(_) => Transport::Plaintext,
            Self::Tls(stream) if stream.get_ref().1.peer_certificates().is_some() => Transport::MutualTls,
            Self::Tls(_) => Transport::Tls,
        }
    }
}

/// Returns whether the headers carry the bearer token. The comparison is constant-time for tokens of equal length.
fn has_token(headers: &HeaderMap, token: &str) -> bool {
    let presented = headers.get(header::AUTHORIZATION).and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
    presented.is_some_and(|presented| {
        let differences = token.bytes().zip(presented).fold(0, |all, (a, b)| all | (a ^ b));
        token.len() == presented.len() && differences == 0
    })
}

impl<T: Clone> Reloading<T> {
    fn new(path: PathBuf, read: fn(&Path, Option<&T>) -> Result<T, Error>) -> Result<Self, Error> {
        let state = Mutex::new((read(&path, None)?, Instant::now()));
        Ok(Self { path, read, state })
    }

    fn current(&self) -> T {
        let mut state = self.state.locked();
        if state.1.elapsed() >= RELOAD_INTERVAL {
            state.1 = Instant::now();
            match (self.read)(&self.path, Some(&state.0)) {
                Ok(next) => state.0 = next,
                Err(error) => tracing::warn!(%error, "failed to reload metrics credentials; keeping the previous ones"),
            }
        }
        state.0.clone()
    }
}

impl fmt::Debug for ExtraCheck {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ExtraCheck(..)")
    }
}

impl<T> fmt::Debug for Reloading<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Reloading").field(&self.path).finish()
    }
}

impl Args {
    /// Reads the token, for a client of the metrics. Returns `None` if no token file is set.
    pub fn token(&self) -> Result<Option<Arc<str>>, Error> {
        self.metrics_token_file.as_deref().map(|path| read_token(path, None)).transpose()
    }
}

fn read_token(path: &Path, _previous: Option<&Arc<str>>) -> Result<Arc<str>, Error> {
    let text = fs::read(path)
        .and_then(types::text::decode)
        .map_err(|source| Error::Token { path: path.to_owned(), source })?;
    let token = text.lines().next().unwrap_or_default().trim();
    match token.len() < MIN_TOKEN_LEN {
        true => Err(Error::ShortToken { path: path.to_owned() }),
        false => Ok(token.into()),
    }
}

fn read_tls(dir: &Path, previous: Option<&TlsConfig>) -> Result<TlsConfig, Error> {
    let files = ServerCertFiles::read_with_client_ca(dir)?;
    match previous.filter(|previous| previous.files == files) {
        Some(same) => Ok(same.clone()),
        None => Ok(TlsConfig { config: files.config(&[b"http/1.1"])?, files }),
    }
}
