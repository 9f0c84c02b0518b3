//! Dragnet's own warnings about rules that compile.

use crate::{
    Analyzer, MAX_PROBLEMS, SyntaxProblem, ambiguous::ambiguous_patterns, analyzer::Text,
    hash_comparisons::impossible_hash_comparisons, index::IndexedRule, parallel,
};

/// Returns the warnings about `text` that are the same for both engines. Runs in linear time.
pub fn lints(text: &str) -> Vec<SyntaxProblem> {
    impossible_hash_comparisons(text).into_iter().chain(ambiguous_patterns(text)).collect()
}

impl Analyzer<'_> {
    /// Returns up to [`MAX_PROBLEMS`] of the [`lints`] of each text. Reads only the rules without a cached result.
    pub(crate) fn lints(&self, texts: &[Text<'_>]) -> Vec<Vec<SyntaxProblem>> {
        let sources: Vec<_> = texts.iter().map(|it| it.text).zip(self.index(self.memo.engine, texts)).collect();
        parallel::map(&sources, |(text, index)| {
            let Some(index) = index else { return lints(text).into_iter().take(MAX_PROBLEMS).collect() };
            let of_rule = |rule: &IndexedRule| {
                let range = index.statements[rule.statement].clone();
                let start = range.start;
                let found = self.memo.get_or_compute(b"lints", &rule.key, || Some(lints(&text[range])));
                let place =
                    move |it: SyntaxProblem| SyntaxProblem { span: start + it.span.start..start + it.span.end, ..it };
                found.into_iter().flatten().map(place)
            };
            index.rules.iter().flat_map(of_rule).take(MAX_PROBLEMS).collect()
        })
    }
}
