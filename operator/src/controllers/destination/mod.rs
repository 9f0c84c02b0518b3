//! The AlertDestination controller.
//!
//! ```text
//! spec, Secrets ──request──► PutDestination, if either side changed
//! annotations ──actions──► test · replay
//! cluster's destination ──status──► receipt and conditions
//! ```
//!
//! Only administrators may write these resources, so the operator's put also approves the destination.

mod actions;
mod controller;
mod request;
mod status;
#[cfg(test)]
mod tests;

pub(crate) use controller::run;
