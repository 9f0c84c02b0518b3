//! Adds hints for rules that are referenced in one file but defined in another.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Component, Path, PathBuf},
};

use rules::{LoadedSource, Problem};

/// Prefix of the error message for an undefined identifier. The quoted name follows it.
pub(crate) const UNDEFINED_PREFIX: &str = "undefined identifier ";

/// Adds a hint to each "undefined identifier" error whose identifier is a rule in another file. The hint suggests
/// including that file.
///
/// If there are any undefined identifiers, this function makes one pass over all sources.
pub fn add_include_hints(sources: &[LoadedSource], problems: &mut [Vec<Problem>]) {
    let unknown: BTreeSet<String> = problems.iter().flatten().filter_map(unknown_name).map(str::to_owned).collect();
    if unknown.is_empty() {
        return;
    }
    // For each name, the first file that defines it and all the sources that contain a definition.
    let mut definitions: BTreeMap<&str, (&str, Vec<&LoadedSource>)> = BTreeMap::new();
    for source in sources {
        for (name, file) in source.rules().filter(|(name, _)| unknown.contains(*name)) {
            definitions.entry(name).or_insert((file, Vec::new())).1.push(source);
        }
    }
    for problem in problems.iter_mut().flatten() {
        let Some((file, defining_sources)) = unknown_name(problem).and_then(|name| definitions.get(name)) else {
            continue;
        };
        // If the same source defines the rule, the definition comes after its use. That error has its own hint.
        if !defining_sources.iter().any(|source| source.files().any(|file| file == problem.file)) {
            let include = relative_path(&problem.file, file);
            problem.hint = Some(format!(
                "{file} has a rule of that name; to use it here, add a line at the top of this file: include {include:?}"
            ));
        }
    }
}

fn unknown_name(problem: &Problem) -> Option<&str> {
    problem.message.strip_prefix(UNDEFINED_PREFIX)?.split('"').nth(1)
}

/// Returns the path of `to` relative to the directory of `from`.
fn relative_path(from: &str, to: &str) -> String {
    let dir: Vec<Component<'_>> = Path::new(from).parent().unwrap_or(Path::new("")).components().collect();
    let target: Vec<Component<'_>> = Path::new(to).components().collect();
    let common = dir.iter().zip(&target).take_while(|(one, other)| one == other).count();
    let up = dir[common..].iter().map(|_| Component::ParentDir);
    let path: PathBuf = up.chain(target[common..].iter().copied()).collect();
    path.display().to_string()
}
