//! Confirms on all cores that units compile, so that each scanner need not compile them all.

use rules::{Unit, Units};
use types::Engine;

use crate::{EXTERNALS, check::in_parallel, compile::accepts, module_names};

/// Size of the rule text from which a program is compiled in advance, even if it is checked. It may exceed a scanner's
/// memory, which must show when the rules are loaded.
pub const MAX_DEFERRED_BYTES: usize = 16 << 20;
/// Number of batches. It is fixed, because every batch compiles the rules that its units share with other batches.
const BATCHES: usize = 16;

/// Returns `true` if libyara compiles `units`. `false` is inconclusive: [`crate::Program::new`] then reports any error.
pub fn check_units(units: &Units) -> bool {
    // A rule with such a name can cause an error in a unit that does not contain it.
    let reserved: Vec<&str> = module_names().into_iter().chain(EXTERNALS.map(|variable| variable.name)).collect();
    let mut names = units.sources().iter().flat_map(|source| rules::rule_names(&source.text));
    if units.engine() != Engine::Libyara || names.any(|name| reserved.contains(&name.as_str())) {
        return false;
    }
    let all: Vec<&Unit> = units.iter().collect();
    let batches: Vec<&[&Unit]> = all.chunks(all.len().div_ceil(BATCHES).max(1)).collect();
    !in_parallel(&batches, |batch| accepts(&units.sources_for(batch.iter().copied()))).contains(&false)
}
