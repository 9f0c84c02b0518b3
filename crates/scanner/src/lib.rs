//! Starts the sandboxed processes that handle untrusted files and rules, and defines their sandbox and wire protocol.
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
//!
//! The crate `sandboxed` has the main loops of these processes, and only executables depend on it.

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
pub mod one_pass;
mod passwords;
mod process;
mod sandbox;
mod spawner;
pub mod wire;

pub use budget::SharedBudget;
pub use child::{KillSwitch, Role, Serve, reset_sigchld, run_if_child};
pub use fork_server::ForkServer;
pub use passwords::{MAX_PASSWORDS, Passwords, PasswordsError};
pub use process::{Error as ProcessError, Launcher, parse_file_timeout};
pub use sandbox::{Error as SandboxError, Sandbox, die_with_parent};
pub use sniff::{CONTAINER_HEAD_BYTES, may_be_container};
pub use spawner::start_spawner;
