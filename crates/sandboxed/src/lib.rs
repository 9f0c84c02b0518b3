//! The main loops of the sandboxed processes, which parse untrusted files and rules.
//!
//! [`scanner`] starts these processes and defines their messages. Only an executable's `main` depends on this crate: it
//! passes [`serve`] to [`scanner::run_if_child`]. A server's library therefore cannot call the parsers of archives and
//! documents, and is not recompiled when they change. `cargo xtask verify tidy` enforces that.

mod analysis;
mod bundle;
mod compiler;
mod document;
mod inspector;
mod scan;
mod spill;

use std::process::ExitCode;

use scanner::Role;

/// Enters the sandbox, does the work of `role`, and returns the exit code. The process must be single-threaded.
pub fn serve(role: Role<'_>) -> ExitCode {
    match role {
        Role::Compiler { operation, memory_limit } => {
            scanner::compiler::serve(operation, memory_limit, compiler::dispatch)
        }
        Role::Scanner { sandbox, yara_x, may_spill } => scan::serve(&sandbox, yara_x, may_spill),
        Role::Inspector(sandbox) => inspector::serve(&sandbox),
    }
}
