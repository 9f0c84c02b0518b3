//! The call that tells whether the cluster has any worker.

use protocol::v1;

use super::TenantClient;

impl TenantClient {
    /// Returns whether the cluster reports that no worker is connected. Returns false if it does not respond, which
    /// other calls report.
    pub(crate) async fn lacks_workers(&self) -> bool {
        let request = v1::StatusRequest { brief: true, tenant: self.key().namespace.clone(), without_digests: true };
        self.send(self.timeout(), request).await.is_ok_and(|status| status.ready && status.sessions == 0)
    }
}
