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
    DestinationSecrets::update(stored.map(|it| &it.secrets), SecretsChange { format, url, secret }, Timestamp(0))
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
fn debug_output_has_no_secrets() {
    let destination = put(None, SplunkHec, Some(URL), Some("hunter2")).unwrap();
    let feed = FeedCredentials::new(Some("hunter2"), "hunter2").unwrap();
    assert!(!format!("{destination:?} {feed:?}").contains("hunter2"));
}
