//! Stores and rotates the CA in a Secret in the operator's namespace.
//!
//! Rotation happens in steps, so that every peer trusts the new CA before it sees a certificate signed by that CA:
//!
//! ```text
//! requested ──► new CA is trusted ──9 hours──► it signs; old CA is still trusted ──14 days──► old CA is removed
//! ```
//!
//! cert-manager can provide the CA in its own Secret. Switching to or from that CA uses the same steps.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use auth::authority::{Authority, CA_KEY_FILE};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{ByteString, api::core::v1::Secret};
use kube::{
    Api, Client, ResourceExt as _,
    api::{ObjectMeta, PostParams},
};
use tokio::time::Instant;
use tracing::{info, warn};
use types::Name;

use super::{LIFETIME, workload_certs::CA_BUNDLE};
use crate::runtime::{Error, apply::FIELD_MANAGER, labels, metadata::Additions};

/// Time for which the CA is cached. The CA is then read again, because a user may have replaced it.
const CACHE_TTL: Duration = Duration::from_secs(300);
/// Delay before a new CA starts signing certificates, so that all peers trust it first. It must exceed the 8 hours for
/// which users cache the trusted CAs. Pods need only minutes.
const TRUST_PROPAGATION_DELAY: SignedDuration = SignedDuration::from_hours(9);

/// Annotation that triggers a CA rotation whenever its value changes.
const REPLACE: &str = "dragnet.dev/replace-authority";
/// Annotation that records the last handled value of [`REPLACE`].
const REPLACED: &str = "dragnet.dev/replaced-authority";
/// Annotation that records the time of the last CA rotation step.
const STEP_AT: &str = "dragnet.dev/authority-step-at";
/// Annotation that names the cert-manager Secret from which the newest CA was copied. Absent if the operator created
/// that CA.
const ISSUED: &str = "dragnet.dev/authority-from";
/// Secret entry with the private key of the next CA, which does not sign certificates yet.
const NEXT_KEY: &str = "next.key";
/// Key names in cert-manager's Secret.
const ISSUED_CERTIFICATE: &str = "tls.crt";
const ISSUED_KEY: &str = "tls.key";

const PEM_END: &str = "-----END CERTIFICATE-----\n";

pub(super) struct CachedCa {
    at: Instant,
    authority: Arc<Authority>,
}

/// Location of the CA.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CaLocation {
    pub namespace: String,
    pub secret: String,
    /// Labels and annotations for `secret`.
    pub metadata: crd::CommonMetadata,
    /// Secret with a CA from cert-manager, to use instead of the operator's own.
    pub issued: Option<String>,
}

/// A CA certificate and key, in PEM format.
struct CaPem {
    certificate: String,
    key: String,
    /// Name of the source Secret, if cert-manager issued the CA.
    issued: Option<String>,
}

/// Returns the CA, and reads it again once it is older than [`CACHE_TTL`]. If that read fails, returns the cached CA.
pub(super) async fn get_cached(
    client: &Client,
    location: &CaLocation,
    cache: &mut Option<CachedCa>,
) -> Result<Arc<Authority>, Error> {
    if let Some(CachedCa { at, authority }) = cache
        && at.elapsed() < CACHE_TTL
    {
        return Ok(Arc::clone(authority));
    }
    match fetch(client, location).await {
        Ok(authority) => {
            let authority = Arc::new(authority);
            *cache = Some(CachedCa { at: Instant::now(), authority: Arc::clone(&authority) });
            Ok(authority)
        }
        Err(error) => match cache {
            Some(CachedCa { authority, .. }) => {
                warn!(error = error.message(), "failed to reload the CA; keeping the current CA");
                Ok(Arc::clone(authority))
            }
            None => Err(error),
        },
    }
}

