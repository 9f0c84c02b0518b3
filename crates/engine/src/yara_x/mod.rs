//! Compiles rules and scans bytes with YARA-X.
//!
//! YARA-X runs behind the same prefilter as libyara, but its scans cannot be guided: it searches the file itself, and
//! evaluates every rule of a program.

pub(crate) mod check;
mod compile;
mod confirm;
mod lengths;
mod owned_scanner;
mod preload;
mod results;
mod scan;
mod shards;

pub(crate) use compile::{compile, load, new_compiler};
pub use lengths::with_search_method;
pub(crate) use lengths::{Placement, search_method};
pub use preload::{Preload, SavedProgram};
pub(crate) use scan::Compiled;
pub use scan::start_yara_x_timer;
