//! Creating, keeping and rotating the secrets of destinations and feeds.

use outbound::{DestinationSecrets, FeedCredentials, Secret, SecretsChange, SecretsError, SigningKey, UpdatedSecrets};
use types::{
    AlertFormat::{self, Json, Ocsf, Slack, SplunkHec},
    Timestamp,
};

const URL: &str = "https://example.com/hooks/hunter2";
const DAY_MS: u64 = 86_400_000;

fn put(
    stored: Option<&UpdatedSecrets>,
    format: AlertFormat,
    url: Option<&str>,
    secret: Option<&str>,
) -> Result<UpdatedSecrets, SecretsError> {
    let change = SecretsChange { format, url, secret, headers: None, has_role: false };
    DestinationSecrets::update(stored.map(|it| &it.secrets), change, Timestamp(0))
}

fn put_headers(
    stored: Option<&UpdatedSecrets>,
    url: &str,
    headers: &[(&str, &str)],
) -> Result<UpdatedSecrets, SecretsError> {
    let change = SecretsChange { format: Json, url: Some(url), secret: None, headers: Some(headers), has_role: false };
    DestinationSecrets::update(stored.map(|it| &it.secrets), change, Timestamp(0))
}

fn headers(updated: &UpdatedSecrets) -> Vec<(&str, &str)> {
    updated.secrets.headers().iter().map(|(name, value)| (name.as_str(), value.expose())).collect()
}

fn signatures(updated: &UpdatedSecrets, now: u64) -> Vec<String> {
    updated.secrets.signing_keys(Timestamp(now)).iter().map(|key| key.sign("id", 1, b"body")).collect()
}

fn signature(secret: &Secret) -> String {
    SigningKey::new(secret).unwrap().sign("id", 1, b"body")
}

#[test]
fn webhook_gets_a_secret_once_and_keeps_it_for_its_origin() {
    let first = put(None, Json, Some(URL), None).unwrap();
    let secret = first.generated.clone().unwrap();
    assert_eq!((first.origin.as_str(), signatures(&first, 0)), ("https://example.com", vec![signature(&secret)]));

    for (url, given) in [(None, None), (Some(URL), Some(secret.expose()))] {
        let again = put(Some(&first), Ocsf, url, given).unwrap();
        assert_eq!((&again.secrets, again.generated), (&first.secrets, None));
    }
    let new_path = put(Some(&first), Json, Some("https://example.com/other"), None).unwrap();
    assert_eq!(signatures(&new_path, 0), [signature(&secret)]);

    let new_origin = put(Some(&first), Json, Some("https://example.com:8443/"), None).unwrap();
    assert_eq!(signatures(&new_origin, 0), [signature(new_origin.generated.as_ref().unwrap())]);
    assert_ne!(new_origin.generated, Some(secret));
}

#[test]
fn previous_secret_signs_for_24_hours() {
    let (old, new) = (outbound::generate_signing_secret(), outbound::generate_signing_secret());
    let first = put(None, Json, Some(URL), Some(old.expose())).unwrap();
    let rotated = put(Some(&first), Json, None, Some(&format!("{}\n", new.expose()))).unwrap();

    assert_eq!(signatures(&rotated, DAY_MS - 1), [signature(&new), signature(&old)]);
    assert_eq!(signatures(&rotated, DAY_MS), [signature(&new)]);
    assert_eq!(put(Some(&rotated), Json, None, Some(new.expose())).unwrap().secrets, rotated.secrets);
}

#[test]
fn token_never_follows_a_new_origin_or_format() {
    let splunk = put(None, SplunkHec, Some("https://example.com:8088"), Some("token")).unwrap();
    assert_eq!(splunk.secrets.url().unwrap().as_str(), "https://example.com:8088/services/collector/event");
    assert_eq!(put(Some(&splunk), SplunkHec, None, None).unwrap().secrets.token(), Some(&Secret::new("token")));

    assert_eq!(put(Some(&splunk), SplunkHec, Some(URL), None).unwrap_err(), SecretsError::MissingToken);
    let webhook = put(Some(&splunk), Json, None, None).unwrap();
    assert_eq!(webhook.secrets.token(), None);
    assert_eq!(put(Some(&webhook), SplunkHec, None, None).unwrap_err(), SecretsError::MissingToken);
}

