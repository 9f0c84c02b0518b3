//! Checks that the parsers of untrusted files, and the rule compilers, are used only in the sandbox.
//!
//! For archives and documents, checking the manifests is enough. Servers do depend on `engine`, which defines the
//! results of scans, so their sources may name only its items that parse nothing. Tests may use anything.

use std::path::Path;

use anyhow::Result;

use crate::tidy::code::{after_item, tokens, without_comments_and_literals};
use crate::workspace::{Package, Workspace};

/// The crate with the main loops of the sandboxed processes.
const SANDBOXED: &str = "sandboxed";

/// Parsers, and the only packages that may depend on them.
const PARSERS: &[(&[&str], &[&str])] = &[
    (&["archive"], &["documents", SANDBOXED]),
    (&["documents"], &[SANDBOXED]),
    (&["brotli-decompressor", "bzip2", "deflate64", "lzma-rust2", "lzxd", "rars", "sevenz-rust2"], &["archive"]),
    (&["calamine", "hayro-interpret", "html5gum"], &["documents"]),
    (&["mailparse"], &["archive", "documents"]),
    (&["yara", "yara-sys", "yara-x"], &["engine"]),
];

/// The benchmarks measure the parsers in their own process, and are never shipped.
const BENCHMARKS: &str = "bench";

/// The items of `engine` that neither compile rules nor look into a file.
const ENGINE_ITEMS: &[&str] = &[
    // Types and constants
    "EXTERNALS",
    "EnrichmentVars",
    "FileVars",
    "Header",
    "HeaderError",
    "Hit",
    "MAX_DEFERRED_BYTES",
    "Message",
    "MetadataValue",
    "PatternMatch",
    "Preload",
    "RuleFailure",
    "SavedProgram",
    "ScanError",
    "UnitCost",
    "Variable",
    "YaraXOffer",
    // Versions, variables and the wording of problems
    "add_include_hints",
    "check_definitions",
    "describe_warnings",
    "engine_version",
    "module_names",
    "summarize",
    "variables",
    "version_of",
    // Memory for the bytes of a file
    "ReadBuffer",
    // The setup of a process
    "reserve_heap",
    "set_limits",
    "start_yara_x_timer",
];

/// Files with the code of a compiler process that is not in [`SANDBOXED`]. They may also use [`COMPILER_ITEMS`].
const COMPILERS: &[&str] = &["crates/authoring/src/compile.rs", "operator/src/controllers/ruleset/compiler.rs"];
const COMPILER_ITEMS: &[&str] = &["check_each", "skip_invalid"];

pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let files = workspace.files()?;
    let mut problems = Vec::new();
    for member in workspace.members().filter(|member| member.name != BENCHMARKS) {
        problems.extend(dependency_problems(member));
        if member.name == SANDBOXED || !member.depends_on("engine") {
            continue;
        }
        let sources = workspace.dir(member).join("src");
        for file in files.iter().filter(|file| file.starts_with(&sources)) {
            if file.extension().is_some_and(|extension| extension == "rs") {
                problems.extend(source_problems(file, &workspace.text(file)?.unwrap_or_default()));
            }
        }
    }
    Ok(problems)
}

fn dependency_problems(package: &Package) -> Vec<String> {
    let name = package.name.as_str();
    let mut problems = Vec::new();
    for (parsers, users) in PARSERS {
        for parser in *parsers {
            if package.depends_on(parser) && !users.contains(&name) {
                problems.push(format!("{name} must not depend on {parser}, which runs only in the sandbox"));
            }
        }
    }
    // Cargo recompiles a library even for a dependency that only the package's executable uses.
    let has_library = package.targets.iter().any(|target| target.kind == ["lib"]);
    if has_library && package.depends_on(SANDBOXED) {
        problems.push(format!("{name} has a library, so it must not depend on {SANDBOXED}; use scanner"));
    }
    problems
}

