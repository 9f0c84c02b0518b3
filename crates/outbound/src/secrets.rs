//! The plaintext secrets of destinations and feeds, which [`Keyring::seal`](crate::Keyring::seal) encrypts.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};
use types::{AlertFormat, DestinationSpec, Timestamp, check_header_name};
use url::Url;

use crate::{SigningKey, SigningKeyError, UrlError, generate_signing_secret, origin, parse_url, s3_region};

/// Maximum length of a token, password or user name.
pub const MAX_SECRET_BYTES: usize = 1024;
/// Time after a secret rotation during which webhooks are also signed with the previous secret: 24 hours.
const ROTATION_MS: u64 = 24 * 60 * 60 * 1000;
const SPLUNK_EVENT_PATH: &str = "/services/collector/event";

/// A string that is redacted in `Debug` output.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Returns the text. It must not be logged.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// The error for unusable secrets. The message never contains the secrets.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SecretsError {
    #[error(transparent)]
    Url(#[from] UrlError),
    #[error(transparent)]
    SigningKey(#[from] SigningKeyError),
    #[error("the destination needs a URL")]
    MissingUrl,
    #[error("a splunk-hec destination needs its HEC token as the secret; set it again if the host or port changes")]
    MissingToken,
    #[error(
        "an s3-tags destination needs ACCESS_KEY_ID:SECRET_ACCESS_KEY as the secret, or a role; set the secret again \
         if the host changes"
    )]
    MissingAccessKey,
    #[error("an s3-tags destination takes either a role or an access key; remove one of them")]
    RoleWithAccessKey,
    #[error(
        "an s3-tags destination's URL is the S3 endpoint without a bucket, such as \
         https://s3.eu-west-1.amazonaws.com or https://s3.example.com?region=NAME"
    )]
    InvalidS3Endpoint,
    #[error("a slack destination takes no secret, because its URL contains one")]
    UnusedSecret,
    #[error("the {field} must be one line of 1 to {MAX_SECRET_BYTES} bytes")]
    InvalidText { field: &'static str },
    #[error("the HEC token must consist of ASCII characters without spaces; omit the prefix \"Splunk\"")]
    InvalidToken,
    #[error("the user name must not contain a colon")]
    InvalidUsername,
    #[error("a destination can have at most {} headers", DestinationSpec::MAX_HEADERS)]
    TooManyHeaders,
    #[error("{0}")]
    InvalidHeaderName(String),
    #[error("the header {name} is given more than once")]
    DuplicateHeader { name: String },
    #[error("the value of the header {name} must be one line of 1 to {MAX_SECRET_BYTES} ASCII characters")]
    InvalidHeaderValue { name: String },
    #[error("the header authorization conflicts with {with}; remove one of them")]
    AuthorizationConflict { with: &'static str },
    #[error("secret headers are not sent to a new host or port; set them again, or remove them")]
    MissingHeaders,
}

/// The URL and credentials of a destination.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DestinationSecrets {
    url: Secret,
    credential: Credential,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    headers: BTreeMap<String, Secret>,
    /// The corpus URL for which an admin has approved the access key or role. See [`check_location`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
}

