//! Checks that the image's inputs exist and are in the build context. The tests cannot build the image, which needs a
//! registry.

use std::fs;
use std::path::{Path, PathBuf};

use testcluster::Checkout;

fn root() -> PathBuf {
    Checkout::find().unwrap().repository().to_owned()
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

/// Returns whether `path` is in the build context. `.containerignore` excludes everything except its `!` entries and
/// their contents.
fn is_in_context(path: &str) -> bool {
    let text = read(".containerignore");
    let mut lines = text.lines().filter(|line| !line.is_empty());
    assert_eq!(lines.next(), Some("*"));
    lines.any(|line| Path::new(path).starts_with(line.strip_prefix('!').unwrap()))
}

#[test]
fn dockerignore_matches_containerignore() {
    // BuildKit reads `<name of the Containerfile>.dockerignore` rather than `.containerignore`.
    assert_eq!(read("Containerfile.dockerignore"), read(".containerignore"));
    for line in read(".containerignore").lines().filter_map(|line| line.strip_prefix('!')) {
        // `make image` creates the entries in `target`.
        assert!(line.starts_with("target/") || root().join(line).exists(), "{line} does not exist");
    }
}

#[test]
fn build_context_has_every_crate() {
    let manifest = read("Cargo.toml");
    let members = manifest.lines().find_map(|line| line.strip_prefix("members = [")).unwrap();
    let members: Vec<&str> = members.split('"').skip(1).step_by(2).collect();
    assert!(members.len() > 8, "{members:?}");
    for member in members {
        let member = member.trim_end_matches("/*");
        // The image build needs the `charts` crate, but not the Helm charts.
        let parts = if member == "charts" { vec!["charts/Cargo.toml", "charts/src"] } else { vec![member] };
        assert!(parts.iter().all(|part| is_in_context(part)), "{member} is excluded by .containerignore");
    }
    assert!(is_in_context("Cargo.lock") && is_in_context("Cargo.toml"));
}

#[test]
fn build_context_has_every_referenced_file() {
    let containerfile = read("Containerfile");
    let steps = containerfile.replace("\\\n", " ");
    let steps = steps.lines().filter(|line| line.starts_with("RUN ") || line.starts_with("COPY "));
    let mut seen = Vec::new();
    for word in steps.flat_map(str::split_whitespace).filter(|word| word.contains('/') && !word.contains(['=', ':'])) {
        if !word.starts_with('/') {
            assert!(root().join(word).is_file() && is_in_context(word), "{word}");
            seen.push(word.to_owned());
        }
    }
    assert_eq!(seen, ["tools/rocksdb.sh", "tools/libyara.sh", "tools/libyara.sh", "tools/image-root.sh"]);

    // Also check the files that the script references. `$here` is the script's directory.
    let script = read("tools/image-root.sh");
    let mut seen = 0;
    for word in script.split(['"', ' ', '\n']).filter_map(|word| word.strip_prefix("$here/")) {
        let path = match word.strip_prefix("../") {
            Some(path) => path.to_owned(),
            None => format!("tools/{word}"),
        };
        assert!(root().join(&path).is_file() && is_in_context(&path), "{path}");
        seen += 1;
    }
    assert!(seen >= 3, "only {seen} files");
}

#[test]
fn image_uses_the_required_rust_version() {
    let version = |text: &str, before: &str| {
        let rest = text.split(before).nth(1).unwrap_or_else(|| panic!("no {before}"));
        rest.chars().take_while(|c| c.is_ascii_digit() || *c == '.').collect::<String>()
    };
    let required = version(&read("Cargo.toml"), "\nrust-version = \"");
    assert_eq!(version(&read("Containerfile"), "library/rust:"), required);
    assert_eq!(version(&read(".github/workflows/release.yml"), " rust:"), required);
    assert!(
        read("examples/quickstart/README.md").contains("--build-arg REVISION="),
        "the documented build should record the revision"
    );
}
