//! Loads rule files as the `yara` command does: in order, with shared namespaces and unrestricted includes.
//!
//! Unlike in a pushed ruleset ([`crate::load()`]), a file may reference rules from earlier files.

use std::{collections::BTreeMap, fs, ops::Range, path::Path};

use crate::{
    LoadedSource, MAX_INCLUDE_DEPTH,
    lexer::unclosed,
    load::{Expanded, includes},
    outline::outline,
};

/// A rule file from the command line.
#[derive(Clone, Debug)]
pub struct RuleFile {
    pub namespace: String,
    /// Used in messages and to resolve includes.
    pub path: String,
    pub bytes: Vec<u8>,
}

/// The input files, combined by namespace.
#[derive(Debug)]
pub struct YaraCliSources {
    /// One per namespace, in order of appearance.
    pub sources: Vec<YaraCliSource>,
    /// Includes that could not be resolved, in order.
    pub problems: Vec<IncludeProblem>,
}

#[derive(Debug)]
pub struct YaraCliSource {
    pub source: LoadedSource,
    /// For each file in this namespace: the file's index in the list of input files, and its byte range in the
    /// concatenated text.
    files: Vec<(usize, Range<usize>)>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IncludeProblem {
    pub path: String,
    /// Line number, starting at 1.
    pub line: usize,
    pub message: String,
}

impl YaraCliSource {
    /// Iterates over the files in this namespace. Each item is the file's index in the input list, and its text after
    /// includes are expanded.
    pub fn files(&self) -> impl Iterator<Item = (usize, &str)> {
        self.files.iter().map(|(index, part)| (*index, &self.source.text[part.clone()]))
    }

