//! Checks that ARCHITECTURE.md mentions every workspace member.

use std::path::Path;

use anyhow::Result;

use crate::workspace::Workspace;

const PAGE: &str = "ARCHITECTURE.md";

pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let page = workspace.text(Path::new(PAGE))?.unwrap_or_default();
    let dirs = workspace.members().map(|member| workspace.dir(member));
    let missing = dirs.filter(|dir| !mentions(&page, dir));
    Ok(missing.map(|dir| format!("{PAGE} does not mention `{}`", dir.display())).collect())
}

/// Returns whether `page` has a code span with the directory's path (`crates/types`) or last component. A trailing slash
/// is allowed.
fn mentions(page: &str, dir: &Path) -> bool {
    let name = dir.file_name().map(Path::new);
    let code_spans = page.split('`').skip(1).step_by(2).map(|code| Path::new(code.trim_end_matches('/')));
    code_spans.into_iter().any(|code| code == dir || Some(code) == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_a_directory_by_path_or_name() {
        assert!(mentions("| `crates/types` | ids |", Path::new("crates/types")));
        assert!(mentions("| `types` | ids |", Path::new("crates/types")));
        assert!(mentions("the `orchestrator/` decides", Path::new("orchestrator")));
    }

    #[test]
    fn detects_a_missing_directory() {
        assert!(!mentions("types of `corpora`, all types", Path::new("crates/types")));
    }
}
