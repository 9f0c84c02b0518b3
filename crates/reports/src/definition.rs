//! Stores a report's indicators as comments in a source of its ruleset.
//!
//! The version's digest then covers them, and backups, moves and garbage collection treat them like any other source.

use std::fmt::Write as _;

use client::Cluster;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use types::{
    Name, RulesetArtifact, RulesetSource,
    report::{DEFINITION_NAMESPACE, ENTRY_PREFIX, StoredIndicator},
};

use crate::{Error, ReportIndicator};

const NOTE_PREFIX: &str = "// note ";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) entries: Vec<Entry>,
    pub(crate) notes: Vec<String>,
}

/// An indicator, and the way in which files are searched for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    #[serde(flatten)]
    pub(crate) indicator: ReportIndicator,
    /// The name of the rule that searches the contents of files, if one does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rule: Option<String>,
    /// The name of the rule for those matches of the text that are too weak for `rule`, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) possible_rule: Option<String>,
    /// The reason why a YARA rule can have no answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) problem: Option<String>,
}

impl Entry {
    /// Returns the entry as the leader reads it, which grades and dismisses hits.
    pub(crate) fn to_stored(&self) -> StoredIndicator {
        let Self { indicator, rule, possible_rule, problem } = self.clone();
        let ReportIndicator { kind, value, label, excluded, possible, directories, .. } = indicator;
        StoredIndicator {
            kind: kind.name().to_owned(),
            value,
            label,
            excluded,
            possible,
            directories,
            rule,
            possible_rule,
            problem,
        }
    }

    /// Returns the names of the entry's rules in the pass.
    pub(crate) fn rules(&self) -> impl Iterator<Item = &str> {
        self.rule.iter().chain(&self.possible_rule).map(String::as_str)
    }
}

impl Definition {
    /// Reads the current artifact of a report, and its definition.
    pub(crate) async fn read(cluster: &Cluster, report: &Name) -> Result<(RulesetArtifact, Self), Error> {
        let (_, artifact) = cluster.read_artifact(report, None).await?;
        let definition = Self::parse(&artifact).map_err(|source| Error::Decode { report: report.clone(), source })?;
        Ok((artifact, definition))
    }

    pub(crate) fn parse(artifact: &RulesetArtifact) -> serde_json::Result<Self> {
        let source = artifact.sources.iter().find(|source| source.namespace == DEFINITION_NAMESPACE);
        let text =
            &source.ok_or_else(|| <serde_json::Error as serde::de::Error>::missing_field(DEFINITION_NAMESPACE))?.text;
        Ok(Self { entries: decode(text, ENTRY_PREFIX)?, notes: decode(text, NOTE_PREFIX)? })
    }

    pub(crate) fn to_source(&self) -> RulesetSource {
        let mut text = "// The indicators of this report, as they were reviewed.\n".to_owned();
        encode(&mut text, ENTRY_PREFIX, &self.entries);
        encode(&mut text, NOTE_PREFIX, &self.notes);
        RulesetSource { namespace: DEFINITION_NAMESPACE.to_owned(), text }
    }

    pub(crate) fn hunted(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| entry.indicator.is_hunted())
    }

    /// Returns whether any hit can be graded as possible.
    pub(crate) fn has_possible_hits(&self) -> bool {
        self.hunted().any(|entry| entry.indicator.possible || entry.possible_rule.is_some())
    }
}

fn encode(text: &mut String, prefix: &str, items: &[impl Serialize]) {
    for item in items {
        let json = serde_json::to_string(item).expect("strings always serialize to JSON");
        // `rules::unsafe_syntax` examines the text after every `import`, even in a comment.
        writeln!(text, "{prefix}{}", json.replace("import", r"\u0069mport")).expect("writing to a String cannot fail");
    }
}

fn decode<T: DeserializeOwned>(text: &str, prefix: &str) -> serde_json::Result<Vec<T>> {
    text.lines().filter_map(|line| line.strip_prefix(prefix)).map(serde_json::from_str).collect()
}
