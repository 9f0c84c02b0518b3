//! A certificate's validity period, and the point in it at which the certificate counts as expiring.

use jiff::Timestamp;
use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_parser::{certificate::X509Certificate, extensions::ParsedExtension};

/// A certificate is expiring in the last quarter of its lifetime. Automatic renewal comes earlier: the operator renews
/// after a seventh of the lifetime, and cert-manager by default after two thirds.
const WARNING_FRACTION: u64 = 4;
/// Longest warning period. A quarter of a CA's 10 years would be a warning that everyone learns to ignore.
const MAX_WARNING_MS: u64 = 90 * 24 * 60 * 60 * 1000;

/// A validity period, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    pub not_before_ms: u64,
    pub not_after_ms: u64,
}

/// The urgency of renewing a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Valid,
    Expiring,
    Expired,
}

impl Validity {
    /// Returns the time from which the certificate is expiring. Metrics, logs and the status all use it.
    pub fn expiring_from_ms(self) -> u64 {
        let lifetime_ms = self.not_after_ms.saturating_sub(self.not_before_ms);
        self.not_after_ms - (lifetime_ms / WARNING_FRACTION).min(MAX_WARNING_MS)
    }

    pub fn phase(self, now_ms: u64) -> Phase {
        if now_ms >= self.not_after_ms {
            Phase::Expired
        } else if now_ms >= self.expiring_from_ms() {
            Phase::Expiring
        } else {
            Phase::Valid
        }
    }

    /// Returns the end of the period. Times after the year 9999 saturate.
    pub fn expires_at(self) -> Timestamp {
        let millis = i64::try_from(self.not_after_ms).ok();
        millis.and_then(|millis| Timestamp::from_millisecond(millis).ok()).unwrap_or(Timestamp::MAX)
    }

    /// Returns the validity of the first certificate of a chain.
    pub(crate) fn of_leaf(chain: &[CertificateDer<'_>]) -> Option<Self> {
        parse(chain.first()?).as_ref().map(Self::of)
    }

    /// Returns the validity of the CA certificate that expires first among the intermediates of `chain` and its root.
    ///
    /// A bundle keeps a replaced CA, whose expiry does not matter. If no CA of `bundle` issued the chain, the bundle is
    /// for verifying clients, and its longest-lived CA counts.
    pub(crate) fn of_issuers(chain: &[CertificateDer<'_>], bundle: &[CertificateDer<'_>]) -> Option<Self> {
        let last = parse(chain.last()?)?;
        let root = bundle.iter().filter_map(parse).max_by_key(|ca| {
            let has_subject = ca.subject().as_raw() == last.issuer().as_raw();
            (has_subject && has_signing_key(ca, &last), has_subject, Self::of(ca).not_after_ms)
        });
        let issuers = chain.iter().skip(1).filter_map(parse).chain(root);
        issuers.map(|issuer| Self::of(&issuer)).min_by_key(|validity| validity.not_after_ms)
    }

    fn of(certificate: &X509Certificate<'_>) -> Self {
        let millis = |seconds: i64| u64::try_from(seconds).unwrap_or(0).saturating_mul(1000);
        let period = certificate.validity();
        Self {
            not_before_ms: millis(period.not_before.timestamp()),
            not_after_ms: millis(period.not_after.timestamp()),
        }
    }
}

fn parse<'c>(certificate: &'c CertificateDer<'_>) -> Option<X509Certificate<'c>> {
    x509_parser::parse_x509_certificate(certificate).ok().map(|(_, parsed)| parsed)
}

/// Returns whether `issued` names the key of `ca` as its signer. The CAs of a rotation have the same subject.
fn has_signing_key(ca: &X509Certificate<'_>, issued: &X509Certificate<'_>) -> bool {
    let own = ca.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(key) => Some(key.0),
        _other => None,
    });
    let signer = issued.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(authority) => authority.key_identifier.as_ref().map(|key| key.0),
        _other => None,
    });
    own.is_some() && own == signer
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use jiff::SignedDuration;

    use super::*;
    use crate::{
        authority::{Authority, CA_LIFETIME},
        tls,
    };

    const DAY_MS: u64 = 24 * 60 * 60 * 1000;

    fn phases<const N: usize>(lifetime_days: u64, ages: [u64; N]) -> [Phase; N] {
        let validity = Validity { not_before_ms: 0, not_after_ms: lifetime_days * DAY_MS };
        ages.map(|days| validity.phase(days * DAY_MS))
    }

    #[test]
    fn certificate_is_expiring_in_its_last_quarter_and_for_at_most_90_days() {
        let expected = [Phase::Valid, Phase::Expiring, Phase::Expired];
        assert_eq!(phases(90, [67, 68, 90]), expected);
        assert_eq!(phases(14, [10, 11, 14]), expected);
        assert_eq!(phases(3650, [3559, 3560, 3650]), expected);
    }

    #[test]
    fn only_the_signing_ca_of_a_bundle_counts() {
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let created = [now - SignedDuration::from_hours(1000), now];
        let authorities = created.map(|time| Authority::new("test.local".parse().unwrap(), time).unwrap());
        let parse = |pem: &str| tls::certificates(Path::new(""), pem.as_bytes()).unwrap();
        let bundle = parse(&[authorities[0].certificates(), authorities[1].certificates()].concat());
        for (authority, time) in authorities.iter().zip(created) {
            let identity = "spiffe://test.local/admin/ada".parse().unwrap();
            let chain = parse(&authority.issue(&identity, now, SignedDuration::from_hours(8)).unwrap().certificate);
            assert_eq!(Validity::of_leaf(&chain).unwrap().expires_at(), now + SignedDuration::from_hours(8));
            assert_eq!(Validity::of_issuers(&chain, &bundle).unwrap().expires_at(), time + CA_LIFETIME);
        }
    }
}
