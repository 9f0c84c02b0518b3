//! Tests `dragnet scan` with the URLs of buckets.

mod fake;
mod faults;
mod real;
mod storage_check;

use std::{
    env, fs,
    process::{Command, Output},
};

use serde_json::Value;
use tempfile::TempDir;

use crate::{cluster::PROGRAM, runner::json_lines};

const MARKER: &str = "a tiger-beetle";
const RULES: &str = r#"
rule marker { strings: $a = "tiger-beetle" condition: $a }
rule url { condition: filepath == "s3://samples/in/named.exe" and filename == "named.exe" }
"#;

/// A directory with `rules.yar`, and the variables that select a server.
struct Fixture {
    dir: TempDir,
    variables: Vec<(&'static str, String)>,
}

impl Fixture {
    fn new(variables: Vec<(&'static str, String)>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("rules.yar"), RULES).unwrap();
        Self { dir, variables }
    }

    /// Returns a command that has the fixture's cloud settings and none of this machine's.
    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        for name in env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
            let is_cloud = ["AWS_", "AZURE_", "GOOGLE_"].iter().any(|prefix| name.starts_with(prefix));
            if is_cloud || name.to_ascii_uppercase().ends_with("_PROXY") {
                command.env_remove(name);
            }
        }
        command.envs(self.variables.clone()).current_dir(&self.dir);
        command
    }

    fn scan_command(&self, args: &[&str]) -> Command {
        let mut command = self.command(PROGRAM);
        command.args(["scan", "--rules", "rules.yar", "--no-cache"]).args(args);
        command
    }

    fn scan(&self, args: &[&str]) -> Output {
        self.scan_command(args).output().unwrap()
    }
}

/// Returns the sorted paths of the matched files, and the receipt, from the output of `--json`.
fn parse(output: &Output) -> (Vec<String>, Value) {
    let mut lines = json_lines(output);
    let receipt = lines.pop().unwrap_or_else(|| panic!("{output:?}"))["receipt"].take();
    let mut paths: Vec<_> = lines.iter().map(|line| line["path"].as_str().unwrap().to_owned()).collect();
    paths.sort();
    (paths, receipt)
}

fn counts<const N: usize>(receipt: &Value, fields: [&str; N]) -> [u64; N] {
    fields.map(|field| receipt[field].as_u64().unwrap_or_else(|| panic!("no {field} in {receipt}")))
}