#[test]
fn invalid_secrets_are_rejected() {
    let error = |format, secret| put(None, format, Some(URL), Some(secret)).unwrap_err();
    assert_eq!(put(None, Json, None, None).unwrap_err(), SecretsError::MissingUrl);
    assert_eq!(error(Slack, "token"), SecretsError::UnusedSecret);
    assert_eq!(error(SplunkHec, "Splunk token"), SecretsError::InvalidToken);
    assert_eq!(error(SplunkHec, "a\r\nb"), SecretsError::InvalidText { field: "secret" });
    assert!(matches!(error(Json, "password"), SecretsError::SigningKey(_)));
    assert_eq!(FeedCredentials::new(Some("a:b"), "token"), Err(SecretsError::InvalidUsername));
    assert_eq!(FeedCredentials::new(None, " "), Err(SecretsError::InvalidText { field: "password or token" }));
}

#[test]
fn headers_are_kept_until_replaced_and_never_follow_a_new_origin() {
    let first = put_headers(None, URL, &[("X-Key ", "hunter2\r\n"), ("Authorization", "Bearer a")]).unwrap();
    assert_eq!(headers(&first), [("authorization", "Bearer a"), ("x-key", "hunter2")]);
    assert!(!format!("{first:?}").contains("hunter2"));
    assert_eq!(headers(&put(Some(&first), Slack, Some("https://example.com/b"), None).unwrap()), headers(&first));

    let other = "https://example.com:8443/";
    assert_eq!(put(Some(&first), Json, Some(other), None).unwrap_err(), SecretsError::MissingHeaders);
    assert_eq!(headers(&put_headers(Some(&first), other, &[("x-new", "b")]).unwrap()), [("x-new", "b")]);
    assert!(headers(&put_headers(Some(&first), other, &[]).unwrap()).is_empty());
}

#[test]
fn secrets_without_headers_keep_their_stored_form() {
    let stored = format!(r#"{{"url":"{URL}","credential":"none"}}"#);
    let secrets = put(None, Slack, Some(URL), None).unwrap().secrets;
    assert_eq!(serde_json::to_string(&secrets).unwrap(), stored);
    assert_eq!(serde_json::from_str::<DestinationSecrets>(&stored).unwrap(), secrets);
}

#[test]
fn invalid_headers_are_rejected() {
    let error = |headers: &[(&str, &str)]| put_headers(None, URL, headers).unwrap_err();
    assert_eq!(error(&[("a", "b"); 9]), SecretsError::TooManyHeaders);
    assert_eq!(error(&[("A", "b"), ("a", "c")]), SecretsError::DuplicateHeader { name: "a".to_owned() });
    for name in ["", "Host", "key: hunter2"] {
        assert!(matches!(error(&[(name, "b")]), SecretsError::InvalidHeaderName(text) if !text.contains("hunter2")));
    }
    for value in ["", "b\r\nc: d", "é", "b".repeat(1025).as_str()] {
        assert_eq!(error(&[("a", value)]), SecretsError::InvalidHeaderValue { name: "a".to_owned() });
    }

    let stored = put_headers(None, URL, &[("authorization", "Bearer a")]).unwrap();
    let conflict = |with| SecretsError::AuthorizationConflict { with };
    assert_eq!(put(Some(&stored), SplunkHec, None, Some("token")).unwrap_err(), conflict("the HEC token"));
    let with_user = put(Some(&stored), Json, Some("https://ann:pw@example.com/"), None);
    assert_eq!(with_user.unwrap_err(), conflict("the user name and password in the URL"));
}

#[test]
fn debug_output_has_no_secrets() {
    let destination = put(None, SplunkHec, Some(URL), Some("hunter2")).unwrap();
    let feed = FeedCredentials::new(Some("hunter2"), "hunter2").unwrap();
    assert!(!format!("{destination:?} {feed:?}").contains("hunter2"));
}

#[test]
fn role_replaces_the_access_key() {
    let format = AlertFormat::S3Tags;
    let with_key = put(None, format, Some("https://s3.example"), Some("id:key")).unwrap();
    let [with_role, with_both] = [None, Some("id:key")].map(|secret| {
        let change = SecretsChange { format, url: None, secret, headers: None, has_role: true };
        DestinationSecrets::update(Some(&with_key.secrets), change, Timestamp(0))
    });
    assert_eq!(with_both.unwrap_err(), SecretsError::RoleWithAccessKey);
    assert_eq!(put(Some(&with_role.unwrap()), format, None, None).unwrap_err(), SecretsError::MissingAccessKey);
}
