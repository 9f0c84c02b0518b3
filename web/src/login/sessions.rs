//! Browser sessions. An encrypted cookie holds the whole session, so web server replicas need to share only the
//! encryption key. The cluster records logouts, used links and removed users for all of them.

use std::time::Duration;

use axum::http::HeaderMap;
use cookie::SameSite;
use jiff::Timestamp;
use protocol::v1;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use types::Name;
use url::Url;

use super::{
    Authenticated, Grant, Key, Link, LoginMethod,
    cookies::{CookieSpec, SetCookie},
    key::{OpenError, Opened, Seal, SealId},
    outbox::{self, Outbox},
    random_bytes,
    revoked::Revoked,
    standing::{Standing, Standings},
    user::Credential,
};
use crate::{ApiError, AppState, Time, refusals::Check};

/// Maximum size of a session cookie. Browsers drop cookies whose name and value exceed 4,096 bytes.
const MAX_COOKIE_BYTES: usize = 4000;
/// Time for which a request waits for the cluster, if it can also succeed without the cluster.
const OPTIONAL_CALL_TIMEOUT: Duration = Duration::from_secs(3);
const ENDED: &str = "your session has ended; log in again";

#[derive(Serialize, Deserialize)]
struct Session {
    user: Name,
    grants: Vec<Grant>,
    method: LoginMethod,
    /// The cluster's time at the login, or 0 if the cluster had no ledger. Any later removal ends the session.
    #[serde(default)]
    started_at_ms: u64,
}

impl Seal for Session {
    const PURPOSE: &str = "session 1";
}

/// The evidence with which a user logs in.
pub(super) enum Proof {
    Link {
        id: SealId,
        issued_at_ms: u64,
        expires_at: Timestamp,
        max_lifetime: Option<Duration>,
    },
    /// If `is_complete`, the provider has told everything that the user's roles depend on.
    Oidc {
        is_complete: bool,
    },
}

#[derive(Debug)]
pub(super) enum LoginError {
    Removed,
    LinkUsed,
    Other(ApiError),
}

impl<E: Into<ApiError>> From<E> for LoginError {
    fn from(error: E) -> Self {
        Self::Other(error.into())
    }
}

/// The treatment of a session while the cluster cannot confirm it.
#[derive(Clone, Copy)]
pub(crate) enum OnOutage {
    /// Waits long enough for an election, and then fails.
    Refuse,
    /// Waits briefly, and then uses the cluster's last answer.
    UseLastKnown,
}

pub(crate) struct Sessions {
    key: Key,
    revoked: Revoked,
    standings: Standings,
    outbox: Outbox,
    cookie: CookieSpec,
    lifetime: Duration,
}

impl Sessions {
    pub(super) fn new(key: Key, revoked: Revoked, public_url: &Url, lifetime: Duration) -> Self {
        // The server may have stopped before the cluster learned of these.
        let outbox = Outbox::default();
        outbox.push(revoked.all().into_iter().map(|(id, expires_at)| outbox::login_fact(id, expires_at)));
        let cookie = CookieSpec::new("session", SameSite::Strict, public_url);
        Self { key, revoked, standings: Standings::default(), outbox, cookie, lifetime }
    }

    /// Exchanges the token of a login link for a session. Each link can be used only once.
    pub(crate) async fn redeem_link(&self, state: &AppState, token: &str) -> Result<SetCookie, ApiError> {
        let refuse = |problem: &str| {
            ApiError::unauthenticated(format!("the login link {problem}; get a new one with `dragnet web login`"))
                .audited(Check::Login)
        };
        let Opened { value, id, expires_at } = match self.key.open::<Link>(token, Timestamp::now()) {
            Ok(link) => link,
            Err(OpenError::Expired) => return Err(refuse("has expired")),
            Err(OpenError::Invalid) => {
                let message = "the login link is incomplete or for another server; get a new one with \
                               `dragnet web login`, and give it the same `--dir` as `dragnet up`";
                return Err(ApiError::unauthenticated(message).audited(Check::Login));
            }
        };
        let Link { user, grant, session: max_lifetime, issued_at_ms } = value;
        let proof = Proof::Link { id, issued_at_ms, expires_at, max_lifetime };
        self.log_in(state, &user, vec![grant], proof).await.map_err(|error| match error {
            LoginError::LinkUsed => refuse("was already used").about(user),
            LoginError::Removed => {
                let message = format!(
                    "user {user} was removed; an admin can undo that with `dragnet user restore {user}`, and then \
                     create a new link"
                );
                ApiError::unauthenticated(message).audited(Check::Login).about(user)
            }
            LoginError::Other(error) => error,
        })
    }