/// Reads the CA from its Secret. Creates the CA if it is missing, and performs the next rotation step if one is due. If
/// several operators write the Secret at once, the first write wins and all operators use that CA.
async fn fetch(client: &Client, location: &CaLocation) -> Result<Authority, Error> {
    let CaLocation { namespace, secret: name, metadata, issued } = location;
    let additions = Additions::new(metadata);
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let params = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
    let get =
        async |name: &str| secrets.get_opt(name).await.map_err(Error::api(format!("read Secret {namespace}/{name}")));
    let (found, issued) = match issued {
        Some(issued) => (get(name).await?, get(issued).await?.map(|secret| parse_issued(issued, &secret)).transpose()),
        None => (get(name).await?, Ok(None)),
    };
    let (written, message) = match found {
        None => {
            let pem = match (issued?, &location.issued) {
                (None, Some(issued)) => return Err(Error::Other(not_issued(namespace, issued))),
                (None, None) => new_authority()?,
                (Some(pem), _) => pem,
            };
            let message = "created the CA for members, workers and users";
            let mut secret = new_secret(name, pem);
            secret.metadata = additions.add_to(secret.metadata);
            (secrets.create(&params, &secret).await, message)
        }
        Some(found) => match rotation_step(&found, wanted(location, issued), Timestamp::now())? {
            Some((next, message)) => (secrets.replace(name, &params, &next).await, message),
            None => {
                Box::pin(additions.update_or_warn(&secrets, &found)).await;
                return parse(&found, &format!("Secret {namespace}/{name}"));
            }
        },
    };
    let secret = match written {
        Ok(secret) => {
            info!(secret = name, "{message}");
            secret
        }
        Err(kube::Error::Api(status)) if status.code == 409 => {
            secrets.get(name).await.map_err(Error::api(format!("read Secret {namespace}/{name}")))?
        }
        Err(error) => return Err(Error::api(format!("write Secret {namespace}/{name}"))(error)),
    };
    parse(&secret, &format!("Secret {namespace}/{name}"))
}

/// The CA that should sign certificates.
enum DesiredCa {
    /// A CA that the operator creates.
    Own,
    Issued(CaPem),
    /// Keep the current CA, because cert-manager's CA is missing or unreadable.
    Current,
}

fn wanted(location: &CaLocation, issued: Result<Option<CaPem>, Error>) -> DesiredCa {
    let cause = match (issued, &location.issued) {
        (_, None) => return DesiredCa::Own,
        (Ok(Some(pem)), _) => return DesiredCa::Issued(pem),
        (Ok(None), Some(issued)) => not_issued(&location.namespace, issued),
        (Err(error), _) => error.message(),
    };
    warn!(error = cause, "failed to load the CA from cert-manager; keeping the current CA");
    DesiredCa::Current
}

fn not_issued(namespace: &str, secret: &str) -> String {
    format!(
        "cert-manager has not issued the CA in Secret {namespace}/{secret}; see `kubectl --namespace {namespace} \
         describe certificate {secret}`"
    )
}

/// Extracts the CA from cert-manager's Secret. Drops the rest of the certificate chain, because parent CAs must not be
/// trusted to issue Dragnet identities.
fn parse_issued(name: &str, secret: &Secret) -> Result<CaPem, Error> {
    let empty = BTreeMap::new();
    let data = secret.data.as_ref().unwrap_or(&empty);
    let certificate = text(data, ISSUED_CERTIFICATE).split_inclusive(PEM_END).next().unwrap_or_default().to_owned();
    let pem = CaPem { certificate, key: text(data, ISSUED_KEY), issued: Some(name.to_owned()) };
    match Authority::from_pem(Path::new(name), pem.certificate.clone(), &pem.key) {
        Ok(_) => Ok(pem),
        Err(error) => Err(Error::Other(format!("Secret {name} has no usable CA: {error}"))),
    }
}

fn new_authority() -> Result<CaPem, Error> {
    let domain = Name::new("dragnet").expect("the constant is a valid name");
    let authority = Authority::new(domain, Timestamp::now()).map_err(|error| Error::Other(error.to_string()))?;
    Ok(CaPem { certificate: authority.certificates().to_owned(), key: authority.key(), issued: None })
}

fn new_secret(name: &str, pem: CaPem) -> Secret {
    let CaPem { certificate, key, issued } = pem;
    let data = [(CA_BUNDLE, certificate), (CA_KEY_FILE, key)];
    let labels = [(labels::NAME, "dragnet"), (labels::PART_OF, "dragnet"), (labels::COMPONENT, "operator")];
    let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    Secret {
        metadata: ObjectMeta {
            name: Some(name.to_owned()),
            labels: Some(labels.into_iter().map(owned).collect()),
            annotations: issued.map(|issued| BTreeMap::from([(ISSUED.to_owned(), issued)])),
            ..ObjectMeta::default()
        },
        data: Some(data.into_iter().map(|(key, text)| (key.to_owned(), ByteString(text.into_bytes()))).collect()),
        ..Secret::default()
    }
}

