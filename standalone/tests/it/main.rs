//! Tests of the entry points. The packages `orchestrator` and `scan-worker` test everything else.
//!
//! `cargo test --workspace` builds the executables for those packages only because this one has an integration test.

use std::process::{Command, Stdio};

#[test]
fn each_program_can_run_as_a_scanner() {
    for program in [env!("CARGO_BIN_EXE_orchestrator"), env!("CARGO_BIN_EXE_scan-worker")] {
        let mut command = Command::new(program);
        command.args(["scanner", "--memory-limit-bytes=1073741824"]).stdin(Stdio::null());
        let output = command.output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains("the scanner needs the supervisor's socket"), "{program}: {stderr}");
        assert!(!output.status.success(), "{program}");
    }
}
