//! The site controller. It moves tenants between cells, and keeps the placement (the map from tenants to cells)
//! consistent with what the cells report.

mod health;
mod isolation;
mod membership;
mod reconcile;
mod records;
mod recovery;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{StreamExt as _, future::join3, stream::FuturesUnordered};
use types::{Lock as _, Tenant};

use crate::{
    Placement, Site,
    clock::race,
    moves::{Driver, Tracker},
};
pub use health::{Health, MoveHealth, Totals};
use reconcile::Reconciler;

/// The polling intervals and timeouts of a site controller.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Interval between reads of the placement.
    pub poll: Duration,
    /// Interval between reads of all cells.
    pub survey: Duration,
    /// Minimum pause between dual-write rounds. While a tenant moves, each round forwards its changes to the target
    /// cell.
    pub round: Duration,
    /// How long a moving tenant's jobs may keep running after draining starts. Jobs that take longer are revoked.
    pub revoke_after: Duration,
    /// Timeout for progress reports during a tenant move. If it expires, another controller takes over the move.
    pub takeover_after: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            poll: Duration::from_millis(250),
            survey: Duration::from_secs(1),
            round: Duration::from_millis(200),
            revoke_after: Duration::from_secs(30),
            takeover_after: Duration::from_secs(3),
        }
    }
}

/// Joins cells to a site, reconciles the placement with the cells, and moves tenants.
///
/// A controller stores nothing that it needs after a restart, and any number of them may run.
pub struct Controller {
    pub(crate) site: Site,
    pub(crate) id: String,
    pub(crate) settings: Settings,
    /// The most recently read tenant placement. Moves use this cached copy while the site's storage is down.
    placement: Mutex<Option<Arc<Placement>>>,
    moves: Mutex<BTreeMap<Tenant, Arc<Tracker>>>,
    health: Mutex<Health>,
}

impl Controller {
    /// Creates a controller. `id` must differ from those of the site's other controllers.
    pub fn new(site: Site, id: String, settings: Settings) -> Self {
        Self { site, id, settings, placement: Mutex::default(), moves: Mutex::default(), health: Mutex::default() }
    }

    /// Runs the controller. The future never completes, and may be dropped at any time.
    pub async fn run(&self) {
        join3(Box::pin(self.follow_placement()), Box::pin(self.reconcile()), Box::pin(self.drive_moves())).await;
    }

    /// Returns the state of the site, as this controller last saw it.
    pub fn health(&self) -> Health {
        let moves = self.moves.locked().iter().map(|(tenant, tracker)| (tenant.clone(), tracker.health())).collect();
        Health { moves, ..self.health.locked().clone() }
    }

    pub(crate) fn placement(&self) -> Option<Arc<Placement>> {
        self.placement.locked().clone()
    }

    pub(crate) fn set_placement(&self, placement: Placement) {
        let placement = Arc::new(placement);
        let previous = self.placement.locked().replace(Arc::clone(&placement));
        let mut health = self.health.locked();
        health.is_placement_readable = true;
        health.totals.count_closed_moves(&placement, previous.is_some());
    }

    async fn follow_placement(&self) {
        loop {
            match self.site.placement().await {
                Ok(Some(placement)) => self.set_placement(placement),
                // The error is not logged here, because the reconciler reports it.
                Ok(None) | Err(_) => self.health.locked().is_placement_readable = false,
            }
            self.site.clock.sleep(self.settings.poll).await;
        }
    }

    async fn reconcile(&self) {
        let mut reconciler = Reconciler::new(self.site.clone(), self.id.clone());
        loop {
            let (diagnosis, has_acted) = reconciler.pass().await;
            self.health.locked().update(diagnosis);
            let is_starting = self.placement().is_none();
            self.site
                .clock
                .sleep(if has_acted || is_starting { self.settings.poll } else { self.settings.survey })
                .await;
        }
    }

    /// Runs a `Driver` for each unfinished tenant move. Never returns.
    async fn drive_moves(&self) {
        let mut drivers = FuturesUnordered::new();
        loop {
            for (tenant, epoch, tracker) in self.track_new_moves() {
                drivers.push(async move {
                    Driver { controller: self, tenant: &tenant, epoch, tracker: &tracker }.run().await;
                    self.moves.locked().remove(&tenant);
                });
            }
            let finished =
                async { if drivers.is_empty() { pending().await } else { drivers.next().await.unwrap_or(()) } };
            race(finished, self.site.clock.sleep(self.settings.poll / 2)).await;
        }
    }

    /// Starts tracking each unfinished move that this controller is not yet tracking. Returns the tenant, epoch and
    /// tracker of each.
    fn track_new_moves(&self) -> Vec<(Tenant, u64, Arc<Tracker>)> {
        let (placement, mut moves, mut new) = (self.placement(), self.moves.locked(), Vec::new());
        for (tenant, open) in placement.iter().flat_map(|placement| placement.open_moves()) {
            if !moves.contains_key(tenant) {
                let tracker = Arc::new(Tracker::new(self.site.clone(), tenant.clone()));
                moves.insert(tenant.clone(), Arc::clone(&tracker));
                new.push((tenant.clone(), open.epoch, tracker));
            }
        }
        new
    }
}
