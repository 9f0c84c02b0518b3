//! Keeps the cluster's object storage usable: the right volume, with every object that the state refers to.
//!
//! ```text
//! adoption ──► the storage has the cluster's marker, or nothing is written to it
//! scrub    ──► reads each object in turn ──► damage: missing or corrupt ──► repair: list or scan again
//! ```
//!
//! Only repairs enter the Raft log. A new leader finds the damage again.

mod adoption;
pub(crate) mod artifacts;
pub(crate) mod health;
mod damage;
pub(crate) mod object;
pub(crate) mod repair;
mod scrub;

pub(crate) use adoption::Adoption;
pub(crate) use damage::Damage;
pub(crate) use scrub::scrub_loop;
