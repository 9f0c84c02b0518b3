//! The options that select findings. They make the same filter as the parameters of the HTTP API.

use std::sync::Arc;

use client::{
    Cluster,
    findings::{self as read, Glob, incomplete},
    names,
    policy::Policy,
    triage::TriageState,
};
use findings_index::{Filter, HashPrefix};
use protocol::v1;
use types::{Name, Severity};

use super::since::Since;
use crate::{parse, report::notify};

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Filters")]
pub(super) struct FilterArgs {
    /// Show only findings of this ruleset. May be repeated
    #[arg(long, value_name = "NAME", conflicts_with = "id")]
    pub(super) ruleset: Vec<Name>,
    /// Show only rules whose name matches; * matches any characters, ? matches one. May be repeated
    #[arg(long, value_name = "GLOB", value_parser = parse_rule, conflicts_with = "id")]
    pub(super) rule: Vec<Glob>,
    /// Show only rules with this tag. May be repeated
    #[arg(long, value_name = "TAG", value_parser = parse_tag, conflicts_with = "id")]
    tag: Vec<String>,
    /// Show only rules with these severity levels, with `none`, or with a stated severity such as 75
    #[arg(long, value_name = "LEVEL", value_delimiter = ',', conflicts_with = "id")]
    severity: Vec<String>,
    /// Show only rules with this severity level or a higher one
    #[arg(long, value_name = "LEVEL", value_parser = parse::severity(), ignore_case = true, conflicts_with = "id")]
    pub(super) min_severity: Option<Severity>,
    /// Show only findings in this corpus. May be repeated
    #[arg(long, value_name = "NAME", conflicts_with = "id")]
    pub(super) corpus: Vec<Name>,
    /// Show only findings on this host, or with '' those without a host. May be repeated
    #[arg(long, value_name = "NAME", conflicts_with = "id")]
    host: Vec<String>,
    /// Show only files whose path, including member names, contains this text. ASCII case is ignored
    #[arg(long, value_name = "TEXT", conflicts_with = "id")]
    path: Option<String>,
    /// Show only the file, archive member or inner archive with this SHA-256, or with its first 4 or more digits
    #[arg(long, value_name = "HASH", conflicts_with = "id")]
    sha256: Option<HashPrefix>,
    /// Like --sha256, but only for the file itself, not its archive members
    #[arg(long, value_name = "HASH", conflicts_with = "id")]
    file_sha256: Option<HashPrefix>,
    /// Show only findings first seen at or after this time: an age such as 2h, or a time such as 2026-11-22T13:44:00Z
    /// (UTC unless it has an offset)
    #[arg(long, value_name = "TIME", conflicts_with = "id")]
    pub(super) since: Option<Since>,
    /// Show only findings first seen before this time, which is written like that of --since
    #[arg(long, value_name = "TIME", conflicts_with = "id")]
    until: Option<Since>,
    /// Show only findings in these triage states: new, in_progress, resolved or false_positive
    #[arg(long, value_name = "STATE", value_delimiter = ',', conflicts_with = "id")]
    pub(super) state: Vec<TriageState>,
    /// Show only findings that are assigned to this user, or with '' those that are unassigned. May be repeated
    #[arg(long, value_name = "USER", conflicts_with_all = ["id", "follow", "cursor"])]
    pub(super) assignee: Vec<String>,
    /// Show only findings with this text in their note or in an earlier one. Case is ignored
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["id", "follow", "cursor"])]
    note: Option<String>,
    /// Show only findings that match this text like --path or like --note, as the web UI's search does
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["id", "follow", "cursor"])]
    text: Option<String>,
    /// Show only suppressed findings, or only the others. The findings of a disabled rule are suppressed
    #[arg(long, value_name = "BOOL", conflicts_with = "id")]
    pub(super) suppressed: Option<bool>,
    /// Show the inbox. Short for --state new,in_progress --suppressed false --inbox
    #[arg(long, conflicts_with_all = ["id", "state", "suppressed"])]
    pub(super) open: bool,
    /// Include findings that are new or in progress even if their files are gone, or the results no longer have them
    #[arg(long, conflicts_with = "id")]
    inbox: bool,
    /// Include findings in files that have since been deleted or changed
    #[arg(long)]
    pub(super) gone: bool,
}

fn parse_rule(text: &str) -> Result<Glob, String> {
    types::check_rule_pattern(text)?;
    let Ok(glob) = text.parse::<Glob>();
    Ok(glob)
}

fn parse_tag(text: &str) -> Result<String, String> {
    types::check_tag(text).map(|()| text.to_owned())
}

