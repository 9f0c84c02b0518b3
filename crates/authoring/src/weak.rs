//! Finds weak rules, which pass the prefilter on nearly every file. Weak rules slow down scans, but nothing in the
//! findings reveals this to the rules' authors.

use std::collections::BTreeMap;

use rules::{Analyzer, Literal, LoadedSource, Problem, Severity, Unit, Units};
use types::{FileKind, RulesetArtifact};

use crate::Compiled;

const HINT: &str =
    "require a string or byte sequence that few files contain, so that the prefilter can skip the others";

/// Returns a phrase that describes which files `unit` runs on despite the prefilter, such as "nearly every ELF file".
/// Returns `None` if the unit's precondition is selective.
pub fn runs_on(units: &Units, unit: &Unit) -> Option<&'static str> {
    files_passing(unit, units.literals())
}

fn files_passing(unit: &Unit, literals: &[Literal]) -> Option<&'static str> {
    // Private rules run only with the rules that reference them.
    if unit.is_private {
        return None;
    }
    use FileKind::{Elf, Other, Pe};
    match prefilter::weak_kinds(&unit.precondition, literals)[..] {
        [] => None,
        [Elf] => Some("nearly every ELF file"),
        [Pe] => Some("nearly every Windows program"),
        [Elf, Pe] => Some("nearly every program"),
        [Other] => Some("nearly every file that is not a program"),
        [Other, Elf] => Some("nearly every file except Windows programs"),
        [Other, Pe] => Some("nearly every file except ELF files"),
        _ => Some("nearly every file"),
    }
}

/// Returns the names of the weak rules, in source order.
pub fn names(analyzer: &Analyzer<'_>, artifact: &RulesetArtifact) -> Vec<String> {
    // The prefilter's statistics can change between releases.
    const TEST: &str = concat!("weak in ", env!("CARGO_PKG_VERSION"));
    analyzer.select_rules(artifact, TEST, |unit, literals| files_passing(unit, literals).is_some())
}

/// Returns a warning at the header of each weak rule, up to [`rules::MAX_PROBLEMS`] warnings.
pub fn warnings(compiled: &Compiled) -> Vec<Problem> {
    let units = &compiled.program.units;
    let mut weak: BTreeMap<&str, BTreeMap<&str, &str>> = BTreeMap::new();
    for (unit, files) in units.iter().filter_map(|unit| Some((unit, runs_on(units, unit)?))) {
        weak.entry(units.namespace(unit)).or_default().extend(unit.rules.iter().map(|rule| (rule.as_str(), files)));
    }
    let sources = compiled.sources.iter().filter_map(|source| Some((source, weak.get(source.namespace.as_str())?)));
    sources.flat_map(|(source, weak)| locate(source, weak)).take(rules::MAX_PROBLEMS).collect()
}

/// Returns a warning at the header of each rule in `source` that is listed in `weak`.
///
/// `weak` maps a rule's name to a description of the files that it runs on, such as "nearly every ELF file".
fn locate(source: &LoadedSource, weak: &BTreeMap<&str, &str>) -> impl Iterator<Item = Problem> {
    rules::statements(&source.text).into_iter().filter_map(move |statement| {
        let (rule, files) = weak.get_key_value(statement.rule()?)?;
        let header = statement.text.split(['{', '\n']).next()?.trim_end();
        let span = statement.range.start..statement.range.start + header.len();
        let message = format!("rule {rule} runs on {files}, because its preconditions are not selective");
        Some(Problem::at(source, Severity::Warning, message, span).with_hint(Some(HINT.to_owned())))
    })
}
