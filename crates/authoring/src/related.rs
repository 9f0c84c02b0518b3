//! Searches for related files: the PE files that share an imphash, a signer or a PDB path.
//!
//! The cluster runs such a search like any other. This module builds its pattern, and attaches findings to its matches.
//! The caller reads the findings.

use std::{cmp::Reverse, collections::HashMap};

use corpus::{display_key, parse_key};
use protocol::v1;
use serde::{Deserialize, Serialize};
use types::{Digest, MEMBER_SEPARATOR, Member, Severity};
use utoipa::ToSchema;

use crate::search::SearchMatch;

/// Maximum number of findings that are listed for one match.
const MAX_LISTED_FINDINGS: usize = 20;

/// The header value that related files share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RelatedBy {
    Imphash,
    Signer,
    PdbPath,
}

/// A value of a file's headers by which related files can be found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct FileTrait {
    pub by: RelatedBy,
    /// The imphash, the SHA-1 thumbprint of the signer's certificate, or the PDB path. A path is escaped like that of a
    /// stored file, so its backslashes are doubled.
    pub value: String,
    /// The serial number of the signer's certificate. Null for other values.
    #[schema(required)]
    pub serial: Option<String>,
    /// The value for display. For a signer, it is the certificate's subject.
    pub text: String,
}

/// The findings in a file that a search found, including those in its archive members.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct MatchFindings {
    /// At most 20, the most severe first. Suppressed findings come last.
    pub items: Vec<MatchFinding>,
    /// Number of findings, including those that are not listed.
    pub total: u64,
}

/// A finding in a file that a search found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct MatchFinding {
    pub id: String,
    pub ruleset: String,
    pub rule: String,
    /// The value that the rule searches for, if a report generated it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub indicator: Option<String>,
    /// `informational`, `low`, `medium`, `high` or `critical`. Null if the rule has no level.
    #[schema(value_type = Option<String>, required)]
    pub severity_level: Option<Severity>,
    /// Whether the finding is suppressed, or its rule is disabled.
    pub suppressed: bool,
}

/// The location of a finding.
#[derive(Clone, Copy, Debug)]
pub struct FindingPlace<'a> {
    pub corpus: &'a str,
    /// Path of the stored file, without escapes.
    pub path: &'a [u8],
    /// SHA-256 of the stored file.
    pub sha256: Digest,
    pub member: Option<&'a Member>,
}

/// Collects the findings of a search's matches. Each finding costs a hash table lookup.
#[derive(Clone, Debug, Default)]
pub struct FindingsJoin {
    /// The matches in each stored file, by its SHA-256 and then by its corpus and displayed path.
    files: HashMap<Digest, HashMap<(String, String), Vec<Target>>>,
    /// The findings of each match, in the order of the matches.
    findings: Vec<Vec<MatchFinding>>,
}

#[derive(Clone, Debug)]
struct Target {
    /// The position of the match.
    position: usize,
    member: Option<String>,
}

impl RelatedBy {
    /// Returns the name of the value in a sentence.
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Imphash => "imphash",
            Self::Signer => "signer",
            Self::PdbPath => "PDB path",
        }
    }

    /// Returns the pattern that finds the files with `value`. The arguments are as in [`FileTrait`].
    pub fn pattern(self, value: &str, serial: Option<&str>) -> v1::SearchPattern {
        let file_trait = match self {
            Self::Imphash => types::FileTrait::Imphash(value.to_owned()),
            Self::Signer => {
                let serial = serial.unwrap_or_default().to_owned();
                types::FileTrait::Signer { thumbprint: value.to_owned(), serial, subject: String::new() }
            }
            Self::PdbPath => types::FileTrait::PdbPath(parse_key(value)),
        };
        v1::SearchPattern { related: Some(file_trait.into()), ..v1::SearchPattern::default() }
    }
}

impl From<&types::FileTrait> for FileTrait {
    fn from(file_trait: &types::FileTrait) -> Self {
        let (by, value, serial, text) = match file_trait {
            types::FileTrait::Imphash(hash) => (RelatedBy::Imphash, hash.as_bytes(), "", hash.as_bytes()),
            types::FileTrait::Signer { thumbprint, serial, subject } => {
                let text = if subject.is_empty() { thumbprint } else { subject };
                (RelatedBy::Signer, thumbprint.as_bytes(), serial.as_str(), text.as_bytes())
            }
            types::FileTrait::PdbPath(path) => (RelatedBy::PdbPath, path.as_slice(), "", path.as_slice()),
        };
        Self {
            by,
            value: display_key(value),
            serial: (!serial.is_empty()).then(|| display_key(serial.as_bytes())),
            text: display_key(text).replace(r"\\", r"\"),
        }
    }
}

impl FindingsJoin {
    /// Starts a join for `matches`. Pass the same matches to [`Self::attach_to`].
    pub fn new<'m>(matches: impl IntoIterator<Item = &'m SearchMatch>) -> Self {
        let mut join = Self::default();
        for (position, found) in matches.into_iter().enumerate() {
            join.findings.push(Vec::new());
            let Ok(sha256) = found.sha256.parse::<Digest>() else { continue };
            let targets = join.files.entry(sha256).or_default().entry((found.corpus.clone(), found.path.clone()));
            targets.or_default().push(Target { position, member: found.member.clone() });
        }
        join
    }

