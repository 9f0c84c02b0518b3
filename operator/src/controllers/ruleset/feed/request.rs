//! Builds the request that applies `spec.feed`. Also matches the feed's URL against prefixes, to decide whether the
//! feed is allowed and whether it may use a Secret's credentials.

use crd::{Feed, YaraRulesetSpec, reason};
use protocol::v1;
use reqwest::Url;

use crate::controllers::outbound::{Problem, UserSecret};

/// Builds the request that creates or updates a feed, and approves it if `is_allowed` is set. Leaves the tenant and
/// name for `TenantClient` to fill in.
pub(super) fn request(
    spec: &YaraRulesetSpec,
    feed: &Feed,
    secret: Option<&UserSecret>,
    is_allowed: bool,
) -> Result<v1::PutFeedRequest, Problem> {
    let invalid = |error| Problem::new(reason::INVALID_SPEC, format!("spec.feed.interval: {error}"));
    let settings = specs::ruleset::feed_settings(spec, feed).map_err(invalid)?;
    Ok(v1::PutFeedRequest {
        settings: Some(settings),
        credentials: secret.map(|secret| credentials(secret, feed)).transpose()?,
        clear_credentials: secret.is_none(),
        request_approval: !is_allowed,
        ..v1::PutFeedRequest::default()
    })
}

/// Returns the credentials in `secret`. The feed's URL must equal the URL stored in the Secret or be a subpath of it.
///
/// A user may be allowed to write YaraRulesets but not to read Secrets. Without this check, that user could send the
/// credentials to any approved server.
fn credentials(secret: &UserSecret, feed: &Feed) -> Result<v1::FeedCredentials, Problem> {
    if !is_below(feed.source_url(), secret.get("url")?.expose()) {
        let UserSecret { field, name, .. } = secret;
        let message =
            format!("{field}: the feed's URL is not at or below the `url` in Secret {name}; correct one of them");
        return Err(Problem::new(reason::INVALID_SPEC, message));
    }
    let username = secret.data.contains_key("username").then(|| secret.get("username")).transpose()?;
    let username = username.map(|username| username.text).unwrap_or_default();
    let header = feed.token_header.clone().unwrap_or_default();
    Ok(v1::FeedCredentials { username, password: Some(secret.get("password")?), header })
}

/// Returns whether `url` is at or below `prefix`. Both must have the same origin, and the path of `url` must start with
/// the path of `prefix`, compared in whole segments.
pub(crate) fn is_below(url: &str, prefix: &str) -> bool {
    let (Ok(parsed), Ok(prefix)) = (Url::parse(url), Url::parse(prefix)) else { return false };
    // Reject URLs that contain these sequences. Servers and clients interpret them differently, so such a URL could
    // pass the check and still lead outside the prefix.
    let lowercase = url.split_once('?').map_or(url, |(path, _)| path).to_ascii_lowercase();
    let is_ambiguous = ["/..", "\\", ";", "%2e", "%2f", "%5c", "%25"].iter().any(|part| lowercase.contains(part));
    let rest = parsed.path().strip_prefix(prefix.path().trim_end_matches('/'));
    !is_ambiguous && parsed.origin() == prefix.origin() && rest.is_some_and(|it| it.is_empty() || it.starts_with('/'))
}