/// Applies the next rotation step to a copy of the Secret, and returns the copy with a log message. Returns `None` if
/// no step is due.
fn rotation_step(secret: &Secret, wanted: DesiredCa, now: Timestamp) -> Result<Option<(Secret, &'static str)>, Error> {
    let empty = BTreeMap::new();
    let data = secret.data.as_ref().unwrap_or(&empty);
    let trusted = text(data, CA_BUNDLE);
    let trusted: Vec<&str> = trusted.split_inclusive(PEM_END).collect();
    let annotation = |key: &str| secret.annotations().get(key);
    let waited = annotation(STEP_AT).and_then(|at| at.parse::<Timestamp>().ok()).map(|at| now.duration_since(at));
    let waited = waited.unwrap_or(SignedDuration::MAX);
    let rotation_requested =
        annotation(ISSUED).is_some() || (annotation(REPLACE).is_some() && annotation(REPLACE) != annotation(REPLACED));
    let other = match wanted {
        DesiredCa::Issued(pem) if [CA_KEY_FILE, NEXT_KEY].iter().any(|key| text(data, key) == pem.key) => {
            // A renewed certificate for the same key needs no rotation: peers that trust the old one accept the same
            // signatures.
            if let Some(renewed) = renewed(secret, &trusted, &pem) {
                return Ok(Some(renewed));
            }
            None
        }
        DesiredCa::Issued(pem) => Some(pem),
        DesiredCa::Own if rotation_requested && trusted.len() == 1 => Some(new_authority()?),
        DesiredCa::Own | DesiredCa::Current => None,
    };
    let mut next = secret.clone();
    let mut from = annotation(ISSUED).cloned();
    let next_data = next.data.get_or_insert_default();
    let mut put = |key: &str, text: String| next_data.insert(key.to_owned(), ByteString(text.into_bytes()));
    let message = match trusted[..] {
        [own, other, ..] if data.contains_key(NEXT_KEY) => {
            if waited < TRUST_PROPAGATION_DELAY {
                return Ok(None);
            }
            put(CA_KEY_FILE, text(data, NEXT_KEY));
            put(CA_BUNDLE, format!("{other}{own}"));
            next_data.remove(NEXT_KEY);
            "the new CA now signs certificates"
        }
        [own, _former, ..] if waited >= LIFETIME => {
            put(CA_BUNDLE, own.to_owned());
            "the old CA is no longer trusted"
        }
        [own] if let Some(CaPem { certificate, key, issued }) = &other => {
            put(CA_BUNDLE, format!("{own}{certificate}"));
            put(NEXT_KEY, key.clone());
            from.clone_from(issued);
            "started CA rotation"
        }
        _ => return Ok(None),
    };
    let value = annotation(REPLACE).cloned();
    let annotations = next.annotations_mut();
    annotations.extend(value.map(|value| (REPLACED.to_owned(), value)));
    annotations.insert(STEP_AT.to_owned(), now.to_string());
    match from {
        Some(issued) => annotations.insert(ISSUED.to_owned(), issued),
        None => annotations.remove(ISSUED),
    };
    Ok(Some((next, message)))
}

/// Returns an updated Secret and a log message if cert-manager has renewed the CA certificate.
fn renewed(secret: &Secret, trusted: &[&str], pem: &CaPem) -> Option<(Secret, &'static str)> {
    let data = secret.data.as_ref()?;
    // The signing CA comes first, and the next CA second.
    let at = usize::from(text(data, CA_KEY_FILE) != pem.key);
    if trusted.get(at).is_none_or(|known| *known == pem.certificate) {
        return None;
    }
    let mut all = trusted.to_vec();
    all[at] = &pem.certificate;
    let mut next = secret.clone();
    next.data.get_or_insert_default().insert(CA_BUNDLE.to_owned(), ByteString(all.concat().into_bytes()));
    Some((next, "cert-manager renewed the CA certificate"))
}

fn text(data: &BTreeMap<String, ByteString>, key: &str) -> String {
    data.get(key).map(|bytes| String::from_utf8_lossy(&bytes.0).into_owned()).unwrap_or_default()
}

fn parse(secret: &Secret, location: &str) -> Result<Authority, Error> {
    let empty = BTreeMap::new();
    let data = secret.data.as_ref().unwrap_or(&empty);
    Authority::from_pem(Path::new(location), text(data, CA_BUNDLE), &text(data, CA_KEY_FILE)).map_err(|error| {
        Error::Other(format!("{error}; restore ca.crt and ca.key in {location}, or delete it to create a new CA"))
    })
}

#[cfg(test)]
mod tests {
    use auth::credentials::Credentials;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn new_ca_round_trips_through_its_secret() {
        let secret = new_secret("authority", new_authority().unwrap());
        let authority = parse(&secret, "here").unwrap();
        assert_eq!(authority.certificates(), text(secret.data.as_ref().unwrap(), CA_BUNDLE));
        assert!(
            rotation_step(&secret, DesiredCa::Own, Timestamp::now()).unwrap().is_none(),
            "no rotation was requested"
        );
        let broken = parse(&Secret::default(), "Secret a/b").unwrap_err().to_string();
        assert!(broken.contains("Secret a/b"), "{broken}");
    }

