//! Builds the fuzz targets with coverage instrumentation and runs them under libFuzzer: all of them briefly, and a few
//! that the seed selects for longer.
//!
//! The instrumentation comes from LLVM and works on stable Rust. The fuzzing corpus is cached, so each run continues
//! from the last. A failing input is printed with the command that reproduces it.

use std::path::{Path, PathBuf};
use std::{fs, iter, thread};

use anyhow::{Context, Result, bail, ensure};

use crate::process::{cargo, program};
use crate::seed::Seed;
use crate::workspace::{cache, path, target_dir};

/// Manifest of the fuzz targets. They have their own workspace because they are instrumented and never shipped.
pub(crate) const MANIFEST: &str = "fuzz/Cargo.toml";

/// The variable that selects a target in the executable.
const TARGET: &str = "DRAGNET_FUZZ_TARGET";

/// The number of targets that get `LONG_SECONDS`. The others check their corpus again and get `SHORT_SECONDS`.
const LONG_TARGETS: usize = 4;
const LONG_SECONDS: u32 = 45;
const SHORT_SECONDS: u32 = 4;

/// Compiler flags for libFuzzer's coverage feedback: edge counters, a PC table and comparison tracing.
const INSTRUMENTATION: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares --cfg fuzzing";

/// Memory and time limits for libFuzzer. Correct code stays far below them, because an input is at most 4 KiB and
/// should be copied only a few times.
const LIMITS: [&str; 3] = ["-malloc_limit_mb=64", "-rss_limit_mb=1024", "-timeout=10"];

/// Returns the path of the executable that contains all targets.
pub(crate) fn executable() -> Result<PathBuf> {
    Ok(target_dir()?.join("fuzz").join(host()?).join("release/fuzz"))
}

fn build() -> Result<()> {
    // An explicit `--target` keeps the instrumentation out of build scripts, which would fail to link with it.
    cargo(&["build", "--locked", "--release", "--manifest-path", MANIFEST, "--target", &host()?])
        .with_env("RUSTFLAGS", INSTRUMENTATION)
        .with_env("CARGO_TARGET_DIR", &path(&target_dir()?.join("fuzz"))?)
        .run()
}

/// Runs the targets, one per core, and reports their failures together.
pub(crate) fn run(seed: Seed) -> Result<()> {
    build()?;
    let (binary, dir) = (path(&executable()?)?, cache()?.join("fuzz"));
    let names = String::from_utf8(program(&binary, &[]).output()?).context("a target's name is not UTF-8")?;
    let mut names: Vec<&str> = names.lines().collect();
    ensure!(!names.is_empty(), "{binary} lists no targets");
    names.sort_by_key(|name| seed.rank(name));
    let seconds = iter::repeat_n(LONG_SECONDS, LONG_TARGETS).chain(iter::repeat(SHORT_SECONDS));
    let runs: Vec<(&str, u32)> = names.into_iter().zip(seconds).collect();
    let mut failures = Vec::new();
    for batch in runs.chunks(thread::available_parallelism().context("failed to count the cores")?.get()) {
        let (binary, dir) = (&binary, &dir);
        thread::scope(|scope| {
            let start = |&(name, seconds)| (name, scope.spawn(move || fuzz(name, seconds, seed, binary, dir)));
            for (name, thread) in batch.iter().map(start).collect::<Vec<_>>() {
                let outcome = thread.join().expect("a fuzz target's run does not panic");
                failures.extend(outcome.err().map(|error| format!("{name}: {error:#}")));
            }
        });
    }
    ensure!(failures.is_empty(), "these targets failed:\n{}", failures.join("\n"));
    Ok(())
}

fn fuzz(name: &str, seconds: u32, seed: Seed, binary: &str, dir: &Path) -> Result<()> {
    let (corpus, failed) = (dir.join("corpus").join(name), dir.join("failed").join(name));
    if failed.exists() {
        fs::remove_dir_all(&failed).with_context(|| format!("failed to remove {}", failed.display()))?;
    }
    for dir in [&corpus, &failed] {
        fs::create_dir_all(dir).with_context(|| format!("failed to create {}", dir.display()))?;
    }
    let (time, seed) = (format!("-max_total_time={seconds}"), format!("-seed={}", seed.0));
    let artifacts = format!("-artifact_prefix={}/", failed.display());
    let corpus = path(&corpus)?;
    let mut arguments = vec![time.as_str(), &seed, &artifacts, "-print_final_stats=1"];
    arguments.extend(LIMITS);
    arguments.push(&corpus);
    let (succeeded, output) = program(binary, &arguments).with_env(TARGET, name).run_capturing_stderr()?;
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
        eprintln!("{name} fails with b\"{}\"", bytes.escape_ascii());
        eprintln!("to reproduce: {TARGET}={name} {binary} {}", input.display());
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
