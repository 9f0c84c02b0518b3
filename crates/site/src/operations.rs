//! The operations that routers perform: placing new tenants, and the calls of the `Site` service.
//!
//! The router authorizes each call first.

use std::{collections::BTreeMap, str::FromStr};

use protocol::v1;
use tonic::Status;
use types::{Name, NameError, Tenant};

use crate::{
    PlacedTenant, Placement, Site,
    cell::{has_tenant, is_race},
    placement::{FIRST_EPOCH, MoveRequest, no_such_tenant},
    progress::{Progress, describe},
    survey::Survey,
};

/// Checks that the placement or the survey has the tenants of every cell, so that no cell can have the tenant `new`.
///
/// A cell joins with its tenants before a controller records them. If it does not respond in between, another cell
/// would start to serve one of them too.
fn check_tenants_are_known(placement: &Placement, survey: &Survey, new: &Tenant) -> Result<(), Status> {
    let Some((cell, error)) = survey.failures.iter().find(|(cell, _)| !placement.cells.contains_key(*cell)) else {
        return Ok(());
    };
    Err(Status::unavailable(format!(
        "cannot create tenant {new}, because the new cell {cell} may have it and cannot be read ({error}); start that \
         cell, or remove it from the site"
    )))
}

impl Site {
    /// Returns a tenant's cell. A new tenant is first assigned to the smallest shared cell, and that cell starts
    /// serving the tenant.
    pub async fn place(&self, tenant: &Tenant) -> Result<Name, Status> {
        let mut placement = self.existing_placement().await?;
        if !placement.tenants.contains_key(tenant) {
            let (file, files) = (self.file(), self.files_by_cell(&placement, tenant).await?);
            placement = self.update(|placement| placement.place(&file, tenant, &files)).await?;
        }
        let placed = placement.tenants.get(tenant).ok_or_else(|| no_such_tenant(tenant))?;
        // Claim only a new tenant. A claim would replace a lost tenant with an empty one.
        if !placed.has_state() {
            match self.claim(tenant, &placed.cell, FIRST_EPOCH).await {
                // The cell already has a record of the tenant. It will either serve the caller's request or redirect
                // it.
                Err(status) if is_race(&status) => {}
                result => result?,
            }
            let record = |placement: &mut Placement| placement.tenant_mut(tenant).map(|it| it.was_served = true);
            self.update(record).await?;
        }
        Ok(placed.cell.clone())
    }

    /// Returns the cells that could host the tenant `new`, with the number of files in each cell.
    async fn files_by_cell(&self, placement: &Placement, new: &Tenant) -> Result<BTreeMap<Name, u64>, Status> {
        let survey = self.survey(Some(&placement.site_id), None).await;
        if let Some((cell, _)) = survey.cells.iter().find(|(_, report)| report.tenancies.contains_key(new)) {
            // A cell already knows the tenant. Reread the placement, because another router may just have placed it. If
            // not, the cell is still joining the site, or the placement is out of date.
            if self.existing_placement().await?.cell_of(new).is_none() {
                let message = format!("tenant {new} is on cell {cell}, but no controller has recorded that yet");
                return Err(Status::unavailable(message));
            }
        }
        check_tenants_are_known(placement, &survey, new)?;
        let files = survey.members().map(|(cell, report)| {
            let served = report.tenancies.values().filter(|tenancy| has_tenant(tenancy));
            (cell.clone(), served.map(|tenancy| tenancy.files).sum())
        });
        Ok(files.collect())
    }

    pub(crate) async fn claim(&self, tenant: &Tenant, cell: &Name, epoch: u64) -> Result<(), Status> {
        let allowed_prefixes = self.file().allowed_prefixes(tenant);
        let request = v1::ClaimTenantRequest { tenant: tenant.to_string(), epoch, allowed_prefixes };
        self.cells.cell(cell)?.claim_tenant(request).await
    }

    /// Lists the site's cells and tenants, including each tenant's current or most recent move.
    pub async fn list_tenants(&self, request: v1::ListTenantsRequest) -> Result<v1::ListTenantsResponse, Status> {
        let only: Option<Tenant> = parse_optional(&request.tenant)?;
        let (file, placement) = (self.file(), self.existing_placement().await?);
        let survey = self.survey(Some(&placement.site_id), only.as_ref()).await;
        let mut response = v1::ListTenantsResponse::default();
        for cell in file.cells.keys() {
            let has_joined = placement.cells.contains_key(cell) && survey.members().any(|(name, _)| name == cell);
            let error = match survey.failures.get(cell) {
                Some(error) => error.clone(),
                None if has_joined => String::new(),
                None => "it has not joined the site; see the log of `dragnet site control`".to_owned(),
            };
            let kind = placement.kind(&file, cell).as_str().to_owned();
            response.cells.push(v1::SiteCell { name: cell.to_string(), kind, error });
        }
        for (tenant, placed) in &placement.tenants {
            if only.as_ref().is_some_and(|only| only != tenant) {
                continue;
            }
            let files = survey.tenancies(tenant).into_iter().find(|(_, tenancy)| has_tenant(tenancy));
            let files = files.map(|(_, tenancy)| tenancy.files);
            let lost = placed.open_move.is_none() && survey.has_lost(tenant, placed);
            response.tenants.push(v1::PlacedTenant {
                tenant: tenant.to_string(),
                cell: placed.cell.to_string(),
                epoch: placed.epoch,
                pinned_to: placed.pinned_to.as_ref().map(ToString::to_string).unwrap_or_default(),
                files: files.or_else(|| (!lost && survey.cells.contains_key(&placed.cell)).then_some(0)),
                lost,
                r#move: self.describe_move(tenant, placed).await,
            });
        }
        Ok(response)
    }

