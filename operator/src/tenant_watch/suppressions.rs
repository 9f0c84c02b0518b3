//! Calls that read and change suppressions.
//!
//! Each call names its tenant, because a client of an Orchestrator can reach all tenants of that cluster.

use std::collections::BTreeMap;

use protocol::v1;
use tonic::Code;
use types::{Suppression, SuppressionId, SuppressionTarget, Timestamp};

use super::{Error, TenantClient};

/// A tenant's suppressions, including users' and expired ones.
#[derive(Debug)]
pub(crate) struct StoredSuppressions {
    pub(crate) by_id: BTreeMap<SuppressionId, Suppression>,
    /// Cluster time of the read.
    pub(crate) now: Timestamp,
}

impl TenantClient {
    /// Returns the suppressions of `tenant`, except those with a kind of target that this release does not know.
    pub(crate) async fn suppressions(&self, tenant: &str) -> Result<StoredSuppressions, Error> {
        let (policy, now) = self.policy(tenant).await?;
        let known = policy.suppressions.iter().filter_map(|it| Suppression::try_from(it.clone()).ok());
        Ok(StoredSuppressions { by_id: known.map(|it| (it.target.id(), it)).collect(), now })
    }

    /// Adds a suppression, or replaces the one with the same target.
    pub(crate) async fn put_suppression(
        &self,
        tenant: &str,
        target: &SuppressionTarget,
        reason: &str,
        expires_at: Option<Timestamp>,
    ) -> Result<(), Error> {
        let request = v1::PutSuppressionRequest {
            tenant: tenant.to_owned(),
            target: Some(target.into()),
            reason: reason.to_owned(),
            expires_at_ms: expires_at.map(|time| time.0),
        };
        self.send(self.timeout(), request).await.map(drop)
    }

    /// Deletes a suppression. A missing suppression is not an error.
    pub(crate) async fn delete_suppression(&self, tenant: &str, id: SuppressionId) -> Result<(), Error> {
        let request = v1::DeleteSuppressionRequest { tenant: tenant.to_owned(), id: id.to_string() };
        match self.send(self.timeout(), request).await {
            Err(error) if error.has_code(Code::NotFound) => Ok(()),
            other => other.map(drop),
        }
    }
}
