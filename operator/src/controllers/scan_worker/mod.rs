//! The ScanWorker controller, which runs a Deployment of workers and can scale it with the backlog.
//!
//! ```text
//! spec, its Orchestrator, its datasets ──objects──► Deployment
//! spec.darkReads ──dark_reads──► ConfigMap with the percentages
//! leader: sessions, backlog ──scaling──► number of pods ──► /scale
//!                        └──────────────status──► counts, conditions
//! ```

mod controller;
mod dark_reads;
mod memory;
mod objects;
mod scaling;
mod status;
mod storage_health;
mod storage_profiles;
#[cfg(test)]
mod tests;

pub(crate) use controller::{pools, run};