/// Checks that the [`approved`](DestinationSecrets::location) location, if any, is `url`. The error is a message for
/// users.
pub fn check_location(approved: Option<&str>, url: &str) -> Result<(), String> {
    let Some(other) = approved.filter(|it| it.trim_end_matches('/') != url.trim_end_matches('/')) else {
        return Ok(());
    };
    let other = if other.is_empty() { "an earlier corpus of the same name" } else { other };
    Err(format!(
        "its corpus is at {url}, but tagging was approved for {other}; an admin can approve the new location with \
         `dragnet alerts approve`"
    ))
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Credential {
    None,
    Signing { secret: Secret, previous: Option<PreviousSecret> },
    Token(Secret),
    AccessKey { id: Secret, secret: Secret },
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct PreviousSecret {
    secret: Secret,
    until: Timestamp,
}

/// The secrets in a request to create or change a destination. `None` keeps the stored value.
#[derive(Clone, Copy)]
pub struct SecretsChange<'a> {
    pub format: AlertFormat,
    pub url: Option<&'a str>,
    pub secret: Option<&'a str>,
    /// The names and values of the secret headers. They replace all stored headers.
    pub headers: Option<&'a [(&'a str, &'a str)]>,
    /// Whether the destination assumes a role. A stored access key is then discarded.
    pub has_role: bool,
}

/// The result of [`DestinationSecrets::update`].
#[derive(Debug)]
pub struct UpdatedSecrets {
    /// The secrets after the update. They equal the stored secrets if the request changes nothing.
    pub secrets: DestinationSecrets,
    /// The URL's `scheme://host:port`. The rest of the URL is secret and must not be shown.
    pub origin: String,
    /// The signing secret, if one was generated. It is returned to the user once.
    pub generated: Option<Secret>,
}

impl DestinationSecrets {
    /// Validates `change` and returns the destination's new secrets. `stored` holds its existing secrets, if any.
    ///
    /// Changing the URL's origin or the kind of authentication discards the stored secret. If a webhook has no secret,
    /// one is generated. The path of a Splunk URL defaults to the HTTP Event Collector (HEC) endpoint. If there
    /// are stored headers, a new origin is refused unless the change replaces or removes them.
    pub fn update(
        stored: Option<&Self>,
        change: SecretsChange<'_>,
        now: Timestamp,
    ) -> Result<UpdatedSecrets, SecretsError> {
        let url = change.url.or(stored.map(|stored| stored.url.expose())).ok_or(SecretsError::MissingUrl)?;
        let mut url = parse_url(url)?;
        if change.format == AlertFormat::SplunkHec && url.path() == "/" {
            url.set_path(SPLUNK_EVENT_PATH);
        }
        let same_origin = stored.filter(|stored| stored.url().is_ok_and(|old| old.origin() == url.origin()));
        let kept = same_origin.map_or(&Credential::None, |stored| &stored.credential);
        let given = change.secret.map(|text| single_line("secret", text)).transpose()?;
        let (credential, generated) = match change.format {
            AlertFormat::Json | AlertFormat::Ocsf | AlertFormat::Ecs => signing_credential(kept, given, now)?,
            AlertFormat::SplunkHec => (token_credential(kept, given)?, None),
            AlertFormat::S3Tags if s3_region(&url).is_none() => return Err(SecretsError::InvalidS3Endpoint),
            AlertFormat::S3Tags if change.has_role && given.is_some() => return Err(SecretsError::RoleWithAccessKey),
            AlertFormat::S3Tags if change.has_role => (Credential::None, None),
            AlertFormat::S3Tags => (access_key(kept, given).ok_or(SecretsError::MissingAccessKey)?, None),
            AlertFormat::Slack if given.is_some() => return Err(SecretsError::UnusedSecret),
            AlertFormat::Slack => (Credential::None, None),
        };
        let headers = match (change.headers, stored) {
            (Some(given), _) => parse_headers(given)?,
            (None, Some(stored)) if same_origin.is_some() || stored.headers.is_empty() => stored.headers.clone(),
            (None, Some(_)) => return Err(SecretsError::MissingHeaders),
            (None, None) => BTreeMap::new(),
        };
        if headers.contains_key("authorization") {
            check_authorization_is_unused(change.format, &url)?;
        }
        let (origin, location) = (origin(&url), stored.and_then(|stored| stored.location.clone()));
        Ok(UpdatedSecrets { origin, secrets: Self { url: Secret::new(url), credential, headers, location }, generated })
    }

    /// Returns the whole URL, which is secret.
    pub fn url(&self) -> Result<Url, UrlError> {
        parse_url(self.url.expose())
    }

    /// Returns the secret headers, by lower-case name.
    pub fn headers(&self) -> &BTreeMap<String, Secret> {
        &self.headers
    }

    /// Returns the token of a Splunk destination.
    pub fn token(&self) -> Option<&Secret> {
        match &self.credential {
            Credential::Token(token) => Some(token),
            Credential::None | Credential::Signing { .. } | Credential::AccessKey { .. } => None,
        }
    }

    /// Returns the access key ID and the secret access key of a destination that writes tags.
    pub fn access_key(&self) -> Option<(&Secret, &Secret)> {
        let Credential::AccessKey { id, secret } = &self.credential else { return None };
        Some((id, secret))
    }

    /// Returns the keys that sign a webhook at `now`. These are the current key and, for 24 hours after a rotation, the
    /// previous key.
    pub fn signing_keys(&self, now: Timestamp) -> Vec<SigningKey> {
        let Credential::Signing { secret, previous } = &self.credential else { return Vec::new() };
        let previous = previous.as_ref().filter(|previous| now < previous.until).map(|previous| &previous.secret);
        [Some(secret), previous].into_iter().flatten().filter_map(|secret| SigningKey::new(secret).ok()).collect()
    }
}

/// Returns the signing credential of a webhook. If a new secret had to be generated, also returns that secret.
fn signing_credential(
    kept: &Credential,
    given: Option<Secret>,
    now: Timestamp,
) -> Result<(Credential, Option<Secret>), SecretsError> {
    let old = match kept {
        Credential::Signing { secret, .. } => Some(secret),
        Credential::None | Credential::Token(_) | Credential::AccessKey { .. } => None,
    };
    match given {
        Some(secret) if old != Some(&secret) => {
            SigningKey::new(&secret)?;
            let until = Timestamp(now.0.saturating_add(ROTATION_MS));
            let previous = old.map(|old| PreviousSecret { secret: old.clone(), until });
            Ok((Credential::Signing { secret, previous }, None))
        }
        _ if old.is_some() => Ok((kept.clone(), None)),
        _ => {
            let secret = generate_signing_secret();
            Ok((Credential::Signing { secret: secret.clone(), previous: None }, Some(secret)))
        }
    }
}

fn token_credential(kept: &Credential, given: Option<Secret>) -> Result<Credential, SecretsError> {
    match (given, kept) {
        (Some(token), _) if token.expose().bytes().all(|byte| byte.is_ascii_graphic()) => Ok(Credential::Token(token)),
        (Some(_), _) => Err(SecretsError::InvalidToken),
        (None, Credential::Token(_)) => Ok(kept.clone()),
        (None, Credential::None | Credential::Signing { .. } | Credential::AccessKey { .. }) => {
            Err(SecretsError::MissingToken)
        }
    }
}

fn access_key(kept: &Credential, given: Option<Secret>) -> Option<Credential> {
    let Some(given) = given else { return matches!(kept, Credential::AccessKey { .. }).then(|| kept.clone()) };
    let (id, secret) = given.expose().split_once(':')?;
    let is_valid = !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_graphic()) && !secret.is_empty();
    is_valid.then(|| Credential::AccessKey { id: Secret::new(id), secret: Secret::new(secret) })
}

