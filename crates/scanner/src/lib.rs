//! Sandboxed processes that handle untrusted files and rules: their launcher, wire protocol and main loops.
//!
//! ```text
//!  caller with files to scan ── Process ──► Connection ──fds──► serve, sandboxed ──► libyara
//!  caller with rules to check ── compiler ────────────────────► serve, sandboxed ──► libyara
//! ```
//!
//! The caller uses the `supervision` crate to assign files, enforce timeouts and attribute crashes.

pub mod compiler;
pub mod content;
mod namespaces;
mod notices;
mod process;
mod sandbox;
mod scanner;
pub mod wire;

pub use process::{Error as ProcessError, Launcher, Process, run_if_child};
pub use sandbox::{Error as SandboxError, Sandbox};
