//! Tests the scripts that check a release before it is built, and that add the charts to its files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use charts::Helm;
use testcluster::Checkout;

const REGISTRY: &str = "registry.example.com/team";

fn script(name: &str) -> PathBuf {
    Checkout::find().unwrap().repository().join("tools").join(name)
}

/// Runs the preflight checks on version 1.2.3 with this changelog heading. Returns the error, or `None` if they pass.
fn preflight(argument: &str, heading: &str, registry: &str) -> Option<String> {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("tools")).unwrap();
    let copy = dir.path().join("tools/release-preflight.sh");
    fs::copy(script("release-preflight.sh"), &copy).unwrap();
    fs::write(dir.path().join("Cargo.toml"), "[workspace.package]\nversion = \"1.2.3\"\n").unwrap();
    fs::write(dir.path().join("CHANGELOG.md"), format!("# Changelog\n\n## {heading}\n\n## 1.1.0\n")).unwrap();
    let output = Command::new("bash").arg(copy).arg(argument).env("REGISTRY", registry).output().unwrap();
    if output.status.success() { None } else { Some(String::from_utf8(output.stderr).unwrap()) }
}

#[test]
fn release_needs_its_tag_a_final_changelog_and_a_registry() {
    assert_eq!(preflight("v1.2.3", "1.2.3", REGISTRY), None);
    assert!(preflight("v1.2.4", "1.2.3", REGISTRY).unwrap().contains("Cargo.toml has version 1.2.3"));
    assert!(preflight("v1.2.3", "1.2.3 (unreleased)", REGISTRY).unwrap().contains("must be '## 1.2.3'"));
    assert!(preflight("v1.2.3", "1.2.3", "").unwrap().contains("set the repository variable REGISTRY"));
}

#[test]
fn rehearsal_allows_an_unreleased_version_and_no_registry() {
    assert_eq!(preflight("--rehearsal", "1.2.3 (unreleased)", ""), None);
    assert!(preflight("--rehearsal", "1.2.2 (unreleased)", "").unwrap().contains("must be '## 1.2.3'"));
}

#[test]
fn registry_must_be_the_start_of_an_image_name() {
    let check = |registry: &str| preflight("--rehearsal", "1.2.3", registry);
    for valid in ["example.com", "localhost:5000/a", "eu-1.example.com:443/my_team/a-b"] {
        assert_eq!(check(valid), None, "{valid}");
    }
    assert!(check("example.com/MyOrg").unwrap().ends_with("set it to example.com/myorg\n"));
    for invalid in ["https://example.com/a", "example.com/a/", "team", "example.com/a b", "example.com/a|b"] {
        assert!(check(invalid).unwrap().contains("a host and a namespace"), "{invalid}");
    }
}

fn stdout_of(program: &Path, arguments: &[&str], dir: &Path) -> String {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(dir);
    testcluster::run(command, None).unwrap()
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn released_chart_has_the_crds_and_the_published_image() {
    let Some(helm) = Helm::or_skip() else { return };
    let helm = helm.place().program("helm").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let files = dir.path().join("files");
    fs::create_dir(&files).unwrap();
    fs::write(files.join("dragnet.deb"), "a package").unwrap();

    let path = format!("{}:{}", helm.parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut command = Command::new(script("release-files.sh"));
    command.arg(dir.path()).env("PATH", path).env("REGISTRY", REGISTRY);
    testcluster::run(command, None).unwrap();

    let version = env!("CARGO_PKG_VERSION");
    let chart = format!("dragnet-{version}.tgz");
    let checked = stdout_of(Path::new("sha256sum"), &["--check", "SHA256SUMS"], &files);
    for file in ["dragnet.deb", &chart, &format!("dragnet-crds-{version}.tgz")] {
        assert!(checked.contains(file), "{file} is not in {checked}");
    }
    let rendered = stdout_of(&helm, &["template", &chart, "--kube-version=1.36.0", "--set=installCrds=true"], &files);
    assert!(rendered.contains(&format!("{REGISTRY}/dragnet:{version}")));
    assert!(rendered.contains("kind: CustomResourceDefinition"));
    let notes = fs::read_to_string(dir.path().join("notes.md")).unwrap();
    let changelog = fs::read_to_string(script("../CHANGELOG.md")).unwrap();
    let after_heading = changelog.split_once("\n## ").unwrap().1.split_once('\n').unwrap().1;
    assert!(after_heading.strip_prefix(&notes).unwrap().starts_with("## "), "{notes}");
}
