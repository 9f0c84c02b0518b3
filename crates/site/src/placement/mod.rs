//! Records which cell serves each tenant, and whether the tenant is pinned or moving. All functions here are pure.

mod moves;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tonic::Status;
use types::{Name, Tenant};

use crate::SiteFile;
pub(crate) use moves::MoveRequest;
pub use moves::{ClosedMove, Limits, Move, Outcome};

/// The format version of the JSON document. A program rejects a newer version, because rewriting the document would
/// drop unknown fields.
const FORMAT: u32 = 1;

/// The epoch of a tenant that has never moved.
pub(crate) const FIRST_EPOCH: u64 = 1;

/// The content of `placement.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    format: u32,
    /// Number of times that the placement has been updated.
    pub revision: u64,
    pub site_id: String,
    /// The cells that have joined the site.
    pub cells: BTreeMap<Name, JoinedCell>,
    pub tenants: BTreeMap<Tenant, PlacedTenant>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinedCell {
    /// URL of the cell's object storage, which no other cell may use.
    pub storage: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacedTenant {
    pub cell: Name,
    /// The epoch at which `cell` became the tenant's owner.
    pub epoch: u64,
    /// The highest epoch that any attempt to move the tenant has used.
    pub last_epoch: u64,
    /// Whether a cell has served the tenant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_served: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned_to: Option<Name>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open_move: Option<Move>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_move: Option<ClosedMove>,
}

impl PlacedTenant {
    pub(crate) fn new(cell: Name, epoch: u64) -> Self {
        Self { cell, epoch, last_epoch: epoch, was_served: false, pinned_to: None, open_move: None, last_move: None }
    }

    /// Returns whether the tenant may have state. If no cell has such a tenant, it is lost rather than new.
    pub fn has_state(&self) -> bool {
        self.was_served || self.epoch != FIRST_EPOCH
    }

    /// Returns whether the tenant is on the cell or moving to it.
    fn occupies(&self, cell: &Name) -> bool {
        self.cell == *cell || self.open_move.as_ref().is_some_and(|open| open.to == *cell)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CellKind {
    /// Receives new tenants.
    Shared,
    /// Empty, and reserved for one tenant.
    Spare,
    /// A former spare cell that is now reserved for one tenant. The tenant may still be moving in. The cell becomes a
    /// spare again once the tenant leaves.
    Dedicated,
}

impl CellKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Shared => "shared",
            Self::Spare => "spare",
            Self::Dedicated => "dedicated",
        }
    }
}

impl Placement {
    pub(crate) fn new(site_id: String) -> Self {
        Self { format: FORMAT, revision: 1, site_id, cells: BTreeMap::new(), tenants: BTreeMap::new() }
    }

    pub(crate) fn decode(json: &[u8]) -> Result<Self, Status> {
        #[derive(Deserialize)]
        struct Header {
            format: u32,
        }

        let corrupt = |error| {
            protocol::client::failing(format!(
                "placement.json is corrupt ({error}); delete it, and a controller will rebuild it from the cells"
            ))
        };
        let Header { format } = serde_json::from_slice(json).map_err(corrupt)?;
        if format > FORMAT {
            let message =
                format!("placement.json has format {format}, but this release reads {FORMAT}; upgrade this program");
            return Err(protocol::client::failing(message));
        }
        serde_json::from_slice(json).map_err(corrupt)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec_pretty(self).expect("all keys are strings")
    }

    /// Returns the cell that is recorded as serving the tenant. The record may be out of date.
    pub fn cell_of(&self, tenant: &Tenant) -> Option<&Name> {
        self.tenants.get(tenant).map(|placed| &placed.cell)
    }

    pub fn kind(&self, file: &SiteFile, cell: &Name) -> CellKind {
        if !file.cells.get(cell).is_some_and(|config| config.spare) {
            CellKind::Shared
        } else if self.tenants.values().any(|placed| placed.occupies(cell)) {
            CellKind::Dedicated
        } else {
            CellKind::Spare
        }
    }

    /// Assigns a new tenant to the shared cell with the fewest files. Ties go to the cell with the fewest tenants. Does
    /// nothing if the tenant already has a cell.
    ///
    /// `files` holds the file count of each reachable cell. Other cells are not considered.
    pub(crate) fn place(
        &mut self,
        file: &SiteFile,
        tenant: &Tenant,
        files: &BTreeMap<Name, u64>,
    ) -> Result<(), Status> {
        if self.tenants.contains_key(tenant) {
            return Ok(());
        }
        self.check_listed(file, tenant)?;
        let tenants_on = |cell: &Name| self.tenants.values().filter(|placed| placed.occupies(cell)).count();
        let shared = files
            .iter()
            .filter(|(cell, _)| self.cells.contains_key(*cell) && self.kind(file, cell) == CellKind::Shared);
        let (cell, _) = shared.min_by_key(|(cell, files)| (**files, tenants_on(cell))).ok_or_else(|| {
            protocol::client::failing(format!("no shared cell is available for the new tenant {tenant}"))
        })?;
        self.tenants.insert(tenant.clone(), PlacedTenant::new(cell.clone(), FIRST_EPOCH));
        Ok(())
    }

    /// Checks that a tenant exists already, or that the site file allows it to be created.
    fn check_listed(&self, file: &SiteFile, tenant: &Tenant) -> Result<(), Status> {
        if !file.listed_tenants_only || file.tenants.contains_key(tenant) || self.tenants.contains_key(tenant) {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "tenant {tenant} is not in the site file; add it under `tenants`, or try again if it was just added"
        )))
    }

    /// Checks that a tenant may be put on a cell.
    pub(crate) fn check_destination(&self, file: &SiteFile, tenant: &Tenant, cell: &Name) -> Result<(), Status> {
        let Some(config) = file.cells.get(cell) else {
            let names: Vec<_> = file.cells.keys().map(Name::as_str).collect();
            return Err(Status::not_found(format!("there is no cell {cell}; the site has {}", names.join(", "))));
        };
        if !self.cells.contains_key(cell) {
            let message = format!("cell {cell} has not joined the site; see the log of `dragnet site control`");
            return Err(Status::failed_precondition(message));
        }
        match self.tenants.iter().find(|(other, placed)| *other != tenant && placed.occupies(cell)) {
            Some((other, _)) if config.spare && self.cell_of(tenant) != Some(cell) => {
                Err(Status::failed_precondition(format!("cell {cell} is dedicated to tenant {other}")))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn tenant_mut(&mut self, tenant: &Tenant) -> Result<&mut PlacedTenant, Status> {
        self.tenants.get_mut(tenant).ok_or_else(|| no_such_tenant(tenant))
    }
}

pub(crate) fn no_such_tenant(tenant: &Tenant) -> Status {
    Status::not_found(format!("the site has no tenant {tenant}; see `dragnet tenant list`"))
}
