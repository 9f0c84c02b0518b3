//! The external variables that every rule may use.
//!
//! Users cannot add to this list. Their values are substituted into the rule text instead (`rules::Definition`),
//! because the digest that identifies a rule unit must cover everything that affects its results.
//!
//! The digest does not cover values from datasets ([`EnrichmentVars`]), so hunts record the values that their
//! rules saw, and compare them when a dataset changes.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    ffi::{CStr, CString},
    sync::LazyLock,
};

use prefilter::TextVariables;
use rules::{Definition, InternalVariable, Replaced, Units};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExternalKind {
    Text,
    Integer,
    Boolean,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct External {
    pub name: &'static str,
    pub kind: ExternalKind,
    pub description: &'static str,
    /// Whether the value comes from the corpus's datasets.
    pub from_datasets: bool,
}

impl External {
    /// Returns whether the rules in `text` may use this variable.
    pub fn is_mentioned_in(&self, text: &str) -> bool {
        rules::mentions(text, &[self.name, alias(self.name)])
    }
}

const fn external(name: &'static str, kind: ExternalKind, description: &'static str) -> External {
    External { name, kind, description, from_datasets: false }
}

const fn dataset_external(name: &'static str, kind: ExternalKind, description: &'static str) -> External {
    External { name, kind, description, from_datasets: true }
}

pub const EXTERNALS: [External; 12] = [
    external("filename", ExternalKind::Text, "last component of the file's path"),
    external("filepath", ExternalKind::Text, "the file's absolute path"),
    external("extension", ExternalKind::Text, "extension with its dot, in lower case, or empty"),
    external("file_size", ExternalKind::Integer, "size in bytes, the same as filesize"),
    external(
        FILETYPE,
        ExternalKind::Text,
        "file type detected from the magic bytes, such as EXE, ELF or PDF; otherwise UNKNOWN",
    ),
    external(MD5, ExternalKind::Text, "MD5 of the content in lower-case hexadecimal"),
    external(OWNER, ExternalKind::Text, "name of the account that owns the file; empty in buckets"),
    dataset_external(
        "known_good",
        ExternalKind::Boolean,
        "true if a dataset of the corpus lists the content as known-good",
    ),
    dataset_external(KNOWN_BAD, ExternalKind::Boolean, "true if a known-bad set of the corpus lists the content"),
    dataset_external("package", ExternalKind::Text, "the package that this content belongs to, or empty"),
    dataset_external("package_version", ExternalKind::Text, "that package's version, or empty"),
    dataset_external("prevalence", ExternalKind::Integer, "number of places where the content was seen, or 0"),
];

pub(crate) const FILETYPE: &str = "filetype";
pub(crate) const KNOWN_BAD: &str = "known_bad";
pub(crate) const MD5: &str = "md5";
pub(crate) const OWNER: &str = "owner";

static ALIASES: LazyLock<BTreeMap<&str, String>> =
    LazyLock::new(|| all_variables().map(|(name, _)| (name, format!("dragnet_variable_{name}"))).collect());

/// Returns the name and type of the [`EXTERNALS`] and of the [`InternalVariable`]s.
fn all_variables() -> impl Iterator<Item = (&'static str, ExternalKind)> {
    let internal = InternalVariable::ALL.map(|variable| (variable.name(), ExternalKind::Text));
    EXTERNALS.map(|external| (external.name, external.kind)).into_iter().chain(internal)
}

/// Returns the alias and type of every variable that the text of a unit may use.
pub(crate) fn aliased_variables() -> impl Iterator<Item = (&'static str, ExternalKind)> {
    all_variables().map(|(name, kind)| (alias(name), kind))
}

/// Returns the alias under which a built-in or internal variable is defined in libyara. Sources are rewritten to use the
/// alias.
///
/// Aliases let a rule have the same name as a built-in variable, which libyara would reject in any namespace. Such a
/// rule shadows the variable within its own source.
pub(crate) fn alias(name: &str) -> &'static str {
    &ALIASES[name]
}

/// Returns the built-in variables that none of `definitions` replaces.
pub(crate) fn not_redefined(definitions: &[Definition]) -> impl Iterator<Item = External> {
    EXTERNALS.into_iter().filter(|variable| definitions.iter().all(|definition| definition.name() != variable.name))
}

/// Returns the built-in variables whose names occur in `text`. Excludes variables that are shadowed by a rule or a
/// definition of the same name.
pub(crate) fn usable(text: &str, definitions: &[Definition]) -> Vec<External> {
    usable_among(not_redefined(definitions), text)
}

fn usable_among(variables: impl IntoIterator<Item = External>, text: &str) -> Vec<External> {
    let mut usable: Vec<_> = variables.into_iter().filter(|variable| text.contains(variable.name)).collect();
    if !usable.is_empty() {
        let rules = rules::rule_names(text);
        usable.retain(|variable| !rules.iter().any(|rule| rule == variable.name));
    }
    usable
}

/// Replaces the built-in variables in `text` with their aliases. Returns `None` if `text` uses no built-in variable.
pub(crate) fn with_aliases(text: &str) -> Option<Replaced<'static>> {
    let internal = InternalVariable::ALL.map(|variable| external(variable.name(), ExternalKind::Text, ""));
    let variables = usable_among(EXTERNALS.into_iter().chain(internal), text);
    let aliases: Vec<_> = variables.iter().map(|variable| (variable.name, alias(variable.name))).collect();
    rules::replace_variables(text, &aliases)
}

