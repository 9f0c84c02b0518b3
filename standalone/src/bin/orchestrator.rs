//! The standalone orchestrator binary. The `dragnet` binary also embeds the orchestrator.

use std::process::ExitCode;

fn main() -> ExitCode {
    scanner::run_if_child(sandboxed::serve).unwrap_or_else(|| orchestrator::program::run(std::env::args_os().collect()))
}
