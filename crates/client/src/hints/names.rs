//! Checks that the rules, tags, rulesets, corpora and assignees in a search exist.

use std::{slice, sync::Arc};

use types::Name;

use super::{Catalogs, Hint, Term, form::quote};
use crate::{
    Cluster, Result,
    findings::{Glob, RuleCatalog},
    names::{key_name, unknown},
};

/// Only the current rulesets are read, but unfinished work outlives its rule.
const REMOVED_RULES: &str = "If the rule was removed, `dragnet findings --open` still lists work that was started";

/// Adds a hint for each term that names nothing. The caller may cancel this and keep the hints so far.
pub(super) async fn check(cluster: &Cluster, catalogs: &dyn Catalogs, terms: &[Term], hints: &mut Vec<Hint>) {
    if let Ok(found) = check_assignees(cluster, terms).await {
        hints.extend(found);
    }
    for term in terms {
        let (result, command) = match term {
            Term::Ruleset(name) => (unknown(cluster, slice::from_ref(name), &[], true).await, "rules"),
            Term::Corpus(name) => (unknown(cluster, &[], slice::from_ref(name), true).await, "corpus"),
            _ => continue,
        };
        for error in result.into_iter().flatten() {
            hints.push(Hint::new(format!("{error}; `dragnet {command} list` shows the names")));
        }
    }
    if terms.iter().any(needs_rules)
        && let Some(rulesets) = read_rulesets(cluster, catalogs).await
    {
        let rules: Vec<&str> = rulesets.iter().flat_map(|catalog| catalog.rule_names(false)).collect();
        let private: Vec<&str> = rulesets.iter().flat_map(|catalog| catalog.rule_names(true)).collect();
        let tags: Vec<&str> = rulesets.iter().flat_map(|catalog| catalog.tags()).collect();
        hints.extend(terms.iter().filter_map(|term| check_rules(term, &rules, &private, &tags)));
    }
}

async fn check_assignees(cluster: &Cluster, terms: &[Term]) -> Result<Vec<Hint>> {
    let mut names: Vec<&String> = Vec::new();
    for term in terms {
        if let Term::Assignee(name) = term
            && !name.is_empty()
        {
            names.push(name);
        }
    }
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let mut known = cluster.assignees().await?;
    // An assignee is free text, and need not be a user.
    if names.iter().any(|name| !known.contains(*name)) {
        let changes = cluster.triage_changes("").await?;
        known.extend(changes.decisions.into_iter().map(|(decision, _)| decision.assignee));
    }
    Ok(names.into_iter().filter_map(|name| check_assignee(name, &known)).collect())
}

fn check_assignee(name: &str, known: &[String]) -> Option<Hint> {
    if known.iter().any(|other| other == name) {
        return None;
    }
    let advice = match known.iter().find(|other| other.eq_ignore_ascii_case(name)) {
        Some(other) => format!("case matters, so use {}", quote(other)),
        None => "`dragnet triage list` shows the assignees".to_owned(),
    };
    Some(Hint::new(format!("no user or assignee is named {}; {advice}", quote(name))))
}

fn needs_rules(term: &Term) -> bool {
    if let Term::Text(text) = term {
        return !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    }
    matches!(term, Term::Rule(_) | Term::Tag(_))
}

/// Returns the rules of all rulesets, or `None` if some are unknown.
async fn read_rulesets(cluster: &Cluster, catalogs: &dyn Catalogs) -> Option<Vec<Arc<RuleCatalog>>> {
    let mut all = Vec::new();
    for ruleset in cluster.rulesets().await.ok()? {
        let name: Name = key_name(ruleset.key.as_ref()).parse().ok()?;
        all.push(catalogs.catalog(&name).await?);
    }
    Some(all)
}

fn check_rules(term: &Term, rules: &[&str], private: &[&str], tags: &[&str]) -> Option<Hint> {
    match term {
        Term::Rule(glob) => check_rule(glob, rules, private),
        Term::Tag(tag) if !tags.contains(&tag.as_str()) => {
            let advice = match tags.iter().find(|other| other.eq_ignore_ascii_case(tag)) {
                Some(other) => format!("case matters, so use {other}"),
                None => format!("check its spelling. {REMOVED_RULES}"),
            };
            Some(Hint::new(format!("no ruleset has a rule with the tag {}; {advice}", quote(tag))))
        }
        Term::Text(text) => {
            let rule = rules.iter().filter(|rule| rule.eq_ignore_ascii_case(text)).min()?;
            let message = format!("{rule} is a rule, but was searched for in paths and notes; filter by rule instead");
            Some(Hint { message, rule: Some((*rule).to_owned()) })
        }
        _ => None,
    }
}

fn check_rule(glob: &Glob, rules: &[&str], private: &[&str]) -> Option<Hint> {
    if rules.iter().any(|rule| glob.matches(rule)) {
        return None;
    }
    if let Some(rule) = private.iter().filter(|rule| glob.matches(rule)).min() {
        return Some(Hint::new(format!(
            "{rule} is a private rule, which reports no findings; give a rule that uses it"
        )));
    }
    let pattern = glob.as_str().to_ascii_lowercase();
    let similar = first_match(&pattern, rules).or_else(|| first_match(&format!("*{pattern}*"), rules));
    let advice = match similar {
        Some(rule) => format!("the whole name must match, and case matters, as in {rule}"),
        None => format!("check its spelling, or use * for a part of the name. {REMOVED_RULES}"),
    };
    let message = format!("no ruleset has a rule named {}; {advice}", quote(glob.as_str()));
    Some(Hint { message, rule: similar.map(str::to_owned) })
}

/// Returns the alphabetically first rule that matches a lowercase pattern, ignoring case.
fn first_match<'a>(pattern: &str, rules: &[&'a str]) -> Option<&'a str> {
    let Ok(glob) = pattern.parse::<Glob>();
    rules.iter().copied().filter(|rule| glob.matches(&rule.to_ascii_lowercase())).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hint(term: &Term) -> Option<Hint> {
        check_rules(term, &["PHP_Eval", "PHP_Eval_2"], &["is_php"], &["web"])
    }

    fn rule(pattern: &str) -> Option<Hint> {
        hint(&Term::Rule(pattern.parse().unwrap()))
    }

    #[test]
    fn unknown_rule_leads_to_a_similar_one() {
        assert_eq!([rule("PHP_Eval"), rule("PHP_*")], [None, None]);
        assert_eq!(rule("php_eval").unwrap().rule.as_deref(), Some("PHP_Eval"));
        assert_eq!(rule("eval_2").unwrap().rule.as_deref(), Some("PHP_Eval_2"));
        assert!(rule("is_php").unwrap().message.contains("private"));
        assert_eq!(rule("asp").unwrap().rule, None);
        assert!(rule("asp").unwrap().message.contains("--open"));
        assert_eq!(hint(&Term::Text("php_eval".into())).unwrap().rule.as_deref(), Some("PHP_Eval"));
        assert_eq!(hint(&Term::Text("php".into())), None);
    }

    #[test]
    fn name_in_the_wrong_case_is_corrected() {
        assert_eq!(hint(&Term::Tag("web".into())), None);
        assert!(hint(&Term::Tag("Web".into())).unwrap().message.ends_with("use web"));
        let known = ["ada".to_owned()];
        assert_eq!(check_assignee("ada", &known), None);
        assert!(check_assignee("Ada", &known).unwrap().message.ends_with("use \"ada\""));
    }
}
