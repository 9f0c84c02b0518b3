//! Lays out a stored version as rule files that load as the same version. Nothing here accesses the file system.
//!
//! A version stores its sources with includes expanded, variables substituted and hash lists converted, and they are
//! exported that way. The exception is a rule that several files included. It reports only once, so it is exported as an
//! included file again.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use serde::Serialize;
use types::RulesetArtifact;

use crate::catalog::units_by_source;

/// Maximum length of a file name on common file systems.
const MAX_NAME_BYTES: usize = 255;
/// Maximum length of a relative path. It leaves room for the directory within `PATH_MAX`.
const MAX_PATH_BYTES: usize = 2048;
/// Maximum length of a replacement name, without its number and extension.
const MAX_STEM_BYTES: usize = 128;
/// The directory of the rules that several files include.
const SHARED_DIR: &str = "shared";

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Export {
    /// The text of each file by its relative path. No part of a path is empty or starts with a dot.
    pub files: BTreeMap<String, String>,
    /// The sources that cannot have their own path. Their rules get another namespace when they are pushed again.
    pub renamed: Vec<Renamed>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Renamed {
    /// The stored path. It may contain any characters.
    pub source: String,
    pub file: String,
}

impl Export {
    pub fn new(artifact: &RulesetArtifact) -> Self {
        let mut export = Self::default();
        let mut paths = Paths::default();
        let stored: Vec<_> = artifact.sources.iter().map(|source| artifact.path_of(&source.namespace)).collect();
        // Replacement names are chosen afterwards, so that they never displace a source.
        let is_usable: Vec<_> = stored.iter().map(|path| paths.claim(path)).collect();

        let mut shared = BTreeMap::new();
        for (name, text) in shared_rules(artifact) {
            shared.entry(text).or_insert_with(|| paths.claim_new(&format!("{SHARED_DIR}/"), &name, "inc"));
        }
        for ((source, stored), is_usable) in artifact.sources.iter().zip(stored).zip(is_usable) {
            let path = if is_usable {
                stored
            } else {
                let file = paths.claim_new("", &source.namespace, "yar");
                export.renamed.push(Renamed { source: stored, file: file.clone() });
                file
            };
            let text = with_includes(&source.text, &path, &shared);
            export.files.insert(path, text);
        }
        for (text, path) in shared {
            // A final CR without its LF would be read as a line ending of its own.
            let end = if text.ends_with('\r') { "\n" } else { "" };
            export.files.insert(path, format!("{text}{end}"));
        }
        export
    }
}

/// The paths in use.
#[derive(Default)]
struct Paths {
    /// The paths of the files, without their extensions. Two files must not share one, because it is their namespace.
    stems: BTreeSet<String>,
    files: BTreeSet<String>,
    dirs: BTreeSet<String>,
    /// The number of replacement names that were taken.
    collisions: usize,
}

impl Paths {
    /// Reserves a path. Returns false if it leaves the directory, would not be loaded from it, or is in use.
    fn claim(&mut self, path: &str) -> bool {
        let fits = path.len() <= MAX_PATH_BYTES && path.split('/').all(|name| name.len() <= MAX_NAME_BYTES);
        if !fits || !rules::is_visible_path(path) || path.contains('\0') {
            return false;
        }
        let stem = path.rsplit_once('.').map_or(path, |(stem, _)| stem);
        let parents = || path.match_indices('/').map(|(end, _)| &path[..end]);
        if self.stems.contains(stem) || self.dirs.contains(path) || parents().any(|dir| self.files.contains(dir)) {
            return false;
        }
        self.dirs.extend(parents().map(str::to_owned));
        self.stems.insert(stem.to_owned());
        self.files.insert(path.to_owned())
    }

    /// Reserves and returns a path whose file name resembles `name`. `dir` is empty, or ends with a slash.
    fn claim_new(&mut self, dir: &str, name: &str, extension: &str) -> String {
        let replace = |letter: char| if letter.is_ascii_alphanumeric() { letter } else { '_' };
        let stem: String = name.chars().map(replace).take(MAX_STEM_BYTES).collect();
        let mut path = format!("{dir}{stem}.{extension}");
        while !self.claim(&path) {
            self.collisions += 1;
            path = format!("{dir}{stem}-{}.{extension}", self.collisions);
        }
        path
    }
}

/// Returns the name and text of each rule that has no unit, because another source reports the same rule.
fn shared_rules(artifact: &RulesetArtifact) -> Vec<(String, &str)> {
    let mut shared = Vec::new();
    for (source, units) in artifact.sources.iter().zip(units_by_source(artifact)) {
        for (name, lines) in rule_lines(&source.text) {
            if !units.contains_key(name.as_str()) {
                shared.push((name, &source.text[lines]));
            }
        }
    }
    shared
}

/// Replaces each of the `shared` rules in the file at `path` with an include of the rule's own file.
fn with_includes(text: &str, path: &str, shared: &BTreeMap<&str, String>) -> String {
    if shared.is_empty() {
        return text.to_owned();
    }
    let to_root = "../".repeat(path.matches('/').count());
    let (mut result, mut done) = (String::new(), 0);
    for (_, lines) in rule_lines(text) {
        if let Some(file) = shared.get(&text[lines.clone()]) {
            result.extend([&text[done..lines.start], "include \"", &to_root, file, "\""]);
            done = lines.end;
        }
    }
    result + &text[done..]
}

/// Returns each rule's name and lines, without the last LF. Includes expand to whole lines, so this omits a rule that
/// shares a line with other code.
fn rule_lines(text: &str) -> impl Iterator<Item = (String, Range<usize>)> {
    rules::outline(text).into_iter().filter_map(|rule| {
        let mut before = text[..rule.range.start].trim_end_matches([' ', '\t']);
        while let Some(rest) = before.strip_suffix("private").or_else(|| before.strip_suffix("global")) {
            before = rest.trim_end_matches([' ', '\t']);
        }
        let after = text[rule.range.end..].trim_start_matches([' ', '\t', '\r']);
        let comment = if after.starts_with("//") { after.find('\n').unwrap_or(after.len()) } else { 0 };
        let after = &after[comment..];
        let is_alone = (before.is_empty() || before.ends_with('\n')) && (after.is_empty() || after.starts_with('\n'));
        is_alone.then(|| (rule.name, before.len()..text.len() - after.len()))
    })
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use rules::RuleLoader;
    use types::{Engine, RulesetSource};

    use super::*;

    /// Loads files as a push of their directory does.
    fn load<'a>(files: impl IntoIterator<Item = (&'a str, &'a str)>) -> RulesetArtifact {
        let files = files.into_iter().map(|(path, text)| (PathBuf::from(path), text.as_bytes().to_vec()));
        let (listed, included) = files.partition(|(path, _)| rules::is_rule_path(path.to_str().unwrap()));
        let sources = RuleLoader::from_memory(listed).with_includes(included).sources().unwrap();
        rules::split_loaded(Engine::Libyara, &sources, &[]).0
    }

    #[test]
    fn rules_that_several_files_include_still_report_once() {
        for common in [
            "rule a { condition: true }",
            "import \"pe\"\n  private rule p\n{\n condition: pe.is_pe\n} // note\n\nrule a { condition: p }\n",
            "rule a { condition: true }\r\nrule b {\r\n condition: a }\r\n",
        ] {
            let stored = load([
                ("common.txt", common),
                ("one.yar", "rule one { condition: true }\ninclude \"common.txt\""),
                ("deep/er/two.YARA", "include \"../../common.txt\"\nrule two { condition: a }\n"),
            ]);
            let export = Export::new(&stored);
            assert!(export.files["deep/er/two.YARA"].contains("include \"../../shared/a.inc\""), "{export:?}");
            assert_eq!(load(export.files.iter().map(|(path, text)| (path.as_str(), text.as_str()))), stored);
        }
    }

    #[test]
    fn paths_that_leave_the_directory_or_cannot_be_loaded_are_replaced() {
        let long = "x".repeat(300);
        let namespaces = ["", "../up", "/etc/x", ".git/a", "___up", "a", "a.yar/b", "a\0", "new\nline é", &long];
        let source = |namespace: &str| RulesetSource { namespace: namespace.to_owned(), text: String::new() };
        let export = Export::new(&RulesetArtifact::new(Engine::Libyara, namespaces.map(source).into(), Vec::new()));
        let renamed: Vec<_> = export.renamed.iter().map(|renamed| renamed.file.as_str()).collect();
        let shortened = format!("{}.yar", &long[..MAX_STEM_BYTES]);
        assert_eq!(renamed, ["-1.yar", "___up-2.yar", "_etc_x.yar", "_git_a.yar", "a_yar_b.yar", "a_.yar", &shortened]);
        assert_eq!(export.files.len(), namespaces.len());
        assert!(export.files.contains_key("new\nline é.yar"));
    }
}
