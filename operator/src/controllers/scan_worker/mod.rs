//! The ScanWorker controller, which runs a Deployment of workers and can scale it with the backlog.
//!
//! ```text
//! spec, its Orchestrator, its datasets ──objects──► Deployment
//! leader: sessions, backlog ──scaling──► number of pods ──► /scale
//!                        └──────────────status──► counts, conditions
//! ```

mod controller;
mod objects;
mod scaling;
mod status;
#[cfg(test)]
mod tests;

pub(crate) use controller::{pools, run};
