//! Finds the units that match only files with `known_bad`.
//!
//! This is no part of a precondition. The prefilter's decisions are cached by content, and would outlive a version of
//! the dataset.

use types::Engine;

use super::Unit;
use crate::{
    DatasetVariable, Precondition,
    analyzer::Memo,
    index::SourceIndex,
    preconditions::{self, LiteralTable, Request, StepBudget},
    replace_variables,
};

/// Sets [`Unit::requires_known_bad`] in `units`, which all come from the source `text`.
///
/// A unit requires the variable if its precondition is [`Precondition::Never`] once the variable is `false`.
pub(super) fn mark(units: &mut [Unit], text: &str, engine: Engine, budget: &StepBudget) {
    let variable = DatasetVariable::KnownBad;
    if !variable.is_used_in(text) {
        return;
    }
    let Some(unlisted) = replace_variables(text, &[(variable.name(), "false")]) else { return };
    let memo = Memo::default().for_engine(engine);
    let Some(index) = SourceIndex::build_all(&[&unlisted.text], memo).pop().flatten() else { return };
    let wanted = units.iter().flat_map(|unit| &unit.rules).filter_map(|rule| index.position(rule));
    let request = Request::new(&unlisted.text, &index, wanted);
    let Some(derived) = preconditions::derive_all(&[request], budget, memo).pop() else { return };
    let if_unlisted = preconditions::merge(&index, derived, &mut LiteralTable::default(), budget);

    let never_matches =
        |rule: &String| index.position(rule).is_some_and(|position| if_unlisted[position] == Precondition::Never);
    for unit in units {
        unit.requires_known_bad = unit.precondition != Precondition::Never && unit.rules.iter().all(never_matches);
    }
}
