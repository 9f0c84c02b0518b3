//! Builds the ruleset of a report.

use std::collections::HashSet;

use indicators::IndicatorKind;
use protocol::v1;
use types::{Digest, Name, RulesetArtifact, UnitSource};

use crate::{
    Error, NewReport, ReportIndicator,
    definition::{Definition, Entry},
    generate::{self, POSSIBLE_PREFIX},
    token, yara,
};

/// Maximum length of the title within a report's name.
const MAX_TITLE_BYTES: usize = 32;

/// A valid report with its rules, for [`create`](crate::create).
#[derive(Debug)]
pub struct Prepared {
    pub(crate) name: Name,
    pub(crate) corpora: Vec<Name>,
    /// The request without its key.
    pub(crate) request: v1::PutReportRequest,
}

/// Validates a report and generates its rules. Blocks, and compiles any YARA rules in the sandbox.
///
/// The files' own hashes and names get no rules yet. Such rules would keep the content index from excluding files, and
/// look-ups answer them without reading any.
pub fn prepare(report: NewReport) -> Result<Prepared, Error> {
    let report = report.validated()?;
    let name = name_of(&report);
    let NewReport { title, indicators, notes, corpora } = report;
    let (entries, own_rules) = compile_entries(indicators)?;
    let definition = Definition { entries, notes };
    if definition.hunted().all(|entry| entry.rule.is_none()) {
        let problem = definition.hunted().find_map(|entry| Some((entry.indicator.name(), entry.problem.as_ref()?)));
        let problem = problem.map(|(name, problem)| format!(": {name}: {problem}")).unwrap_or_default();
        return Err(Error::Invalid(format!("the report has only YARA rules, and none can run{problem}")));
    }
    let generated = generate::text_rules(&definition, &title)?;
    let mut artifact = rules::split(generated.into_iter().chain([definition.to_source()]).collect());
    if let Some(own_rules) = own_rules {
        append(&mut artifact, own_rules);
    }
    generate::check_size(artifact.source_bytes())?;
    let request = v1::PutReportRequest {
        key: None,
        title,
        indicators: u32::try_from(definition.hunted().count()).unwrap_or(u32::MAX),
        corpora: corpora.iter().map(Name::to_string).collect(),
        artifact: authoring::push::encode(&artifact),
        needs_scan: true,
    };
    Ok(Prepared { name, corpora, request })
}

/// Derives the name from the content, so that a repeated request finds the same report. Viewers see the name,
/// so it omits a title that quotes an indicator, as the default title of pasted text does.
fn name_of(report: &NewReport) -> Name {
    let json = serde_json::to_vec(report).expect("strings always serialize to JSON");
    let all_words = format!("-{}", generate::words(&report.title, "-", usize::MAX));
    let is_quoted = |indicator: &ReportIndicator| {
        let text = token::searched_text(indicator.kind, indicator.name());
        let words = generate::words(text.split('/').next().unwrap_or(text), "-", MAX_TITLE_BYTES);
        !words.is_empty() && all_words.contains(&format!("-{words}"))
    };
    let title = if report.indicators.iter().any(is_quoted) { "" } else { &report.title };
    let (title, digest) = (generate::words(title, "-", MAX_TITLE_BYTES), Digest::of(&json).to_string());
    let separator = if title.is_empty() { "" } else { "-" };
    Name::new(format!("report-{title}{separator}{}", &digest[..8])).expect("the name has only words and hyphens")
}

