//! Limits `cargo test` to some packages while reusing the workspace build.
//!
//! With `--package`, cargo would resolve features for that package alone and recompile half of the dependencies.
//! Instead, xtask acts as cargo's test runner and skips the binaries of other packages.

use std::env;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result};
use clap::Args;

/// The packages whose tests should run.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Packages {
    Only(&'static str),
    Without(&'static str),
}

/// Returns the value of cargo's `--config` option that makes xtask the test runner.
pub(crate) fn runner(packages: Packages) -> Result<String> {
    // Use `argv[0]` rather than `current_exe`, because the build step may have replaced this binary.
    let xtask = env::args_os().next().context("argv[0] is missing")?;
    let xtask = std::path::absolute(xtask).context("failed to find this program")?;
    let xtask = xtask.to_str().context("this program's path is not UTF-8")?;
    let (option, package) = match packages {
        Packages::Only(package) => ("--only", package),
        Packages::Without(package) => ("--without", package),
    };
    // A JSON array of strings is also valid TOML.
    let args = serde_json::to_string(&[xtask, "run-test", option, package, "--"])
        .context("failed to serialize the runner command")?;
    Ok(format!("target.'cfg(all())'.runner = {args}"))
}

/// Arguments of the test runner. Cargo appends the test binary and sets its environment.
#[derive(Args, Debug)]
pub(crate) struct RunTest {
    /// Run only this package's test binaries
    #[arg(long, conflicts_with = "without")]
    only: Option<String>,
    /// Skip this package's test binaries
    #[arg(long)]
    without: Option<String>,
    /// The test binary and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl RunTest {
    /// Replaces this process with the test binary. If the binary's package is not selected, returns success without
    /// running the binary.
    pub(crate) fn run(self) -> Result<ExitCode> {
        let package = env::var("CARGO_PKG_NAME").unwrap_or_default();
        if !self.selects(&package) {
            return Ok(ExitCode::SUCCESS);
        }
        let [program, arguments @ ..] = &self.command[..] else { unreachable!("clap requires one") };
        Err(Command::new(program).args(arguments).exec())
            .with_context(|| format!("failed to run {}", program.display()))
    }

    fn selects(&self, package: &str) -> bool {
        self.only.as_deref().is_none_or(|only| only == package)
            && self.without.as_deref().is_none_or(|without| without != package)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selects_or_excludes_a_package() {
        let run = |only: Option<&str>, without: Option<&str>| RunTest {
            only: only.map(str::to_owned),
            without: without.map(str::to_owned),
            command: Vec::new(),
        };
        assert!(run(Some("e2e"), None).selects("e2e"));
        assert!(!run(Some("e2e"), None).selects("cli"));
        assert!(!run(None, Some("e2e")).selects("e2e"));
        assert!(run(None, Some("e2e")).selects("cli"));
    }

    #[test]
    fn runner_config_is_an_argument_array() {
        let config = runner(Packages::Only("e2e")).unwrap();
        let args = config.strip_prefix("target.'cfg(all())'.runner = ").unwrap();
        let args: Vec<String> = serde_json::from_str(args).unwrap();
        assert_eq!(args[1..], ["run-test", "--only", "e2e", "--"]);
    }
}
