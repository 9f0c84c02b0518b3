//! Logging in with OpenID Connect: the authorization code flow with PKCE.
//!
//! A login in progress is kept in an encrypted cookie, so any replica can complete it.

mod config;
mod identity;
mod provider;
mod transport;

use std::{path::Path, time::Duration};

use axum::http::HeaderMap;
use cookie::SameSite;
use jiff::Timestamp;
use outbound::Proxy;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, SemaphorePermit};
use types::{Digest, Name};
use url::Url;

pub(crate) use self::config::ConfigError;
use self::{
    config::Config,
    provider::{Challenge, Provider, User},
    transport::is_secure,
};
use super::{
    Key,
    cookies::{CookieSpec, SetCookie},
    key::Seal,
    sessions::{LoginError, Proof},
};
use crate::{AppState, ErrorCode, api};

/// Time that a user has to log in at the provider.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Maximum number of logins that wait for the provider at once.
const MAX_CONCURRENT_LOGINS: usize = 32;
/// Maximum length of the URL path to open after login. The path must fit in a cookie.
const MAX_PATH_BYTES: usize = 2000;
const TOO_MANY_GROUPS: &str = "the provider omitted the groups because there are too many; use app roles with \
    `groups_claim: roles`, or send only the groups assigned to the application";

/// A failed login. Only the kind of failure is sent to the browser. The detailed reason is logged.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) kind: FailureKind,
    pub(crate) reason: String,
    /// The user, if the provider has authenticated one.
    pub(crate) user: Option<Name>,
}

impl Failure {
    /// Explains the error code that the provider sent to the callback.
    pub(crate) fn from_provider(error: &str) -> Self {
        let kind = if error == "access_denied" { FailureKind::Denied } else { FailureKind::Failed };
        let advice = match error {
            "invalid_scope" => "; list only `scopes` that the client has (by default, Keycloak has no scope `groups`)",
            _ => "",
        };
        kind.because(format!("the provider returned the error {error:.100}{advice}"))
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum FailureKind {
    /// The provider or the cluster cannot be reached.
    Unavailable,
    /// The provider or the user refused the login.
    Denied,
    /// No grant matches the user.
    NoRole,
    /// No grant matches the user, whose e-mail address is not verified.
    UnverifiedEmail,
    /// No grant matches the user, whose groups the provider has omitted.
    TooManyGroups,
    /// An admin has removed the user.
    Removed,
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
            Self::UnverifiedEmail => "unverified_email",
            Self::TooManyGroups => "too_many_groups",
            Self::Removed => "removed",
            Self::Expired => "expired",
            Self::Failed => "failed",
        }
    }

    pub(crate) fn because(self, reason: impl ToString) -> Failure {
        Failure { kind: self, reason: reason.to_string(), user: None }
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
    pub(super) fn load(path: &Path, key: Key, public_url: &Url, proxy: Proxy) -> Result<Self, ConfigError> {
        let redirect_url = public_url.join(&format!("{}/auth/oidc/callback", api::PREFIX))?;
        // Browsers would not send a strict cookie with the provider's redirect.
        let cookie = CookieSpec::new("login", SameSite::Lax, public_url);
        let provider = Provider::new(Config::read(path)?, redirect_url, proxy)?;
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
        app: &AppState,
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
        let user = Box::pin(self.provider.redeem(code, challenge)).await?;
        let session = Box::pin(self.log_in(app, &user)).await;
        let session = session.map_err(|failure| Failure { user: Some(user.name), ..failure })?;
        Ok(Step { cookies: vec![session, self.cookie.remove()], location: return_to })
    }

    async fn log_in(&self, state: &AppState, user: &User) -> Result<SetCookie, Failure> {
        let (config, sessions) = (&self.provider.config, &state.login.sessions);
        let (grants, name) = (config.grants(&user.identity), &user.name);
        if grants.is_empty() {
            if user.is_complete {
                sessions.withdraw_roles(state, name).await;
            }
            return Err(explain_no_role(config, user));
        }
        if user.identity.has_group_overage && config.has_group_grants() {
            tracing::warn!(user = %name, reason = TOO_MANY_GROUPS, "user may lack some roles");
        }
        let session = sessions.log_in(state, name, grants, Proof::Oidc { is_complete: user.is_complete }).await;
        session.map_err(|error| match error {
            LoginError::Removed => FailureKind::Removed
                .because(format!("user {name} was removed; undo that with `dragnet user restore {name}`")),
            LoginError::Other(error) if error.code == ErrorCode::Unavailable => FailureKind::Unavailable.because(error),
            LoginError::Other(error) => FailureKind::Failed.because(error),
            LoginError::LinkUsed => FailureKind::Failed.because("the cluster reported a used link"),
        })
    }

    fn admit(&self) -> Result<SemaphorePermit<'_>, Failure> {
        self.logins.try_acquire().map_err(|_| FailureKind::Unavailable.because("too many logins are in progress"))
    }
}