    /// Records a login in the cluster, and starts a session with the grants that no removal has ended.
    pub(super) async fn log_in(
        &self,
        state: &AppState,
        user: &Name,
        mut grants: Vec<Grant>,
        proof: Proof,
    ) -> Result<SetCookie, LoginError> {
        let (method, link, max_lifetime, is_complete) = match proof {
            Proof::Link { id, expires_at, max_lifetime, .. } => {
                (LoginMethod::Link, Some((id, expires_at)), max_lifetime, false)
            }
            Proof::Oidc { is_complete } => (LoginMethod::Oidc, None, None, is_complete),
        };
        if link.is_some_and(|(id, expires_at)| self.revoked.contains(id, expires_at)) {
            return Err(LoginError::LinkUsed);
        }
        let request = start_request(user, &grants, &proof)?;
        let response = state.clusters.own().start_login(request).await?;
        if response.is_none() {
            self.outbox.push(link.map(|(id, expires_at)| outbox::login_fact(id, expires_at)));
            self.outbox.push(outbox::role_facts(user, &grants, is_complete, Time(Timestamp::now()).as_ms()));
        }
        let v1::StartLoginResponse { started_at_ms, link_used, removed, removed_tenants } =
            response.unwrap_or_default();
        let standing = Standing { has_ended: removed, removed_tenants };
        grants.retain(|grant| standing.keeps(grant));
        if grants.is_empty() {
            return Err(LoginError::Removed);
        }
        if link_used || link.is_some_and(|(id, expires_at)| !self.revoked.insert(id, expires_at, Timestamp::now())) {
            return Err(LoginError::LinkUsed);
        }
        Ok(self.start(&Session { user: user.clone(), grants, method, started_at_ms }, max_lifetime)?)
    }

    /// Records that `user` has no role any more, which suspends the user's API tokens.
    pub(super) async fn withdraw_roles(&self, state: &AppState, user: &Name) {
        // The cluster replaces a future time with its own, so the fact is newer than the last login by any clock.
        if !outbox::send(state, outbox::role_facts(user, &[], true, u64::MAX)).await {
            self.outbox.push(outbox::role_facts(user, &[], true, Time(Timestamp::now()).as_ms()));
        }
    }

    /// Starts a session that lasts for the server's session lifetime, or for `max_lifetime` if that is shorter.
    fn start(&self, session: &Session, max_lifetime: Option<Duration>) -> Result<SetCookie, ApiError> {
        let lifetime = max_lifetime.unwrap_or(Duration::MAX).min(self.lifetime);
        let sealed = self.key.seal(session, lifetime)?;
        if sealed.len() > MAX_COOKIE_BYTES {
            let (user, count) = (&session.user, session.grants.len());
            return Err(ApiError::forbidden(format!(
                "{user} has roles in {count} tenants, too many for a cookie; grant a role in all tenants instead"
            )));
        }
        tracing::info!(audit = true, user = %session.user, method = ?session.method, "user logged in");
        Ok(self.cookie.set(&sealed, lifetime))
    }

    pub(super) fn has_cookie(&self, headers: &HeaderMap) -> bool {
        self.cookie.get(headers).is_some()
    }

