//! Checks that crates which depend on `types` ignore a mutex's poisoning with `Lock::locked`.

use anyhow::Result;

use crate::tidy::code::{tokens, without_comments_and_literals};
use crate::workspace::Workspace;

pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let sources = workspace.rust_files()?;
    let mut problems = Vec::new();
    for member in workspace.members().filter(|member| member.depends_on("types")) {
        for file in sources.iter().filter(|file| file.starts_with(workspace.dir(member))) {
            if has_long_form(&workspace.text(file)?.unwrap_or_default()) {
                problems.push(format!("{} has `lock().unwrap_or_else(..)`; use `types::Lock::locked`", file.display()));
            }
        }
    }
    Ok(problems)
}

fn has_long_form(source: &str) -> bool {
    let code = without_comments_and_literals(source);
    tokens(&code).windows(5).any(|call| call == ["lock", "(", ")", ".", "unwrap_or_else"])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_only_the_long_form_for_a_mutex() {
        assert!(has_long_form("state.lock().unwrap_or_else(PoisonError::into_inner)"));
        assert!(has_long_form("state\n    .lock()\n    .unwrap_or_else(|error| error.into_inner())"));
        assert!(!has_long_form("state.locked(); cache.read().unwrap_or_else(PoisonError::into_inner);"));
    }
}
