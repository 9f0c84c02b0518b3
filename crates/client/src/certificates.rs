//! Describes the certificates that expire soon or have expired.

use auth::{expiry::Kind, validity::Phase};
use protocol::v1;

use crate::attention::{AttentionItem, AttentionKind};

/// Returns the problems of the certificates in a status.
pub(crate) fn problems_in(status: &v1::StatusResponse) -> Vec<AttentionItem> {
    let now_ms = if status.cluster_time_ms > 0 { status.cluster_time_ms } else { service::clock::unix_millis() };
    status.certificates.iter().filter_map(|certificate| problem(certificate, now_ms)).collect()
}

/// Returns a certificate's problem, if it is expiring or has expired.
pub fn problem(certificate: &v1::Certificate, now_ms: u64) -> Option<AttentionItem> {
    let validity = certificate.validity();
    let verb = match validity.phase(now_ms) {
        Phase::Valid => return None,
        Phase::Expiring => "expires",
        Phase::Expired => "expired",
    };
    let subject = describe(certificate);
    let remedy = certificate.purpose().remedy();
    let message = format!("{subject} {verb} at {}; {remedy}", validity.expires_at());
    Some(AttentionItem::new(AttentionKind::ExpiringCertificate, &certificate.holder, message))
}

/// Names a certificate, as in "the certificate of node 2".
pub fn describe(certificate: &v1::Certificate) -> String {
    let kind = match certificate.purpose() {
        Kind::Identity => "certificate",
        Kind::Server => "TLS server certificate",
        Kind::Ca => "CA certificate",
    };
    format!("the {kind} of {}", certificate.holder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problem_names_the_holder_the_time_and_the_remedy() {
        let holder = "node 2".to_owned();
        let kind = "identity".to_owned();
        let certificate = v1::Certificate { holder, kind, not_before_ms: 0, not_after_ms: 100_000 };
        let message = |now_ms| problem(&certificate, now_ms).map(|item| item.message);
        let expected = |verb| {
            Some(format!("the certificate of node 2 {verb} at 1970-01-01T00:01:40Z; {}", Kind::Identity.remedy()))
        };
        assert_eq!([74_999, 75_000, 100_000].map(message), [None, expected("expires"), expected("expired")]);
    }
}
