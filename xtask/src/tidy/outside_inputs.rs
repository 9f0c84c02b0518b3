//! Checks that no crate compiles a file outside its own directory.
//!
//! Cargo remembers such a file by its absolute path. In a shared build directory, it would miss the changes that other
//! checkouts make to their copy.

use anyhow::Result;

use crate::workspace::Workspace;

/// The constructs whose first string is a path, relative to the source file.
const INCLUDES: [&str; 4] = ["include!", "include_str!", "include_bytes!", "#[path"];

pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let (files, mut problems) = (workspace.files()?, Vec::new());
    for package in workspace.members() {
        let roots = package.targets.iter().filter(|target| target.src_path.iter().any(|part| part == ".."));
        problems.extend(roots.map(|target| format!("move {} into its package", target.src_path.display())));
        for file in files.iter().filter(|file| file.extension().is_some_and(|extension| extension == "rs")) {
            let Ok(relative) = file.strip_prefix(workspace.dir(package)) else { continue };
            let text = workspace.text(file)?.unwrap_or_default();
            problems.extend(outside_paths(&text, relative.iter().count() - 1).map(|path| {
                format!("{} includes {path}; read it at run time, or copy it in a build script", file.display())
            }));
        }
    }
    Ok(problems)
}

/// Returns the included paths that leave the package, for a source that is `depth` directories below it.
fn outside_paths(source: &str, depth: usize) -> impl Iterator<Item = &str> {
    let starts = INCLUDES.iter().flat_map(|include| source.match_indices(include));
    let paths = starts.filter_map(|(start, _)| source[start..].split('"').nth(1));
    paths.filter(move |path| path.split('/').take_while(|part| *part == "..").count() > depth)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_that_leave_the_package_are_found() {
        let source = r#"include_str!("../a"); include_bytes!(concat!(
            "../../b/", NAME)); read("../../c"); #[path = "../../d.rs"] mod d;"#;
        assert_eq!(outside_paths(source, 1).collect::<Vec<_>>(), ["../../b/", "../../d.rs"]);
        assert_eq!(outside_paths(source, 2).count(), 0);
    }
}
