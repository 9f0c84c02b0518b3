//! Checks that a content index never excludes a file that an engine matches. The prefilter's tests supply the rules and
//! files.

use std::sync::Arc;

use content_index::{Builder, Fetch, Index, Query};
use engine::{FileVars, Hit};
use rules::Units;
use types::Digest;

pub(crate) struct IndexCheck(Arc<Units>);

impl IndexCheck {
    pub(crate) fn new(units: &Units) -> Self {
        Self(Arc::new(units.clone()))
    }

    /// Asserts that the file is a candidate for the unit of each hit, and for all units together.
    pub(crate) fn assert_finds(&self, hits: &[Hit], bytes: &[u8], vars: &FileVars) {
        if hits.is_empty() {
            return;
        }
        let (units, digest) = (&self.0, Digest::of(bytes));
        let signature = Builder::default().build(bytes, &digest, false, 4, &|| false).unwrap();
        let object = content_index::encode(&digest, &[Some(signature)]);
        let index = Index::open(&object, &digest, &[bytes.len() as u64]).unwrap();
        let selects = |query: Query| index.select(&query, &[vars.texts()], Fetch::All).candidates == [0];
        for (position, unit) in units.iter().enumerate() {
            if hits.iter().any(|hit| hit.namespace == units.namespace(unit) && unit.owns(&hit.rule)) {
                let is_candidate = selects(Query::unit(Arc::clone(units), position));
                assert!(is_candidate, "the index excludes {} for {}", bytes.escape_ascii(), units.explain(unit));
            }
        }
        assert!(selects(Query::any_unit(Arc::clone(units))), "the index excludes {}", bytes.escape_ascii());
    }
}
