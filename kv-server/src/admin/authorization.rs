//! Authentication and authorization for the admin API.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{
    extract::{Request, State},
    http::{HeaderMap, Method, header},
    middleware::Next,
    response::Response,
};
use telemetry::chain;
use tokio::{
    sync,
    task::spawn_blocking,
    time::{Instant, timeout},
};
use tracing::warn;
use types::Lock as _;

use super::{Error, api_error::ApiError};

const MIN_TOKEN_LENGTH: usize = 16;

/// Minimum interval between reloads of the token file, so that token guessing cannot keep the disk busy.
const MIN_RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum time that a request with an unknown token waits for the token file to be reloaded.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// The admin token, which callers send as `Authorization: Bearer <token>`.
///
/// The token is never printed. To rotate the token, rewrite its file, as Kubernetes does when a Secret changes.
#[derive(Clone)]
pub struct Token(Arc<Shared>);

struct Shared {
    path: PathBuf,
    token: Mutex<Arc<str>>,
    /// Time at which the token file was last reloaded. The lock is held during a reload.
    reloaded_at: Arc<sync::Mutex<Option<Instant>>>,
}

impl Token {
    /// Reads the token from the first line of a file.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let token = Mutex::new(read(path)?);
        Ok(Self(Arc::new(Shared { path: path.to_owned(), token, reloaded_at: Arc::default() })))
    }

    /// Returns the most recently loaded token.
    pub fn current(&self) -> Arc<str> {
        self.0.token.locked().clone()
    }

    /// Reloads the token file, unless it was just reloaded. Keeps the current token if the file cannot be read.
    ///
    /// Call this when a server rejects the token or a client presents a token that does not match.
    pub async fn reload(&self) {
        let shared = self.0.clone();
        let reloading = async {
            let mut reloaded_at = shared.reloaded_at.clone().lock_owned().await;
            if reloaded_at.is_some_and(|at| at.elapsed() < MIN_RELOAD_INTERVAL) {
                return;
            }
            // Move the lock guard into the task, so that it stays held after a timeout. A hung disk then blocks only
            // one thread, however many callers try to reload.
            let reading = spawn_blocking(move || {
                match read(&shared.path) {
                    Ok(token) => *shared.token.locked() = token,
                    Err(error) => {
                        warn!(error = chain(&error), "failed to reload the admin token; keeping the current one")
                    }
                }
                *reloaded_at = Some(Instant::now());
            });
            let _ = reading.await; // the panic hook has already reported any panic
        };
        let _ = timeout(RELOAD_TIMEOUT, reloading).await; // on timeout, keep the current token
    }

    pub(super) fn is_presented(&self, headers: &HeaderMap) -> bool {
        let presented = headers.get(header::AUTHORIZATION).map(|value| value.as_bytes());
        presented.and_then(|value| value.strip_prefix(b"Bearer ")).is_some_and(|presented| self.matches(presented))
    }

    /// Compares `guess` with the token. The time taken does not depend on which bytes match.
    fn matches(&self, guess: &[u8]) -> bool {
        let token = self.current();
        let differences = token.bytes().zip(guess).fold(0, |all, (a, b)| all | (a ^ b));
        token.len() == guess.len() && differences == 0
    }
}

fn read(path: &Path) -> Result<Arc<str>, Error> {
    let text = fs::read(path)
        .and_then(types::text::decode)
        .map_err(|source| Error::ReadToken { path: path.to_owned(), source })?;
    let token = text.lines().next().unwrap_or_default().trim();
    match token.len() < MIN_TOKEN_LENGTH {
        true => Err(Error::ShortToken { path: path.to_owned() }),
        false => Ok(token.into()),
    }
}

impl std::fmt::Debug for Token {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Token(..)")
    }
}

#[derive(Clone, Debug)]
pub(super) struct Authorizer {
    pub(super) token: Option<Token>,
    pub(super) address: SocketAddr,
}

impl Authorizer {
    /// Returns the request if it is authorized.
    async fn authorize(&self, request: Request) -> Result<Request, ApiError> {
        let Err(error) = self.check(&request) else { return Ok(request) };
        let has_token = request.headers().contains_key(header::AUTHORIZATION);
        let Some(token) = self.token.as_ref().filter(|_| has_token) else { return Err(error) };
        token.reload().await;
        self.check(&request).map(|()| request)
    }

    fn check(&self, request: &Request) -> Result<(), ApiError> {
        let headers = request.headers();
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        // A web page can make a browser send requests to loopback. Browsers add this header to such requests.
        if !is_read && headers.contains_key(header::ORIGIN) {
            return Err(ApiError::forbidden("mutating requests from browsers (with an Origin header) are not allowed"));
        }
        // Health probes and metrics scrapers have no credentials, and these endpoints expose no secrets.
        if is_read && matches!(request.uri().path(), "/healthz" | "/readyz" | "/metrics") {
            return Ok(());
        }
        match &self.token {
            Some(token) if token.is_presented(headers) => Ok(()),
            Some(_) => {
                Err(ApiError::unauthorized("missing or invalid admin token: send 'Authorization: Bearer <token>'"))
            }
            None if is_read || self.address.ip().is_loopback() => Ok(()),
            None => Err(ApiError::forbidden("mutating requests on a non-loopback address require --admin-token-file")),
        }
    }
}

