//! Finds the cell that serves a tenant, for one call. Follows redirects, and waits while the tenant moves.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use protocol::{
    client::{Moved, failing},
    v1::{self, TenancyPhase},
};
use site::{has_copy, lost_message};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use types::{Name, Tenant};

use crate::{
    cells::Cell,
    codec::{decode, encode},
    directory::Owner,
    error::Error,
    rules::Effect,
    server::Router,
};

/// Maximum time that a call waits for its tenant to finish moving, before the client is told to retry. Long enough to
/// outlast a typical move's freeze phase, whose base timeout is 2 s.
pub(crate) const MOVE_TIMEOUT: Duration = Duration::from_secs(3);
/// A longer `MOVE_TIMEOUT` for calls that clients do not retry. It stays below the client's 10 s timeout for reading
/// tables.
pub(crate) const LONG_MOVE_TIMEOUT: Duration = Duration::from_secs(9);
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// Poll interval while a call waits for a tenant to move. Each poll checks whether another cell now serves the tenant.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);
const SURVEY_TIMEOUT: Duration = Duration::from_millis(500);
const PLACE_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct CellLookup<'a> {
    router: &'a Router,
    tenant: &'a Tenant,
    effect: Effect,
    hold: Duration,
    /// The cell that the last attempt was sent to, or `None` if the tenant is not assigned to a cell.
    owner: Option<Owner>,
    /// The time of the first redirect.
    held_since: Option<Instant>,
    checked_at: Instant,
}

impl<'a> CellLookup<'a> {
    pub(crate) fn new(router: &'a Router, tenant: &'a Tenant, effect: Effect, hold: Duration) -> Self {
        Self { router, tenant, effect, hold, owner: None, held_since: None, checked_at: Instant::now() }
    }

    /// Returns the cell to try next, or `None` if the tenant does not exist and the call does not create it.
    pub(crate) async fn cell(&mut self) -> Result<Option<Arc<Cell>>, Error> {
        let Router { directory, cells, .. } = self.router;
        if directory.owner(self.tenant).is_none() {
            self.look_up().await?;
        }
        self.owner = directory.owner(self.tenant);
        self.owner.as_ref().map(|owner| cells.get(&owner.cell)).transpose()
    }

