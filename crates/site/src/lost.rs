//! Detects tenants whose state no cell has any more, and replaces them on request.
//!
//! A cell loses a tenant if it is restored from a backup that predates the tenant's arrival.

use protocol::v1::{self, TenancyPhase};
use tonic::Status;
use tracing::warn;
use types::Tenant;

use crate::{PlacedTenant, Site, operations::parse, placement::no_such_tenant, survey::Survey};

/// Returns whether a cell has a copy of the tenant, even one that it does not serve yet.
pub fn has_copy(tenancy: &v1::Tenancy) -> bool {
    !matches!(tenancy.phase(), TenancyPhase::Unspecified | TenancyPhase::Moved)
}

/// Returns the error message for a lost tenant.
pub fn lost_message(tenant: &Tenant) -> String {
    format!(
        "tenant {tenant} is unavailable because no cell has its state; restore a cell from a backup that has the \
         tenant, or start over without its data by running `dragnet tenant reset {tenant}`"
    )
}

impl Survey {
    /// Returns whether every cell has responded and none has a tenant that existed before.
    pub(crate) fn has_lost(&self, tenant: &Tenant, placed: &PlacedTenant) -> bool {
        placed.has_state()
            && self.failures.is_empty()
            && self.cells.contains_key(&placed.cell)
            && !self.cells.values().filter_map(|report| report.tenancies.get(tenant)).any(has_copy)
    }
}

impl Site {
    /// Replaces a lost tenant with an empty one. Its epoch is new, so a cell that is later restored with the old state
    /// gives that state up.
    pub async fn reset_tenant(
        &self,
        request: v1::ResetTenantRequest,
        requested_by: &str,
    ) -> Result<v1::ResetTenantResponse, Status> {
        let refuse = |reason: String| Err(Status::failed_precondition(reason));
        let (tenant, placement): (Tenant, _) = (parse(&request.tenant)?, self.existing_placement().await?);
        let placed = placement.tenants.get(&tenant).ok_or_else(|| no_such_tenant(&tenant))?;
        let survey = self.survey(Some(&placement.site_id), Some(&tenant)).await;
        if let Some(cell) = survey.failures.keys().next() {
            return refuse(format!("cell {cell} does not respond and may have tenant {tenant}; bring it back first"));
        }
        if !survey.has_lost(&tenant, placed) {
            return refuse(format!("tenant {tenant} is not lost; see `dragnet tenant list`"));
        }
        // The survey is not atomic, so it could have missed a tenant that moved meanwhile.
        if placed.open_move.is_some() || self.existing_placement().await?.tenants.get(&tenant) != Some(placed) {
            return refuse(format!("tenant {tenant} is moving; wait, or run `dragnet tenant move {tenant} --abort`"));
        }
        // A cell that has handed the tenant off redirects its calls, and cannot claim it.
        let is_free = |cell: &&types::Name| {
            survey.tenancy(cell, &tenant).is_none_or(|tenancy| tenancy.phase() == TenancyPhase::Unspecified)
                && placement.check_destination(&self.file(), &tenant, cell).is_ok()
        };
        let Some(cell) = std::iter::once(&placed.cell).chain(survey.cells.keys()).find(is_free) else {
            return refuse(format!(
                "every available cell has handed tenant {tenant} off; add a cell to the site first"
            ));
        };
        let epochs = survey.tenancies(&tenant).into_iter().map(|(_, tenancy)| tenancy.epoch);
        let epoch = epochs.fold(placed.last_epoch, u64::max) + 1;
        self.claim(&tenant, cell, epoch).await?;
        warn!(%tenant, %cell, epoch, requested_by, "lost tenant replaced with an empty one");
        self.update(|placement| {
            let placed = placement.tenant_mut(&tenant)?;
            if placed.epoch < epoch {
                (placed.cell, placed.epoch, placed.last_epoch) = (cell.clone(), epoch, placed.last_epoch.max(epoch));
            }
            Ok(())
        })
        .await?;
        Ok(v1::ResetTenantResponse { cell: cell.to_string() })
    }
}