    pub(super) async fn authenticate(
        &self,
        state: &AppState,
        headers: &HeaderMap,
        on_outage: OnOutage,
    ) -> Result<Authenticated, ApiError> {
        let Opened { value: Session { user, grants, method, started_at_ms }, id, expires_at } = self.open(headers)?;
        let credential = Credential::Session { id, started_at_ms };
        let mut user = Authenticated { name: user, grants, method, expires_at, credential };
        let standing = self.standing(state, &user, id, started_at_ms, on_outage).await?;
        user.grants.retain(|grant| standing.keeps(grant));
        if user.grants.is_empty() {
            return Err(ApiError::unauthenticated(ENDED).audited(Check::Authenticate).about(user.name));
        }
        Ok(user)
    }

    /// Returns the standing of `user`'s session `id`.
    pub(super) async fn standing(
        &self,
        state: &AppState,
        user: &Authenticated,
        id: SealId,
        started_at_ms: u64,
        on_outage: OnOutage,
    ) -> Result<Standing, ApiError> {
        if self.revoked.contains(id, user.expires_at) {
            return Ok(Standing { has_ended: true, ..Standing::default() });
        }
        let check = self.standings.check(state, &user.name, id, started_at_ms);
        match on_outage {
            OnOutage::Refuse => check.await,
            OnOutage::UseLastKnown => {
                let current = timeout(OPTIONAL_CALL_TIMEOUT, check).await.ok().and_then(Result::ok);
                Ok(current.unwrap_or_else(|| self.standings.last_known(id)))
            }
        }
    }

    fn open(&self, headers: &HeaderMap) -> Result<Opened<Session>, ApiError> {
        let Some(sealed) = self.cookie.get(headers) else {
            return Err(ApiError::unauthenticated("log in, or send an API token as `Authorization: Bearer TOKEN`"));
        };
        self.key.open(&sealed, Timestamp::now()).map_err(|error| match error {
            OpenError::Expired => ApiError::unauthenticated("your session has expired; log in again"),
            OpenError::Invalid => ApiError::unauthenticated(ENDED),
        })
    }

    /// Ends the session in the request's cookie, if there is one.
    pub(crate) async fn end(&self, state: &AppState, headers: &HeaderMap) -> SetCookie {
        if let Ok(Opened { value: session, id, expires_at }) = self.open(headers)
            && self.revoked.insert(id, expires_at, Timestamp::now())
        {
            tracing::info!(audit = true, user = %session.user, "user logged out");
            // Queue the fact first, because the client may disconnect before the cluster responds.
            let fact = outbox::login_fact(id, expires_at);
            self.outbox.push([fact.clone()]);
            _ = timeout(OPTIONAL_CALL_TIMEOUT, outbox::send(state, vec![fact])).await;
        }
        self.cookie.remove()
    }

    /// Sends the logouts, used links and roles that the cluster has missed, until the future is dropped.
    pub(crate) async fn report_loop(&self, state: &AppState) {
        self.outbox.send_loop(state).await;
    }
}

fn start_request(user: &Name, grants: &[Grant], proof: &Proof) -> Result<v1::StartLoginRequest, ApiError> {
    let grants = grants.iter().map(v1::UserGrant::from).collect();
    let request = v1::StartLoginRequest { name: user.to_string(), grants, ..Default::default() };
    Ok(match *proof {
        Proof::Link { id, issued_at_ms, expires_at, .. } => v1::StartLoginRequest {
            link_id: hex::encode(id),
            link_issued_at_ms: issued_at_ms,
            link_expires_at_ms: Time(expires_at).as_ms(),
            nonce: hex::encode(random_bytes::<16>()?),
            ..request
        },
        Proof::Oidc { is_complete } => v1::StartLoginRequest { complete: is_complete, ..request },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cookies_and_links_of_release_0_3_predate_every_removal() {
        let session: Session =
            serde_json::from_str(r#"{"user":"a","grants":[[null,"admin"]],"method":"link"}"#).unwrap();
        let link: Link = serde_json::from_str(r#"{"u":"a","g":[null,"admin"]}"#).unwrap();
        assert_eq!((session.started_at_ms, link.issued_at_ms), (0, 0));
    }
}
