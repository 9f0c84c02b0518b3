//! Assigns tenants to the cells (clusters) of a site, and moves tenants between cells.
//!
//! ```text
//! site file ──► Site ◄── routers: place new tenants, open and abort moves
//!                ▲
//!            Controller ──► cells: join, sync access, confirm, copy, cut over
//!                │
//!                └──► storage: placement.json, moves/<tenant>.json
//! ```
//!
//! Each cell's Raft state decides which tenants it serves. The placement only records that, along with what
//! administrators have requested, so it can be rebuilt from the cells. Any number of controllers may run.
//!
//! [`Site`] and [`Controller`] do all I/O through [`Cells`], [`SiteStore`] and [`Clock`], and spawn no tasks. They can
//! therefore also run in a deterministic simulation.

mod access;
mod cell;
mod clock;
mod connections;
mod controller;
mod file;
mod grpc_cell;
mod lost;
mod moves;
mod operations;
mod placement;
mod progress;
mod site;
mod storage;
mod survey;
#[cfg(test)]
mod testing;
mod transfer;
mod watched_file;

pub use cell::{Cell, Cells, Reply};
pub use clock::Clock;
pub use connections::Connections;
pub use controller::{Controller, Health, MoveHealth, Settings, Totals};
pub use file::{CellConfig, SiteFile, TenantConfig};
pub use lost::{has_copy, lost_message};
pub use placement::{CellKind, ClosedMove, JoinedCell, Limits, Move, Outcome, PlacedTenant, Placement};
pub use progress::Stage;
pub use site::{OpenError, Site};
pub use storage::SiteStore;