    /// Returns the SHA-256 of each stored file whose findings are needed.
    pub fn stored_files(&self) -> Vec<Digest> {
        self.files.keys().copied().collect()
    }

    /// Adds a finding to the matches that are or contain its place. Calls `finding` only for those.
    pub fn add(&mut self, place: FindingPlace<'_>, finding: impl Fn() -> MatchFinding) {
        let Some(copies) = self.files.get(&place.sha256) else { return };
        let Some(targets) = copies.get(&(place.corpus.to_owned(), display_key(place.path))) else { return };
        let member = place.member.map(|member| display_key(member.path.join(MEMBER_SEPARATOR).as_bytes()));
        for target in targets.iter().filter(|target| target.contains(member.as_deref())) {
            self.findings[target.position].push(finding());
        }
    }

    /// Sets the findings of each match.
    pub fn attach_to<'m>(self, matches: impl IntoIterator<Item = &'m mut SearchMatch>) {
        for (found, mut items) in matches.into_iter().zip(self.findings) {
            let total = items.len() as u64;
            items.sort_by_cached_key(|it| (it.suppressed, Reverse(it.severity_level), it.rule.clone(), it.id.clone()));
            items.truncate(MAX_LISTED_FINDINGS);
            found.findings = Some(MatchFindings { items, total });
        }
    }
}

impl Target {
    /// Returns whether this match is or contains `member`, which is `None` for the stored file.
    fn contains(&self, member: Option<&str>) -> bool {
        let Some(own) = &self.member else { return true };
        let rest = member.and_then(|member| member.strip_prefix(own.as_str()));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(MEMBER_SEPARATOR))
    }
}

#[cfg(test)]
mod tests {
    use client::{coverage::Verdict, search::Searched};

    use super::*;
    use crate::search::SearchPage;

    #[test]
    fn pdb_path_survives_the_api_in_any_code_page() {
        let path = types::FileTrait::PdbPath(b"\\\\srv\\obj\\x86\\\xd3\xc3\n.pdb".to_vec());
        let shown = FileTrait::from(&path);
        assert_eq!(shown.text, r"\\srv\obj\x86\\xd3\xc3\x0a.pdb");
        assert_eq!(shown.by.pattern(&shown.value, None).related, Some(path.into()));
    }

    #[test]
    fn match_gets_the_findings_in_it_and_not_those_beside_it() {
        let sha256 = Digest::of(b"archive");
        let found = |path: &str, member: &str| v1::SampleMatch {
            corpus: "files".to_owned(),
            path: path.into(),
            member: member.to_owned(),
            sha256: sha256.as_bytes().to_vec(),
            ..Default::default()
        };
        let matches = vec![found("/a", ""), found("/a", "x"), found("/copy", "x")];
        let page = v1::SearchResponse { matches, ..Default::default() };
        let gaps = v1::AnswerCoverage::default().into();
        let mut items = SearchPage::from(Searched { page, verdict: Verdict::Seen, gaps, refanged: None }).items;

        let mut join = FindingsJoin::new(&items);
        for (rule, names, severity_level, suppressed) in [
            ("outer", &[][..], None, false),
            ("muted", &["x"][..], Some(Severity::Critical), true),
            ("nested", &["x", "y"][..], Some(Severity::High), false),
            ("sibling", &["xy"][..], Some(Severity::Low), false),
        ] {
            let path: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let member = Member { path, sha256, size: 1, inner_archives: Vec::new() };
            let member = (!names.is_empty()).then_some(&member);
            join.add(FindingPlace { corpus: "files", path: b"/a", sha256, member }, || {
                let (id, ruleset, rule) = (String::new(), String::new(), rule.to_owned());
                MatchFinding { id, ruleset, rule, indicator: None, severity_level, suppressed }
            });
        }
        join.attach_to(&mut items);
        let rules = |found: &SearchMatch| {
            found.findings.as_ref().unwrap().items.iter().map(|it| it.rule.as_str()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(items.iter().map(rules).collect::<Vec<_>>(), ["nested sibling outer muted", "nested muted", ""]);
    }
}