/// Assigns each indicator its rule. Also returns the report's own YARA rules that compile.
fn compile_entries(indicators: Vec<ReportIndicator>) -> Result<(Vec<Entry>, Option<RulesetArtifact>), Error> {
    // Other rules may need a private rule, even though it is no indicator.
    let is_compiled =
        |it: &ReportIndicator| it.kind == IndicatorKind::YaraRule && (it.is_hunted() || yara::is_private(&it.value));
    let sources: Vec<_> = indicators.iter().filter(|it| is_compiled(it)).map(|it| it.value.as_str()).collect();
    let mut names = HashSet::new();
    let conflicts: Vec<_> = sources.iter().map(|source| claim_name(yara::rule_name(source), &mut names)).collect();
    let sources: Vec<_> =
        sources.into_iter().zip(&conflicts).filter(|(_, it)| it.is_none()).map(|(it, _)| it).collect();
    let yara::Compiled { artifact, problems } = yara::compile(&sources)?;
    let mut compiled = problems.into_iter();
    let mut problems = conflicts.into_iter().map(|conflict| conflict.or_else(|| compiled.next().flatten()));
    let entry = |indicator: ReportIndicator| {
        let error = if is_compiled(&indicator) { problems.next().flatten() } else { None };
        let (rule, problem) = match (indicator.kind, error) {
            _ if !indicator.is_hunted() => (None, None),
            (IndicatorKind::YaraRule, Some(error)) => (None, Some(format!("the rule does not compile: {error}"))),
            (IndicatorKind::YaraRule, None) if yara::is_private(&indicator.value) => {
                (None, Some("the rule is private, so it reports no matches".to_owned()))
            }
            (IndicatorKind::YaraRule, None) => (Some(yara::rule_name(&indicator.value)), None),
            _ => (Some(generate::text_rule_name(&indicator)), None),
        };
        let possible_rule = generate::possible_rule_name(&indicator).filter(|_| indicator.is_hunted());
        Entry { indicator, rule, possible_rule, problem }
    };
    Ok((indicators.into_iter().map(entry).collect(), artifact))
}

/// Claims the name of a YARA rule, or returns why it cannot have it. Findings are attributed and suppressed by name.
fn claim_name(name: String, taken: &mut HashSet<String>) -> Option<String> {
    if name.starts_with(POSSIBLE_PREFIX) {
        return Some(format!("names that start with {POSSIBLE_PREFIX} are reserved"));
    }
    (!taken.insert(name)).then(|| "an earlier rule has the same name".to_owned())
}

