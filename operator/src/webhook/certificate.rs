//! Issues the webhook's certificate and builds its TLS configuration.

use std::sync::Arc;

use auth::authority::{Authority, IssuedCertificate};
use jiff::{SignedDuration, Timestamp};
use tokio_rustls::rustls::{
    ServerConfig,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use types::Name;

use super::Error;

/// Lifetime of the webhook's certificate. A stolen key is usable for at most this long.
pub(super) const LIFETIME: SignedDuration = SignedDuration::from_hours(90 * 24);
/// The certificate is renewed this long before it expires. That leaves a month to fix a failing renewal.
pub(super) const RENEW_BEFORE_EXPIRY: SignedDuration = SignedDuration::from_hours(30 * 24);

/// A certificate and the single-use CA that signed it. The CA's private key is discarded, so the CA cannot sign another
/// certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issued {
    pub authority: String,
    pub certificate: String,
    pub key: String,
    pub expires_at: Timestamp,
}

impl Issued {
    /// Returns the TLS server configuration.
    pub fn server_config(&self) -> Result<Arc<ServerConfig>, Error> {
        server_config(self.certificate.as_bytes(), self.key.as_bytes(), "the issued certificate")
    }
}

/// Issues a certificate for the host `names` from a new CA.
pub fn issue(names: &[String], now: Timestamp) -> Result<Issued, Error> {
    let domain = Name::new("webhook").expect("the constant is a valid name");
    let issued = Authority::new(domain, now).and_then(|authority| authority.issue_host(names, now, LIFETIME));
    let IssuedCertificate { ca_bundle, certificate, key } = issued.map_err(Error::Issue)?;
    Ok(Issued { authority: ca_bundle, certificate, key, expires_at: now + LIFETIME })
}

/// Builds the TLS server configuration. `location` says where the certificate and key came from, and is used in error
/// messages.
pub(super) fn server_config(certificate: &[u8], key: &[u8], location: &str) -> Result<Arc<ServerConfig>, Error> {
    let missing = |what| Error::Pem { location: location.to_owned(), what };
    let chain: Vec<_> =
        CertificateDer::pem_slice_iter(certificate).collect::<Result<_, _>>().map_err(|_| missing("certificate"))?;
    if chain.is_empty() {
        return Err(missing("certificate"));
    }
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| missing("key"))?;
    let unusable = |source| Error::Unusable { location: location.to_owned(), source };
    let mut config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(unusable)?
        .with_no_client_auth()
        .with_single_cert(chain.clone(), key)
        .map_err(unusable)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    auth::expiry::register_in_memory("webhook", &chain);
    Ok(Arc::new(config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn issued_certificate_can_be_served() {
        let now = "2027-01-01T00:00:00Z".parse().unwrap();
        let issued = issue(&["dragnet-operator.dragnet.svc".to_owned()], now).unwrap();
        server_config(issued.certificate.as_bytes(), issued.key.as_bytes(), "here").unwrap();
        assert_eq!(issued.expires_at.to_string(), "2027-04-01T00:00:00Z");
        let other = issue(&["x".to_owned()], now).unwrap();
        let error = server_config(issued.certificate.as_bytes(), other.key.as_bytes(), "the Secret").unwrap_err();
        assert!(error.to_string().contains("the Secret"), "{error}");
    }

    #[test]
    fn invalid_pem_is_rejected() {
        let error = server_config(b"nothing", b"", "the Secret").unwrap_err();
        assert!(matches!(error, Error::Pem { what: "certificate", .. }), "{error}");
    }
}
