//! Issues the webhook's certificate and builds its TLS configuration.

use std::{sync::Arc, time::Duration};

use jiff::{SignedDuration, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    date_time_ymd,
};
use tokio_rustls::rustls::{
    ServerConfig,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};

use super::Error;

/// Lifetime of a certificate, which limits the use of a stolen key.
pub(super) const LIFETIME: SignedDuration = SignedDuration::from_hours(90 * 24);
/// Time before expiry at which to renew. It leaves a month to fix a failing renewal.
pub(super) const RENEW_BEFORE_EXPIRY: SignedDuration = SignedDuration::from_hours(30 * 24);
/// Allowance for API servers whose clocks are behind.
const BACKDATED: SignedDuration = SignedDuration::from_hours(1);

/// A certificate with its single-use CA. The CA's key is discarded, so it cannot sign another certificate.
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

/// Issues a certificate for `names`, with the first as its common name.
pub fn issue(names: &[String], now: Timestamp) -> Result<Issued, Error> {
    let expires_at = now + LIFETIME;
    let mut authority = params(Vec::new(), "dragnet-operator webhook authority", now, expires_at)?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    let authority_key = KeyPair::generate().map_err(Error::Issue)?;
    let authority_certificate = authority.self_signed(&authority_key).map_err(Error::Issue)?;
    let issuer = Issuer::new(authority, authority_key);

    let common_name = names.first().map_or("dragnet-operator", String::as_str);
    let mut leaf = params(names.to_vec(), common_name, now, expires_at)?;
    leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    leaf.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate().map_err(Error::Issue)?;
    let certificate = leaf.signed_by(&key, &issuer).map_err(Error::Issue)?;
    Ok(Issued {
        authority: authority_certificate.pem(),
        certificate: certificate.pem(),
        key: key.serialize_pem(),
        expires_at,
    })
}

fn params(
    names: Vec<String>,
    common_name: &str,
    now: Timestamp,
    expires_at: Timestamp,
) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(names).map_err(Error::Issue)?;
    params.distinguished_name.push(DnType::CommonName, common_name);
    let epoch = date_time_ymd(1970, 1, 1);
    let at = |moment: Timestamp| epoch + Duration::from_secs(u64::try_from(moment.as_second()).unwrap_or(0));
    (params.not_before, params.not_after) = (at(now - BACKDATED), at(expires_at));
    Ok(params)
}

/// Builds the TLS server configuration. `location` describes the source of the files in errors.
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
        .with_single_cert(chain, key)
        .map_err(unusable)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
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
