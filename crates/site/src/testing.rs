//! Builders for tests.

use std::path::Path;

use protocol::v1::{self, TenancyPhase};
use types::{Name, Tenant};

use crate::{JoinedCell, PlacedTenant, Placement, SiteFile, placement::MoveRequest};

pub(crate) fn name(name: &str) -> Name {
    name.parse().unwrap()
}

pub(crate) fn tenant(name: &str) -> Tenant {
    name.parse().unwrap()
}

/// Returns a site file with the shared cells `a`, `b` and `c` and the spare cell `s`. Tenants with more than 100 files
/// get a dedicated cell.
pub(crate) fn file() -> SiteFile {
    let text = "
storage: s3://site
isolate_above_files: 100
cells: {a: {addresses: ['a:1']}, b: {addresses: ['b:1']}, c: {addresses: ['c:1']}, s: {addresses: ['s:1'], spare: true}}
tenants: {confined: {allowed_prefixes: ['s3://x', 's3://y/']}}";
    SiteFile::parse(text, Path::new("/")).unwrap()
}

/// Returns a placement in which all cells of [`file`] have joined. Each entry is a tenant, its cell and its epoch.
pub(crate) fn placement(tenants: &[(&str, &str, u64)]) -> Placement {
    let mut placement = Placement::new("site".to_owned());
    let joined = |cell: Name| (cell.clone(), JoinedCell { storage: format!("s3://{cell}") });
    placement.cells.extend(file().cells.into_keys().map(joined));
    let placed = tenants.iter().map(|(it, cell, epoch)| (tenant(it), PlacedTenant::new(name(cell), *epoch)));
    placement.tenants.extend(placed);
    placement
}

pub(crate) fn order(to: &str) -> MoveRequest {
    MoveRequest::new(name(to), "ada".to_owned(), 0)
}

/// Returns the state of the tenant `red` in one cell.
pub(crate) fn tenancy(phase: TenancyPhase, epoch: u64, move_epoch: u64, peer: &str) -> v1::Tenancy {
    let (tenant, peer) = ("red".to_owned(), peer.to_owned());
    v1::Tenancy { tenant, phase: phase.into(), epoch, move_epoch, peer, ..v1::Tenancy::default() }
}

pub(crate) fn serving(epoch: u64) -> v1::Tenancy {
    tenancy(TenancyPhase::Serving, epoch, 0, "")
}

pub(crate) fn suspended(tenancy: v1::Tenancy) -> v1::Tenancy {
    v1::Tenancy { suspended: true, ..tenancy }
}
