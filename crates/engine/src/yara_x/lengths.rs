//! Makes YARA-X report the same match lengths for any subset of a ruleset as for the whole.
//!
//! Of several matches at one offset, as with `/abcd|abc/`, YARA-X keeps the first that it finds. That depends on its
//! [`SearchMethod`], which changes when a program has more than 64 atoms. The method of each ruleset version is
//! determined once, and selects the [`Placement`] of the units that depend on it.

use rules::{Program, SearchMethod, depends_on_search_method};
use types::{Engine, RulesetArtifact, RulesetSource, UnitSource};

use super::compile;
use crate::Part;

/// Maximum number of atoms that YARA-X searches for with Teddy, indexed by the length of the shortest atom.
const MAX_TEDDY_ATOMS: [usize; 5] =
    if cfg!(target_arch = "aarch64") { [0, 16, 32, 48, 64] } else { [0, 16, 64, 64, 64] };
/// Number of rules with patterns that are compiled first to count the atoms. It is small, because one regular
/// expression can have thousands.
const FIRST_SAMPLE: usize = 4;

/// The programs in which a unit gets the match lengths of its whole ruleset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub(crate) enum Placement {
    #[default]
    Anywhere,
    /// A program that is padded with atoms, so that it uses Aho-Corasick.
    Padded,
    /// A program with only units of this part. It uses Teddy, as the whole part does.
    WithinPart(usize),
}

/// Plans the scan from version `from` to version `to` with `plan`, and records the search method of `to` in the result.
///
/// If the versions use different methods, `plan` gets `from` without the units that depend on the method, so that they
/// run again. The sources of `from` are needed only if both versions use YARA-X. Compiles some of the rules.
pub fn with_search_method(
    to: &RulesetArtifact,
    mut from: Option<RulesetArtifact>,
    plan: impl FnOnce(Option<&RulesetArtifact>) -> Program,
) -> Program {
    if to.engine != Engine::YaraX || !to.sources.iter().any(|source| depends_on_search_method(&source.text)) {
        return plan(from.as_ref());
    }
    let method = search_method(&to.sources);
    if let Some(RulesetArtifact { engine: Engine::YaraX, sources, units, .. }) = &mut from
        && search_method(sources) != method
    {
        units.retain(|unit| !is_dependent(unit, &sources[unit.source as usize].text));
    }
    let mut program = plan(from.as_ref());
    program.units.set_search_method(method);
    program
}

fn is_dependent(unit: &UnitSource, source: &str) -> bool {
    match &unit.ranges[..] {
        [] => depends_on_search_method(source),
        ranges => ranges.iter().any(|(start, end)| depends_on_search_method(&source[*start as usize..*end as usize])),
    }
}

/// Returns the method that YARA-X selects for all of `sources`. The result is arbitrary if they do not compile.
pub(crate) fn search_method(sources: &[RulesetSource]) -> SearchMethod {
    let fits_teddy = |atoms: Vec<usize>| {
        atoms.len() <= MAX_TEDDY_ATOMS[atoms.iter().copied().fold(MAX_TEDDY_ATOMS.len() - 1, usize::min)]
    };
    // More rules never lead back to Teddy, so it is enough to compile some of a large ruleset.
    let mut size = FIRST_SAMPLE;
    loop {
        let (sample, is_complete) = sample(sources, size);
        let compiled = compile(&[Part { name: "sample", sources: &sample }], false).ok();
        if !compiled.and_then(|compiled| compiled.atom_lengths()).is_some_and(fits_teddy) {
            return SearchMethod::AhoCorasick;
        }
        if is_complete {
            return SearchMethod::Teddy;
        }
        size *= 2;
    }
}

/// Returns prefixes of the sources that hold up to `size` rules with patterns, and whether there are fewer than that.
fn sample(sources: &[RulesetSource], mut size: usize) -> (Vec<RulesetSource>, bool) {
    let has_patterns = |text: &str| rules::mentions(text, &["strings"]);
    let mut sample = Vec::new();
    for RulesetSource { namespace, text } in sources.iter().filter(|source| has_patterns(&source.text)) {
        let mut end = 0;
        for rule in rules::statements(text).iter().filter(|rule| has_patterns(rule.text)).take(size) {
            (end, size) = (rule.range.end, size - 1);
        }
        sample.push(RulesetSource { namespace: namespace.clone(), text: text[..end].to_owned() });
        if size == 0 {
            break;
        }
    }
    (sample, size > 0)
}
