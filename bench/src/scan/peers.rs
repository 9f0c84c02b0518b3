//! Runs the baseline programs (peers), which evaluate every rule on every file. Each peer compiles the rules once and
//! then scans lists of files.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use yara::Compiler;

use crate::measure::timed;
use crate::peer::{EXTERNALS, FILE_TIMEOUT_S};

/// Directory for rule files that use external variables.
///
/// Findings of these rules are not compared between programs. Dragnet sets the variables for each scanned file, but the
/// other programs use one value for all files.
pub(super) const WITH_VARIABLES: &str = "with-variables";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Peer {
    Yara,
    /// YARA-X.
    Yr,
    /// See [`super::libyara`].
    Libyara,
}

/// The result of one program's scan of a sample.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Measurement {
    pub(crate) seconds: f64,
    /// Number of (rule, file) matches.
    pub(crate) pairs: u64,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Yara => "yara",
            Self::Yr => "yr",
            Self::Libyara => "plain libyara",
        })
    }
}

impl Peer {
    /// Compiles the rules under `dir` into `output` and returns the files that have errors. `output` is valid only
    /// if there are none.
    pub(super) fn compile(self, dir: &Path, files: &[PathBuf], output: &Path) -> Result<Vec<PathBuf>> {
        let mut command = match self {
            Self::Yara => {
                let mut yarac = Command::new("yarac");
                yarac.arg("-w").args(EXTERNALS.iter().flat_map(|value| ["-d", value]));
                yarac.args(
                    files
                        .iter()
                        .enumerate()
                        .map(|(number, file)| format!("{}:{}", namespace(dir, number, file), file.display())),
                );
                yarac.arg(output);
                yarac
            }
            Self::Yr => {
                let mut yr = Command::new("yr");
                yr.args(["compile", "--disable-warnings", "--relaxed-re-syntax", "--path-as-namespace", "-o"])
                    .arg(output);
                yr.args(EXTERNALS.iter().flat_map(|value| ["-d".to_owned(), as_json(value)])).arg(dir);
                yr
            }
            Self::Libyara => return compile_with_libyara(dir, files, output).map(|()| Vec::new()),
        };
        let result = run(&mut command)?;
        if result.status.success() {
            return Ok(Vec::new());
        }
        let output_text = String::from_utf8_lossy(&result.stderr);
        // Errors look like `FILE(LINE): ...` or `--> FILE:LINE:COLUMN`.
        let is_named =
            |file: &&PathBuf| ["(", ":"].iter().any(|end| output_text.contains(&format!("{}{end}", file.display())));
        let invalid: Vec<_> = files.iter().filter(is_named).cloned().collect();
        ensure!(!invalid.is_empty(), "{self} failed to compile the rules: {}", output_text.trim());
        Ok(invalid)
    }

    /// Scans the files named in `list` with `threads` threads.
    pub(crate) fn scan(self, rules: &Path, list: &Path, threads: usize) -> Result<Measurement> {
        let threads = threads.to_string();
        let mut command;
        match self {
            Self::Yara => {
                command = Command::new("yara");
                command.args(["-w", "-e", "-a", FILE_TIMEOUT_S, "-p", &threads, "--scan-list", "-C"]);
            }
            Self::Yr => {
                command = Command::new("yr");
                command.args(["scan", "-e", "-o", "ndjson", "-p", &threads, "--scan-list", "-C"]);
            }
            Self::Libyara => {
                command = Command::new(std::env::current_exe().context("failed to locate the current executable")?);
                command.arg("libyara");
            }
        }
        command.arg(rules).arg(list);
        if self == Self::Libyara {
            command.arg(&threads);
        }
        let (output, time) = timed(|| run(&mut command))?;
        let output_text = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{self} failed with {}: {}", output.status, output_text.trim());
        let pairs = match self {
            Self::Libyara => {
                return serde_json::from_slice(&output.stdout).context("failed to parse the libyara measurement");
            }
            Self::Yara => {
                let lines = output.stdout.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
                lines.filter(|line| is_compared(&String::from_utf8_lossy(line))).count() as u64
            }
            Self::Yr => {
                let lines = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
                count_matches(&lines.collect::<Result<Vec<Value>, _>>().context("failed to parse the output of yr")?)
            }
        };
        Ok(Measurement { seconds: time.as_secs_f64(), pairs })
    }
}

/// Counts the (rule, file) matches in the JSON output of `yr` or `dragnet`.
pub(super) fn count_matches(lines: &[Value]) -> u64 {
    let rules = lines.iter().filter_map(|line| line["rules"].as_array()).flatten();
    rules.filter(|rule| rule["namespace"].as_str().is_some_and(is_compared)).count() as u64
}

/// Returns whether all programs should agree on the findings in `namespace`, which holds unless its rules use external
/// variables. Also accepts a whole line of `yara` output, which starts with the namespace.
pub(super) fn is_compared(namespace: &str) -> bool {
    !namespace.split([':', ' ']).next().unwrap_or_default().split('/').any(|part| part == WITH_VARIABLES)
}

/// Returns a unique namespace for a file, because rule names may repeat across files.
fn namespace(dir: &Path, number: usize, file: &Path) -> String {
    let kind = file.strip_prefix(dir).ok().and_then(|below| below.iter().next()).unwrap_or_default();
    format!("{}/{number}", kind.display())
}

fn compile_with_libyara(dir: &Path, files: &[PathBuf], output: &Path) -> Result<()> {
    let mut compiler = Compiler::new()?;
    for external in EXTERNALS {
        let (name, value) = external.split_once('=').context("an external variable has no value")?;
        match serde_json::from_str(value) {
            Ok(Value::Bool(value)) => compiler.define_variable(name, value)?,
            Ok(Value::Number(value)) => compiler.define_variable(name, value.as_i64().unwrap_or_default())?,
            _text => compiler.define_variable(name, value)?,
        }
    }
    for (number, file) in files.iter().enumerate() {
        let added = compiler.add_rules_file_with_namespace(file, &namespace(dir, number, file));
        compiler = added.with_context(|| format!("libyara failed to compile {}", file.display()))?;
    }
    compiler.compile_rules()?.save(output.to_str().context("the directory path is not UTF-8")?)?;
    Ok(())
}

/// Quotes a string value for `yr`: `filename=x` becomes `filename="x"`.
fn as_json(external: &str) -> String {
    match external.split_once('=') {
        Some((name, value)) if serde_json::from_str::<Value>(value).is_err() => {
            format!("{name}={}", Value::from(value))
        }
        _number => external.to_owned(),
    }
}

fn run(command: &mut Command) -> Result<Output> {
    let program = command.get_program().display().to_string();
    command.output().with_context(|| format!("failed to run {program}; `make setup` installs what is missing"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_of_rules_with_variables_are_not_compared() {
        assert!(is_compared("plain/12:rule /files/with-variables/x"));
        assert!(!is_compared("with-variables/3:rule /files/x"));
        let line =
            serde_json::json!({ "rules": [{ "namespace": "plain/a" }, { "namespace": "/rules/with-variables/b" }] });
        assert_eq!(count_matches(&[line]), 1);
    }

    #[test]
    fn quotes_string_variables_for_yr() {
        assert_eq!(
            (as_json("filename=x"), as_json("file_size=0")),
            ("filename=\"x\"".to_owned(), "file_size=0".to_owned())
        );
    }
}
