//! Tests a worker on a machine that forbids its sandbox.

use std::process::Command;

use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use testkit::{Process, free_address, workspace_program};

#[test]
fn worker_that_cannot_sandbox_its_scanners_exits_with_the_cause() {
    // Like a container's profile, this filter denies `seccomp`. It applies only to this thread and its children.
    let start = || {
        let seccomp = if cfg!(target_arch = "x86_64") { 317 } else { 277 };
        let eperm = 1;
        let architecture = std::env::consts::ARCH.try_into().unwrap();
        let rules = [(seccomp, Vec::new())].into();
        let filter = SeccompFilter::new(rules, SeccompAction::Allow, SeccompAction::Errno(eperm), architecture);
        seccompiler::apply_filter(&BpfProgram::try_from(filter.unwrap()).unwrap()).unwrap();
        let mut command = Command::new(workspace_program("scan-worker"));
        Process::spawn(command.args(["--orchestrators", &free_address()]))
    };
    let mut worker = std::thread::spawn(start).join().unwrap();
    assert!(!worker.wait().success());
    assert!(worker.log().contains("cannot start a sandboxed process: failed to apply the seccomp"), "{}", worker.log());
}
