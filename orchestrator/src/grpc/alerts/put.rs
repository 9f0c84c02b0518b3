//! Converts a request to create or update an alert destination into the configuration to store.

use outbound::{DestinationSecrets, Keyring, SecretsChange, UpdatedSecrets};
use protocol::{ConvertError, v1};
use tonic::Status;
use types::{AlertFormat, DestinationSpec, Tenant, Timestamp};

use crate::grpc::outbound::{check_ca, invalid, keyring_status};

#[derive(Debug)]
pub(super) struct Plan {
    /// The configuration to store. Equals the existing configuration if the request changes nothing.
    pub(super) spec: DestinationSpec,
    pub(super) generated_secret: Option<v1::Secret>,
    /// Whether the request keeps a role that it does not name, as an older client does. It must not approve that role.
    pub(super) has_unseen_role: bool,
}

/// Validates a request, merges its secrets with the stored secrets, and encrypts the result.
pub(super) fn plan(
    keyring: &Keyring,
    tenant: &Tenant,
    stored: Option<&DestinationSpec>,
    request: v1::PutDestinationRequest,
    now: Timestamp,
) -> Result<Plan, Status> {
    let mut settings = request.settings.ok_or_else(ConvertError::missing("settings"))?;
    // An older client does not know these settings, and must not turn them off.
    settings.triage = settings.triage.or(stored.map(|stored| stored.triage));
    settings.verdicts = settings.verdicts.or(stored.map(|stored| stored.verdicts));
    let format = settings.alert_format()?;
    let stored_role = stored.filter(|_| format == AlertFormat::S3Tags).and_then(|stored| stored.role_arn.clone());
    let has_unseen_role = settings.role_arn.is_none() && stored_role.is_some();
    settings.role_arn = settings.role_arn.take().or(stored_role);
    let has_role = settings.role_arn.as_ref().is_some_and(|arn| !arn.is_empty());
    let [url, secret, default_secret] =
        [&request.url, &request.secret, &request.default_secret].map(|it| it.as_ref().map(v1::Secret::expose));
    let headers = request.headers.as_ref().map(header_pairs);
    let change = SecretsChange { format, url, secret, headers: headers.as_deref(), has_role };
    let opened = stored.map(|stored| (stored, keyring.open::<DestinationSecrets>(tenant, &stored.sealed)));
    let old = match opened {
        Some((stored, Ok(secrets))) => Some((stored, secrets)),
        // The secrets cannot be decrypted, but this request does not change them. Allow it, so that a destination can
        // be paused even if its key is missing.
        Some((stored, Err(_))) if url.or(secret).is_none() && headers.is_none() && change.format == stored.format => {
            let spec = settings.into_spec(stored.origin.clone(), stored.sealed.clone())?;
            let spec = DestinationSpec { header_names: stored.header_names.clone(), ..spec };
            return Ok(Plan { spec: validated(spec, Some(stored))?, generated_secret: None, has_unseen_role });
        }
        Some((_, Err(error))) if url.is_none() => return Err(keyring_status(error)),
        Some((stored, Err(_))) if headers.is_none() && !stored.header_names.is_empty() => {
            return Err(Status::failed_precondition(format!(
                "the stored headers ({}) cannot be decrypted; set them again, or remove them",
                stored.header_names.join(", ")
            )));
        }
        Some((_, Err(_))) | None => None,
    };
    let updated = update(old.as_ref().map(|(_, secrets)| secrets), change, default_secret, now)?;
    // Reuse the ciphertext of unchanged secrets. Encryption is randomized, so encrypting them again would look like a
    // change.
    let sealed = match old {
        Some((stored, secrets)) if secrets == updated.secrets && keyring.is_current(&stored.sealed) => {
            stored.sealed.clone()
        }
        Some(_) | None => keyring.seal(tenant, &updated.secrets).map_err(keyring_status)?,
    };
    let header_names = updated.secrets.headers().keys().cloned().collect();
    let spec = DestinationSpec { header_names, ..settings.into_spec(updated.origin, sealed)? };
    Ok(Plan {
        spec: validated(spec, stored)?,
        generated_secret: updated.generated.map(|secret| v1::Secret::new(secret.expose())),
        has_unseen_role,
    })
}

/// Returns the name and value of each header. A missing value is empty, which is rejected later.
fn header_pairs(given: &v1::SecretHeaders) -> Vec<(&str, &str)> {
    given.headers.iter().map(|it| (it.name.as_str(), it.value.as_ref().map_or("", v1::Secret::expose))).collect()
}

