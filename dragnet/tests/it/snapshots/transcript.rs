//! Records the exit codes and output of commands, and compares them with a snapshot in this directory.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use insta::{Comparator, DefaultComparator, Settings, Snapshot, output::SnapshotPrinter};
use testkit::package_path;

use crate::{
    cluster::{eventually, stderr, stdout},
    runner::{Args, Cli},
};

/// Patterns for the output that differs between runs or machines, with their replacements. They apply in this order.
const REDACTIONS: &[(&str, &str)] = &[
    // The sample files were modified in 2001, and that time is not redacted.
    (r"20[2-9]\d-\d\d-\d\d[ T]\d\d:\d\d:\d\d(\.\d+)?Z", "[TIME]"),
    (r#"_ms":\d{13}"#, r#"_ms":[TIME]"#),
    (r"\b(\d+ min )?\d+(\.\d+)? (ns|µs|ms|s)\b", "[DURATION]"),
    (r"\[ *\[DURATION\]\]", "[DURATION]"),
    (r"[\d.]+ (B|KiB|MiB)/s", "[RATE]"),
    (r"127\.0\.0\.1:\d+", "127.0.0.1:[PORT]"),
    // A finding's ID depends on the temporary path. The context distinguishes it from an MD5.
    (r#"(?m)(^|id |id":"|resolved |history )[0-9a-f]{32}\b"#, "${1}[ID]"),
];

/// The commands that a test has run, with their exit codes and output.
pub(super) struct Transcript {
    dir: PathBuf,
    cli: Cli,
    text: String,
}

impl Transcript {
    /// Creates an empty transcript for commands that run in `dir`, against the cluster at `address`.
    pub(super) fn new(dir: &Path, address: &str) -> Self {
        let dir = dir.canonicalize().unwrap();
        // A shared cache would make the output depend on earlier runs.
        let cli = Cli::new(address, &dir)
            .with_env("XDG_CACHE_HOME", dir.join("cache"))
            .without_env(&["CLICOLOR_FORCE", "COLUMNS"]);
        Self { dir, cli, text: String::new() }
    }

    /// Runs a command and records it.
    pub(super) fn record(&mut self, args: &(impl Args + ?Sized)) {
        let entry = self.run(&args.words());
        self.text.push_str(&entry);
    }

    /// Repeats a command until its output satisfies `is_ready`, and records that run. The command must change nothing.
    #[track_caller]
    pub(super) fn record_when(&mut self, line: &str, is_ready: impl Fn(&str) -> bool) {
        let entry = eventually(&format!("`{line}` has its final output"), || {
            let entry = self.run(&line.words());
            if is_ready(&entry) { Ok(entry) } else { Err(entry) }
        });
        self.text.push_str(&entry);
    }

    /// Runs a command and returns its entry for the transcript.
    fn run(&self, args: &[&str]) -> String {
        let output = self.cli.run(args);
        let entry = format!(
            "$ dragnet {}\nexit code: {}\n----- stdout -----\n{}----- stderr -----\n{}\n",
            args.join(" "),
            output.status.code().unwrap(),
            stdout(&output),
            stderr(&output),
        );
        entry.replace(self.dir.to_str().unwrap(), "[DIR]")
    }

    /// Compares the transcript with `NAME.snap`, after applying [`REDACTIONS`] and then `redactions`.
    pub(super) fn assert_matches(self, name: &str, redactions: &[(&str, &str)]) {
        let dir = package_path("tests/it/snapshots");
        let path = dir.join(format!("{name}.snap"));
        if !path.exists() {
            assert!(accepts_changes(), "{} is missing; rerun with DRAGNET_UPDATE_GOLDEN=1", path.display());
            // insta calls the comparator only if there is a snapshot.
            fs::write(&path, "---\nsource: new\n---\n").unwrap();
        }

        let mut settings = Settings::new();
        settings.set_snapshot_path(dir);
        settings.set_prepend_module_to_snapshot(false);
        settings.set_omit_expression(true);
        settings.set_filters(REDACTIONS.iter().chain(redactions).copied());
        settings.set_comparator(Box::new(GoldenFile { path }));
        settings.bind(|| insta::assert_snapshot!(name, self.text));
    }
}

fn accepts_changes() -> bool {
    env::var_os("DRAGNET_UPDATE_GOLDEN").is_some_and(|value| value == "1")
}

/// A comparator that treats a snapshot like the other golden files: it updates the file on request, or else panics.
///
/// It never reports a mismatch to insta, which would write a `.snap.new` file. Only insta's own environment variables
/// and configuration file could prevent that, and a test cannot safely set a variable.
#[derive(Clone)]
struct GoldenFile {
    path: PathBuf,
}

impl Comparator for GoldenFile {
    fn matches(&self, committed: &Snapshot, actual: &Snapshot) -> bool {
        if DefaultComparator.matches(committed, actual) {
            return true;
        }
        if accepts_changes() {
            actual.save(&self.path).unwrap();
            return true;
        }
        let workspace = package_path("..");
        let mut printer = SnapshotPrinter::new(&workspace, Some(committed), actual);
        printer.set_show_diff(true);
        printer.print();
        panic!("the output differs from {}; to accept it, rerun with DRAGNET_UPDATE_GOLDEN=1", self.path.display());
    }

    fn dyn_clone(&self) -> Box<dyn Comparator> {
        Box::new(self.clone())
    }
}
