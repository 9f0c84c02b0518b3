//! Finds the globs that may match a path, in one pass over the path.
//!
//! Each glob is represented by a literal that every matching path contains. Without this, 1,000 patterns for one rule
//! would take 1,000 comparisons per finding.

use std::cmp::Reverse;

use aho_corasick::AhoCorasick;

use super::HashMap;

/// Maximum length of a literal. With 5,000 patterns of up to 4 globs, the automaton has at most 480,000 states.
const MAX_LITERAL_BYTES: usize = 24;

/// An automaton that searches for the literals of all globs. It is `None` if no glob has a literal.
#[derive(Debug)]
pub(super) struct Prefilter(Option<AhoCorasick>);

impl Prefilter {
    /// Returns the prefilter, and the number of each glob's literal. A glob that has only wildcards has no literal.
    ///
    /// Prefers the literal that the fewest globs share, because patterns often start with the same long directory.
    pub(super) fn new(globs: &[&[u8]]) -> (Self, Vec<Option<usize>>) {
        let mut uses: HashMap<&[u8], usize> = HashMap::default();
        for literal in globs.iter().copied().flat_map(literals) {
            *uses.entry(literal).or_default() += 1;
        }
        let mut chosen: Vec<&[u8]> = Vec::new();
        let mut numbers: HashMap<&[u8], usize> = HashMap::default();
        let mut by_glob = Vec::with_capacity(globs.len());
        for &glob in globs {
            let rarest = literals(glob).min_by_key(|&literal| (uses[literal], Reverse(literal.len())));
            by_glob.push(rarest.map(|literal| {
                *numbers.entry(literal).or_insert_with(|| {
                    chosen.push(literal);
                    chosen.len() - 1
                })
            }));
        }
        let build =
            || AhoCorasick::new(&chosen).expect("the literals of a policy are far below the automaton's limits");
        (Self((!chosen.is_empty()).then(build)), by_glob)
    }

    /// Returns the numbers of the literals in a folded path, without duplicates.
    pub(super) fn find(&self, path: &[u8]) -> Vec<usize> {
        let Some(automaton) = &self.0 else { return Vec::new() };
        let mut found: Vec<_> = automaton.find_overlapping_iter(path).map(|it| it.pattern().as_usize()).collect();
        found.sort_unstable();
        found.dedup();
        found
    }
}

/// Returns the parts of a glob between its wildcards, with long parts cut into pieces.
fn literals(glob: &[u8]) -> impl Iterator<Item = &[u8]> {
    glob.split(|byte| matches!(byte, b'*' | b'?')).flat_map(|part| part.rchunks(MAX_LITERAL_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn globs_with_a_common_directory_get_different_literals() {
        let globs = ["/srv/www/html/*/a1/*", "/srv/www/html/*/b2/*", "*?"].map(str::as_bytes);
        let (prefilter, literals) = Prefilter::new(&globs);
        assert_eq!(literals, [Some(0), Some(1), None]);
        assert_eq!(prefilter.find(b"/opt/b2/b2/x"), [1]);
    }
}
