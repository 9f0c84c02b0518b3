//! Finds the tests that do less work in `make test` than in the `simulations` step.
//!
//! They are found in the source code, so that none can be left with only its small budget.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::workspace::{Package, Workspace};

/// Split so that this file is not found.
const CALL: &str = concat!("testkit::", "budget(");

/// Returns a nextest filter for the tests in and below each module that chooses a budget.
pub(crate) fn filter(workspace: &Workspace) -> Result<String> {
    let mut filters = Vec::new();
    for file in workspace.files()?.iter().filter(|file| file.extension().is_some_and(|extension| extension == "rs")) {
        if workspace.text(file)?.is_some_and(|text| text.contains(CALL)) {
            let file = workspace.workspace_root.join(file);
            filters.extend(workspace.members().find_map(|package| filter_of_file(package, &file)));
        }
    }
    ensure!(!filters.is_empty(), "no test calls {CALL})");
    Ok(filters.join(" | "))
}

/// Returns the filter for the module in `file`, or `None` if the file belongs to another package.
fn filter_of_file(package: &Package, file: &Path) -> Option<String> {
    let roots = package.targets.iter().filter_map(|target| target.src_path.parent());
    let relative = roots.filter_map(|root| file.strip_prefix(root).ok()).min_by_key(|path| path.iter().count())?;
    Some(format!("(package(={}) & test(/^{}/))", package.name, module_prefix(relative)))
}

/// Returns the start of the names of a file's tests. `file` is relative to the directory of the crate's root file.
fn module_prefix(file: &Path) -> String {
    let module = file.with_extension("");
    let names = module.iter().map(|name| name.to_string_lossy());
    names.filter(|name| !matches!(&**name, "mod" | "lib" | "main")).map(|name| format!("{name}::")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_selects_the_tests_of_its_module() {
        let workspace = Workspace::load_separate("../Cargo.toml").unwrap();
        let filters = |file: &str| {
            let file = workspace.workspace_root.join(file);
            workspace.members().filter_map(|package| filter_of_file(package, &file)).collect::<Vec<_>>()
        };
        assert_eq!(
            filters("crates/scheduling/src/tests/slices.rs"),
            ["(package(=scheduling) & test(/^tests::slices::/))"]
        );
        // The package's build script is in a directory above this file, but is not its crate.
        assert_eq!(filters("dragnet/tests/it/alerts/mod.rs"), ["(package(=dragnet) & test(/^alerts::/))"]);
        assert_eq!(filters("crates/engine/tests/it/main.rs"), ["(package(=engine) & test(/^/))"]);
    }

    #[test]
    fn model_check_gets_its_full_budget() {
        let filter = filter(&Workspace::load_separate("../Cargo.toml").unwrap()).unwrap();
        assert!(filter.contains("(package(=scheduling) & test(/^tests::properties::/))"), "{filter}");
    }
}