/// Like [`DestinationSecrets::update`], but uses the client's `default_secret` instead of generating a secret.
///
/// The result reports `default_secret` as generated even if it is already stored, so that a retry gets the same
/// response as the first attempt.
fn update(
    old: Option<&DestinationSecrets>,
    change: SecretsChange<'_>,
    default_secret: Option<&str>,
    now: Timestamp,
) -> Result<UpdatedSecrets, Status> {
    let updated = DestinationSecrets::update(old, change, now).map_err(invalid)?;
    let Some(default) = default_secret.filter(|_| change.format.is_webhook() && change.secret.is_none()) else {
        return Ok(updated);
    };
    let with_default = DestinationSecrets::update(old, SecretsChange { secret: Some(default), ..change }, now);
    let with_default = with_default.map_err(invalid)?;
    if updated.generated.is_some() || with_default.secrets == updated.secrets {
        return Ok(UpdatedSecrets { generated: Some(outbound::Secret::new(default)), ..with_default });
    }
    Ok(updated)
}

fn validated(spec: DestinationSpec, stored: Option<&DestinationSpec>) -> Result<DestinationSpec, Status> {
    spec.validate().map_err(invalid)?;
    // A destination whose filter an earlier release accepted can still be paused or given a new secret.
    spec.filter.check_can_match(&stored.map(|stored| stored.filter.clone()).unwrap_or_default()).map_err(invalid)?;
    check_ca(spec.ca_pem.as_deref())?;
    Ok(spec)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use outbound::{CURRENT_KEY_FILE, generate_signing_secret};
    use tonic::Code;

    use super::*;

    const URL: &str = "https://example.org/hook";

    fn request(url: Option<&str>, default_secret: Option<&str>) -> v1::PutDestinationRequest {
        let settings = v1::DestinationSettings { format: v1::AlertFormat::Json.into(), ..Default::default() };
        let (url, default_secret) = (url.map(v1::Secret::new), default_secret.map(v1::Secret::new));
        v1::PutDestinationRequest { settings: Some(settings), url, default_secret, ..Default::default() }
    }

    fn put(keyring: &Keyring, stored: Option<&Plan>, request: v1::PutDestinationRequest) -> Result<Plan, Status> {
        plan(keyring, &Tenant::default(), stored.map(|plan| &plan.spec), request, Timestamp(0))
    }

    #[test]
    fn generated_secret_is_returned_to_a_retry_but_not_to_another_request() {
        let dir = tempfile::tempdir().unwrap();
        let keyring = Keyring::create(dir.path()).unwrap();
        let [mine, other] = [(); 2].map(|()| generate_signing_secret());
        let first = put(&keyring, None, request(Some(URL), Some(mine.expose()))).unwrap();
        assert_eq!(first.generated_secret, Some(v1::Secret::new(mine.expose())));
        let retry = put(&keyring, Some(&first), request(Some(URL), Some(mine.expose()))).unwrap();
        assert_eq!((&retry.spec, &retry.generated_secret), (&first.spec, &first.generated_secret));
        for default_secret in [Some(other.expose()), None] {
            let later = put(&keyring, Some(&first), request(None, default_secret)).unwrap();
            assert_eq!((&later.spec, later.generated_secret), (&first.spec, None));
        }
        let moved = put(&keyring, Some(&first), request(Some("https://example.net/hook"), None)).unwrap();
        assert_ne!(moved.generated_secret.unwrap().expose(), mine.expose());
    }

    #[test]
    fn triage_setting_is_kept_unless_the_request_has_it() {
        let dir = tempfile::tempdir().unwrap();
        let keyring = Keyring::create(dir.path()).unwrap();
        let mut stored = None;
        let results = [None, Some(true), None, Some(false)].map(|triage| {
            let mut request = request(Some(URL), None);
            request.settings.as_mut().unwrap().triage = triage;
            let plan = put(&keyring, stored.as_ref(), request).unwrap();
            stored.insert(plan).spec.triage
        });
        assert_eq!(results, [false, true, true, false]);
    }

    #[test]
    fn request_without_the_role_keeps_it_but_cannot_approve_it() {
        let dir = tempfile::tempdir().unwrap();
        let keyring = Keyring::create(dir.path()).unwrap();
        let with_role = |arn: Option<&str>| {
            let filter = Some(v1::AlertFilter { corpora: vec!["in".to_owned()], ..Default::default() });
            let (format, role_arn) = (v1::AlertFormat::S3Tags.into(), arn.map(str::to_owned));
            let settings = Some(v1::DestinationSettings { format, filter, role_arn, ..Default::default() });
            v1::PutDestinationRequest { settings, ..request(Some("https://s3.example"), None) }
        };
        let first = put(&keyring, None, with_role(Some("arn:a"))).unwrap();
        let kept = put(&keyring, Some(&first), with_role(None)).unwrap();
        assert_eq!((&kept.spec, first.has_unseen_role, kept.has_unseen_role), (&first.spec, false, true));
        let removal = v1::PutDestinationRequest { secret: Some(v1::Secret::new("id:key")), ..with_role(Some("")) };
        assert_eq!(put(&keyring, Some(&first), removal).unwrap().spec.role_arn, None);
    }

    #[test]
    fn put_seals_again_after_a_key_rotation_and_survives_a_lost_key() {
        let dir = tempfile::tempdir().unwrap();
        let keyring = Keyring::create(dir.path()).unwrap();
        let first = put(&keyring, None, request(Some(URL), None)).unwrap();
        fs::rename(dir.path().join(CURRENT_KEY_FILE), dir.path().join("old.key")).unwrap();
        Keyring::create(dir.path()).unwrap();
        let rotated = put(&keyring, Some(&first), request(None, None)).unwrap();
        assert!(keyring.is_current(&rotated.spec.sealed) && rotated.generated_secret.is_none());

        fs::remove_file(dir.path().join("old.key")).unwrap();
        assert_eq!(put(&keyring, Some(&first), request(None, None)).unwrap().spec, first.spec);
        let secret = Some(v1::Secret::new(generate_signing_secret().expose()));
        let refused = put(&keyring, Some(&first), v1::PutDestinationRequest { secret, ..request(None, None) });
        assert_eq!(refused.unwrap_err().code(), Code::FailedPrecondition);
        assert!(put(&keyring, Some(&first), request(Some(URL), None)).unwrap().generated_secret.is_some());
    }

    #[test]
    fn destination_needs_a_keyring() {
        let refused = put(&Keyring::new(None), None, request(Some(URL), None)).unwrap_err();
        assert_eq!((refused.code(), refused.message().contains("--keyring")), (Code::FailedPrecondition, true));
    }

    #[test]
    fn filter_that_cannot_match_is_rejected_unless_it_is_already_stored() {
        let dir = tempfile::tempdir().unwrap();
        let keyring = Keyring::create(dir.path()).unwrap();
        let filter = types::AlertFilter { rules: vec!["!noisy".to_owned()], ..Default::default() };
        let mut negated = request(Some(URL), None);
        negated.settings.as_mut().unwrap().filter = Some((&filter).into());
        let mut stored = put(&keyring, None, request(Some(URL), None)).unwrap();
        for stored in [None, Some(&stored)] {
            let refused = put(&keyring, stored, negated.clone()).unwrap_err();
            assert_eq!((refused.code(), refused.message().contains("!noisy")), (Code::InvalidArgument, true));
        }
        stored.spec.filter = filter;
        assert_eq!(put(&keyring, Some(&stored), negated).unwrap().spec.filter, stored.spec.filter);
    }

    #[test]
    fn headers_are_kept_until_they_are_replaced_even_if_the_key_is_lost() {
        let dir = tempfile::tempdir().unwrap();
        let keyring = Keyring::create(dir.path()).unwrap();
        let with_headers = |url: Option<&str>, names: &[&str]| {
            let header = |name: &&str| v1::SecretHeader { name: (*name).to_owned(), value: Some(v1::Secret::new("v")) };
            let headers = Some(v1::SecretHeaders { headers: names.iter().map(header).collect() });
            v1::PutDestinationRequest { headers, ..request(url, None) }
        };
        let first = put(&keyring, None, with_headers(Some(URL), &["X-Key", "Authorization"])).unwrap();
        assert_eq!(first.spec.header_names, ["authorization", "x-key"]);
        let names = |request: v1::PutDestinationRequest| {
            put(&keyring, Some(&first), request).map(|plan| plan.spec.header_names.len()).map_err(|it| it.code())
        };
        assert_eq!([request(None, None), with_headers(None, &[])].map(names), [Ok(2), Ok(0)]);

        fs::remove_file(dir.path().join(CURRENT_KEY_FILE)).unwrap();
        Keyring::create(dir.path()).unwrap();
        assert_eq!([request(None, None), with_headers(Some(URL), &["a"])].map(names), [Ok(2), Ok(1)]);
        let refused = [request(Some(URL), None), with_headers(None, &["a"])];
        assert_eq!(refused.map(names), [Err(Code::FailedPrecondition); 2]);
    }
}
