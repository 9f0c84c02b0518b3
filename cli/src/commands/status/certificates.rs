//! The part of `dragnet status` that shows when certificates expire.

use std::time::Duration;

use client::{
    attention::{Attention, AttentionKind},
    certificates::{describe, problem},
};
use protocol::v1;
use serde_json::{Value, json};

use super::survey::Responses;
use crate::{
    dirs,
    render::{elapsed, one_line},
};

/// The certificates that the members report, and this client's own, sorted by expiry.
pub(super) struct Certificates {
    all: Vec<v1::Certificate>,
    now_ms: u64,
}

impl Certificates {
    pub(super) fn new(responses: &Responses, cluster_time_ms: Option<u64>) -> Self {
        let mut all: Vec<_> = responses.values().flatten().flat_map(|status| status.certificates.clone()).collect();
        for own in auth::expiry::in_use() {
            // `dragnet login` renews the short-lived certificates in the cache by itself.
            if !dirs::cache_dir().is_ok_and(|cache| own.dir.starts_with(cache)) {
                all.push(v1::Certificate::new("this client", &own));
            }
        }
        v1::Certificate::deduplicate(&mut all);
        Self { all, now_ms: cluster_time_ms.unwrap_or_else(service::clock::unix_millis) }
    }

    /// Replaces the problems that the leader knows by those of all certificates.
    pub(super) fn add_to(&self, mut attention: Attention) -> Attention {
        attention.items.retain(|item| item.kind != AttentionKind::ExpiringCertificate);
        attention.items.splice(0..0, self.all.iter().filter_map(|certificate| problem(certificate, self.now_ms)));
        attention
    }

    /// Returns a line for the certificate that expires first. Without a leader, nothing is listed as needing attention,
    /// so each problem gets a line.
    pub(super) fn lines(&self, has_leader: bool) -> Vec<String> {
        let Some(first) = self.all.first() else { return Vec::new() };
        let problems = self.all.iter().filter_map(|certificate| problem(certificate, self.now_ms));
        let mut lines: Vec<_> = if has_leader { Vec::new() } else { problems.map(|item| item.message).collect() };
        if lines.is_empty() {
            lines.push(match first.not_after_ms.checked_sub(self.now_ms).map(Duration::from_millis) {
                Some(left) => format!("{} expires first, in {}", describe(first), elapsed(left)),
                None => format!("{} has expired", describe(first)),
            });
        }
        lines.iter().map(|line| format!("certs    {}", one_line(line))).collect()
    }

    pub(super) fn to_json(&self) -> Value {
        let to_json = |certificate: &v1::Certificate| {
            json!({
                "holder": certificate.holder,
                "kind": certificate.kind,
                "expires_at_ms": certificate.not_after_ms,
                "expiring": problem(certificate, self.now_ms).is_some(),
            })
        };
        self.all.iter().map(to_json).collect()
    }
}
