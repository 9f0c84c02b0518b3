//! Entry point of the standalone worker and its scanner processes. The `dragnet` binary includes both as well.

use std::process::ExitCode;

fn main() -> ExitCode {
    match scanner::run_if_child() {
        Some(code) => code,
        None => scan_worker::program::run(std::env::args_os().collect()),
    }
}
