//! Stores the chains of one tenant, and keeps them within their limits.

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};
use types::{
    Timestamp,
    lifecycle::{Chain, Link, Transition},
};

use super::MAX_IMPORTED_COUNTER;
use crate::paged::PagedMap;

/// Maximum number of links with an alert after a chain's first. This crate's tests use small values for all limits.
const MAX_ALERTED_LINKS: usize = if cfg!(test) { 2 } else { 20 };
/// Maximum number of links without an alert in a chain.
const MAX_SILENT_LINKS: usize = if cfg!(test) { 1 } else { 10 };
/// Number of links per tenant above which chains are evicted.
const MAX_LINKS: usize = if cfg!(test) { 16 } else { 400_000 };
/// Number of added links between two checks of [`MAX_LINKS`], and the number that an eviction frees.
const EVICTION_STEP: usize = MAX_LINKS / 8;

/// A tenant's chains. No finding or alert ID is in two.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredChains", into = "StoredChains")]
pub(crate) struct Chains {
    stored: StoredChains,
    /// The item of each finding and alert ID.
    items: PagedMap<u128, u128>,
    /// The revision of each item's chain.
    revisions: PagedMap<u128, u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct StoredChains {
    /// The revision of the latest change. The first is 1.
    revision: u64,
    /// The revision of the latest change that only a full read shows.
    removed_at: u64,
    /// Number of links added since the limit was last checked.
    added: usize,
    /// Each chain, by the revision of its latest change.
    chains: PagedMap<u64, Arc<Chain>>,
}

impl From<StoredChains> for Chains {
    fn from(stored: StoredChains) -> Self {
        let mut indexed = Self::default();
        // An imported table is validated only after it is decoded.
        for (revision, chain) in stored.chains.iter().filter(|(_, chain)| !chain.links.is_empty()) {
            indexed.index(revision, chain);
        }
        Self { stored, ..indexed }
    }
}

impl From<Chains> for StoredChains {
    fn from(chains: Chains) -> Self {
        chains.stored
    }
}

impl Chains {
    /// Returns the chain that has this finding or alert ID.
    pub(crate) fn get(&self, id: u128) -> Option<&Chain> {
        self.stored.chains.get(*self.revisions.get(*self.items.get(id)?)?).map(|chain| &**chain)
    }

    /// Returns the revisions of the last removal and of the latest change.
    pub(crate) fn revisions(&self) -> (u64, u64) {
        (self.stored.removed_at, self.stored.revision)
    }

    /// Returns the chains that changed after `revision`, least recently changed first.
    pub(crate) fn after(&self, revision: u64) -> Vec<&Chain> {
        self.stored.chains.iter_from(revision.saturating_add(1)).map(|(_, chain)| &**chain).collect()
    }

    /// Estimates the encoded size in bytes.
    pub(crate) fn estimated_size(&self) -> usize {
        self.items.len() * 100
    }

    /// Appends a link to a chain, and stores the chain.
    pub(super) fn append(&mut self, mut chain: Chain, link: Link) {
        let links = if self.get(chain.item()).is_some() { 1 } else { 2 };
        self.stored.added = self.stored.added.saturating_add(links);
        chain.links.push(link);
        trim(&mut chain, MAX_ALERTED_LINKS, MAX_SILENT_LINKS);
        self.store(chain);
    }

    /// Removes the chain of an item.
    pub(super) fn remove(&mut self, item: u128) {
        let Some(chain) = self.take(item) else { return };
        for id in ids(&chain) {
            self.items.remove(id);
        }
        self.require_full_read();
    }

    /// Frees links if there are too many. Removes the least recently changed chains whose head is not triaged, and then
    /// trims others.
    pub(crate) fn evict(&mut self, is_triaged: &dyn Fn(u128) -> bool) {
        if self.stored.added < EVICTION_STEP {
            return;
        }
        self.stored.added = 0;
        let mut links: usize = self.stored.chains.iter().map(|(_, chain)| chain.links.len()).sum();
        if links <= MAX_LINKS {
            return;
        }
        let mut chains: Vec<_> =
            self.stored.chains.iter().map(|(_, it)| (is_triaged(it.head()), Arc::clone(it))).collect();
        chains.sort_by_key(|(is_kept, _)| *is_kept);
        for (is_kept, chain) in chains {
            if links <= MAX_LINKS - EVICTION_STEP {
                break;
            }
            if !is_kept {
                links -= chain.links.len();
                self.remove(chain.item());
                continue;
            }
            let mut trimmed = Chain::clone(&chain);
            trim(&mut trimmed, 1, 0);
            if trimmed.links.len() < chain.links.len() {
                links -= chain.links.len() - trimmed.links.len();
                self.store(trimmed);
            }
        }
    }

    /// Replaces the times after `to` with `to`.
    pub(crate) fn rewind(&mut self, to: Timestamp) {
        if self.stored.chains.iter().any(|(_, chain)| chain.links.iter().any(|link| link.at > Some(to))) {
            for chain in self.stored.chains.values_mut() {
                Arc::make_mut(chain).links.iter_mut().for_each(|link| link.at = link.at.min(Some(to)));
            }
            self.require_full_read();
        }
    }

    /// Validates a table from another cell.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let StoredChains { revision, removed_at, chains, added: _ } = &self.stored;
        let is_valid = (*removed_at..=MAX_IMPORTED_COUNTER).contains(revision)
            && chains.iter().all(|(at, chain)| (1..=*revision).contains(&at) && !chain.links.is_empty())
            && chains.iter().map(|(_, chain)| ids(chain).len()).sum::<usize>() == self.items.len();
        if is_valid { Ok(()) } else { Err("the chains of findings are empty, overlap or have unknown revisions") }
    }

    fn store(&mut self, chain: Chain) {
        if let Some(old) = self.take(chain.item()) {
            for id in ids(&old).difference(&ids(&chain)) {
                self.items.remove(*id);
            }
        }
        self.stored.revision += 1;
        self.index(self.stored.revision, &chain);
        self.stored.chains.insert(self.stored.revision, Arc::new(chain));
    }

    fn take(&mut self, item: u128) -> Option<Arc<Chain>> {
        self.stored.chains.remove(self.revisions.remove(item)?)
    }

    fn index(&mut self, revision: u64, chain: &Chain) {
        self.revisions.insert(chain.item(), revision);
        for id in ids(chain) {
            // Check first, because an insertion copies a shared page.
            if self.items.get(id).is_none() {
                self.items.insert(id, chain.item());
            }
        }
    }

    fn require_full_read(&mut self) {
        self.stored.revision += 1;
        self.stored.removed_at = self.stored.revision;
    }
}

fn ids(chain: &Chain) -> BTreeSet<u128> {
    chain.links.iter().flat_map(|link| link.alert.into_iter().chain([link.finding])).collect()
}

/// Keeps the first link, the head, the last `alerted` links with an alert and the last `silent` others.
fn trim(chain: &mut Chain, mut alerted: usize, mut silent: usize) {
    for at in (1..chain.links.len()).rev() {
        let room = if chain.links[at].alert.is_some() { &mut alerted } else { &mut silent };
        if *room > 0 {
            *room -= 1;
        } else if at + 1 < chain.links.len() {
            chain.is_trimmed = true;
            // The reopening stays in the chain, so that an earlier ID cannot close the later content.
            if chain.links.remove(at).transition == Transition::Reopened {
                chain.links[at].transition = Transition::Reopened;
            }
        }
    }
}
