//! The keys of archived audit records.

use types::{Digest, Tenant};

/// The path component that replaces the tenant name in the keys of cluster-wide audit records. No tenant can have this
/// name.
const CLUSTER: &str = "_cluster";

/// Returns the key prefix of one tenant's archived audit records, or of all records for `None`.
pub fn audit_prefix(archive: &str, tenant: Option<&Tenant>) -> String {
    match tenant {
        Some(tenant) => format!("audit/{archive}/{tenant}"),
        None => format!("audit/{archive}"),
    }
}

/// Returns the key of a description of a change that is too long for its audit record. `digest` is that of the text.
pub fn audit_change(tenant: Option<&Tenant>, digest: &Digest) -> String {
    format!("audit/changes/{}/{digest}.txt", tenant.map_or(CLUSTER, |tenant| tenant.0.as_str()))
}

/// An object with one tenant's audit records from a range of log indexes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditObject {
    pub first: u64,
    pub last: u64,
    /// `None` for records about the whole cluster.
    pub tenant: Option<Tenant>,
}

impl AuditObject {
    /// Returns the object's storage key. Log indexes are zero-padded, so that keys sort in log order.
    pub fn key(&self, archive: &str) -> String {
        let Self { first, last, tenant } = self;
        let tenant = tenant.as_ref().map_or(CLUSTER, |tenant| tenant.0.as_str());
        format!("audit/{archive}/{tenant}/{first:020}-{last:020}.jsonl")
    }

    /// Parses a key. Returns `None` if it is not the key of an audit object.
    pub fn parse(key: &str) -> Option<Self> {
        let ["audit", _, tenant, name] = *key.split('/').collect::<Vec<_>>() else { return None };
        let (first, last) = name.strip_suffix(".jsonl")?.split_once('-')?;
        let tenant = if tenant == CLUSTER { None } else { Some(tenant.parse().ok()?) };
        Some(Self { first: first.parse().ok()?, last: last.parse().ok()?, tenant })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_keys_round_trip() {
        assert!(CLUSTER.parse::<Tenant>().is_err());
        for (tenant, dir) in [(None, "_cluster"), ("red".parse().ok(), "red")] {
            let object = AuditObject { first: 7, last: 12, tenant };
            assert_eq!(object.key("a"), format!("audit/a/{dir}/00000000000000000007-00000000000000000012.jsonl"));
            assert_eq!(AuditObject::parse(&object.key("a")), Some(object));
        }
        assert_eq!(AuditObject::parse("audit/a/red/notes.jsonl"), None);
    }
}
