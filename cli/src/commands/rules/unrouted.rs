//! Warns about rules whose findings no alert destination would receive.

use authoring::{
    unrouted::{Routes, Unrouted},
    warnings::{self, DestinationWarnings, RulesetWarnings},
};
use client::{Cluster, ErrorKind, text::error_chain};
use types::{Name, RulesetArtifact};

use crate::{render::one_line, report::notify};

/// Returns the warning for a pushed ruleset. A failure to check is only reported, because the push has succeeded.
pub(super) async fn check(
    cluster: &Cluster,
    name: &Name,
    corpora: &[Name],
    artifact: &RulesetArtifact,
) -> Option<Unrouted> {
    match Box::pin(Routes::read(cluster, name, corpora)).await {
        Ok(Some(routes)) => routes.unrouted(artifact),
        Ok(None) => Some(Unrouted::without_destinations()),
        Err(error) => {
            notify(format!("warning: failed to check the alert destinations: {}", one_line(&error_chain(&error))));
            None
        }
    }
}

/// Returns the warnings about a deployed ruleset, or `None` if they are unknown. Prints the one about closed findings.
pub(in crate::commands) async fn check_ruleset(cluster: &Cluster, name: &Name) -> Option<RulesetWarnings> {
    let warnings = report_failure(Box::pin(warnings::of_ruleset(cluster, name)).await)?;
    super::state::warn_closed(cluster, name, warnings.closed_findings);
    Some(warnings)
}

/// Returns the warnings about the rulesets that a destination selects, or `None` if they are unknown.
pub(in crate::commands) async fn check_destination(cluster: &Cluster, name: &Name) -> Option<DestinationWarnings> {
    report_failure(Box::pin(warnings::of_destination(cluster, name)).await)
}

/// Prints the failure of a check, unless the caller is a viewer, who may not read rules.
fn report_failure<T>(result: client::Result<T>) -> Option<T> {
    if let Err(error) = &result
        && error.kind() != ErrorKind::PermissionDenied
    {
        notify(format!("warning: failed to check which rules reach a destination: {}", one_line(&error_chain(error))));
    }
    result.ok()
}

/// Prints the warning to standard error. A tenant without destinations gets a note, and only for a new version.
pub(in crate::commands) fn print(ruleset: &Name, unrouted: &Unrouted, is_new_version: bool) {
    if unrouted.has_destinations || is_new_version {
        let level = if unrouted.has_destinations { "warning" } else { "note" };
        notify(format!("{level}: {}", describe(ruleset, unrouted)));
    }
}

/// Returns the warning with its remedy.
pub(in crate::commands) fn describe(ruleset: &Name, unrouted: &Unrouted) -> String {
    let remedy = match unrouted.suggested_default_severity {
        Some(level) => format!("to send the findings of such rules: dragnet rules default-severity {ruleset} {level}"),
        None if unrouted.has_destinations => "see `dragnet alerts list`".to_owned(),
        None => "see `dragnet alerts add --help`".to_owned(),
    };
    format!("{}; {remedy}", one_line(&unrouted.message))
}

/// Returns one line for each ruleset with a warning, and one for those that were not checked.
pub(in crate::commands) fn describe_destination(warnings: &DestinationWarnings) -> Vec<String> {
    let mut lines = Vec::new();
    for warnings::UnroutedRuleset { ruleset, warning } in &warnings.unrouted {
        lines.push(format!("in ruleset {ruleset}, {}", describe(ruleset, warning)));
    }
    if !warnings.unchecked.is_empty() {
        let names: Vec<_> = warnings.unchecked.iter().map(Name::as_str).collect();
        lines.push(format!("not checked for rules that reach no destination: {}", names.join(", ")));
    }
    lines
}
