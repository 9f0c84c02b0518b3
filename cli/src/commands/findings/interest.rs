//! Lets the reader skip objects by the filters that it does not apply itself.

use std::sync::Arc;

use client::{findings::Interest, names::has_name};
use findings::{Finding, Presence};
use findings_index::{Filter, Triage};
use protocol::v1;

/// A filter, with the triage that it is applied to.
pub(super) struct Selected {
    pub(super) filter: Filter,
    pub(super) triage: Arc<Triage>,
}

impl Interest for Selected {
    fn wants_hunt(&self, object: &v1::FindingsObject) -> bool {
        let allows =
            |names: &[String], key: Option<&v1::Key>| names.is_empty() || names.iter().any(|name| has_name(key, name));
        let Filter { rulesets, corpora, since, .. } = &self.filter;
        // The note on undated findings counts those of all listed objects.
        since.is_some() || (allows(rulesets, object.ruleset.as_ref()) && allows(corpora, object.corpus.as_ref()))
    }

    fn wants_any(&self, outlines: Vec<Finding>, presence: Presence) -> bool {
        outlines.iter().any(|finding| self.filter.matches_triage(finding, presence, &self.triage))
    }
}
