//! Reads and writes cookies that scripts cannot access.

use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, header};
use cookie::{Cookie, SameSite};
use url::Url;

/// A `Set-Cookie` header.
pub(crate) type SetCookie = (HeaderName, String);

/// The name and the attributes of a cookie.
pub(super) struct CookieSpec {
    name: String,
    same_site: SameSite,
    is_secure: bool,
}

impl CookieSpec {
    pub(super) fn new(purpose: &str, same_site: SameSite, public_url: &Url) -> Self {
        let is_secure = public_url.scheme() == "https";
        // The `__Host-` prefix stops sibling domains from setting the cookie. The name also includes the port, because
        // browsers share cookies across a host's ports, and two servers would otherwise overwrite each other's cookies.
        let prefix = if is_secure { "__Host-" } else { "" };
        let port = public_url.port().map(|port| format!("_{port}")).unwrap_or_default();
        Self { name: format!("{prefix}dragnet_{purpose}{port}"), same_site, is_secure }
    }

    pub(super) fn get(&self, headers: &HeaderMap) -> Option<String> {
        // Other applications on the host may have set cookies that are not ASCII.
        headers.get_all(header::COOKIE).iter().find_map(|line| {
            let line = String::from_utf8_lossy(line.as_bytes());
            let cookie = Cookie::split_parse(&*line).flatten().find(|cookie| cookie.name() == self.name);
            cookie.map(|cookie| cookie.value().to_owned())
        })
    }

    pub(super) fn set(&self, value: &str, lifetime: Duration) -> SetCookie {
        let seconds = i64::try_from(lifetime.as_millis().div_ceil(1000)).unwrap_or(i64::MAX);
        let cookie = Cookie::build((self.name.as_str(), value))
            .path("/")
            .http_only(true)
            .secure(self.is_secure)
            .same_site(self.same_site)
            .max_age(cookie::time::Duration::seconds(seconds));
        (header::SET_COOKIE, cookie.to_string())
    }

    pub(super) fn remove(&self) -> SetCookie {
        self.set("", Duration::ZERO)
    }
}
