//! Version information for this build.

use std::sync::LazyLock;

/// Returns Dragnet's version, such as `0.1.0` or `0.1.0 (1a2b3c4)`. Used for `--version`, startup logs and findings.
///
/// The revision comes from the `DRAGNET_REVISION` environment variable at build time, because the sources must build
/// without a git repository. Reading the revision from git would also make every commit rebuild all crates that print
/// the version.
pub fn build_info() -> &'static str {
    static BUILD: LazyLock<String> =
        LazyLock::new(|| describe(env!("CARGO_PKG_VERSION"), option_env!("DRAGNET_REVISION")));
    &BUILD
}

fn describe(version: &str, revision: Option<&str>) -> String {
    match revision.filter(|revision| !revision.is_empty()) {
        Some(revision) => format!("{version} ({revision})"),
        None => version.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_includes_the_revision_if_known() {
        assert_eq!(describe("0.1.0", Some("1a2b3c4")), "0.1.0 (1a2b3c4)");
        assert_eq!(describe("0.1.0", Some("")), "0.1.0");
        assert_eq!(describe("0.1.0", None), "0.1.0");
    }
}
