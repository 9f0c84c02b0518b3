//! Handles requests for this cell to join a site, list or claim tenants, and restrict where a tenant's corpora may be
//! located.

use std::collections::BTreeSet;

use protocol::v1;
use scheduling::{ACCESS_FORMAT, AuditAction, CellCommand, Command, NEWEST_FORMAT, Phase, State, Tenancy};
use tonic::Status;
use types::Tenant;

use super::{Cell, parse_name};
use crate::maintenance::access::is_import_due;

impl Cell {
    pub(crate) async fn join_site(
        &self,
        request: v1::JoinSiteRequest,
        action: AuditAction,
    ) -> Result<v1::JoinSiteResponse, Status> {
        let (site_id, cell) = (request.site_id, parse_name("cell", &request.cell)?);
        let action = action.about_cluster(cell.as_str()).with_change(format!("joined the site {site_id}"));
        self.propose(CellCommand::JoinSite { site_id, cell }, Some(action)).await?;
        Ok(v1::JoinSiteResponse {})
    }

    pub(crate) async fn list_tenancies(
        &self,
        request: v1::ListTenanciesRequest,
    ) -> Result<v1::ListTenanciesResponse, Status> {
        let wanted = Some(request.tenant).filter(|tenant| !tenant.is_empty());
        let wanted = wanted.map(|tenant| parse_name("tenant", &tenant).map(Tenant)).transpose()?;
        let format = self.log_versions.common_format().await;
        self.record_format(format).await;
        let (_, state) = self.current_state().await?;
        let mut tenants: BTreeSet<_> = match state.site() {
            Some(_) => state.tenancies().map(|(tenant, _)| tenant).collect(),
            None => state.tenants(),
        };
        tenants.retain(|tenant| wanted.as_ref().is_none_or(|wanted| wanted == *tenant));
        let has_ledger = format >= ACCESS_FORMAT;
        Ok(v1::ListTenanciesResponse {
            site_id: state.site().map(|site| site.id.clone()).unwrap_or_default(),
            cell: state.site().map(|site| site.cell.to_string()).unwrap_or_default(),
            tenancies: tenants.into_iter().map(|tenant| to_wire(&state, tenant)).collect(),
            format,
            now_ms: self.replica.view.time().0,
            storage_url: self.store.url().to_owned(),
            access_digest: if has_ledger { state.access().digest().as_bytes().to_vec() } else { Vec::new() },
            access_importing: has_ledger && is_import_due(&state),
        })
    }

    /// Writes the newest log format to a cell's log once it is the `common` format of all members.
    ///
    /// While a member is unreachable, the cell reports the format of its log. An older one would block moves to it.
    async fn record_format(&self, common: u32) {
        let is_due = |state: &State| state.site().is_some() && state.format() < NEWEST_FORMAT;
        if common >= NEWEST_FORMAT
            && self.replica.view.read(is_due)
            && let Some(command) = Command::enabling(NEWEST_FORMAT)
        {
            _ = Box::pin(self.proposer.propose(command, None)).await; // the next call retries
        }
    }

    pub(crate) async fn claim_tenant(
        &self,
        request: v1::ClaimTenantRequest,
        action: AuditAction,
    ) -> Result<v1::TenancyResponse, Status> {
        let (tenant, epoch) = (Tenant(parse_name("tenant", &request.tenant)?), request.epoch);
        let allowed_prefixes = request.allowed_prefixes.map(|prefixes| prefixes.urls);
        let change = format!("claimed at epoch {epoch}; allowed prefixes {}", describe(allowed_prefixes.as_deref()));
        let command = CellCommand::ClaimTenant { tenant: tenant.clone(), epoch, allowed_prefixes };
        self.change_tenancy(&tenant, command, action.with_change(change)).await
    }

    pub(crate) async fn set_allowed_prefixes(
        &self,
        request: v1::SetAllowedPrefixesRequest,
        action: AuditAction,
    ) -> Result<v1::TenancyResponse, Status> {
        let tenant = Tenant(parse_name("tenant", &request.tenant)?);
        let allowed_prefixes = request.allowed_prefixes.map(|prefixes| prefixes.urls);
        let (_, state) = self.current_state().await?;
        let before = state.allowed_prefixes(&tenant);
        if state.site().is_none() && before.is_none() && allowed_prefixes.is_none() {
            // Nothing changes, so avoid writing a log entry that older releases could not read.
            return Ok(v1::TenancyResponse { tenancy: Some(to_wire(&state, &tenant)) });
        }
        let change = format!("allowed prefixes {} -> {}", describe(before), describe(allowed_prefixes.as_deref()));
        let command = CellCommand::SetAllowedPrefixes { tenant: tenant.clone(), allowed_prefixes };
        self.change_tenancy(&tenant, command, action.with_change(change)).await
    }

    /// Commits a command with its audit record, and returns the tenant's updated ownership status.
    pub(super) async fn change_tenancy(
        &self,
        tenant: &Tenant,
        command: CellCommand,
        action: AuditAction,
    ) -> Result<v1::TenancyResponse, Status> {
        self.propose(command, Some(action.about(tenant, &tenant.0))).await?;
        Ok(self.tenancy_response(tenant))
    }

    pub(super) fn tenancy_response(&self, tenant: &Tenant) -> v1::TenancyResponse {
        v1::TenancyResponse { tenancy: Some(self.replica.view.read(|state| to_wire(state, tenant))) }
    }
}

fn describe(allowed_prefixes: Option<&[String]>) -> String {
    allowed_prefixes.map_or_else(|| "any".to_owned(), |urls| format!("[{}]", urls.join(", ")))
}

fn to_wire(state: &State, tenant: &Tenant) -> v1::Tenancy {
    let absent = Tenancy::default();
    let tenancy = state.tenancy(tenant).unwrap_or(&absent);
    let phase = match tenancy.phase {
        Phase::Absent if state.site().is_none() => v1::TenancyPhase::Serving,
        Phase::Absent => v1::TenancyPhase::Unspecified,
        Phase::Serving => v1::TenancyPhase::Serving,
        Phase::Exporting => v1::TenancyPhase::Exporting,
        Phase::Draining => v1::TenancyPhase::Draining,
        Phase::Frozen => v1::TenancyPhase::Frozen,
        Phase::Moved => v1::TenancyPhase::Moved,
        Phase::Importing => v1::TenancyPhase::Importing,
        Phase::Prepared => v1::TenancyPhase::Prepared,
    };
    v1::Tenancy {
        tenant: tenant.to_string(),
        phase: phase.into(),
        epoch: tenancy.epoch,
        move_epoch: tenancy.move_epoch,
        aborted_through: tenancy.aborted_through,
        peer: tenancy.peer.as_ref().map(ToString::to_string).unwrap_or_default(),
        digest: tenancy.digest.map(|digest| digest.as_bytes().to_vec()).unwrap_or_default(),
        lease_floor: tenancy.lease_floor,
        suspended: tenancy.suspended,
        leases: state.leases_of(tenant).count() as u64,
        files: state.files_of(tenant),
        allowed_prefixes: state.allowed_prefixes(tenant).map(|urls| v1::AllowedPrefixes { urls: urls.to_vec() }),
    }
}
