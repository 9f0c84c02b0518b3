//! Runs the migration in `docs/key-value/dark-reads.md`, and checks the output that the guide shows.

use std::{
    env, fs,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;
use testkit::{Process, free_port};

use crate::cluster::{PROGRAM, eventually, stderr, stdout};

const PAGE: &str = "../docs/key-value/dark-reads.md";
const SECTION: &str = "## Migrate from Redis to kv-server";
/// The ports in the guide, which the test replaces with free ones.
const PORTS: [&str; 5] = ["7379", "7380", "7381", "9380", "9381"];

/// The process groups of the commands that have run, including their background jobs. They are killed on drop.
struct Groups(Vec<Process>);

impl Drop for Groups {
    fn drop(&mut self) {
        for shell in &self.0 {
            _ = kill_process_group(Pid::from_raw(shell.id().cast_signed()).unwrap(), Signal::KILL);
        }
    }
}

fn shell(script: &str, dir: &Path) -> Command {
    let path = format!("{}:{}", Path::new(PROGRAM).parent().unwrap().display(), env::var("PATH").unwrap());
    let mut command = Command::new("bash");
    command.args(["-e", "-c", script]).current_dir(dir).env("PATH", path).stdin(Stdio::null());
    command.env("no_proxy", "127.0.0.1");
    command
}

#[test]
fn migration_guide_works() {
    let page = fs::read_to_string(testkit::package_path(PAGE)).unwrap();
    let mut section = page.split_once(SECTION).unwrap().1.split("\n## ").next().unwrap().to_owned();
    for port in PORTS {
        // Match the preceding character too, so that these digits are not found inside a port number that was
        // substituted earlier.
        let free = free_port();
        for before in [':', ' '] {
            section = section.replace(&format!("{before}{port}"), &format!("{before}{free}"));
        }
    }
    let blocks: Vec<_> = section.split("```").skip(1).step_by(2).map(|block| block.split_once('\n').unwrap()).collect();
    let (dir, mut groups, mut checks) = (TempDir::new().unwrap(), Groups(Vec::new()), 0);
    for (index, (_, script)) in blocks.iter().enumerate().filter(|(_, (language, _))| *language == "sh") {
        if let Some(("text", expected)) = blocks.get(index + 1) {
            // In the guide, a command that is followed by its output is read-only. It can therefore be retried until
            // the previous step has taken effect.
            eventually(&format!("{script}prints\n{expected}"), || {
                let output = shell(script, dir.path()).output().unwrap();
                let printed = stdout(&output) + &stderr(&output);
                (printed.trim_end() == expected.trim_end()).then_some(()).ok_or(printed)
            });
            checks += 1;
        } else {
            groups.0.push(Process::spawn(shell(script, dir.path()).process_group(0)));
            assert!(groups.0.last_mut().unwrap().wait().success(), "{script}");
        }
    }
    assert!(checks >= 6, "only {checks} outputs were checked");
}
