//! The AlertDestination controller.
//!
//! ```text
//! spec, Secrets ──request──► PutDestination, if either side changed
//! annotations ──actions──► test · replay
//! cluster's destination ──status──► receipt and conditions
//! ```
//!
//! Only administrators may write these resources, so the operator approves each destination that it stores. Others
//! can replace a tagged corpus and remove the stored destination, so the status remembers the approved location.

mod actions;
mod controller;
pub(crate) mod references;
mod request;
mod start;
mod status;
#[cfg(test)]
mod tests;

pub(crate) use controller::run;
