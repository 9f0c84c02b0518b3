//! Restricts where a tenant's corpora may be located. The restriction applies to callers of every role.
//!
//! Shared workers can read every tenant's files, so a tenant must not be able to create a corpus at another tenant's
//! location.
//!
//! If a new restriction excludes an existing corpus, the corpus is suspended. Its jobs end, and its results are kept.
//! The restriction is still accepted, so that a tenant cannot block it by adding such a corpus first.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use types::{CorpusId, Tenant};

use super::{State, malformed};
use crate::{
    Event, Rejection,
    approval::{OUTSIDE_PREFIXES, RESUMED, SUSPENDED},
    location,
};

#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct Prefixes {
    /// The normalized prefixes of each restricted tenant, sorted.
    pub(super) allowed: BTreeMap<Tenant, Vec<String>>,
    /// The corpora that are outside their tenant's allowed prefixes.
    pub(super) outside: BTreeSet<CorpusId>,
}

impl Prefixes {
    pub(super) fn is_empty(&self) -> bool {
        self.allowed.is_empty()
    }
}

impl State {
    /// Returns the sorted locations in which a tenant may have corpora, or `None` if it is not restricted.
    pub fn allowed_prefixes(&self, tenant: &Tenant) -> Option<&[String]> {
        self.prefixes.allowed.get(tenant).map(Vec::as_slice)
    }

    /// Checks that a tenant may have a corpus at `url`.
    pub fn check_location(&self, tenant: &Tenant, url: &str) -> Result<(), Rejection> {
        match self.allowed_prefixes(tenant).is_none_or(|prefixes| location::outermost(prefixes, url).is_some()) {
            true => Ok(()),
            false => Err(Rejection::OutsideAllowedPrefixes { url: url.to_owned() }),
        }
    }

    /// Returns whether a corpus is suspended for being outside its tenant's allowed prefixes.
    pub fn is_outside_prefixes(&self, corpus: CorpusId) -> bool {
        self.prefixes.outside.contains(&corpus)
    }

    /// Returns the outermost allowed prefix that contains a corpus. Workers must not follow symbolic links out of this
    /// prefix.
    pub fn allowed_prefix_of(&self, corpus: CorpusId) -> Option<&str> {
        let corpus = self.corpus(corpus)?;
        location::outermost(self.allowed_prefixes(&corpus.key.tenant)?, &corpus.spec.url)
    }

    /// Sets a tenant's allowed prefixes, and suspends or resumes its corpora accordingly. `prefixes` must already be
    /// normalized.
    pub(super) fn set_allowed_prefixes(
        &mut self,
        tenant: &Tenant,
        prefixes: Option<Vec<String>>,
        events: &mut Vec<Event>,
    ) {
        match prefixes {
            Some(prefixes) => self.prefixes.allowed.insert(tenant.clone(), prefixes),
            None => self.prefixes.allowed.remove(tenant),
        };
        let own = self.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant);
        let own: Vec<_> = own.map(|(id, corpus)| (id, self.check_location(tenant, &corpus.spec.url).is_ok())).collect();
        for (id, is_allowed) in own {
            if !is_allowed && self.prefixes.outside.insert(id) {
                self.suspend(id, OUTSIDE_PREFIXES, events);
            } else if is_allowed && self.prefixes.outside.remove(&id) {
                self.resume_with(id, if self.is_suspended(id) { SUSPENDED } else { RESUMED }, events);
            }
        }
    }
}

pub(super) fn normalize(prefixes: Option<Vec<String>>) -> Result<Option<Vec<String>>, Rejection> {
    prefixes.map(|prefixes| location::normalize_prefixes(&prefixes).map_err(malformed)).transpose()
}