/// Checks one file, whose path is relative to the repository's root.
fn source_problems(file: &Path, source: &str) -> Vec<String> {
    if file.with_extension("").iter().any(|part| part == "tests" || part == "testing") {
        return Vec::new();
    }
    let is_compiler = COMPILERS.iter().any(|compiler| file == Path::new(compiler));
    let code = without_comments_and_literals(source);
    let mut problems = Vec::new();
    for item in engine_items(&tokens(&code)) {
        let is_allowed = ENGINE_ITEMS.contains(&item) || (is_compiler && COMPILER_ITEMS.contains(&item));
        if !is_allowed {
            problems.push(format!(
                "{}: `engine::{item}` may run only in the sandbox; use scanner, or list it in {} if it parses nothing",
                file.display(),
                file!()
            ));
        }
    }
    problems
}

/// Returns the items of `engine` that `code` names outside its tests.
fn engine_items<'a>(mut code: &[&'a str]) -> Vec<&'a str> {
    let mut items = Vec::new();
    while let [_, after_first @ ..] = code {
        let mut rest = after_first;
        match code {
            ["#", "[", "cfg", "(", "test", ")", "]", item @ ..] => rest = after_item(item),
            ["if", "cfg", "!", "(", "test", ")", block @ ..] => rest = after_item(block),
            ["engine", ":", ":", "{", group @ ..] => {
                let mut group = group;
                while let [item, ..] = group
                    && *item != "}"
                {
                    if *item != "," {
                        items.push(*item);
                    }
                    group = after_item(group);
                }
            }
            ["engine", ":", ":", item, ..] => items.push(*item),
            _other => {}
        }
        code = rest;
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::Dependency;

    /// Returns the problems of a package of this workspace, after adding a dependency of the given kind.
    fn with_dependency(package: &str, dependency: &str, kind: Option<&str>) -> Vec<String> {
        let workspace = Workspace::load_separate("../Cargo.toml").unwrap();
        let mut package = workspace.members().find(|member| member.name == package).unwrap().clone();
        package.dependencies.push(Dependency { name: dependency.to_owned(), kind: kind.map(str::to_owned) });
        dependency_problems(&package)
    }

    fn problems(file: &str, source: &str) -> Vec<String> {
        source_problems(Path::new(file), source)
    }

    #[test]
    fn a_server_may_not_depend_on_a_parser() {
        for (package, parser) in [("scanner", "archive"), ("dragnet", "documents"), ("web", "calamine")] {
            let expected = format!("{package} must not depend on {parser}, which runs only in the sandbox");
            assert_eq!(with_dependency(package, parser, None), [expected]);
        }
    }

    #[test]
    fn only_executables_and_tests_may_depend_on_the_sandboxed_side() {
        let expected = "operator has a library, so it must not depend on sandboxed; use scanner";
        assert_eq!(with_dependency("operator", SANDBOXED, None), [expected]);
        assert_eq!(with_dependency("operator", SANDBOXED, Some("dev")), [""; 0]);
        assert_eq!(with_dependency("dragnet", SANDBOXED, None), [""; 0]);
    }

    #[test]
    fn a_server_may_not_run_an_engine() {
        for (source, item) in [
            ("fn f() { engine::describe(bytes); }", "describe"),
            ("use engine::{Hit, Program as Rules, version_of};", "Program"),
            ("use engine::*;", "*"),
            ("#[cfg(test)] mod tests { fn f() {} } use engine::compile;", "compile"),
            ("fn f() { if cfg!(test) { g() } else { engine::check_each(a) } }", "check_each"),
        ] {
            let found = problems("web/src/api.rs", source);
            assert!(found.len() == 1 && found[0].contains(&format!("`engine::{item}`")), "{source}: {found:?}");
        }
    }

    #[test]
    fn a_compiler_process_may_only_check_rules() {
        assert_eq!(problems(COMPILERS[0], "fn f() { engine::check_each(a) }"), [""; 0]);
        assert_eq!(problems(COMPILERS[0], "fn f() { engine::describe(a) }").len(), 1);
    }

    #[test]
    fn allows_results_comments_and_tests() {
        for (file, source) in [
            ("web/src/api.rs", "use engine::{Hit, version_of}; fn f(engine: Engine) {} // engine::compile"),
            ("web/src/api.rs", "#[cfg(test)] mod tests { use engine::compile; }"),
            ("web/src/api.rs", "fn f() { if cfg!(test) { return engine::compile(a); } }"),
            ("web/src/api/tests.rs", "use engine::compile;"),
        ] {
            assert_eq!(problems(file, source), [""; 0], "{source}");
        }
    }
}