impl FilterArgs {
    /// Counts ages back from the cluster's time, and fails if a named ruleset or corpus does not exist. `with_kept`
    /// is whether the command lists kept findings, whose corpus may have been removed.
    pub(super) async fn resolve(&mut self, cluster: &Cluster, with_kept: bool) -> client::Result<()> {
        for time in [&mut self.since, &mut self.until].into_iter().flatten() {
            time.resolve(cluster).await?;
        }
        let filter = self.filter();
        filter.severity_warnings().iter().for_each(|warning| notify(format!("warning: {warning}")));
        let unknown = names::unknown(cluster, &filter.rulesets, &filter.corpora, with_kept && filter.inbox).await?;
        unknown.into_iter().next().map_or(Ok(()), Err)
    }

    /// Returns the filter that the HTTP API makes of the same parameters.
    pub(super) fn filter(&self) -> Filter {
        Filter::from_input(Filter {
            rules: self.rule.clone(),
            severities: self.severity.clone(),
            min_severity: self.min_severity,
            tags: self.tag.clone(),
            rulesets: strings(&self.ruleset),
            corpora: strings(&self.corpus),
            hosts: self.host.clone(),
            states: if self.open { TriageState::OPEN.to_vec() } else { self.state.clone() },
            since: self.since.map(|since| since.at),
            until: self.until.map(|until| until.at),
            sha256: self.sha256,
            file_sha256: self.file_sha256,
            path: self.path.clone().map(String::into_bytes),
            note: self.note.clone(),
            text: self.text.clone(),
            gone: self.gone,
            inbox: self.open || self.inbox,
            suppressed: if self.open { Some(false) } else { self.suppressed },
            assignees: self.assignee.clone(),
            ..Filter::default()
        })
    }

    /// Returns the filter for reading objects. It applies all conditions except those of [`Filter::matches_triage`].
    pub(super) fn for_reading(&self, policy: &Policy) -> read::Filter {
        // The reader applies `since` itself, because it counts undated findings and a cursor keeps its first value.
        let mut filter = self.filter();
        read::Filter {
            ruleset: only(&self.ruleset),
            corpus: only(&self.corpus),
            rule: only(&self.rule),
            since: filter.since.take(),
            gone: filter.gone || filter.inbox,
            kept: filter.inbox,
            id: None,
            condition: Some(Arc::new(filter)),
            matcher: Arc::clone(&policy.matcher),
            host_patterns: Arc::clone(&policy.hosts),
            outlines: None,
            interest: None,
        }
    }

    /// Returns the active hunts of the selected rulesets and corpora.
    pub(super) async fn hunts(&self, cluster: &Cluster) -> client::Result<Vec<v1::Hunt>> {
        let mut hunts = incomplete::relevant_hunts(cluster.hunts(false).await?, None, None);
        let (rulesets, corpora) = (strings(&self.ruleset), strings(&self.corpus));
        hunts.retain(|hunt| incomplete::is_selected(hunt, &rulesets, &corpora));
        Ok(hunts)
    }

    /// Returns whether outlines are likely to rule out objects that the listing and the rule index cannot.
    pub(super) fn uses_outlines(&self) -> bool {
        self.is_search()
            || self.since.is_some()
            || self.min_severity.is_some()
            || self.rule.len() > 1
            || self.suppressed == Some(true)
            || !(self.state.is_empty() && self.assignee.is_empty())
    }

    /// Returns whether an option selects by notes.
    pub(super) fn searches_notes(&self) -> bool {
        self.note.is_some() || self.text.is_some()
    }

    /// Returns whether an option selects by a rule's attributes, a host, a file, a note or an end time.
    pub(super) fn is_search(&self) -> bool {
        !(self.tag.is_empty() && self.severity.is_empty() && self.host.is_empty())
            || self.path.is_some()
            || self.sha256.or(self.file_sha256).is_some()
            || self.until.is_some()
            || self.searches_notes()
    }
}

/// Returns the value of an option that was given exactly once.
pub(super) fn only<T: Clone>(values: &[T]) -> Option<T> {
    if let [value] = values { Some(value.clone()) } else { None }
}

fn strings(names: &[Name]) -> Vec<String> {
    names.iter().map(ToString::to_string).collect()
}

#[cfg(test)]
mod tests {
    use clap::Args as _;
    use serde_json::Value;

    #[test]
    fn every_filter_of_the_http_api_is_an_option() {
        let api = std::fs::read(testkit::package_path("../web/openapi.json")).unwrap();
        let api: Value = serde_json::from_slice(&api).unwrap();
        let filters = api["components"]["schemas"]["FindingFilter"]["properties"].as_object().unwrap();
        assert!(filters.contains_key("rule"), "{filters:?}");
        let command = super::super::Args::augment_args(clap::Command::new("findings"));
        for (name, schema) in filters {
            let long = name.replace('_', "-");
            let option = command.get_arguments().find(|option| option.get_long() == Some(long.as_str()));
            let option = option.unwrap_or_else(|| panic!("`dragnet findings` lacks --{long}"));
            assert_eq!(matches!(option.get_action(), clap::ArgAction::Append), schema["type"] == "array", "--{long}");
        }
    }
}
