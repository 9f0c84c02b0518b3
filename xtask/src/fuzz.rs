//! Builds the fuzz targets with coverage instrumentation and runs each under libFuzzer for a fixed time.
//!
//! The instrumentation comes from LLVM and works on stable Rust. The fuzzing corpus is cached, so each run continues
//! from the last. A failing input is printed with the command that reproduces it.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

use anyhow::{Context, Result, bail, ensure};

use crate::process::{cargo, program};
use crate::workspace::{Workspace, cache, path};

/// Manifest of the fuzz targets. They have their own workspace because they are instrumented and never shipped.
pub(crate) const MANIFEST: &str = "fuzz/Cargo.toml";

const SECONDS_PER_TARGET: u32 = 60;

/// Compiler flags for libFuzzer's coverage feedback: edge counters, a PC table and comparison tracing.
const INSTRUMENTATION: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares --cfg fuzzing";

/// Memory and time limits for libFuzzer. Correct code stays far below them, because an input is at most 4 KiB and
/// should be copied only a few times.
const LIMITS: [&str; 3] = ["-malloc_limit_mb=64", "-rss_limit_mb=1024", "-timeout=10"];

/// Builds all targets, and returns their directory.
pub(crate) fn build() -> Result<PathBuf> {
    let dir = cache()?.join("fuzz");
    let host = host()?;
    // An explicit `--target` keeps the instrumentation out of build scripts, which would fail to link with it.
    cargo(&["build", "--locked", "--release", "--manifest-path", MANIFEST, "--target", &host])
        .with_env("RUSTFLAGS", INSTRUMENTATION)
        .with_env("CARGO_TARGET_DIR", &path(&dir)?)
        .run()?;
    Ok(dir.join(&host).join("release"))
}

/// Runs all targets in parallel and reports their failures together.
pub(crate) fn run() -> Result<()> {
    let workspace = Workspace::load_separate(MANIFEST)?;
    let (programs, dir) = (build()?, cache()?.join("fuzz"));
    let failures: Vec<String> = thread::scope(|scope| {
        let targets = workspace.packages.iter().flat_map(|package| &package.targets);
        let runs: Vec<_> = targets
            .map(|target| (&target.name, scope.spawn(|| fuzz(&target.name, &programs.join(&target.name), &dir))))
            .collect();
        let results =
            runs.into_iter().map(|(name, run)| (name, run.join().expect("a fuzz target's run does not panic")));
        results.filter_map(|(name, outcome)| outcome.err().map(|error| format!("{name}: {error:#}"))).collect()
    });
    ensure!(failures.is_empty(), "these targets failed:\n{}", failures.join("\n"));
    Ok(())
}

fn fuzz(name: &str, binary: &Path, dir: &Path) -> Result<()> {
    let binary = path(binary)?;
    let (corpus, failed) = (dir.join("corpus").join(name), dir.join("failed").join(name));
    if failed.exists() {
        fs::remove_dir_all(&failed).with_context(|| format!("failed to remove {}", failed.display()))?;
    }
    for dir in [&corpus, &failed] {
        fs::create_dir_all(dir).with_context(|| format!("failed to create {}", dir.display()))?;
    }
    let time = format!("-max_total_time={SECONDS_PER_TARGET}");
    let artifacts = format!("-artifact_prefix={}/", failed.display());
    let corpus = path(&corpus)?;
    let mut arguments = vec![time.as_str(), &artifacts, "-print_final_stats=1"];
    arguments.extend(LIMITS);
    arguments.push(&corpus);
    let (succeeded, output) = program(&binary, &arguments).run_capturing_stderr()?;
    // Without coverage data, libFuzzer only warns and continues with unguided inputs.
    ensure!(!output.contains("Is the code instrumented"), "{name} was compiled without instrumentation");
    if succeeded {
        // The full output has thousands of lines, which would hide the failures of other steps.
        eprintln!("{name}: {}", output.lines().rfind(|line| line.starts_with("Done ")).unwrap_or("passed"));
        return Ok(());
    }
    eprint!("{output}");
    let inputs = fs::read_dir(&failed).with_context(|| format!("failed to list {}", failed.display()))?;
    for input in inputs {
        let input = input.with_context(|| format!("failed to list {}", failed.display()))?.path();
        let bytes = fs::read(&input).with_context(|| format!("failed to read {}", input.display()))?;
        eprintln!("{name} fails with b\"{}\"\nto reproduce: {binary} {}", bytes.escape_ascii(), input.display());
    }
    bail!("the failing inputs are printed above")
}

/// Returns the compiler's host target triple.
fn host() -> Result<String> {
    let output = program("rustc", &["-vV"]).output()?;
    let output = String::from_utf8_lossy(&output);
    let host = output.lines().find_map(|line| line.strip_prefix("host: "));
    Ok(host.context("`rustc -vV` printed no host triple")?.to_owned())
}
