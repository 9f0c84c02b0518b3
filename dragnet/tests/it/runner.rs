//! Runs `dragnet` commands for tests, and checks their exit codes.

use std::{
    ffi::{OsStr, OsString},
    path::{Path, PathBuf},
    process::{Command, Output},
};

use serde_json::Value;

use crate::cluster::{dragnet, stderr, stdout};

/// The arguments of a command: a list, or a line that is split at whitespace.
pub(crate) trait Args {
    fn words(&self) -> Vec<&str>;
}

impl Args for str {
    fn words(&self) -> Vec<&str> {
        self.split_whitespace().collect()
    }
}

impl Args for String {
    fn words(&self) -> Vec<&str> {
        self.as_str().words()
    }
}

impl Args for [&str] {
    fn words(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl<const N: usize> Args for [&str; N] {
    fn words(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl Args for Vec<&str> {
    fn words(&self) -> Vec<&str> {
        self.clone()
    }
}

/// Runs commands in a test's directory. Fixtures that several files share dereference to their `Cli`.
#[derive(Clone)]
pub(crate) struct Cli {
    dir: PathBuf,
    /// Environment variables to set, or to remove if the value is `None`. Later entries take precedence.
    env: Vec<(&'static str, Option<OsString>)>,
}

impl Cli {
    /// Creates a runner for the cluster at `addresses`, which are separated by commas.
    pub(crate) fn new(addresses: &str, dir: &Path) -> Self {
        Self::without_cluster(dir).with_env("DRAGNET_CLUSTER", addresses)
    }

    pub(crate) fn without_cluster(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), env: Vec::new() }
    }

    pub(crate) fn with_env(mut self, name: &'static str, value: impl AsRef<OsStr>) -> Self {
        self.env.push((name, Some(value.as_ref().to_owned())));
        self
    }

    pub(crate) fn without_env(mut self, names: &[&'static str]) -> Self {
        self.env.extend(names.iter().map(|name| (*name, None)));
        self
    }

    pub(crate) fn command(&self, args: &(impl Args + ?Sized)) -> Command {
        let mut command = dragnet(&args.words());
        command.current_dir(&self.dir);
        for (name, value) in &self.env {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        command
    }

    /// Runs a command, whatever its exit code.
    pub(crate) fn run(&self, args: &(impl Args + ?Sized)) -> Output {
        self.command(args).output().unwrap()
    }

    /// Runs a command that must exit with `code`.
    #[track_caller]
    pub(crate) fn exits_with(&self, args: &(impl Args + ?Sized), code: i32) -> Output {
        let output = self.run(args);
        assert_eq!(output.status.code(), Some(code), "{:?}: {}{}", args.words(), stdout(&output), stderr(&output));
        output
    }

    /// Like [`Cli::exits_with`], but returns the standard output and the standard error as text.
    #[track_caller]
    pub(crate) fn streams(&self, args: &(impl Args + ?Sized), code: i32) -> (String, String) {
        let output = self.exits_with(args, code);
        (stdout(&output), stderr(&output))
    }

    /// Runs a command that must succeed, and returns its standard output.
    #[track_caller]
    pub(crate) fn ok(&self, args: &(impl Args + ?Sized)) -> String {
        stdout(&self.exits_with(args, 0))
    }

    /// Runs a command that must exit with 1, and returns its standard error.
    #[track_caller]
    pub(crate) fn error(&self, args: &(impl Args + ?Sized)) -> String {
        stderr(&self.exits_with(args, 1))
    }

    /// Runs a command that must fail, with any exit code, and have `reason` in its standard error. Returns that text.
    #[track_caller]
    pub(crate) fn fails(&self, args: &(impl Args + ?Sized), reason: &str) -> String {
        let output = self.run(args);
        let error = stderr(&output);
        assert!(!output.status.success() && error.contains(reason), "{:?}: {output:?}", args.words());
        error
    }

    /// Runs a command with `--json`, and parses each line. The command must succeed.
    #[track_caller]
    pub(crate) fn objects(&self, args: &(impl Args + ?Sized)) -> Vec<Value> {
        let mut words = args.words();
        words.push("--json");
        json_lines(&self.exits_with(&words, 0))
    }

    /// Like [`Cli::objects`], but returns `None` if the command fails, as it may during membership changes.
    pub(crate) fn try_objects(&self, args: &(impl Args + ?Sized)) -> Option<Vec<Value>> {
        let output = self.command(args).arg("--json").output().unwrap();
        if output.status.success() { Some(json_lines(&output)) } else { None }
    }
}

/// Parses each line of a command's standard output as JSON.
pub(crate) fn json_lines(output: &Output) -> Vec<Value> {
    let parse = |line: &str| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
    stdout(output).lines().map(parse).collect()
}
