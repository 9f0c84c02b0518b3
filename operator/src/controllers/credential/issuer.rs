//! Generates and checks the data of a Credential's Secret: a token's text, or a certificate named after a token.

use std::{collections::BTreeMap, sync::Arc};

use auth::{
    authority::{Authority, IssuedCertificate},
    certificate::CertificateInfo,
    credentials::Credentials,
    identity::{Identity, Role},
    managed,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::ByteString;
use scheduling::Token;
use types::{Digest, Name, Tenant};

use crate::{
    pki::{self, parse_name},
    runtime::Error,
    tenant_watch::{Target, TenantKey},
};

const TOKEN: &str = "token";
const CERTIFICATE: &str = "tls.crt";
const PRIVATE_KEY: &str = "tls.key";
const CA_BUNDLE: &str = "ca.crt";
/// The Secret's keys for all roles.
pub(super) const KEYS: [&str; 4] = [TOKEN, CERTIFICATE, PRIVATE_KEY, CA_BUNDLE];

/// The data of a Secret. It must never be logged.
pub(super) type Data = BTreeMap<String, ByteString>;

pub(super) enum Issuer {
    Tokens { role: &'static str },
    Certificates(Signer),
}

impl Issuer {
    /// Returns the role with which tokens are registered.
    pub(super) fn role(&self) -> &'static str {
        match self {
            Self::Tokens { role } => role,
            Self::Certificates(_) => Role::Viewer.as_str(),
        }
    }

    /// Generates a token, and returns the digest to register and the data to store.
    pub(super) fn generate(&self, tenant: &str, lifetime_ms: u64, now: Timestamp) -> Result<(Digest, Data), Error> {
        let random = pki::random_token()?;
        match self {
            Self::Tokens { .. } => {
                let text = managed::token_text(tenant, &random);
                Ok((Digest::of(text.as_bytes()), Data::from([entry(TOKEN, text)])))
            }
            Self::Certificates(signer) => {
                // No token's text has this digest, so the record grants nothing in the HTTP API.
                let digest = Digest::of(random.as_bytes());
                Ok((digest, signer.sign(&Token::id(&digest), lifetime_ms, now)?))
            }
        }
    }

    /// Returns the ID of the token that `data` holds or is named after.
    pub(super) fn token_id(&self, data: &Data) -> Option<String> {
        Some(match self {
            Self::Tokens { .. } => Token::id(&Digest::of(&data.get(TOKEN)?.0)),
            Self::Certificates(_) => {
                CertificateInfo::from_pem(&data.get(CERTIFICATE)?.0).ok()?.identity.name.to_string()
            }
        })
    }
}

/// Signs certificates that can read one tenant's rules and policy.
pub(super) struct Signer {
    authority: Arc<Authority>,
    domain: Name,
    tenant: Tenant,
}

impl Signer {
    pub(super) fn new(authority: Arc<Authority>, key: &TenantKey) -> Result<Self, Error> {
        let domain = match &key.target {
            Target::Orchestrator(name) => pki::trust_domain(&key.namespace, name),
            Target::Site(site) => pki::site::trust_domain(&site.namespace, &site.name)?,
        };
        Ok(Self { authority, domain, tenant: Tenant(parse_name(&key.namespace)?) })
    }

    pub(super) fn sign(&self, token_id: &str, lifetime_ms: u64, now: Timestamp) -> Result<Data, Error> {
        let lifetime = SignedDuration::from_millis(i64::try_from(lifetime_ms).unwrap_or_default());
        let issued = self.authority.issue(&self.identity(token_id)?, now, lifetime);
        let IssuedCertificate { ca_bundle, certificate, key } =
            issued.map_err(|error| Error::Other(format!("failed to issue a certificate: {error}")))?;
        Ok(Data::from([entry(CERTIFICATE, certificate), entry(PRIVATE_KEY, key), entry(CA_BUNDLE, ca_bundle)]))
    }

    /// Loads a stored certificate. Returns `None` if it is damaged, or is for another CA bundle or identity.
    pub(super) fn load(&self, token_id: &str, data: &Data, now: Timestamp) -> Option<Credentials> {
        let text = |key: &str| String::from_utf8(data.get(key)?.0.clone()).ok();
        let stored =
            IssuedCertificate { ca_bundle: text(CA_BUNDLE)?, certificate: text(CERTIFICATE)?, key: text(PRIVATE_KEY)? };
        let credentials = Credentials::in_memory(&stored).ok()?;
        let is_valid = stored.ca_bundle == self.authority.certificates()
            && self.authority.is_trusted(stored.certificate.as_bytes(), now)
            && credentials.certificate().identity == self.identity(token_id).ok()?;
        is_valid.then_some(credentials)
    }

    fn identity(&self, token_id: &str) -> Result<Identity, Error> {
        let (domain, tenant) = (self.domain.clone(), Some(self.tenant.clone()));
        Ok(Identity { domain, tenant, role: Role::Rules, name: parse_name(token_id)? })
    }
}

fn entry(key: &str, value: String) -> (String, ByteString) {
    (key.to_owned(), ByteString(value.into_bytes()))
}
