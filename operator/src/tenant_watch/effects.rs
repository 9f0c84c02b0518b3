//! The call that reads what the versions of a ruleset gained and ended.

use protocol::v1;
use tonic::Code;

use super::{Error, TenantClient};

impl TenantClient {
    /// Returns the effects of a ruleset's versions, newest first. The list is empty if the cluster is too old to record
    /// them, or has no such ruleset.
    pub(crate) async fn version_effects(&self, ruleset: &str) -> Result<Vec<v1::VersionEffects>, Error> {
        let request =
            v1::ListEffectsRequest { tenant: self.key().namespace.clone(), ruleset: ruleset.to_owned(), wait_ms: 0 };
        match self.send(self.timeout(), request).await {
            Ok(response) => Ok(response.versions),
            Err(error) if error.has_code(Code::Unimplemented) || error.has_code(Code::NotFound) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }
}
