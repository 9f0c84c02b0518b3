//! Grades the hits of a threat report, and names the suppressions that dismiss them. The leader and its clients share
//! these decisions.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Digest, FileHash, HashKind, MEMBER_SEPARATOR, Name, SuppressionId, SuppressionTarget};

/// The source of a report's ruleset that lists its indicators.
pub const DEFINITION_NAMESPACE: &str = "report";
/// The start of each line of that source that has a [`StoredIndicator`] in JSON.
pub const ENTRY_PREFIX: &str = "// indicator ";
/// The prefix of every pattern that matches text without one or both of its boundaries.
pub const FRAGMENT_PREFIX: &str = "$part";
/// Number of volumes on which a listed path is recognized in the name of a Prefetch file.
const PREFETCH_VOLUMES: u32 = 16;

/// The way in which a file has an indicator, from the most to the least conclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HitKind {
    /// The file has the hash.
    FileHash,
    /// The YARA rule matches the file.
    Rule,
    /// The file contains the hash as text.
    RecordedHash,
    /// The file has the name.
    FileName,
    /// The file contains the text as a whole token.
    Token,
    /// The file is binary, and contains the text without its boundaries.
    Fragment,
}

/// The strength of a hit, best first. Only `strong` means that a host is affected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Grade {
    Strong,
    /// The hit may also occur on a host that is not affected.
    Possible,
    /// A user has dismissed the hit or its indicator.
    Dismissed,
}

impl HitKind {
    pub const ALL: [Self; 6] =
        [Self::FileHash, Self::Rule, Self::RecordedHash, Self::FileName, Self::Token, Self::Fragment];

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::FileHash => "file_hash",
            Self::Rule => "rule",
            Self::RecordedHash => "recorded_hash",
            Self::FileName => "file_name",
            Self::Token => "token",
            Self::Fragment => "fragment",
        }
    }
}

impl Grade {
    pub const ALL: [Self; 3] = [Self::Strong, Self::Possible, Self::Dismissed];

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Strong => "strong",
            Self::Possible => "possible",
            Self::Dismissed => "dismissed",
        }
    }
}

/// An entry of a report's definition. Its ID is its position among all entries, including excluded ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct StoredIndicator {
    /// The type of the value, such as `sha256` or `file_name`.
    pub kind: String,
    pub value: String,
    pub label: String,
    /// The reason why the indicator is not hunted.
    pub excluded: Option<String>,
    /// Whether every hit is only possible.
    pub possible: bool,
    /// The ends of the directories in which a file name is strong, with backslashes. If empty, it is strong in all.
    pub directories: Vec<String>,
    /// The name of the rule that searches the contents of files.
    pub rule: Option<String>,
    /// The name of the rule for the matches that are too weak for `rule`.
    pub possible_rule: Option<String>,
    /// The reason why a YARA rule can have no answer.
    pub problem: Option<String>,
}

impl StoredIndicator {
    /// Returns the text that identifies the indicator to a user: its value, or the name of a YARA rule.
    pub fn name(&self) -> &str {
        if self.is_yara_rule() && !self.label.is_empty() { &self.label } else { &self.value }
    }

    /// Returns the hash, if the indicator is a valid one of its kind. It may be excluded.
    pub fn hash(&self) -> Option<FileHash> {
        self.value.parse().ok().filter(|hash: &FileHash| hash.kind().name() == self.kind)
    }

    /// Returns the value if it is a file name. It may be excluded.
    pub fn file_name(&self) -> Option<&str> {
        (self.kind == "file_name").then_some(self.value.as_str())
    }

    /// Returns the names of the indicator's rules in the pass.
    pub fn rules(&self) -> impl Iterator<Item = &str> {
        self.rule.iter().chain(&self.possible_rule).map(String::as_str)
    }

    /// Grades a file or member that a look-up has found.
    pub fn of_look_up(&self, path: &str, member: &[String]) -> (HitKind, Grade) {
        let kind = if self.is_hash() { HitKind::FileHash } else { HitKind::FileName };
        let name = member.last().map_or(path, String::as_str);
        let is_in_place = self.directories.is_empty()
            || self.directories.iter().any(|directory| {
                is_in_directory(path, member, directory) || is_prefetch_file_of(name, directory, &self.value)
            });
        (kind, if is_in_place { self.best_grade() } else { Grade::Possible })
    }

    /// Grades a finding of one of the indicator's rules, given the identifiers of the patterns that matched.
    pub fn of_finding<'a>(&self, rule: &str, mut identifiers: impl Iterator<Item = &'a str>) -> (HitKind, Grade) {
        if self.possible_rule.as_deref() == Some(rule) {
            let is_token = identifiers.any(|identifier| !identifier.starts_with(FRAGMENT_PREFIX));
            return (if is_token { HitKind::Token } else { HitKind::Fragment }, Grade::Possible);
        }
        let mut identifiers = identifiers.peekable();
        let kind = if self.is_yara_rule() {
            HitKind::Rule
        } else if self.is_hash() {
            HitKind::RecordedHash
        } else if identifiers.peek().is_some() && identifiers.all(|it| it.starts_with(FRAGMENT_PREFIX)) {
            HitKind::Fragment
        } else {
            HitKind::Token
        };
        (kind, self.best_grade())
    }

    /// Returns the suppression that dismisses the indicator, or its hit at a displayed path and member.
    ///
    /// It covers all of the indicator's rules, including those that activation adds.
    pub fn dismissal(&self, report: &Name, place: Option<(&str, &[String])>) -> SuppressionTarget {
        let rule = if self.is_yara_rule() {
            self.rule.clone().unwrap_or_default()
        } else if self.is_hash() {
            format!("*{}_{}", self.kind, self.value)
        } else {
            format!("*_{}", rule_suffix(&self.value))
        };
        let path = place.map_or_else(|| "*".to_owned(), |(path, member)| literal_pattern(path, member));
        SuppressionTarget::Rule { ruleset: Some(report.clone()), rule, path }
    }

    /// Returns whether a dismissal `exists` for a hit, or for its stored archive. Ignores that of the whole indicator.
    ///
    /// A suppression extends to the members of a stored archive, but not to those of a nested one.
    pub fn is_dismissed_at(
        &self,
        report: &Name,
        (path, member): (&str, &[String]),
        exists: impl Fn(SuppressionId) -> bool,
    ) -> bool {
        let is_dismissed = |member: &[String]| exists(self.dismissal(report, Some((path, member))).id());
        is_dismissed(member) || (!member.is_empty() && is_dismissed(&[]))
    }

    fn is_hash(&self) -> bool {
        HashKind::ALL.into_iter().any(|kind| kind.name() == self.kind)
    }

    fn is_yara_rule(&self) -> bool {
        self.kind == "yara_rule"
    }

    fn best_grade(&self) -> Grade {
        if self.possible { Grade::Possible } else { Grade::Strong }
    }
}

