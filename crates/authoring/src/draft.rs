//! Loads rule files that a user submitted as text. Nothing here accesses the file system.

use std::{collections::BTreeMap, path::PathBuf};

use rules::RuleLoader;
use serde::{Deserialize, Serialize};
use types::MAX_RULESET_BYTES;

pub const MAX_FILES: usize = 2000;
const MAX_PATH_BYTES: usize = 1024;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("a ruleset needs at least one source file")]
    NoFiles,
    #[error("the editor supports at most {MAX_FILES} files per ruleset; push larger ones with `dragnet rules push`")]
    TooManyFiles,
    #[error("the sources exceed the size limit of {} MiB for a ruleset", MAX_RULESET_BYTES >> 20)]
    TooLarge,
    #[error("a source path exceeds the limit of {MAX_PATH_BYTES} bytes")]
    LongPath,
    #[error("{0:?} is not a valid source path; use a relative path such as webshells.yar or linux/miners.yar")]
    Path(String),
    #[error("two sources have the path {0:?}; rename one of them")]
    Duplicate(String),
}

/// Rule files with valid paths, within the limits on their number and size.
#[derive(Debug, Serialize, Deserialize)]
pub struct Files(BTreeMap<PathBuf, String>);

impl Files {
    /// Returns the total size of the files' text.
    pub(crate) fn bytes(&self) -> usize {
        self.0.values().map(String::len).sum()
    }

    /// Returns a loader in which an `include` statement can refer only to these files.
    pub(crate) fn into_loader(self) -> RuleLoader {
        RuleLoader::from_memory(self.0.into_iter().map(|(path, text)| (path, text.into_bytes())).collect())
    }
}

/// Validates the given `(path, text)` pairs, without looking at their text.
pub fn load(files: impl ExactSizeIterator<Item = (String, String)>) -> Result<Files, Error> {
    match files.len() {
        0 => return Err(Error::NoFiles),
        1..=MAX_FILES => {}
        _ => return Err(Error::TooManyFiles),
    }
    let (mut contents, mut bytes) = (BTreeMap::new(), 0);
    for (path, text) in files {
        check_path(&path)?;
        bytes += text.len();
        if bytes > MAX_RULESET_BYTES {
            return Err(Error::TooLarge);
        }
        if contents.insert(PathBuf::from(&path), text).is_some() {
            return Err(Error::Duplicate(path));
        }
    }
    Ok(Files(contents))
}

fn check_path(path: &str) -> Result<(), Error> {
    if path.len() > MAX_PATH_BYTES {
        return Err(Error::LongPath);
    }
    let is_extension = |extension: &str| ["yar", "yara"].iter().any(|known| known.eq_ignore_ascii_case(extension));
    let is_valid = path.rsplit_once('.').is_some_and(|(namespace, extension)| {
        is_extension(extension)
            && namespace.split('/').all(|part| !matches!(part, "" | "." | ".."))
            && !namespace.contains(|letter| letter == '\\' || corpus::is_deceptive(letter))
    });
    if is_valid { Ok(()) } else { Err(Error::Path(path.to_owned())) }
}

#[cfg(test)]
mod tests {
    use rules::{LoadError, LoadedSource};

    use super::*;

    fn loader(files: &[(&str, &str)]) -> Result<RuleLoader, Error> {
        load(files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned()))).map(Files::into_loader)
    }

    fn sources(files: &[(&str, &str)]) -> Result<Vec<LoadedSource>, LoadError> {
        loader(files).unwrap().sources()
    }

    #[test]
    fn includes_resolve_among_the_submitted_files() {
        let main = "\u{feff}include \"../common/base.yar\"\r\nrule b { condition: a }";
        let loaded = sources(&[("linux/v1.2.yar", main), ("common/base.yar", "rule a { condition: true }\n")]).unwrap();
        let [source] = &loaded[..] else { panic!("{loaded:?}") };
        assert_eq!(source.namespace, "linux/v1.2");
        assert_eq!(source.rules().collect::<Vec<_>>(), [("a", "common/base.yar"), ("b", "linux/v1.2.yar")]);
    }

    #[test]
    fn includes_never_reach_the_file_system() {
        let existing = testkit::package_path("../../examples/rules/packers/native.yar");
        let existing = existing.to_str().unwrap();
        for name in [existing, &format!("../..{existing}"), "Cargo.toml", "missing.yar", "."] {
            let error = sources(&[("a.yar", &format!("include \"{name}\""))]).unwrap_err();
            assert!(matches!(error, LoadError::IncludeNotSubmitted { .. }), "{name}: {error}");
        }
    }

    #[test]
    fn includes_that_multiply_are_refused() {
        let level = |level: usize| (format!("{level}.yar"), format!("include\"{}.yar\"", level + 1).repeat(10));
        // Leading blanks would be searched for a line end at every inclusion.
        let comment = format!("//{}", " ".repeat(100_000));
        let files: Vec<_> = (0..12).map(level).chain([("12.yar".to_owned(), comment)]).collect();
        let error = load(files.into_iter()).unwrap().into_loader().sources().unwrap_err();
        assert!(matches!(error, LoadError::TooLarge { .. }), "{error}");
    }

    #[test]
    fn paths_must_be_relative_distinct_and_name_rule_files() {
        for path in ["", ".yar", "a", "a.txt", "/a.yar", "../a.yar", "a//b.yar", "a/./b.yar", "a\\b.yar", "a\n.yar"] {
            assert_eq!(loader(&[(path, "")]).err(), Some(Error::Path(path.to_owned())));
        }
        assert_eq!(loader(&[("a.YARA", ""), ("a.YARA", "")]).err(), Some(Error::Duplicate("a.YARA".to_owned())));
        assert_eq!(loader(&[]).err(), Some(Error::NoFiles));
    }
}
