//! Pure state machines for supervising a scanner process: startup, hang detection, restart backoff and crash
//! attribution.
//!
//! ```text
//!  events and their times ──► Lifecycle ──► actions: start, kill, close input
//!  files in flight at a crash ──► retry_decisions ──► resend · retry alone · record an exception
//! ```
//!
//! This crate uses no processes, sockets or clocks. The driver in `scanner` reports events, passes the time since the
//! driver started as the argument `now`, and carries out the actions.

mod blame;
mod lifecycle;
mod limits;

pub use blame::{ExitCause, InFlight, RetryDecision, retry_decisions};
pub use lifecycle::{Action, Event, Lifecycle};
pub use limits::Limits;

#[cfg(test)]
mod tests;
