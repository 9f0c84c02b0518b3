//! One row of the list of rules, as the CLI and the HTTP API return it.

use protocol::v1;
use rules::{RuleField, RuleFieldKind, SearchExcerpt};
use serde::Serialize;
use types::Severity;
use utoipa::ToSchema;

use super::{IndexedRuleset, LastChange, Listing, RuleCost, RuleFindings, RuleId};

/// Limits that keep a row under about 8 KiB.
const MAX_DESCRIPTION_CHARS: usize = 200;
const MAX_TAGS: usize = 20;
const MAX_MATCHES: usize = 5;

/// A rule in one source file.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub struct ListedRule {
    pub ruleset: String,
    pub name: String,
    /// The path of the source file.
    pub file: String,
    /// The line of the keyword `rule`, from 1.
    pub line: u32,
    /// Whether the rule is private, and therefore has no findings.
    pub private: bool,
    /// The namespace that the rule's findings and overrides have.
    pub namespace: String,
    pub ruleset_state: RulesetActivity,
    /// The first 20 tags.
    pub tags: Vec<String>,
    /// The first 200 characters of the metadata entry `description`.
    #[schema(required)]
    pub description: Option<String>,
    /// The level of the rule's findings: its override, or else its own level, or else the ruleset's default.
    #[schema(required, value_type = Option<String>, example = "high")]
    pub severity: Option<Severity>,
    /// Null if there is no level.
    #[schema(required)]
    pub severity_from: Option<SeverityOrigin>,
    /// Whether an override disables the rule.
    pub disabled: bool,
    /// The first place at which each word of the search matches, up to 5 places.
    pub matches: Vec<RuleMatch>,
    /// Null if the findings were not read.
    #[schema(required)]
    pub findings: Option<RuleFindings>,
    /// Null until a worker has reported a cost.
    #[schema(required)]
    pub cost: Option<RuleCost>,
    pub last_change: LastChange,
}

/// The state of a rule's ruleset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RulesetActivity {
    Active,
    Paused,
    Retired,
}

/// The setting that decides a rule's severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = RuleSeverityOrigin)]
pub enum SeverityOrigin {
    Override,
    Rule,
    RulesetDefault,
}

/// An excerpt of a rule that contains a word of the search. It may contain any characters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = RuleSearchMatch)]
pub struct RuleMatch {
    pub field: MatchedField,
    /// The name of the metadata entry, or the identifier of the string.
    #[schema(required)]
    pub label: Option<String>,
    /// The text before the match. It starts with `…` if it was cut.
    pub before: String,
    /// The matching text.
    pub text: String,
    /// The text after the match. It ends with `…` if it was cut.
    pub after: String,
}

/// A searched part of a rule. In a condition, only text in quotes is searched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = RuleSearchField)]
pub enum MatchedField {
    Name,
    Tag,
    Metadata,
    String,
    Condition,
}

impl Listing<'_> {
    /// Describes a rule that [`Listing::select`] returned.
    pub fn row(&self, id: RuleId) -> ListedRule {
        let IndexedRuleset { index, costs, history, activity } = &self.rulesets[id.ruleset];
        let (ruleset, namespace, name) = self.key(id);
        let rule = &index.text.rules()[id.position];
        let fields = index.text.fields(id.position);
        let tags = fields.iter().filter(|field| field.kind == RuleFieldKind::Tag);
        let excerpts = index.text.excerpts(id.position, &self.query.text);
        let severity = self.severity(id);
        ListedRule {
            ruleset: ruleset.to_owned(),
            name: name.to_owned(),
            file: index.path(id.position).to_owned(),
            line: rule.line,
            private: rule.is_private,
            namespace: namespace.to_owned(),
            ruleset_state: *activity,
            tags: tags.take(MAX_TAGS).map(|tag| tag.value.to_owned()).collect(),
            description: description(&fields),
            severity,
            severity_from: severity.map(|_| self.severity_origin(id)),
            disabled: self.is_disabled(id),
            matches: excerpts.into_iter().take(MAX_MATCHES).map(RuleMatch::from).collect(),
            findings: self.findings.map(|counts| counts.of_rule(index, id.position)),
            cost: costs.get(id.position),
            last_change: history.last_change(id.position),
        }
    }

    fn severity_origin(&self, id: RuleId) -> SeverityOrigin {
        let (ruleset, namespace, name) = self.key(id);
        if self.matcher.severities(ruleset, namespace, name).overridden.is_some() {
            SeverityOrigin::Override
        } else if self.rulesets[id.ruleset].index.severities[id.position].is_some() {
            SeverityOrigin::Rule
        } else {
            SeverityOrigin::RulesetDefault
        }
    }
}

fn description(fields: &[RuleField<'_>]) -> Option<String> {
    let entry = fields.iter().find(|field| field.label.eq_ignore_ascii_case("description"))?;
    Some(entry.value.chars().take(MAX_DESCRIPTION_CHARS).collect())
}

impl From<v1::RulesetState> for RulesetActivity {
    fn from(state: v1::RulesetState) -> Self {
        match state {
            v1::RulesetState::Unspecified | v1::RulesetState::Active => Self::Active,
            v1::RulesetState::Paused => Self::Paused,
            v1::RulesetState::Retired => Self::Retired,
        }
    }
}

impl From<SearchExcerpt> for RuleMatch {
    fn from(SearchExcerpt { kind, label, before, matched, after }: SearchExcerpt) -> Self {
        let field = match kind {
            RuleFieldKind::Name => MatchedField::Name,
            RuleFieldKind::Tag => MatchedField::Tag,
            RuleFieldKind::Metadata => MatchedField::Metadata,
            RuleFieldKind::String => MatchedField::String,
            RuleFieldKind::Condition => MatchedField::Condition,
        };
        Self { field, label: protocol::non_empty(label), before, text: matched, after }
    }
}
