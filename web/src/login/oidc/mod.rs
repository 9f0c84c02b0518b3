//! Logging in with OpenID Connect: the authorization code flow with PKCE.
//!
//! A login in progress is kept in an encrypted cookie, so any replica can complete it.

mod config;
mod provider;
mod transport;

use std::{path::Path, time::Duration};

use axum::http::HeaderMap;
use cookie::SameSite;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, SemaphorePermit};
use types::Digest;
use url::Url;

pub(crate) use self::config::ConfigError;
use self::{
    config::Config,
    provider::{Challenge, Provider},
    transport::is_secure,
};
use super::{
    Key, LoginMethod,
    cookies::{CookieSpec, SetCookie},
    key::Seal,
    sessions::{Session, Sessions},
};
use crate::api;

/// Time that a user has to log in at the provider.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Maximum number of logins that wait for the provider at once.
const MAX_CONCURRENT_LOGINS: usize = 32;
/// Maximum length of the URL path to open after login. The path must fit in a cookie.
const MAX_PATH_BYTES: usize = 2000;

/// A failed login. Only the kind of failure is sent to the browser. The detailed reason is logged.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) kind: FailureKind,
    pub(crate) reason: String,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum FailureKind {
    /// The provider cannot be reached.
    Unavailable,
    /// The provider or the user refused the login.
    Denied,
    /// None of the user's groups has a role.
    NoRole,
    /// The login took too long, or this browser did not start it.
    Expired,
    Failed,
}

impl FailureKind {
    /// Returns the error code to pass to the login page in its `error` query parameter.
    pub(crate) fn code(self) -> &'static str {
        match self {
            Self::Unavailable => "unavailable",
            Self::Denied => "denied",
            Self::NoRole => "no_role",
            Self::Expired => "expired",
            Self::Failed => "failed",
        }
    }

    pub(crate) fn because(self, reason: impl ToString) -> Failure {
        Failure { kind: self, reason: reason.to_string() }
    }
}

#[derive(Serialize, Deserialize)]
struct PendingLogin {
    challenge: Challenge,
    return_to: String,
}

impl Seal for PendingLogin {
    const PURPOSE: &str = "oidc login 1";
}

/// The next step of a login: the cookies to set, and the URL to send the browser to.
pub(crate) struct Step {
    pub(crate) cookies: Vec<SetCookie>,
    pub(crate) location: String,
}

pub(crate) struct Oidc {
    provider: Provider,
    key: Key,
    cookie: CookieSpec,
    logins: Semaphore,
}

impl Oidc {
    pub(super) fn load(path: &Path, key: Key, public_url: &Url) -> Result<Self, ConfigError> {
        let redirect_url = public_url.join(&format!("{}/auth/oidc/callback", api::PREFIX))?;
        // Browsers would not send a strict cookie with the provider's redirect.
        let cookie = CookieSpec::new("login", SameSite::Lax, public_url);
        let provider = Provider::new(Config::read(path)?, redirect_url)?;
        Ok(Self { provider, key, cookie, logins: Semaphore::new(MAX_CONCURRENT_LOGINS) })
    }

    /// Returns the provider's name for the login page.
    pub(crate) fn name(&self) -> &str {
        let config = &self.provider.config;
        config.name.as_deref().or_else(|| config.issuer.url().host_str()).unwrap_or_default()
    }

    /// Starts a login. After the login, the browser is redirected to `return_to`.
    pub(crate) async fn start(&self, return_to: Option<String>) -> Result<Step, Failure> {
        let _permit = self.admit()?;
        let (url, challenge) = self.provider.authorize().await?;
        if !is_secure(&url) {
            return Err(FailureKind::Failed.because("the provider's authorization endpoint does not use https"));
        }
        let return_to = return_to.filter(|path| is_local_path(path)).unwrap_or_else(|| "/".to_owned());
        let sealed = self.key.seal(&PendingLogin { challenge, return_to }, LOGIN_TIMEOUT);
        let sealed = sealed.map_err(|error| FailureKind::Failed.because(error))?;
        Ok(Step { cookies: vec![self.cookie.set(&sealed, LOGIN_TIMEOUT)], location: url.into() })
    }

    /// Completes a login with the provider's response, and starts a session.
    pub(crate) async fn finish(
        &self,
        sessions: &Sessions,
        headers: &HeaderMap,
        code: String,
        state: &str,
    ) -> Result<Step, Failure> {
        let pending = self.cookie.get(headers).and_then(|sealed| self.key.open(&sealed, Timestamp::now()).ok());
        let PendingLogin { challenge, return_to } = pending.map(|opened| opened.value).ok_or_else(|| {
            FailureKind::Expired.because("the login cookie is missing or expired; logins must start at the public URL")
        })?;
        // Compare digests, so that the comparison's timing does not reveal how much of the state matches.
        if Digest::of(state.as_bytes()) != Digest::of(challenge.state.secret().as_bytes()) {
            return Err(FailureKind::Expired.because("the `state` parameter belongs to another login"));
        }
        let _permit = self.admit()?;
        let claims = Box::pin(self.provider.redeem(code, challenge)).await?;
        let config = &self.provider.config;
        let (user, groups) = (config.user_name(&claims.subject, &claims.all), config.groups(&claims.all));
        let grants = config.grants(groups.as_deref().unwrap_or_default());
        if grants.is_empty() {
            return Err(FailureKind::NoRole.because(match groups {
                Some(groups) => format!("no grant matches the groups of {user}: {groups:?}"),
                None => format!("the provider sent no groups for {user}; check `scopes` and `groups_claim`"),
            }));
        }
        let session = sessions.start(&Session { user, grants, method: LoginMethod::Oidc }, None);
        let session = session.map_err(|error| FailureKind::Failed.because(error))?;
        Ok(Step { cookies: vec![session, self.cookie.remove()], location: return_to })
    }

    fn admit(&self) -> Result<SemaphorePermit<'_>, Failure> {
        self.logins.try_acquire().map_err(|_| FailureKind::Unavailable.because("too many logins are in progress"))
    }
}

/// Returns whether a redirect to `path` stays within the UI.
///
/// Backslashes and whitespace are rejected. Browsers read `\` as `/` and ignore tabs, so these characters could turn
/// the path into `//other-host`.
fn is_local_path(path: &str) -> bool {
    path.starts_with('/')
        && !path.starts_with("//")
        && !path.starts_with("/api/")
        && path.len() <= MAX_PATH_BYTES
        && path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_returns_only_to_pages_of_this_server() {
        assert!(is_local_path("/") && is_local_path("/findings?tenant=red&path=%2Ftmp"));
        for path in ["", "https://a.example", "//a.example", "/\\a.example", "/\t/a.example", "/a\r\nb: c", "/api/v1"] {
            assert!(!is_local_path(path), "{path:?}");
        }
    }
}
