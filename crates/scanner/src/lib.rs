//! Sandboxed processes that handle untrusted files and rules: their launcher, wire protocol and main loops.
//!
//! ```text
//!  caller with files to scan ── Driver ──► Process ──fds──────► serve, sandboxed ──► libyara or YARA-X
//!  caller with rules to check ── compiler ────────────────────► serve, sandboxed ──► libyara or YARA-X
//!  caller with rules to split ── analysis ────────────────────► serve, sandboxed
//!  caller with a report ──────── document ────────────────────► serve, sandboxed
//!  caller with a file to view ── inspector ───────────────────► serve, sandboxed
//! ```
//!
//! [`driver`] enforces timeouts, restarts scanners and attributes crashes. The caller chooses and opens the files.

pub mod analysis;
mod budget;
pub mod bundle;
mod child;
pub mod compiler;
pub mod content;
pub mod document;
pub mod driver;
mod fork_server;
pub mod inspector;
mod namespaces;
mod notices;
mod one_pass;
mod passwords;
mod process;
mod sandbox;
mod scanner;
mod spill;
pub mod wire;

pub use budget::SharedBudget;
pub use child::{reset_sigchld, run_if_child};
pub use fork_server::ForkServer;
pub use passwords::{MAX_PASSWORDS, Passwords, PasswordsError};
pub use process::{Error as ProcessError, Launcher, parse_file_timeout};
pub use sandbox::{Error as SandboxError, Sandbox};
pub use sniff::{CONTAINER_HEAD_BYTES, may_be_container};
