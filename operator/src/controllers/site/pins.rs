//! Decides which pins to set and remove, so that the placement follows `spec.tenants[].pin`.
//!
//! A pin that an administrator set with `dragnet tenant pin` is left alone, unless the spec pins the same tenant.

use std::{collections::BTreeSet, fmt};

use crd::Site;
use protocol::v1;

/// Maximum number of pins that one reconcile changes.
const MAX_CHANGES: usize = 16;

/// Sets a tenant's pin, or removes it if `cell` is `None`.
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

/// The state of the pins that come from the spec.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Pins {
    /// Tenants that the spec pins. If a pin is removed from the spec, the tenant stays in this set until the router has
    /// unpinned it.
    pub(super) by_spec: BTreeSet<String>,
    /// The first error of this reconcile's changes.
    pub(super) error: Option<String>,
}

impl Pins {
    /// Returns the pins of the spec, and those that the status records.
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
