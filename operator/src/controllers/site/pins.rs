//! Decides which tenants to pin to a cell or unpin, in order to match `spec.tenants[].pin`.
//!
//! A pin that an administrator set with `dragnet tenant pin` is left alone, unless the spec pins the same tenant.

use std::{collections::BTreeSet, fmt};

use crd::Site;
use protocol::v1;

/// Maximum number of tenants that one reconcile pins to a cell or unpins.
const MAX_CHANGES: usize = 16;

/// A request to pin a tenant to a cell, or to unpin the tenant if `cell` is `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PinChange {
    pub(super) tenant: String,
    pub(super) cell: Option<String>,
}

impl PinChange {
    pub(super) fn event_reason(&self) -> &'static str {
        if self.cell.is_some() { "Pinned" } else { "Unpinned" }
    }
}

impl fmt::Display for PinChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cell {
            Some(cell) => write!(f, "tenant {} is pinned to cell {cell}", self.tenant),
            None => write!(f, "tenant {} is no longer pinned", self.tenant),
        }
    }
}

/// Tracks which tenants are pinned to a cell by the Site's spec.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Pins {
    /// Tenants that the spec pins. If a pin is removed from the spec, the tenant stays in this set until the router has
    /// unpinned it.
    pub(super) by_spec: BTreeSet<String>,
    /// The first error from pinning or unpinning a tenant in this reconcile.
    pub(super) error: Option<String>,
}

impl Pins {
    /// Collects the tenants whose pins the operator manages: those that the spec pins now, and those that it pinned
    /// earlier and that still need unpinning.
    pub(super) fn of(site: &Site) -> Self {
        let recorded = site.status.iter().flat_map(|status| &status.tenants).filter(|tenant| tenant.pinned_by_spec);
        let specified = site.spec.tenants.iter().filter(|tenant| tenant.pin.is_some());
        let by_spec = recorded.map(|it| it.name.clone()).chain(specified.map(|it| it.namespace.clone())).collect();
        Self { by_spec, error: None }
    }

    /// Returns the pin changes that make `placement` match the spec. Postpones a pin while its target cell does not
    /// respond.
    pub(super) fn plan(&self, site: &Site, placement: &v1::ListTenantsResponse) -> Vec<PinChange> {
        let responds = |name: &str| placement.cells.iter().any(|cell| cell.name == name && cell.error.is_empty());
        let changes = self.by_spec.iter().filter_map(|tenant| {
            let cell = site.spec.tenant(tenant).and_then(|tenant| tenant.pin.clone());
            let placed = placement.tenants.iter().find(|placed| placed.tenant == *tenant);
            let current = placed.map_or("", |placed| &placed.pinned_to);
            let can_apply = cell.as_ref().is_none_or(|cell| responds(cell));
            (can_apply && cell.as_deref().unwrap_or_default() != current)
                .then(|| PinChange { tenant: tenant.clone(), cell })
        });
        changes.take(MAX_CHANGES).collect()
    }

    pub(super) fn record(&mut self, change: &PinChange, result: Result<(), String>) {
        match result {
            Ok(()) if change.cell.is_none() => drop(self.by_spec.remove(&change.tenant)),
            Ok(()) => {}
            // This error is temporary: the tenant is new, and the router has not loaded the updated site file yet.
            Err(error) if error.contains("is not in the site file") => {}
            Err(error) => drop(self.error.get_or_insert(error)),
        }
    }
}
