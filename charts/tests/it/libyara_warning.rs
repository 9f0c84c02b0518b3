//! Tests the warning with which `make install`, `make dist` and `make image` end if they linked an old libyara.
//!
//! The Makefile and the warning's scripts are real. An optimized build takes too long, so a script stands in for it.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use testcluster::Checkout;

/// Stands in for the compiler, the packager, Docker and curl, by the name under which it is called. The "archive" of
/// YARA holds only its version, and a build records that version for the program to report.
const STAND_IN: &str = r#"#!/bin/bash
case ${0##*/}:$1:$2 in
    libyara.sh:tools/with-sources.sh:* | docker:build:*) cat "${LIBYARA:-bundled}" >linked ;;&
    libyara.sh:tools/package.sh:install) echo "$4" >destination ;;
    docker:build:*) echo "$5" >destination ;;
    dragnet:yara:-v | docker:run:*) cat linked ;;
    curl:*) cp pinned "${@: -2:1}" ;;
esac
"#;

/// A checkout whose path needs quoting.
struct Sandbox {
    dir: TempDir,
    root: PathBuf,
}

impl Sandbox {
    fn new() -> Self {
        let repository = Checkout::find().unwrap().repository().to_owned();
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("it's mine");
        for subdir in ["tools", "bin", "build/release", "build/dist"] {
            fs::create_dir_all(root.join(subdir)).unwrap();
        }
        let sandbox = Self { dir, root };
        sandbox.write("stand-in", STAND_IN);
        let tools = ["libyara", "package", "resources", "rocksdb", "setup"].map(|name| format!("tools/{name}.sh"));
        let programs = ["bin/curl", "bin/docker", "bin/git", "build/release/dragnet", "build/dist/dragnet"];
        for name in tools.iter().map(String::as_str).chain(programs) {
            symlink(sandbox.root.join("stand-in"), sandbox.root.join(name)).unwrap();
        }

        let read = |name: &str| fs::read_to_string(repository.join(name)).unwrap();
        let pin = read("tools/release-libyara.sh");
        let value = |name: &str| pin.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        let hash = Sha256::digest(value("version=")).iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>();
        sandbox.write("pinned", value("version="));
        sandbox.write("bundled", "4.5.5");
        sandbox.write("tools/release-libyara.sh", &pin.replace(value("sha256="), &hash.concat()));
        for name in ["Makefile", "tools/libyara-warning.sh"] {
            sandbox.write(name, &read(name));
        }
        sandbox
    }

    /// Writes an executable file. Another process does that, because a child of a concurrent test could inherit the
    /// descriptor, and executing the file would then fail.
    fn write(&self, name: &str, text: &str) {
        let mut command = Command::new("sh");
        command.args(["-c", r#"cat >"$0" && chmod +x "$0""#]).arg(self.root.join(name));
        testcluster::run(command, Some(text)).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.root.join(name)).unwrap()
    }

    /// Runs a line in a new shell outside of the checkout, and returns its whole output.
    fn paste(&self, line: &str) -> String {
        let mut command = Command::new("bash");
        command.args(["-ec", &format!("exec 2>&1; {line}")]).current_dir(&self.dir).env_clear();
        command.env("HOME", self.dir.path()).env("PATH", format!("{}/bin:/usr/bin:/bin", self.root.display()));
        testcluster::run(command, None).unwrap()
    }
}

#[test]
fn old_libyara_gives_one_warning_whose_remedy_repeats_the_build() {
    for (arguments, destination) in [
        ("install PREFIX='/opt/my tools'", Some("/opt/my tools\n")),
        ("image IMAGE=example.com/dragnet:1", Some("example.com/dragnet:1\n")),
        ("dist", None),
    ] {
        let sandbox = Sandbox::new();
        let output = sandbox.paste(&format!("cd it* && make CARGO_TARGET_DIR=build {arguments}"));
        assert_eq!(output.matches("warning: ").count(), 1, "{output}");
        assert!(output.contains("warning: this build links libyara 4.5.5, "), "{output}");

        sandbox.write("destination", "");
        assert_eq!(sandbox.paste(output.lines().last().unwrap()), "", "{output}");
        assert_eq!(sandbox.read("linked"), sandbox.read("pinned"));
        assert_eq!(sandbox.read("destination"), destination.unwrap_or_default());
    }
}

#[test]
fn program_that_cannot_run_gives_a_warning_and_no_error() {
    let output = Sandbox::new().paste("it*/tools/libyara-warning.sh image false");
    assert!(output.contains("warning: failed to read the version of libyara"), "{output}");
}