    /// Records a request to move a tenant, or updates the tenant's move in progress. A controller carries out the move.
    pub async fn move_tenant(
        &self,
        request: v1::MoveTenantRequest,
        requested_by: &str,
    ) -> Result<v1::TenantMove, Status> {
        let (file, tenant) = (self.file(), parse(&request.tenant)?);
        let order = MoveRequest {
            hold: request.hold,
            bytes_per_second: request.max_bytes_per_second,
            objects_per_second: request.max_objects_per_second,
            ..MoveRequest::new(parse(&request.to)?, requested_by.to_owned(), self.clock.now_ms())
        };
        let placement = self.update(|placement| placement.open_move(&file, &tenant, &order)).await?;
        self.current_move(&placement, &tenant).await
    }

    /// Asks to abort a tenant move. A move that has passed its commit point still completes.
    pub async fn abort_move(
        &self,
        request: v1::AbortMoveRequest,
        requested_by: &str,
    ) -> Result<v1::TenantMove, Status> {
        let (tenant, reason) = (parse(&request.tenant)?, format!("requested by {requested_by}"));
        let placement = self.update(|placement| placement.abort_move(&tenant, &reason)).await?;
        self.current_move(&placement, &tenant).await
    }

    /// Pins a tenant to a cell, or removes its pin.
    pub async fn pin_tenant(
        &self,
        request: v1::PinTenantRequest,
        requested_by: &str,
    ) -> Result<v1::PinTenantResponse, Status> {
        let (file, tenant) = (self.file(), parse(&request.tenant)?);
        let order = parse_optional(&request.cell)?;
        let order = order.map(|cell| MoveRequest::new(cell, requested_by.to_owned(), self.clock.now_ms()));
        self.update(|placement| match &order {
            Some(order) => placement.pin(&file, &tenant, order),
            None => placement.unpin(&tenant),
        })
        .await?;
        Ok(v1::PinTenantResponse {})
    }

    async fn current_move(&self, placement: &Placement, tenant: &Tenant) -> Result<v1::TenantMove, Status> {
        let placed = placement.tenants.get(tenant).ok_or_else(|| no_such_tenant(tenant))?;
        self.describe_move(tenant, placed)
            .await
            .ok_or_else(|| Status::internal("the move is missing from the site's tenant placement"))
    }

    async fn describe_move(&self, tenant: &Tenant, placed: &PlacedTenant) -> Option<v1::TenantMove> {
        let progress = match &placed.open_move {
            Some(open) => match self.get(&Progress::key(tenant)).await {
                Ok(json) => json.and_then(|json| Progress::decode(&json, open.epoch)),
                Err(status) => Some(Progress { error: Some(status.message().to_owned()), ..Progress::default() }),
            },
            None => None,
        };
        describe(tenant, placed, progress.unwrap_or_default())
    }
}

pub(crate) fn parse<T: FromStr<Err = NameError>>(name: &str) -> Result<T, Status> {
    name.parse().map_err(|error: NameError| Status::invalid_argument(error.to_string()))
}

fn parse_optional<T: FromStr<Err = NameError>>(name: &str) -> Result<Option<T>, Status> {
    (!name.is_empty()).then(|| parse(name)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{name, placement, tenant};

    #[test]
    fn new_tenant_waits_only_for_a_silent_cell_whose_tenants_are_not_recorded() {
        let mut placement = placement(&[]);
        let survey = Survey { failures: [(name("a"), "timed out".to_owned())].into(), ..Survey::default() };
        check_tenants_are_known(&placement, &survey, &tenant("red")).unwrap();

        placement.cells.remove(&name("a"));
        let status = check_tenants_are_known(&placement, &survey, &tenant("red")).unwrap_err();
        assert_eq!(status.code(), tonic::Code::Unavailable);
        assert!(status.message().contains("the new cell a may have it"), "{status}");
        check_tenants_are_known(&placement, &Survey::default(), &tenant("red")).unwrap();
    }
}
