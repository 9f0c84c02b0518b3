//! Dragnet's own warnings about rules that compile.

use crate::{SyntaxProblem, ambiguous::ambiguous_patterns, hash_comparisons::impossible_hash_comparisons};

/// Returns the warnings about `text` that are the same for both engines. Runs in linear time.
pub fn lints(text: &str) -> Vec<SyntaxProblem> {
    impossible_hash_comparisons(text).into_iter().chain(ambiguous_patterns(text)).collect()
}