fn parse_headers(given: &[(&str, &str)]) -> Result<BTreeMap<String, Secret>, SecretsError> {
    if given.len() > DestinationSpec::MAX_HEADERS {
        return Err(SecretsError::TooManyHeaders);
    }
    let mut headers = BTreeMap::new();
    for (name, value) in given {
        check_header_name(name.trim()).map_err(SecretsError::InvalidHeaderName)?;
        let name = name.trim().to_ascii_lowercase();
        let Some(value) = single_line("header", value).ok().filter(|value| value.expose().is_ascii()) else {
            return Err(SecretsError::InvalidHeaderValue { name });
        };
        if headers.insert(name.clone(), value).is_some() {
            return Err(SecretsError::DuplicateHeader { name });
        }
    }
    Ok(headers)
}

/// Fails if the destination's requests already have an `Authorization` header.
fn check_authorization_is_unused(format: AlertFormat, url: &Url) -> Result<(), SecretsError> {
    if format == AlertFormat::SplunkHec {
        Err(SecretsError::AuthorizationConflict { with: "the HEC token" })
    } else if !url.username().is_empty() || url.password().is_some() {
        Err(SecretsError::AuthorizationConflict { with: "the user name and password in the URL" })
    } else {
        Ok(())
    }
}

/// The credentials of a feed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FeedCredentials {
    /// The user name for basic authentication. Without one, `secret` is a token.
    pub username: Option<Secret>,
    /// The password or token.
    pub secret: Secret,
}

impl FeedCredentials {
    /// Validates credentials, ignoring surrounding whitespace. An empty user name counts as none.
    pub fn new(username: Option<&str>, secret: &str) -> Result<Self, SecretsError> {
        let username = username.filter(|name| !name.trim().is_empty());
        if username.is_some_and(|name| name.contains(':')) {
            return Err(SecretsError::InvalidUsername);
        }
        let username = username.map(|name| single_line("user name", name)).transpose()?;
        Ok(Self { username, secret: single_line("password or token", secret)? })
    }
}

/// Trims `text`, which may have been read from a file. Fails unless the result is safe to use in an HTTP header.
pub(crate) fn single_line(field: &'static str, text: &str) -> Result<Secret, SecretsError> {
    let text = text.trim();
    let is_valid = (1..=MAX_SECRET_BYTES).contains(&text.len()) && !text.chars().any(char::is_control);
    is_valid.then(|| Secret::new(text)).ok_or(SecretsError::InvalidText { field })
}
