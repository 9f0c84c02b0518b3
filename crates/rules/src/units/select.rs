//! Selects rules by their preconditions, and caches the answer for each unit.

use std::collections::BTreeSet;

use types::{RulesetArtifact, UnitSource};

use super::{Unit, Units, by_source};
use crate::{
    Analyzer, Literal,
    analyzer::{Memo, Text},
    lexer,
    preconditions::StepBudget,
};

impl Analyzer<'_> {
    /// Returns the rules of the units that pass `test`, in source order. Analyses only units without a cached answer.
    ///
    /// `name` must identify the test and its version.
    pub fn select_rules(
        &self,
        artifact: &RulesetArtifact,
        name: &str,
        test: impl Fn(&Unit, &[Literal]) -> bool,
    ) -> Vec<String> {
        let (memo, kind) = (self.memo.for_engine(artifact.engine), name.as_bytes());
        let (mut selected, mut unknown) = (BTreeSet::new(), Vec::new());
        for unit in &artifact.units {
            match memo.get::<bool>(kind, &unit.digest) {
                Some(passes) => selected.extend(passes.then_some(unit.digest)),
                None => unknown.push(unit),
            }
        }
        let (unknown, budget) = (by_source(unknown.into_iter()), StepBudget::new());
        let texts = Text::all(unknown.keys().map(|source| artifact.sources[*source as usize].text.as_str()));
        // Only the answers are needed again, and the preconditions are larger than all other entries together.
        let uncached = Memo::default().for_engine(artifact.engine);
        let (units, literals) = Units::analyze(self, uncached, artifact.conventions, &texts, &unknown, &budget);
        for unit in &units {
            let passes = test(unit, &literals);
            selected.extend(passes.then_some(unit.digest));
            if !budget.has_run_short() {
                memo.insert(kind, &unit.digest, &passes);
            }
        }
        names_in_order(artifact, artifact.units.iter().filter(|unit| selected.contains(&unit.digest)))
    }
}

fn names_in_order<'u>(artifact: &RulesetArtifact, units: impl Iterator<Item = &'u UnitSource>) -> Vec<String> {
    let mut names = Vec::new();
    for (source, units) in by_source(units) {
        let text = artifact.sources[source as usize].text.as_str();
        let mut wanted: BTreeSet<&str> = units.iter().flat_map(|unit| &unit.rules).map(String::as_str).collect();
        let all = lexer::rule_name_spans(text).map(|span| &text[span]);
        names.extend(all.filter(|name| wanted.remove(*name)).map(str::to_owned));
    }
    names
}
