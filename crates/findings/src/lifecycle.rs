//! Relates findings to their items. The transitions themselves are decided in [`types::lifecycle`].

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use types::lifecycle::{Chain, Transition};

use crate::{Finding, FindingId, Presence};

/// The place of a finding in its item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lifecycle {
    /// The item's first finding.
    pub item_id: FindingId,
    /// The alert that covers this finding.
    pub alert_id: FindingId,
    /// The item's latest finding.
    pub latest_id: FindingId,
    pub transition: Transition,
}

impl Lifecycle {
    /// Returns the life cycle of a finding that was neither continued nor reopened.
    pub fn opened(id: FindingId) -> Self {
        Self { item_id: id, alert_id: id, latest_id: id, transition: Transition::Opened }
    }
}

impl Finding {
    /// Returns [`Self::lifecycle`], or [`Lifecycle::opened`] if that is not set.
    pub fn lifecycle_or_opened(&self) -> Lifecycle {
        self.lifecycle.unwrap_or_else(|| Lifecycle::opened(self.id()))
    }
}

/// A reader's copy of a tenant's chains. A finding without a chain is its own item, alert and head.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chains {
    /// Each chain, under all of its finding and alert IDs.
    by_id: HashMap<FindingId, Arc<Chain>>,
    /// The findings of the chains that changed while findings were listed.
    unsettled: HashSet<FindingId>,
}

impl Chains {
    /// Replaces the chains of the items in `changed`. If `is_full` is set, removes all others.
    pub fn apply(&mut self, is_full: bool, changed: Vec<Chain>) {
        if is_full {
            self.by_id.clear();
        }
        for chain in changed.into_iter().map(Arc::new) {
            self.remove(chain.item());
            self.by_id.extend(ids(&chain).map(|id| (id, Arc::clone(&chain))));
        }
    }

    /// Notes the chains that changed while findings were listed. Call this before they are [applied](Self::apply).
    ///
    /// The listing may lack their heads, so they no longer keep earlier versions out of the inbox.
    pub fn mark_unsettled(&mut self, latest: &[Chain]) {
        for chain in latest {
            if self.get(chain.item().into()) != Some(chain) {
                self.unsettled.extend(ids(chain));
            }
        }
    }

    fn remove(&mut self, item: u128) {
        let Some(old) = self.by_id.get(&FindingId::from(item)).cloned() else { return };
        for id in ids(&old) {
            // An ID that was trimmed from one chain may already belong to another.
            if self.get(id).is_some_and(|chain| chain.item() == item) {
                self.by_id.remove(&id);
            }
        }
    }

    /// Returns the chain that has this finding or alert ID.
    pub fn get(&self, id: FindingId) -> Option<&Chain> {
        self.by_id.get(&id).map(Arc::as_ref)
    }

    /// Returns the finding that the alert `id` reported. Any other ID is returned unchanged.
    pub fn resolve(&self, id: FindingId) -> FindingId {
        self.get(id).map_or(id, |chain| chain.resolve(id.into()).into())
    }

    /// Returns the latest finding of the item that has this finding or alert ID.
    pub fn head(&self, id: FindingId) -> FindingId {
        self.get(id).map_or(id, |chain| chain.head().into())
    }

    /// Returns the ID under which a cursor records a finding. It changes when the same finding gets a new alert.
    pub fn cursor_id(&self, id: FindingId) -> FindingId {
        let Some(chain) = self.get(id) else { return id };
        let mut own = chain.links.iter().rev().filter(|link| link.finding == u128::from(id));
        own.find_map(|link| link.alert).map_or(id, FindingId::from)
    }

    /// Returns a finding's life cycle, with the transition and alert as of its last link.
    pub fn lifecycle(&self, id: FindingId) -> Lifecycle {
        let Some(chain) = self.get(id) else { return Lifecycle::opened(id) };
        let finding = chain.resolve(id.into());
        let links = || chain.links.iter().rev().skip_while(move |link| link.finding != finding);
        Lifecycle {
            item_id: chain.item().into(),
            alert_id: links().find_map(|link| link.alert).map_or(id, FindingId::from),
            latest_id: chain.head().into(),
            transition: links().next().map_or(Transition::Opened, |link| link.transition),
        }
    }

    /// Returns whether the inbox lists a finding. `is_open` and `is_started` describe the finding's own triage.
    ///
    /// Earlier versions of an item are left out, but current findings and started work never are.
    pub fn in_inbox(&self, id: FindingId, presence: Presence, is_open: bool, is_started: bool) -> bool {
        let is_latest = || presence != Presence::Carried && (self.head(id) == id || self.unsettled.contains(&id));
        is_open && (presence == Presence::Current || is_started || is_latest())
    }
}

fn ids(chain: &Chain) -> impl Iterator<Item = FindingId> {
    chain.links.iter().flat_map(|link| link.alert.into_iter().chain([link.finding])).map(FindingId::from)
}