/// Explains why no grant matches a user. The reason lists every possible cause. The kind of failure does not reveal
/// whether an address has a grant.
fn explain_no_role(config: &Config, User { name, identity, .. }: &User) -> Failure {
    let is_unverified =
        (identity.has_unverified_email || identity.has_dropped_address) && config.needs_verified_email(identity);
    let (kind, mut reason) = if identity.has_group_overage && config.has_group_grants() {
        (FailureKind::TooManyGroups, TOO_MANY_GROUPS.to_owned())
    } else {
        let kind = if is_unverified { FailureKind::UnverifiedEmail } else { FailureKind::NoRole };
        (kind, explain_groups(name, identity.groups.as_deref()))
    };
    if is_unverified {
        let is_entra = config.issuer.url().host_str().is_some_and(|host| host.contains("microsoftonline"));
        let remedy = if is_entra { "add the optional claims `email` and `xms_edov`" } else { "verify it there" };
        reason = format!(
            "{reason}. Also, the provider did not verify the e-mail address, so no grant can match it; {remedy}, or \
             grant by `subject`"
        );
    }
    kind.because(format!("user {name} with subject {} has no role: {reason}", identity.subject))
}

fn explain_groups(name: &Name, groups: Option<&[String]>) -> String {
    match groups {
        Some(groups) if groups.iter().any(|group| group.starts_with('/')) => format!(
            "no grant matches the groups of {name}: {groups:?}; grant by these paths, or turn off `Full group path` \
             in Keycloak's mapper"
        ),
        Some(groups) => format!("no grant matches the groups of {name}: {groups:?}"),
        None => format!(
            "the provider sent no groups for {name}; check `scopes` and `groups_claim`, and that the provider adds \
             the claim to the ID token (Keycloak needs a Group Membership mapper); if it has no groups, grant by \
             `email` or `subject`"
        ),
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
    use serde_json::json;

    use super::{identity::Identity, *};

    #[test]
    fn refusal_names_the_most_likely_cause() {
        let (by_group, by_email) = (("group", "soc"), ("email", "kim@example.com"));
        for ((key, value), id_token, expected) in [
            (by_group, json!({"hasgroups": true, "email": "a@example.com"}), "too_many_groups"),
            (by_email, json!({"hasgroups": true, "email": "a@example.com"}), "unverified_email"),
            (by_email, json!({"email": "kim@example.com"}), "unverified_email"),
            (by_email, json!({"email": "a@example.com", "email_verified": true}), "no_role"),
            (by_email, json!({}), "no_role"),
            (by_group, json!({"email": "a@example.com", "groups": ["other"]}), "no_role"),
        ] {
            let grant = json!({key: value, "role": "viewer", "tenant": "*"});
            let config = json!({"issuer": "https://id.example", "client_id": "dragnet", "grants": [grant]});
            let config: Config = serde_json::from_value(config).unwrap();
            let identity = Identity::new(&config, "sub-7", &id_token, None);
            let failure = explain_no_role(&config, &User { name: "kim".parse().unwrap(), identity, is_complete: true });
            assert_eq!(failure.kind.code(), expected, "{id_token}");
            assert!(failure.reason.starts_with("user kim with subject sub-7 has no role: "), "{}", failure.reason);
        }
    }

    #[test]
    fn refusal_logs_both_the_groups_and_the_unverified_address() {
        let reason = |issuer: &str, groups: serde_json::Value| {
            let grants = json!([
                {"group": "soc", "role": "analyst", "tenant": "red"},
                {"email": "ada@example.com", "role": "curator", "tenant": "red"},
            ]);
            let config = json!({"issuer": issuer, "client_id": "dragnet", "grants": grants});
            let config: Config = serde_json::from_value(config).unwrap();
            let id_token = json!({"email": "kim@example.com", "email_verified": false, "groups": groups});
            let identity = Identity::new(&config, "sub-7", &id_token, None);
            explain_no_role(&config, &User { name: "kim".parse().unwrap(), identity, is_complete: true }).reason
        };
        for (groups, expected) in [
            (json!(["/soc"]), r#"["/soc"]; grant by these paths, or turn off `Full group path`"#),
            (json!(["other"]), r#"no grant matches the groups of kim: ["other"]. Also"#),
            (json!(null), "Group Membership mapper"),
        ] {
            let reason = reason("https://id.example", groups);
            assert!(reason.contains(expected) && reason.contains("did not verify the e-mail address"), "{reason}");
            assert!(!reason.contains("xms_edov"), "{reason}");
        }
        assert!(reason("https://login.microsoftonline.com/tenant/v2.0", json!([])).contains("xms_edov"));
    }

    #[test]
    fn rejected_scope_names_the_setting() {
        assert!(Failure::from_provider("invalid_scope").reason.contains("`scopes`"));
        let denied = Failure::from_provider("access_denied");
        assert_eq!((denied.kind.code(), &*denied.reason), ("denied", "the provider returned the error access_denied"));
    }

    #[test]
    fn login_returns_only_to_pages_of_this_server() {
        assert!(is_local_path("/") && is_local_path("/findings?tenant=red&path=%2Ftmp"));
        for path in ["", "https://a.example", "//a.example", "/\\a.example", "/\t/a.example", "/a\r\nb: c", "/api/v1"] {
            assert!(!is_local_path(path), "{path:?}");
        }
    }
}
