//! Caches the warnings of whole sources that compile, for a compiler that cannot check them rule by rule.

use types::Digest;

use crate::{Analyzer, LoadedSource, Problem, analyzer::content_key};

impl Analyzer<'_> {
    /// Returns the warnings that [`Analyzer::cache_warnings`] stored for this source and compiler.
    pub fn cached_warnings(&self, source: &LoadedSource, compiler: &Digest) -> Option<Vec<Problem>> {
        self.memo.get(compiler.as_bytes(), &digest(source)?)
    }

    /// Records that `source` compiles with these warnings. `compiler` is a digest of everything else that affects the
    /// result: the engine, its version and the variables.
    pub fn cache_warnings(&self, source: &LoadedSource, compiler: &Digest, warnings: &[Problem]) {
        if let Some(source) = digest(source) {
            self.memo.insert(compiler.as_bytes(), &source, &warnings);
        }
    }
}

/// Returns a digest of the source's text and of the origin of each line, which warnings refer to.
fn digest(source: &LoadedSource) -> Option<Digest> {
    rmp_serde::to_vec(source).ok().map(|bytes| content_key(&bytes))
}
