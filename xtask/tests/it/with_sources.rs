//! Tests `tools/with-sources.sh` with Cargo and small checkouts that share a build directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// A program that prints its own text, a file outside its package, and the number of files in a directory.
const FILES: [(&str, &str); 8] = [
    ("clippy.toml", ""),
    ("Cargo.toml", "[workspace]\nresolver = '3'\nmembers = ['app']"),
    ("outside.txt", "old"),
    ("app/Cargo.toml", "[package]\nname = 'app'\nedition = '2024'"),
    ("app/data/a file", ""),
    ("app/src/text.txt", "old"),
    ("app/src/main.rs", r#"fn main() { print!("{} {} {}", include_str!("text.txt"), env!("OUTSIDE"), env!("N")) }"#),
    (
        "app/build.rs",
        r#"fn main() {
            println!("cargo::rerun-if-changed=../outside.txt");
            println!("cargo::rustc-env=OUTSIDE={}", std::fs::read_to_string("../outside.txt").unwrap());
            println!("cargo::rerun-if-changed=data");
            println!("cargo::rustc-env=N={}", std::fs::read_dir("data").unwrap().count());
        }"#,
    ),
];

struct Machine(TempDir);

impl Machine {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn checkout(&self, name: &str, changes: &[(&str, &str)]) -> PathBuf {
        let root = self.0.path().join(name);
        for (path, text) in FILES.iter().chain(changes) {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), text).unwrap();
        }
        root
    }

    /// Runs the program through the script. Returns its output and whether Cargo compiled it.
    fn make(&self, checkout: &Path) -> (String, bool) {
        let script = fs::canonicalize("../tools/with-sources.sh").unwrap();
        self.run(Command::new(script).arg("cargo"), checkout)
    }

    fn run(&self, cargo: &mut Command, checkout: &Path) -> (String, bool) {
        let cargo = cargo.args(["run", "--offline"]).env("CARGO_TARGET_DIR", self.0.path().join("shared"));
        let output = cargo.current_dir(checkout).env("CARGO_TERM_QUIET", "false").output().unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{log}");
        (String::from_utf8(output.stdout).unwrap(), log.contains("Compiling"))
    }
}

#[test]
fn fresh_clone_compiles_nothing() {
    let machine = Machine::new();
    let first = machine.checkout("first", &[]);
    assert_eq!(machine.make(&first), ("old old 1".to_owned(), true));
    for name in ["first", "a longer path"] {
        fs::remove_dir_all(&first).unwrap();
        assert_eq!(machine.make(&machine.checkout(name, &[])), ("old old 1".to_owned(), false), "{name}");
    }
}

#[test]
fn each_checkout_runs_its_own_code() {
    let machine = Machine::new();
    let original = machine.checkout("original", &[]);
    let others = [
        (machine.checkout("inside", &[("app/src/text.txt", "new")]), "new old 1"),
        (machine.checkout("outside", &[("outside.txt", "new")]), "old new 1"),
        (machine.checkout("added", &[("app/data/another", "")]), "old old 2"),
    ];
    assert_eq!(machine.make(&original).0, "old old 1");
    for (other, expected) in others {
        assert_eq!(machine.make(&other).0, expected);
        assert_eq!(machine.make(&original).0, "old old 1");
    }
}

#[test]
fn edit_outside_a_package_is_compiled_in_a_clone() {
    let machine = Machine::new();
    machine.make(&machine.checkout("first", &[]));
    let clone = machine.checkout("clone", &[]);
    machine.make(&clone);
    fs::write(clone.join("outside.txt"), "new").unwrap();
    assert_eq!(machine.make(&clone).0, "old new 1");
}

#[test]
fn build_without_the_script_is_not_trusted() {
    let machine = Machine::new();
    fs::create_dir(machine.0.path().join("other disk")).unwrap();
    std::os::unix::fs::symlink("other disk", machine.0.path().join("shared")).unwrap();
    let first = machine.checkout("first", &[]);
    machine.make(&first);
    fs::write(first.join("app/src/text.txt"), "new").unwrap();
    assert_eq!(machine.run(&mut Command::new("cargo"), &first).0, "new old 1");
    assert_eq!(machine.make(&machine.checkout("clone", &[])).0, "old old 1");
}

#[test]
fn changed_lint_settings_invalidate_the_build() {
    let machine = Machine::new();
    machine.make(&machine.checkout("first", &[]));
    let clone = machine.checkout("clone", &[("clippy.toml", "msrv = '1.95'")]);
    assert_eq!([machine.make(&clone).1, machine.make(&clone).1], [true, false]);
}