/// Returns whether any of these units may use the `owner` variable. See [`FileVars::with_owner`].
pub fn uses_owner(units: &Units) -> bool {
    units.sources().iter().any(|source| rules::mentions(&source.text, &[OWNER]))
}

/// The values of the external variables for one file.
///
/// Strings are passed to libyara as raw bytes in any encoding. A string ends at its first NUL byte. Paths are never
/// truncated, because they cannot contain that byte.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileVars {
    pub(crate) filename: CString,
    pub(crate) filepath: CString,
    pub(crate) extension: CString,
    pub(crate) file_size: i64,
    pub(crate) owner: CString,
    /// The owner that an archive records for its member.
    pub(crate) recorded_owner: Option<CString>,
    pub(crate) enrichment: EnrichmentVars,
}

/// The variables that datasets supply for a file, such as `known_good`. They have default values if no dataset contains
/// the file or the datasets are unavailable.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EnrichmentVars {
    pub known_good: bool,
    pub known_bad: bool,
    package: CString,
    package_version: CString,
    pub prevalence: i64,
}

impl EnrichmentVars {
    /// Creates enrichment data. Strings are truncated at the first NUL byte.
    pub fn new(known_good: bool, package: &str, package_version: &str, prevalence: i64) -> Self {
        let (package, package_version) = (c_string(package.as_bytes()), c_string(package_version.as_bytes()));
        Self { known_good, known_bad: false, package, package_version, prevalence }
    }

    #[must_use]
    pub fn with_known_bad(self, known_bad: bool) -> Self {
        Self { known_bad, ..self }
    }

    pub fn package(&self) -> Cow<'_, str> {
        self.package.to_string_lossy()
    }

    pub fn package_version(&self) -> Cow<'_, str> {
        self.package_version.to_string_lossy()
    }

    /// Returns the package and version as C strings for libyara.
    pub(crate) fn texts(&self) -> (&CStr, &CStr) {
        (&self.package, &self.package_version)
    }
}

impl FileVars {
    /// Derives the variables from a `/`-separated path, which is absolute in real scans.
    ///
    /// `.bashrc` has no extension, and `a.tar.GZ` has `.gz`. Only ASCII letters are lowercased.
    pub fn new(filepath: &[u8], file_size: u64) -> Self {
        let filename = filepath.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        Self {
            filename: c_string(filename),
            filepath: c_string(filepath),
            extension: c_string(&extension_of(filename)),
            file_size: i64::try_from(file_size).unwrap_or(i64::MAX),
            owner: CString::default(),
            recorded_owner: None,
            enrichment: EnrichmentVars::default(),
        }
    }

    /// Returns the string variables that the prefilter evaluates.
    pub fn texts(&self) -> TextVariables<'_> {
        TextVariables {
            file_name: self.filename.as_bytes(),
            file_path: self.filepath.as_bytes(),
            extension: self.extension.as_bytes(),
            owner: self.owner.as_bytes(),
        }
    }

    /// Returns `false` if the file's size and name alone show that none of `units` matches it. The members of an archive
    /// may still match.
    pub fn may_match(&self, units: &Units) -> bool {
        prefilter::metadata_may_match(units, self.file_size, self.texts())
    }

    /// Sets the name of the file's owner.
    #[must_use]
    pub fn with_owner(self, owner: &str) -> Self {
        Self { owner: c_string(owner.as_bytes()), ..self }
    }

    /// Sets the owner that an archive records for this member. Only THOR's conventions use it.
    #[must_use]
    pub fn with_recorded_owner(self, owner: Option<&str>) -> Self {
        Self { recorded_owner: owner.map(|owner| c_string(owner.as_bytes())), ..self }
    }

    /// Returns the value of [`InternalVariable::Known`].
    pub(crate) fn known(&self) -> &'static str {
        let (name, path) = (self.filename.as_bytes(), self.filepath.as_bytes());
        let separator = types::MEMBER_SEPARATOR.as_bytes();
        // Parts without a name get labels such as `[unnamed]` and `[offset 4096]`.
        let is_label = name.starts_with(b"[")
            && name.ends_with(b"]")
            && path.strip_suffix(name).is_some_and(|outer| outer.ends_with(separator));
        if !path.is_empty() && !is_label {
            InternalVariable::NAME_IS_KNOWN
        } else if path.is_empty() || path.starts_with(separator) {
            ""
        } else {
            InternalVariable::DIRECTORY_IS_KNOWN
        }
    }

    /// Sets the enrichment data.
    #[must_use]
    pub fn with_enrichment(self, enrichment: EnrichmentVars) -> Self {
        Self { enrichment, ..self }
    }
}

pub(crate) fn extension_of(name: &[u8]) -> Vec<u8> {
    match name.iter().rposition(|byte| *byte == b'.') {
        None | Some(0) => Vec::new(),
        Some(dot) => name[dot..].to_ascii_lowercase(),
    }
}

pub(crate) fn c_string(bytes: &[u8]) -> CString {
    let end = bytes.iter().position(|byte| *byte == 0).unwrap_or(bytes.len());
    CString::new(&bytes[..end]).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::EXTERNALS;

    #[test]
    fn rules_crate_lists_the_dataset_variables() {
        let names: Vec<_> = EXTERNALS.iter().filter(|it| it.from_datasets).map(|it| it.name).collect();
        assert_eq!(names, rules::DATASET_VARIABLES);
    }
}