pub(super) async fn check(
    State(authorizer): State<Authorizer>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    Ok(next.run(authorizer.authorize(request).await?).await)
}

#[cfg(test)]
mod tests {
    use axum::{body::Body, http::StatusCode};

    use super::*;

    /// Returns a token whose file has been deleted.
    fn token(text: &str) -> Token {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), text).unwrap();
        Token::read(file.path()).unwrap()
    }

    fn authorizer_for(presented: Option<&str>, address: &str) -> Authorizer {
        Authorizer { token: presented.map(token), address: address.parse().unwrap() }
    }

    fn rejection(authorizer: &Authorizer, method: &str, path: &str, headers: &[(&str, &str)]) -> Option<StatusCode> {
        let request = headers
            .iter()
            .fold(Request::builder().method(method).uri(path), |request, (name, value)| request.header(*name, *value));
        authorizer.check(&request.body(Body::empty()).unwrap()).err().map(|error| error.status())
    }

    #[test]
    fn loopback_needs_a_token_only_if_one_is_configured() {
        let open = authorizer_for(None, "127.0.0.1:9121");
        assert_eq!(rejection(&open, "POST", "/datasets/a/switch", &[]), None);

        let protected = authorizer_for(Some("sixteen-characters"), "127.0.0.1:9121");
        for (header, expected) in [
            (None, Some(StatusCode::UNAUTHORIZED)),
            (Some("Bearer sixteen-character"), Some(StatusCode::UNAUTHORIZED)),
            (Some("Bearer sixteen-characters1"), Some(StatusCode::UNAUTHORIZED)),
            (Some("Bearer sixteen-charactexs"), Some(StatusCode::UNAUTHORIZED)),
            (Some("Bearer "), Some(StatusCode::UNAUTHORIZED)),
            (Some("Basic sixteen-characters"), Some(StatusCode::UNAUTHORIZED)),
            (Some("Bearer sixteen-characters"), None),
        ] {
            let headers: Vec<_> = header.map(|value| ("authorization", value)).into_iter().collect();
            assert_eq!(rejection(&protected, "GET", "/datasets", &headers), expected, "{header:?}");
        }
        assert_eq!(rejection(&protected, "GET", "/readyz", &[]), None);
        assert_eq!(rejection(&protected, "GET", "/metrics", &[]), None);
    }

    #[test]
    fn non_loopback_mutations_require_a_token() {
        let open = authorizer_for(None, "0.0.0.0:9121");
        assert_eq!(rejection(&open, "GET", "/metrics", &[]), None);
        assert_eq!(rejection(&open, "PUT", "/topology", &[]), Some(StatusCode::FORBIDDEN));
        let protected = authorizer_for(Some("sixteen-characters"), "0.0.0.0:9121");
        assert_eq!(rejection(&protected, "PUT", "/topology", &[("authorization", "Bearer sixteen-characters")]), None);
    }

    #[test]
    fn rejects_cross_origin_mutations() {
        let open = authorizer_for(None, "127.0.0.1:9121");
        let headers = [("origin", "https://example.com")];
        assert_eq!(rejection(&open, "POST", "/datasets/a/rollback", &headers), Some(StatusCode::FORBIDDEN));
    }

    #[test]
    fn a_token_is_never_printed() {
        assert_eq!(format!("{:?}", token("sixteen-characters")), "Token(..)");
    }

    async fn is_authorized(authorizer: &Authorizer, token: &str) -> bool {
        let request = Request::builder().uri("/datasets").header("authorization", format!("Bearer {token}"));
        authorizer.authorize(request.body(Body::empty()).unwrap()).await.is_ok()
    }

    #[tokio::test]
    async fn rotated_token_replaces_the_old_one() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), "the-token-before\n").unwrap();
        let authorizer =
            Authorizer { token: Some(Token::read(file.path()).unwrap()), address: "0.0.0.0:9121".parse().unwrap() };
        assert!(is_authorized(&authorizer, "the-token-before").await);
        fs::write(file.path(), "the-rotated-token\n").unwrap();
        let both = tokio::join!(
            is_authorized(&authorizer, "the-rotated-token"),
            is_authorized(&authorizer, "the-rotated-token")
        );
        assert_eq!(both, (true, true), "concurrent requests wait for the reload");
        assert!(!is_authorized(&authorizer, "the-token-before").await);
    }

    #[tokio::test]
    async fn keeps_the_token_if_its_file_is_unreadable() {
        let authorizer = authorizer_for(Some("sixteen-characters"), "0.0.0.0:9121");
        assert!(!is_authorized(&authorizer, "another-of-sixteen").await);
        assert!(is_authorized(&authorizer, "sixteen-characters").await);
    }
}
