//! Converts the certificates that programs report.

use auth::{
    expiry::{self, InUse, Kind},
    validity::Validity,
};

use crate::v1;

impl v1::Certificate {
    /// Returns the certificates that this process uses, with `holder` as its name.
    pub fn in_use(holder: &str) -> Vec<Self> {
        expiry::in_use().iter().map(|certificate| Self::new(holder, certificate)).collect()
    }

    pub fn new(holder: &str, InUse { kind, validity, .. }: &InUse) -> Self {
        let Validity { not_before_ms, not_after_ms } = *validity;
        Self { holder: holder.to_owned(), kind: kind.as_str().to_owned(), not_before_ms, not_after_ms }
    }

    pub fn validity(&self) -> Validity {
        Validity { not_before_ms: self.not_before_ms, not_after_ms: self.not_after_ms }
    }

    /// Returns the certificate's purpose. That of a later release counts as an identity.
    pub fn purpose(&self) -> Kind {
        [Kind::Server, Kind::Ca].into_iter().find(|kind| kind.as_str() == self.kind).unwrap_or(Kind::Identity)
    }

    /// Returns whether both describe the same certificate. All programs of a cluster report the same CA.
    pub fn is_same(&self, other: &Self) -> bool {
        let has_same_holder = self.purpose() == Kind::Ca || self.holder == other.holder;
        has_same_holder && self.kind == other.kind && self.validity() == other.validity()
    }

    /// Sorts certificates by expiry, and removes repeated ones.
    pub fn deduplicate(certificates: &mut Vec<Self>) {
        let key = |certificate: &Self| {
            let Self { holder, kind, not_before_ms, not_after_ms } = certificate;
            (*not_after_ms, *not_before_ms, kind.clone(), holder.clone())
        };
        certificates.sort_by_cached_key(key);
        certificates.dedup_by(|next, kept| next.is_same(kept));
    }
}
