//! Browser sessions. An encrypted cookie holds the whole session, so web server replicas need to share only the
//! encryption key.

use std::time::Duration;

use axum::http::HeaderMap;
use cookie::SameSite;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use types::Name;
use url::Url;

use super::{
    Authenticated, Grant, Key, Link, LoginMethod,
    cookies::{CookieSpec, SetCookie},
    key::{OpenError, Opened, Seal, SealId},
    revoked::Revoked,
    user::Credential,
};
use crate::ApiError;

/// Maximum size of a session cookie. Browsers drop cookies whose name and value exceed 4,096 bytes.
const MAX_COOKIE_BYTES: usize = 4000;

#[derive(Serialize, Deserialize)]
pub(super) struct Session {
    pub(super) user: Name,
    pub(super) grants: Vec<Grant>,
    pub(super) method: LoginMethod,
}

impl Seal for Session {
    const PURPOSE: &str = "session 1";
}

pub(crate) struct Sessions {
    key: Key,
    revoked: Revoked,
    cookie: CookieSpec,
    lifetime: Duration,
}

impl Sessions {
    pub(super) fn new(key: Key, revoked: Revoked, public_url: &Url, lifetime: Duration) -> Self {
        Self { key, revoked, cookie: CookieSpec::new("session", SameSite::Strict, public_url), lifetime }
    }

    /// Exchanges the token of a login link for a session. Each link can be used only once.
    pub(crate) fn redeem_link(&self, token: &str) -> Result<SetCookie, ApiError> {
        let refuse = |problem| {
            ApiError::unauthenticated(format!("the login link {problem}; get a new one with `dragnet web login`"))
        };
        let now = Timestamp::now();
        let Opened { value: Link { user, grant, session }, id, expires_at } = match self.key.open(token, now) {
            Ok(link) => link,
            Err(OpenError::Expired) => return Err(refuse("has expired")),
            Err(OpenError::Invalid) => return Err(refuse("is incomplete or for another server")),
        };
        if !self.revoked.insert(id, expires_at, now) {
            return Err(refuse("was already used"));
        }
        self.start(&Session { user, grants: vec![grant], method: LoginMethod::Link }, session)
    }

    /// Starts a session that lasts for the server's session lifetime, or for `max_lifetime` if that is shorter.
    pub(super) fn start(&self, session: &Session, max_lifetime: Option<Duration>) -> Result<SetCookie, ApiError> {
        let lifetime = max_lifetime.unwrap_or(Duration::MAX).min(self.lifetime);
        let sealed = self.key.seal(session, lifetime)?;
        if sealed.len() > MAX_COOKIE_BYTES {
            let (user, count) = (&session.user, session.grants.len());
            return Err(ApiError::forbidden(format!(
                "{user} has roles in {count} tenants, too many for a cookie; grant a role in all tenants instead"
            )));
        }
        tracing::info!(user = %session.user, method = ?session.method, "user logged in");
        Ok(self.cookie.set(&sealed, lifetime))
    }

    pub(super) fn authenticate(&self, headers: &HeaderMap) -> Result<Authenticated, ApiError> {
        let Some(sealed) = self.cookie.get(headers) else {
            return Err(ApiError::unauthenticated("log in, or send an API token as `Authorization: Bearer TOKEN`"));
        };
        match self.key.open(&sealed, Timestamp::now()) {
            Ok(Opened { value: Session { user, grants, method }, id, expires_at })
                if !self.is_revoked(id, expires_at) =>
            {
                Ok(Authenticated { name: user, grants, method, expires_at, credential: Credential::Session(id) })
            }
            Err(OpenError::Expired) => Err(ApiError::unauthenticated("your session has expired; log in again")),
            Ok(_) | Err(OpenError::Invalid) => Err(ApiError::unauthenticated("your session has ended; log in again")),
        }
    }

    /// Ends the session in the request's cookie, if there is one.
    pub(crate) fn end(&self, headers: &HeaderMap) -> SetCookie {
        if let Ok(Authenticated { name, expires_at, credential: Credential::Session(id), .. }) =
            self.authenticate(headers)
        {
            self.revoked.insert(id, expires_at, Timestamp::now());
            tracing::info!(user = %name, "user logged out");
        }
        self.cookie.remove()
    }

    pub(super) fn is_revoked(&self, id: SealId, expires_at: Timestamp) -> bool {
        self.revoked.contains(id, expires_at)
    }
}
