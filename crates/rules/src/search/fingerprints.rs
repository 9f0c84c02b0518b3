//! Recognizes the rules that two versions of a ruleset have in common.
//!
//! Unlike a unit's digest, a fingerprint covers only the rule's own tokens. It stays the same when the engine, a
//! dependency, a comment or the layout changes.

use std::collections::{HashMap, HashSet};

use foldhash::fast::RandomState;
use types::RulesetArtifact;

use super::for_each_rule;
use crate::{RuleOutline, lexer::Lexer};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Fingerprint {
    namespace: u64,
    tokens: u64,
}

/// The fingerprints of all rules of a ruleset version.
#[derive(Debug)]
pub struct Fingerprints(pub(super) Vec<Fingerprint>);

impl Fingerprint {
    pub(super) fn new(namespace: u64, source: &str, rule: &RuleOutline) -> Self {
        let text = &source[rule.range.clone()];
        let mut tokens = Vec::with_capacity(text.len());
        tokens.extend([u8::from(rule.is_private), u8::from(rule.is_global)]);
        // Tokens are not separated, because the spacing of a hex string decides how the lexer splits it.
        for lexeme in Lexer::new(text) {
            tokens.extend_from_slice(&text.as_bytes()[lexeme.range]);
        }
        Self { namespace, tokens: hash(&tokens) }
    }
}

impl Fingerprints {
    /// Computes the fingerprints of a valid artifact, in source order.
    pub fn new(artifact: &RulesetArtifact) -> Self {
        let mut all = Vec::new();
        for_each_rule(artifact, |definition| all.push(definition.fingerprint));
        Self(all)
    }

    /// Returns, for each rule, its position in `older` if it is unchanged there.
    ///
    /// A rule that moved to another file is unchanged. A copy of a rule that also stays in its file is new.
    pub fn positions_in(&self, older: &Self) -> Vec<Option<usize>> {
        let current: HashSet<Fingerprint, RandomState> = self.0.iter().copied().collect();
        let mut in_place: HashMap<Fingerprint, usize, RandomState> = HashMap::default();
        let mut moved: HashMap<u64, usize, RandomState> = HashMap::default();
        for (position, rule) in older.0.iter().enumerate() {
            if current.contains(rule) {
                in_place.insert(*rule, position);
            } else {
                moved.insert(rule.tokens, position);
            }
        }
        self.0.iter().map(|rule| in_place.get(rule).or_else(|| moved.get(&rule.tokens)).copied()).collect()
    }

    /// Returns the memory that the fingerprints use.
    pub fn heap_bytes(&self) -> usize {
        self.0.capacity() * size_of::<Fingerprint>()
    }
}

pub(super) fn hash(bytes: &[u8]) -> u64 {
    let digest = blake3::hash(bytes);
    u64::from_le_bytes(std::array::from_fn(|index| digest.as_bytes()[index]))
}
