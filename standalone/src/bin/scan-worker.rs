//! Entry point of the standalone worker and its scanner processes. The `dragnet` binary can also run as a worker or a
//! scanner.

use std::process::ExitCode;

fn main() -> ExitCode {
    match scanner::run_if_child(sandboxed::serve) {
        Some(code) => code,
        None => scan_worker::program::run(std::env::args_os().collect()),
    }
}
