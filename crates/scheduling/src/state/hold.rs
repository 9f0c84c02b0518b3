//! Holds a restored tenant until an administrator confirms that it may run in this cluster.
//!
//! A held tenant is fenced like one that is frozen for a move: it can be read, but gets no jobs and accepts no changes.
//! Alerts, verdict events, tags and feed polls stop with that, and continue from their positions after the confirmation.
//!
//! Cells hold no tenants, because the site's controller decides which tenants they serve.

use types::Tenant;

use super::State;
use crate::{Event, Rejection};

/// The log format that introduced [`crate::CellCommand::SetHeld`].
pub const HOLD_FORMAT: u32 = 15;

impl State {
    /// Returns the tenants that are on hold, sorted by name.
    pub fn held_tenants(&self) -> impl Iterator<Item = &Tenant> {
        self.held.iter()
    }

    pub fn is_held(&self, tenant: &Tenant) -> bool {
        self.held.contains(tenant)
    }

    /// Checks that a tenant is not on hold.
    pub fn check_not_held(&self, tenant: &Tenant) -> Result<(), Rejection> {
        if self.is_held(tenant) { Err(Rejection::TenantHeld { tenant: tenant.clone() }) } else { Ok(()) }
    }

    pub(super) fn set_held(&mut self, tenant: Tenant, is_held: bool, events: &mut Vec<Event>) -> Result<(), Rejection> {
        if self.is_held(&tenant) == is_held {
            return Ok(());
        }
        if self.site().is_some() {
            return Err(Rejection::TenancyConflict { what: "a cell cannot put a tenant on hold".to_owned() });
        }
        if is_held {
            self.revoke_leases(|owner, _| *owner == tenant, events);
            self.held.insert(tenant.clone());
        } else {
            self.held.remove(&tenant);
        }
        events.push(Event::TenancyChanged { tenant });
        Ok(())
    }
}
