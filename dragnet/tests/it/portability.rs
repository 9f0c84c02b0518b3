//! The program needs no library or symbol version that RHEL 9, the oldest supported system, lacks.

use std::process::Command;

use testkit::skip;

use crate::cluster::{PROGRAM, stdout};

const OLDEST_GLIBC: &str = "2.34";
/// The glibc of Debian 12. Linking against a newer glibc picks up newer versions of common functions.
const NEWEST_BUILD_GLIBC: &str = "2.36";

fn output_of(program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).env("LC_ALL", "C").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    stdout(&output)
}

fn numbers(version: &str) -> Vec<u32> {
    version.split('.').map(|number| number.parse().unwrap_or(u32::MAX)).collect()
}

/// Returns the imported symbols whose version starts with `prefix`, each with the rest of the version.
fn imports(prefix: &str) -> Vec<(String, Vec<u32>)> {
    let symbols = output_of("readelf", &["--wide", "--dyn-syms", PROGRAM]);
    let versioned = symbols.split_whitespace().filter_map(|word| word.split_once('@'));
    versioned.filter_map(|(name, version)| Some((name.to_owned(), numbers(version.strip_prefix(prefix)?)))).collect()
}

fn assert_at_most(prefix: &str, floor: &str) {
    let mut imports = imports(prefix);
    assert!(!imports.is_empty(), "no symbol has a version {prefix}");
    imports.retain(|(_, version)| *version > numbers(floor));
    assert!(imports.is_empty(), "newer than {prefix}{floor}: {imports:?}");
}

#[test]
fn only_base_libraries_are_needed() {
    const ALLOWED: [&str; 5] = ["libc.so.6", "libm.so.6", "libgcc_s.so.1", "libcrypto.so.3", "libssl.so.3"];
    let dynamic = output_of("readelf", &["--dynamic", PROGRAM]);
    let needed =
        dynamic.lines().filter(|line| line.contains("(NEEDED)")).filter_map(|line| line.split(['[', ']']).nth(1));
    let needed: Vec<_> = needed.filter(|library| !library.starts_with("ld-linux")).collect();
    assert!(needed.contains(&"libc.so.6") && needed.iter().all(|library| ALLOWED.contains(library)), "{needed:?}");
    assert_eq!([imports("GLIBCXX_"), imports("CXXABI_")].concat(), []);
}

#[test]
#[ignore = "needs glibc 2.36 or older; run by `make e2e`"]
fn no_symbol_is_newer_than_those_of_rhel_9() {
    let glibc = output_of("getconf", &["GNU_LIBC_VERSION"]);
    if numbers(glibc.trim().trim_start_matches("glibc ")) > numbers(NEWEST_BUILD_GLIBC) {
        let reason = format!("portable builds need glibc {NEWEST_BUILD_GLIBC} or older");
        return skip(reason);
    }
    assert_at_most("GLIBC_", OLDEST_GLIBC);
    assert_at_most("GCC_", "7.0.0");
    assert_at_most("OPENSSL_", "3.0.0");
}