    /// Finds the file at offset `byte` of the concatenated text. Returns its index in the list of input files.
    pub fn file_at(&self, byte: usize) -> usize {
        let after = self.files.partition_point(|(_, part)| part.start <= byte);
        self.files.get(after.saturating_sub(1)).map_or(0, |(file, _)| *file)
    }
}

/// A namespace's source text so far, and the files that it came from. Each file is a pair of its input index and its
/// byte range in the text.
type PartialSource = (Expanded, Vec<(usize, Range<usize>)>);

/// Concatenates the files by namespace and resolves includes. The rules are not validated.
pub fn load_yara_cli(files: Vec<RuleFile>) -> YaraCliSources {
    let mut problems = Vec::new();
    let mut namespaces: Vec<String> = Vec::new();
    let mut sources: BTreeMap<String, PartialSource> = BTreeMap::new();
    for (index, RuleFile { namespace, path, bytes }) in files.into_iter().enumerate() {
        if !namespaces.contains(&namespace) {
            namespaces.push(namespace.clone());
        }
        let (expanded, parts) = sources.entry(namespace).or_default();
        let start = expanded.text.len();
        expand(expanded, &decode(bytes), &mut vec![path], &mut problems);
        parts.push((index, start..expanded.text.len()));
    }
    let finish = |namespace: String| {
        let (expanded, files) = sources.remove(&namespace)?;
        Some(YaraCliSource { source: expanded.finish(namespace), files })
    };
    YaraCliSources { sources: namespaces.into_iter().filter_map(finish).collect(), problems }
}

/// Appends `text` to `expanded` and expands its includes. `chain` is the stack of included paths, with the path of
/// `text` on top. Recursion is bounded by [`MAX_INCLUDE_DEPTH`].
fn expand(expanded: &mut Expanded, text: &str, chain: &mut Vec<String>, problems: &mut Vec<IncludeProblem>) {
    let path = chain.last().cloned().unwrap_or_default();
    let index = expanded.files.len();
    expanded.files.push(path.clone());
    let mut done = 0;
    for include in includes(text) {
        expanded.push_part(text, done..include.range.start, index);
        done = include.range.end;
        let target = include_path(&path, &include.name);
        let read = if chain.contains(&target) {
            Err("includes circular reference".to_owned())
        } else if chain.len() > MAX_INCLUDE_DEPTH {
            Err("includes depth exceeded".to_owned())
        } else {
            fs::read(&target).map_err(|_| format!("can't open include file: {}", include.name))
        };
        match read {
            Ok(bytes) => {
                chain.push(target);
                expand(expanded, &decode(bytes), chain, problems);
                chain.pop();
            }
            Err(message) => {
                let line = text[..include.range.start].matches('\n').count() + 1;
                problems.push(IncludeProblem { path: path.clone(), line, message });
            }
        }
    }
    expanded.push_part(text, done..text.len(), index);
}

/// Returns the path at which libyara looks for an included file, as it appears in libyara's messages.
fn include_path(including: &str, name: &str) -> String {
    match including.rfind('/') {
        Some(slash) if !Path::new(name).is_absolute() => format!("{}{name}", &including[..=slash]),
        _ => name.to_owned(),
    }
}

/// Decodes a file in any encoding. Invalid UTF-8 is escaped in patterns and conditions, and read as Latin-1 elsewhere.
///
/// An unclosed comment is removed. libyara ignores such a comment, but after concatenation the comment would extend
/// into the next file.
fn decode(bytes: Vec<u8>) -> String {
    /// An invalid UTF-8 byte is temporarily stored as the private-use character `PLACEHOLDER_BASE + byte`. It can be
    /// converted only once it is known which part of a rule contains it.
    const PLACEHOLDER_BASE: u32 = 0xF_0000;
    let mut text = String::from_utf8(bytes).unwrap_or_else(|error| {
        let mut text = String::new();
        for chunk in error.as_bytes().utf8_chunks() {
            text.push_str(chunk.valid());
            text.extend(chunk.invalid().iter().filter_map(|byte| char::from_u32(PLACEHOLDER_BASE + u32::from(*byte))));
        }
        let mut exact: Vec<Range<usize>> = Vec::new();
        for rule in outline(&text) {
            exact.extend(rule.patterns.into_iter().map(|pattern| pattern.value));
            exact.push(rule.condition);
        }
        let decode_char = |(at, c): (usize, char)| {
            let stray = u32::from(c).checked_sub(PLACEHOLDER_BASE).and_then(|byte| u8::try_from(byte).ok());
            let index = exact.partition_point(|range| range.end <= at);
            match stray {
                None => c.to_string(),
                Some(byte) if exact.get(index).is_some_and(|range| range.contains(&at)) => format!("\\x{byte:02x}"),
                Some(byte) => char::from(byte).to_string(),
            }
        };
        text.char_indices().map(decode_char).collect()
    });
    if let Some(open) = unclosed(&text).filter(|open| &text[open.clone()] == "/*") {
        text.truncate(open.start);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(namespace: &str, path: &str, text: &[u8]) -> RuleFile {
        RuleFile { namespace: namespace.to_owned(), path: path.to_owned(), bytes: text.to_vec() }
    }

    #[test]
    fn concatenates_files_by_namespace_and_keeps_line_numbers() {
        let sources = load_yara_cli(vec![
            file("a", "one.yar", b"rule one { condition: true } /* never closed\n"),
            file("b", "two.yar", b"rule two { condition: true }"),
            file("a", "three.yar", b"\nrule three { condition: one }"),
        ]);
        let [a, b] = &sources.sources[..] else { panic!("two namespaces") };
        assert_eq!((a.source.namespace.as_str(), b.source.namespace.as_str()), ("a", "b"));
        let rules = outline(&a.source.text);
        let names: Vec<_> = rules.iter().map(|rule| rule.name.as_str()).collect();
        assert_eq!(names, ["one", "three"]);
        let three = rules[1].range.start;
        let origin = a.source.origin(a.source.line_at(three).0);
        assert_eq!((origin.file, origin.line, a.file_at(three), a.file_at(0)), ("three.yar", 2, 2, 0));
    }

    #[test]
    fn resolves_includes_relative_to_the_including_file() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("sub")).unwrap();
        fs::write(dir.path().join("sub/a.yar"), "include \"../b.yar\"\ninclude \"a.yar\"").unwrap();
        fs::write(dir.path().join("b.yar"), "rule b { condition: true }").unwrap();
        let path = dir.path().join("main.yar").display().to_string();
        let sources = load_yara_cli(vec![file("a", &path, b"include \"sub/a.yar\"\n\ninclude \"none.yar\"")]);
        assert_eq!(outline(&sources.sources[0].source.text)[0].name, "b");
        let problems: Vec<_> =
            sources.problems.iter().map(|problem| (problem.line, problem.message.as_str())).collect();
        assert_eq!(problems, [(2, "includes circular reference"), (3, "can't open include file: none.yar")]);
    }

    #[test]
    fn preserves_non_utf8_bytes_in_patterns() {
        let text =
            decode(b"rule a { meta: by = \"Jos\xe9\" strings: $a = \"\xe9t\xe9\" condition: $a } // \xe9".to_vec());
        assert_eq!(text, "rule a { meta: by = \"José\" strings: $a = \"\\xe9t\\xe9\" condition: $a } // é");
    }
}