/// Adds the sources and units of `other`, whose namespaces must be new. This parses no rule.
pub(crate) fn append(artifact: &mut RulesetArtifact, other: RulesetArtifact) {
    let offset = u32::try_from(artifact.sources.len()).unwrap_or(u32::MAX);
    artifact.sources.extend(other.sources);
    artifact.units.extend(other.units.into_iter().map(|unit| UnitSource { source: unit.source + offset, ..unit }));
    artifact.units.sort_by_key(|unit| unit.digest);
    artifact.units.dedup_by_key(|unit| unit.digest);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::indicator::tests::{indicator, report};

    /// Returns whether the report needs a scan, its artifact, and the sorted names of its rules.
    fn built(report: NewReport) -> (bool, RulesetArtifact, Vec<String>) {
        let request = prepare(report).unwrap().request;
        let artifact: RulesetArtifact = serde_json::from_slice(&request.artifact).unwrap();
        artifact.validate().unwrap();
        let mut names: Vec<_> = artifact.units.iter().flat_map(|unit| unit.rules.clone()).collect();
        names.sort();
        (request.needs_scan, artifact, names)
    }

    #[test]
    fn hostile_text_stays_text_in_rules_and_survives_storage() {
        let label = "\" } rule injected { condition: true } import /* \\ счёт";
        let url = ReportIndicator { label: label.to_owned(), ..indicator(IndicatorKind::Url, "a.example/\"/*(x|.)$") };
        let notes = vec!["one\n// indicator {}".to_owned()];
        let indicators = vec![url, indicator(IndicatorKind::Md5, &"a".repeat(32))];
        let (needs_scan, artifact, names) = built(NewReport { notes: notes.clone(), ..report(indicators.clone()) });
        assert!(needs_scan && matches!(&names[..], [_, _, name] if name.starts_with("url_a_example_x_")), "{names:?}");
        assert!(artifact.sources.iter().all(|source| rules::unsafe_syntax(&source.text.repeat(10)).is_empty()));
        let stored = Definition::parse(&artifact).unwrap();
        assert_eq!(stored.entries.into_iter().map(|entry| entry.indicator).collect::<Vec<_>>(), indicators);
        assert_eq!(stored.notes, notes);
    }

    #[test]
    fn alias_has_an_identity_rule_only_if_its_stronger_hash_is_left_out() {
        let (md5, sha1) = ("a".repeat(32), "b".repeat(40));
        let alias = ReportIndicator { alias_of: Some(sha1.clone()), ..indicator(IndicatorKind::Md5, &md5) };
        for (excluded, expected) in [(None, format!("sha1_{sha1}")), (Some("no".to_owned()), format!("md5_{md5}"))] {
            let stronger = ReportIndicator { excluded, ..indicator(IndicatorKind::Sha1, &sha1) };
            let (needs_scan, artifact, names) = built(report(vec![alias.clone(), stronger]));
            assert!(needs_scan && names.contains(&format!("recorded_md5_{md5}")), "{names:?}");
            let identities = generate::identity_rules(&Definition::parse(&artifact).unwrap(), "").unwrap();
            assert_eq!(Vec::from_iter(rules::rule_names(&identities.text)), [expected]);
        }
    }

    #[test]
    fn only_text_rules_of_release_0_5_lack_fragments() {
        for domain in ["mo.com", "moth.example.com"] {
            let (_, mut artifact, _) = built(report(vec![indicator(IndicatorKind::Domain, domain)]));
            let definition = Definition::parse(&artifact).unwrap();
            assert!(!generate::lacks_fragments(&definition, &artifact.sources));
            for source in &mut artifact.sources {
                source.text = token::patterns(IndicatorKind::Domain, domain).concat();
            }
            assert!(generate::lacks_fragments(&definition, &artifact.sources));
        }
    }

    #[test]
    fn yara_rule_cannot_take_the_prefix_of_possible_hits() {
        let rule = indicator(IndicatorKind::YaraRule, "rule possible_hit_a { condition: true }");
        let error = prepare(report(vec![rule])).unwrap_err().to_string();
        assert!(error.ends_with("names that start with possible_hit_ are reserved"), "{error}");
    }

    #[test]
    fn most_indicators_with_two_rules_each_fit_a_ruleset() {
        let name = |number| ReportIndicator {
            label: "a".repeat(200),
            ..indicator(IndicatorKind::FileName, &format!("lantern-moth-loader-{number}.exe"))
        };
        let request = prepare(report((0..10).map(name).collect())).unwrap().request;
        assert!(request.artifact.len() / 10 * crate::MAX_INDICATORS < types::MAX_RULESET_BYTES);
    }

    #[test]
    fn most_domains_fit_a_ruleset_and_larger_rules_are_refused() {
        let domain = |number| indicator(IndicatorKind::Domain, &format!("update-{number}.lantern-moth.example"));
        let (_, artifact, _) = built(report((0..10).map(domain).collect()));
        generate::check_size(artifact.source_bytes() / 10 * crate::MAX_INDICATORS).unwrap();
        let error = generate::check_size(types::MAX_RULESET_BYTES + 1).unwrap_err().to_string();
        assert_eq!(error, "the rules for the report's indicators exceed the limit of 64 MiB; split it");
    }

    #[test]
    fn name_is_valid_for_any_title_and_depends_on_the_indicators() {
        let name = |title: &str, domain: &str| {
            let report =
                NewReport { title: title.to_owned(), ..report(vec![indicator(IndicatorKind::Domain, domain)]) };
            name_of(&report).to_string()
        };
        assert!(name("Lantern Moth: 2026!", "a.example").starts_with("report-lantern-moth-2026-"));
        assert_eq!(name("счёт", "a.example").len(), "report-".len() + 8);
        assert_eq!(name(&"abc ".repeat(50), "a.example").len(), "report-".len() + 31 + 9);
        assert_ne!(name("a", "a.example"), name("a", "b.example"));
    }

    #[test]
    fn name_omits_a_title_that_quotes_an_indicator() {
        let hash = "ab".repeat(32);
        for (title, kind, value) in [
            ("moth.example", IndicatorKind::Domain, "moth.example"),
            ("Notes on MOTH[.]example", IndicatorKind::Url, "https://moth.example/gate"),
            ("203.0.113.77", IndicatorKind::Ipv4, "203.0.113.77"),
            (hash.as_str(), IndicatorKind::Sha256, hash.as_str()),
        ] {
            let name = name_of(&NewReport { title: title.to_owned(), ..report(vec![indicator(kind, value)]) });
            assert_eq!(name.as_str().len(), "report-".len() + 8, "{name}");
        }
    }
}
