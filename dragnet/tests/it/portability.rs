//! The program needs no library or symbol version that RHEL 9, the oldest supported system, lacks.

use std::{fs, path::Path, process::Command};

use testcluster::Checkout;

use crate::cluster::{PROGRAM, stderr, stdout};

/// The glibc of Debian 12. Linking against a newer glibc picks up newer versions of common functions.
const NEWEST_BUILD_GLIBC: [u32; 2] = [2, 36];

/// Returns the libraries and symbols for which `tools/check-portability.sh` rejects `program`.
fn unportable_imports(program: &Path) -> Vec<String> {
    let script = Checkout::find().unwrap().repository().join("tools/check-portability.sh");
    let output = Command::new(script).arg(program).output().unwrap();
    assert_eq!(stderr(&output), "");
    assert_eq!(output.status.success(), output.stdout.is_empty(), "{output:?}");
    stdout(&output).lines().map(str::to_owned).collect()
}

fn glibc_version() -> [u32; 2] {
    let version = stdout(&Command::new("getconf").arg("GNU_LIBC_VERSION").output().unwrap());
    let mut numbers = version.trim().trim_start_matches("glibc ").split('.');
    [(); 2].map(|()| numbers.next().unwrap().parse().unwrap())
}

#[test]
fn program_needs_only_what_rhel_9_has() {
    let mut imports = unportable_imports(Path::new(PROGRAM));
    // Releases are built on Debian 12, and `tools/release-check.sh` makes no such exception.
    if glibc_version() > NEWEST_BUILD_GLIBC {
        imports.retain(|import| !["@GLIBC_", "@GCC_", "@OPENSSL_"].iter().any(|prefix| import.contains(prefix)));
    }
    assert_eq!(imports, [""; 0]);
}

#[test]
fn other_library_and_newer_symbol_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let versions = "OPENSSL_3.0.0 { old; }; OPENSSL_3.2.0 { recent; }; GLIBCXX_3.4 { foreign; };";
    fs::write(dir.path().join("versions"), versions).unwrap();
    fs::write(dir.path().join("extra.c"), "void old(void) {} void recent(void) {} void foreign(void) {}").unwrap();
    let main = "void old(void), recent(void), foreign(void); int main(void) { old(); recent(); foreign(); }";
    fs::write(dir.path().join("main.c"), main).unwrap();
    for arguments in ["-shared -fPIC -Wl,--version-script=versions -o libextra.so extra.c", "main.c -L. -lextra"] {
        assert!(Command::new("cc").args(arguments.split(' ')).current_dir(&dir).status().unwrap().success());
    }
    assert_eq!(
        unportable_imports(&dir.path().join("a.out")),
        ["library libextra.so", "symbol foreign@GLIBCXX_3.4", "symbol recent@OPENSSL_3.2.0"]
    );
}
