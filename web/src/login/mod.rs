//! Authenticates users with login links, OpenID Connect, session cookies and API tokens.
//!
//! ```text
//! link ──┐
//!        ├──► sessions: an encrypted cookie ──┐
//! oidc ──┘                                    ├──► Authenticated
//!             api_tokens: the cluster ────────┘
//! ```

mod api_tokens;
mod cookies;
mod key;
mod link;
pub(crate) mod oidc;
mod revoked;
mod sessions;
mod user;

use std::{io, path::PathBuf};

use axum::http::{HeaderMap, header};
use url::Url;

pub use self::key::KeyError;
use self::{api_tokens::ApiTokens, oidc::Oidc, revoked::Revoked, sessions::Sessions};
pub(crate) use self::{
    key::{Key, random_bytes},
    link::Link,
    user::{Authenticated, Authentication, Grant, LoginMethod},
};
use crate::{ApiError, AppState, StateDir, config::Args, http::Peer};

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error("failed to load revoked sessions and used login links from {}", .dir.display())]
    Revoked { dir: PathBuf, source: io::Error },
    #[error("failed to load the OpenID Connect configuration {}", .path.display())]
    Oidc { path: PathBuf, source: oidc::ConfigError },
}

pub(crate) struct Login {
    pub(crate) sessions: Sessions,
    pub(crate) oidc: Option<Oidc>,
    api_tokens: ApiTokens,
}

impl Login {
    pub(crate) fn new(args: &Args, dir: &StateDir, public_url: &Url) -> Result<Self, Error> {
        let key = match &args.key_file {
            Some(path) if *path != dir.key_file() => Key::read(path)?,
            Some(_) | None => Key::read_or_create(&dir.key_file())?,
        };
        let revoked = Revoked::open(dir.revoked()).map_err(|source| Error::Revoked { dir: dir.revoked(), source })?;
        let oidc = args.oidc_config.as_ref().map(|path| {
            Oidc::load(path, key.clone(), public_url).map_err(|source| Error::Oidc { path: path.clone(), source })
        });
        Ok(Self {
            oidc: oidc.transpose()?,
            sessions: Sessions::new(key, revoked, public_url, args.session_lifetime),
            api_tokens: ApiTokens::default(),
        })
    }
}

/// Returns the owner of an API token.
pub(crate) async fn authenticate_token(state: &AppState, token: &str, peer: Peer) -> Result<Authenticated, ApiError> {
    state.login.api_tokens.authenticate(state, token, peer).await
}

/// Returns the user of a request. A bearer token takes precedence over a cookie.
pub(crate) async fn authenticate(state: &AppState, headers: &HeaderMap, peer: Peer) -> Result<Authenticated, ApiError> {
    // A proxy in front of the server may use another scheme for its own authentication.
    let authorization = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
    match authorization.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")) {
        Some((_, token)) => authenticate_token(state, token.trim(), peer).await,
        None => state.login.sessions.authenticate(headers),
    }
}