    /// Returns whether a client can connect to a cluster member. `caller` is the client's CA, and `member` is the
    /// member's CA.
    async fn can_connect(caller: &Authority, member: &Authority) -> bool {
        let credentials = |authority: &Authority, identity: &str| {
            let issued = authority.issue(&identity.parse().unwrap(), Timestamp::now(), LIFETIME).unwrap();
            Credentials::in_memory(&issued).unwrap()
        };
        let (caller, member) =
            (credentials(caller, "spiffe://x.n/worker/w"), credentials(member, "spiffe://x.n/member/m"));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let accepting = async { member.accept(listener.accept().await.unwrap().0).await.is_ok() };
        let (connected, accepted) = tokio::join!(caller.connect(stream), accepting);
        connected.is_ok() && accepted
    }

    /// Runs all rotation steps, checking that peers can connect throughout and that the old key is rejected at the end.
    async fn rotate(mut secret: Secret, wanted: impl Fn() -> DesiredCa, now: &mut Timestamp) -> Secret {
        let first = parse(&secret, "").unwrap();
        let mut before = parse(&secret, "").unwrap();
        for wait in [SignedDuration::ZERO, TRUST_PROPAGATION_DELAY, LIFETIME] {
            *now += wait - SignedDuration::from_secs(i64::from(!wait.is_zero()));
            if !wait.is_zero() {
                assert!(rotation_step(&secret, wanted(), *now).unwrap().is_none(), "the step is not due yet");
                *now += SignedDuration::from_secs(1);
            }
            secret = rotation_step(&secret, wanted(), *now).unwrap().unwrap().0;
            let next = parse(&secret, "").unwrap();
            assert!(
                can_connect(&before, &next).await
                    && can_connect(&next, &before).await
                    && can_connect(&next, &next).await
            );
            before = next;
        }
        *now += LIFETIME;
        assert!(rotation_step(&secret, wanted(), *now).unwrap().is_none(), "the rotation is complete");
        assert!(!can_connect(&first, &before).await);
        secret
    }

    #[tokio::test]
    async fn peers_stay_connected_during_ca_rotation() {
        let mut secret = new_secret("authority", new_authority().unwrap());
        secret.annotations_mut().insert(REPLACE.to_owned(), "leaked".to_owned());
        rotate(secret, || DesiredCa::Own, &mut Timestamp::now()).await;
    }

    #[tokio::test]
    async fn switching_to_and_from_cert_manager_rotates_the_ca() {
        let issue = |authority: &Authority| {
            let data = [(ISSUED_CERTIFICATE, authority.certificates().to_owned()), (ISSUED_KEY, authority.key())];
            let data = data.map(|(key, text)| (key.to_owned(), ByteString(text.into_bytes())));
            Secret { data: Some(data.into()), ..Secret::default() }
        };
        let theirs = Authority::new("theirs".parse().unwrap(), Timestamp::now()).unwrap();
        let pem = || parse_issued("issued", &issue(&theirs)).unwrap();
        let mut now = Timestamp::now();
        let secret =
            rotate(new_secret("authority", new_authority().unwrap()), || DesiredCa::Issued(pem()), &mut now).await;
        assert_eq!(text(secret.data.as_ref().unwrap(), CA_KEY_FILE), theirs.key());
        assert!(
            rotation_step(&secret, DesiredCa::Current, now).unwrap().is_none(),
            "a missing cert-manager Secret changes nothing"
        );
        rotate(secret, || DesiredCa::Own, &mut now).await;

        // A new installation starts with this CA, and takes a renewed certificate immediately.
        let secret = new_secret("authority", pem());
        assert_eq!(parse(&secret, "").unwrap().key(), theirs.key());
        let renewed_pem = "-----BEGIN CERTIFICATE-----\nrenewed\n-----END CERTIFICATE-----\n";
        let renewed = DesiredCa::Issued(CaPem { certificate: renewed_pem.to_owned(), ..pem() });
        let (secret, _) = rotation_step(&secret, renewed, now).unwrap().unwrap();
        assert_eq!(text(secret.data.as_ref().unwrap(), CA_BUNDLE), renewed_pem);
        assert!(parse_issued("issued", &Secret::default()).err().unwrap().message().contains("Secret issued"));
    }
}