    /// Returns the tenant if a cell has served it before.
    pub(crate) fn existing_tenant(&self) -> Option<&'a Tenant> {
        self.router.directory.has_state(self.tenant).then_some(self.tenant)
    }

    /// Handles a redirect, in which `cell` reports that it does not serve the tenant. Fails once the call has reached
    /// its maximum waiting time.
    pub(crate) async fn follow(&mut self, cell: &Name, moved: Moved) -> Result<(), Error> {
        let is_first = self.held_since.is_none();
        if self.held_since.get_or_insert_with(Instant::now).elapsed() >= self.hold {
            let message = format!(
                "tenant {} is being moved or restored, and cell {cell} does not serve it yet; see `dragnet tenant list`",
                self.tenant
            );
            return Err(Error::Unavailable { cell: cell.clone(), message });
        }
        if let Moved::To(target) = moved
            && let Ok(cell) = target.parse()
        {
            self.router.metrics.redirects.inc();
            let epoch = self.owner.as_ref().map_or(0, |owner| owner.epoch) + 1;
            self.router.directory.report(self.tenant, Owner { cell, epoch });
            if is_first {
                return Ok(());
            }
        }
        if self.checked_at.elapsed() >= RECHECK_INTERVAL {
            // Ask all cells, because this cell may still be importing the tenant from its owner. If no cell has the
            // tenant, place it again: a router may have stopped after updating the placement but before the cell
            // claimed the tenant.
            let survey = self.survey().await;
            if survey.is_without_copy && self.existing_tenant().is_some() {
                return Err(Error::Unavailable { cell: cell.clone(), message: lost_message(self.tenant) });
            }
            if !survey.found && self.effect != Effect::Read {
                let _ = self.place(SURVEY_TIMEOUT).await;
            }
            self.checked_at = Instant::now();
        }
        sleep(RETRY_INTERVAL).await;
        Ok(())
    }

    /// Finds the cell of a tenant that is not in the router's cache. If the call creates the tenant, assigns the tenant
    /// to a cell.
    async fn look_up(&self) -> Result<(), Status> {
        let refreshed = self.router.directory.refresh().await;
        if self.router.directory.owner(self.tenant).is_some() {
            return Ok(());
        }
        if refreshed.is_ok() && self.effect == Effect::Create {
            return self.place(PLACE_TIMEOUT).await;
        }
        // Ask the cells directly. Even a current placement lacks the tenants of a cluster that is about to join the
        // site.
        let survey = self.survey().await;
        if survey.found || (survey.is_absent && self.effect != Effect::Create) {
            return Ok(());
        }
        refreshed?;
        // Let a read treat the tenant as empty. Clients read before they create a tenant, so failing here would let one
        // stopped cell block the creation of tenants.
        if self.effect == Effect::Read {
            return Ok(());
        }
        Err(failing(format!(
            "tenant {} is not assigned to a cell, but may already exist in one; see `dragnet tenant list`",
            self.tenant
        )))
    }

    async fn place(&self, time_limit: Duration) -> Result<(), Status> {
        let tenant = self.tenant;
        let placed = timeout(time_limit, self.router.site.place(tenant)).await;
        match placed.unwrap_or_else(|_| Err(Status::unavailable("timed out"))) {
            Ok(cell) => {
                self.router.directory.report(tenant, Owner { cell, epoch: 0 });
                Ok(())
            }
            Err(status) => {
                let message = format!("failed to place tenant {tenant}: {}", status.message());
                let is_retryable = protocol::client::is_retryable(&status);
                Err(if is_retryable { failing(message) } else { Status::new(status.code(), message) })
            }
        }
    }

    /// Asks every cell whether it serves the tenant, and records the one that does.
    async fn survey(&self) -> Survey {
        let cells = self.router.cells.all();
        let requests: Vec<_> = cells.iter().map(|cell| self.tenancy_at(cell)).collect();
        let mut survey = Survey { found: false, is_absent: true, is_without_copy: true };
        for (cell, response) in cells.iter().zip(join_all(requests).await) {
            let Ok(tenancy) = response else {
                (survey.is_absent, survey.is_without_copy) = (false, false);
                continue;
            };
            let Some(tenancy) = tenancy else { continue };
            survey.is_absent = false;
            survey.is_without_copy &= !has_copy(&tenancy);
            if is_served(&tenancy) {
                self.router.directory.report(self.tenant, Owner { cell: cell.name.clone(), epoch: tenancy.epoch });
                survey.found = true;
            }
        }
        survey
    }

    async fn tenancy_at(&self, cell: &Arc<Cell>) -> Result<Option<v1::Tenancy>, Error> {
        let request = encode(&v1::ListTenanciesRequest { tenant: self.tenant.to_string() });
        let response = cell.unary("/dragnet.v1.Tenancies/ListTenancies", None, request, SURVEY_TIMEOUT).await?;
        let tenancies = decode::<v1::ListTenanciesResponse>(&response)?.tenancies;
        Ok(tenancies.into_iter().find(|tenancy| tenancy.phase() != TenancyPhase::Unspecified))
    }
}

struct Survey {
    /// A cell serves the tenant.
    found: bool,
    /// Every cell has responded, and none knows the tenant.
    is_absent: bool,
    /// Every cell has responded, and none has the tenant's state.
    is_without_copy: bool,
}

fn is_served(tenancy: &v1::Tenancy) -> bool {
    match tenancy.phase() {
        TenancyPhase::Serving | TenancyPhase::Exporting | TenancyPhase::Draining | TenancyPhase::Frozen => {
            !tenancy.suspended
        }
        TenancyPhase::Unspecified | TenancyPhase::Moved | TenancyPhase::Importing | TenancyPhase::Prepared => false,
    }
}
