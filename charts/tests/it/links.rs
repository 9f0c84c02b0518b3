//! Checks that the documentation's relative links, and the paths in its commands, exist.

use std::fs;
use std::path::{Path, PathBuf};

use charts::files_below;
use testcluster::Checkout;

fn pages() -> Vec<PathBuf> {
    let root = Checkout::find().unwrap().repository().to_owned();
    let mut pages: Vec<PathBuf> =
        ["docs", "charts", "examples"].iter().flat_map(|dir| files_below(&root.join(dir), "md").unwrap()).collect();
    pages.push(root.join("README.md"));
    pages
}

/// Returns the repository-local targets of `[text](target)` links, without `#` fragments.
fn links(text: &str) -> impl Iterator<Item = &str> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets
        .filter(|target| !target.contains("://"))
        .map(|target| target.split('#').next().unwrap_or_default())
        .filter(|target| !target.is_empty())
}

#[test]
fn every_link_leads_to_a_file() {
    let mut broken = Vec::new();
    let mut count = 0;
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        for target in links(&text) {
            count += 1;
            if !page.parent().unwrap().join(target).exists() {
                broken.push(format!("{}: {target}", page.display()));
            }
        }
    }
    assert_eq!(broken, [""; 0]);
    assert!(count > 30, "only {count} links");
}

#[test]
fn paths_in_commands_exist() {
    let root = Checkout::find().unwrap().repository().to_owned();
    let mut count = 0;
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        let commands = text
            .lines()
            .filter(|line| ["helm ", "kubectl "].iter().any(|program| line.trim_start().starts_with(program)));
        for word in commands.flat_map(|line| line.split_whitespace()) {
            if ["charts/", "examples/"].iter().any(|dir| word.starts_with(dir)) {
                assert!(Path::new(&root).join(word).exists(), "{}: {word}", page.display());
                count += 1;
            }
        }
    }
    assert!(count > 8, "only {count} paths");
}
