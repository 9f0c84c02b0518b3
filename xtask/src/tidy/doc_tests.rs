//! Checks that a library has `doctest = false` exactly if its documentation has no examples.
//!
//! `make test` starts rustdoc only for the other libraries, because it takes seconds even if it finds no example.

use anyhow::Result;

use crate::workspace::Workspace;

/// The attributes that a block of Rust code may have. Any other word names another language.
const RUST_ATTRIBUTES: [&str; 6] = ["", "rust", "no_run", "should_panic", "compile_fail", "ignore"];

pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let files = workspace.files()?;
    let mut problems = Vec::new();
    for member in workspace.members().filter(|member| member.library().is_some()) {
        let dir = workspace.dir(member);
        let mut has_examples = false;
        for file in files.iter().filter(|file| file.starts_with(dir.join("src"))) {
            has_examples |= workspace.text(file)?.is_some_and(|text| has_example(&text));
        }
        let manifest = dir.join("Cargo.toml");
        if let Some(problem) = problem(has_examples, member.has_doc_tests()) {
            problems.push(format!("{}: {problem}", manifest.display()));
        }
    }
    Ok(problems)
}

fn problem(has_examples: bool, has_doc_tests: bool) -> Option<&'static str> {
    match (has_examples, has_doc_tests) {
        (true, false) => Some("the documentation has an example that is never run; remove `doctest = false`"),
        (false, true) => Some("the documentation has no example; add `doctest = false` under `[lib]`"),
        (true, true) | (false, false) => None,
    }
}

/// Returns whether a doc comment in `source` has a block of Rust code.
fn has_example(source: &str) -> bool {
    let comments = source.lines().map(str::trim_start);
    let comments = comments.filter_map(|line| line.strip_prefix("///").or_else(|| line.strip_prefix("//!")));
    let fences = comments.filter_map(|comment| comment.trim().strip_prefix("```"));
    // Every second fence closes a block.
    fences.step_by(2).any(|attributes| attributes.split(',').any(|word| RUST_ATTRIBUTES.contains(&word.trim())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rust_blocks_in_doc_comments_are_examples() {
        assert!(has_example("//! ```text\n//! a\n//! ```\n    /// ```\n    /// f();\n    /// ```\n"));
        assert!(has_example("//! ```no_run\n//! f();\n//! ```\n"));
        assert!(!has_example("//! ```text\n//! a\n//! ```\n/// ```yaml\n/// a: 1\n/// ```\n"));
        assert!(!has_example("// ```\n// f();\n// ```\n"));
    }

    #[test]
    fn example_that_is_never_run_and_a_needless_run_are_reported() {
        assert!(problem(true, false).is_some_and(|problem| problem.contains("remove `doctest = false`")));
        assert!(problem(false, true).is_some_and(|problem| problem.contains("add `doctest = false`")));
        assert_eq!([problem(true, true), problem(false, false)], [None, None]);
    }
}