/// Returns the digest with which the names of all rules for a text end.
pub fn rule_suffix(value: &str) -> String {
    Digest::of(value.as_bytes()).to_string()[..12].to_owned()
}

/// Returns the hashes in the names of the Prefetch files of `program` in `directory`, one for each volume.
///
/// Since Vista, Windows hashes the program's device path. `directory` must start at the root of the volume.
pub fn prefetch_hashes(directory: &str, program: &str) -> Vec<String> {
    let hash_on = |volume: u32| {
        let path = format!(r"\Device\HarddiskVolume{volume}\{directory}\{program}").to_uppercase();
        let bytes = path.encode_utf16().flat_map(u16::to_le_bytes);
        let hash = bytes.fold(314_159_u32, |hash, byte| hash.wrapping_mul(37).wrapping_add(u32::from(byte)));
        format!("{hash:08x}")
    };
    (1..=PREFETCH_VOLUMES).map(hash_on).collect()
}

/// Returns whether the name at the end of `path` shows that `program` ran from `directory`.
fn is_prefetch_file_of(path: &str, directory: &str, program: &str) -> bool {
    let path = path.to_ascii_lowercase();
    let Some((_, end)) = path.rsplit_once('-') else { return false };
    let Some(found) = end.strip_suffix(".pf") else { return false };
    prefetch_hashes(directory, program).iter().any(|hash| hash == found)
}

/// Returns whether the directory of a file or member ends with `directory`, in any case.
fn is_in_directory(path: &str, member: &[String], directory: &str) -> bool {
    let names = [path].into_iter().chain(member.iter().map(String::as_str));
    let parts = names.flat_map(|name| name.split(['/', '\\'])).filter(|part| !part.is_empty());
    let mut parents = parts.rev().skip(1);
    directory.rsplit('\\').all(|part| parents.next().is_some_and(|parent| parent.to_lowercase() == part.to_lowercase()))
}

/// Returns the narrowest pattern for a place. Patterns have no escapes, and surrounding spaces are trimmed.
fn literal_pattern(path: &str, member: &[String]) -> String {
    let whole = member.iter().fold(path.to_owned(), |path, name| path + MEMBER_SEPARATOR + name);
    let is_special = |at: usize, it: char| it == '*' || (it == ' ' && (at == 0 || at + 1 == whole.len()));
    whole.char_indices().map(|(at, it)| if is_special(at, it) { '?' } else { it }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hit_is_a_fragment_only_without_a_whole_token() {
        let json = r#"{"kind":"domain","value":"a.example","rule":"whole","possible_rule":"weak","alias_of":null}"#;
        let domain: StoredIndicator = serde_json::from_str(json).unwrap();
        let graded = |rule: &str, identifiers: &str| domain.of_finding(rule, identifiers.split_whitespace());
        assert_eq!(graded("whole", "$part $text"), (HitKind::Token, Grade::Strong));
        assert_eq!(graded("whole", "$part $part_utf16"), (HitKind::Fragment, Grade::Strong));
        assert_eq!(graded("weak", "$part"), (HitKind::Fragment, Grade::Possible));
    }

    #[test]
    fn name_is_strong_only_in_its_listed_directory() {
        let name = StoredIndicator { directories: vec![r"ProgramData\Cache".to_owned()], ..StoredIndicator::default() };
        let grade = |member: &str| name.of_look_up("/in/ws-1.zip", &[member.to_owned()]).1;
        assert_eq!(grade("C/programdata/cache/a.exe"), Grade::Strong);
        assert_eq!(grade("C/ProgramData/Cache/Old/a.exe"), Grade::Possible);
    }

    #[test]
    fn prefetch_file_is_strong_if_its_name_has_the_hash_of_the_listed_path() {
        let grade = |directory: &str, path: &str| {
            let directories = vec![directory.to_owned()];
            let name = StoredIndicator { value: "cmd.exe".to_owned(), directories, ..StoredIndicator::default() };
            name.of_look_up(path, &[]).1
        };
        for path in ["/in/Prefetch/CMD.EXE-89305D47.pf", "/in/Prefetch/CMD.EXE-4A81B364.pf"] {
            assert_eq!(grade(r"Windows\System32", path), Grade::Strong);
            assert_eq!(grade(r"ProgramData\Cache", path), Grade::Possible);
        }
    }

    #[test]
    fn file_name_cannot_widen_a_dismissal() {
        assert_eq!(literal_pattern("/in/* a.zip", &["b/* ".to_owned()]), "/in/? a.zip!/b/??");
    }
}
