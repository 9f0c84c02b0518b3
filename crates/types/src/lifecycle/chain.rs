//! The findings of one rule at one place, across the versions of a file.

use serde::{Deserialize, Serialize};

use super::Transition;
use crate::Timestamp;

/// One transition of an item. A finding whose content returns has several links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub finding: u128,
    /// The new alert ID, if the transition got one.
    pub alert: Option<u128>,
    pub transition: Transition,
    /// The time of the transition, if it is known.
    pub at: Option<Timestamp>,
}

/// The history of an item that was continued or reopened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chain {
    /// Oldest first, and never empty.
    pub links: Vec<Link>,
    /// Whether links were dropped. The first and the last always stay.
    pub is_trimmed: bool,
}

impl Chain {
    /// Returns the item's ID, which is that of its first finding.
    pub fn item(&self) -> u128 {
        self.links.first().expect("a chain is never empty").finding
    }

    /// Returns the latest finding, which holds the item's triage.
    pub fn head(&self) -> u128 {
        self.links.last().expect("a chain is never empty").finding
    }

    /// Returns the latest alert ID.
    pub fn alert(&self) -> u128 {
        self.links.iter().rev().find_map(|link| link.alert).unwrap_or_else(|| self.item())
    }

    /// Returns the ID that triage events give to `finding`: the latest alert of which it is the last version, or else
    /// its own. Returns `None` if its own ID is the alert of a later version, whose ticket it must not close.
    pub fn ticket(&self, finding: u128) -> Option<u128> {
        let mut by_alert = self.links.chunk_by(|_, next| next.alert.is_none());
        match by_alert.rfind(|versions| versions.last().is_some_and(|link| link.finding == finding)) {
            Some(versions) => Some(versions[0].alert.unwrap_or_else(|| self.item())),
            None => self.links.iter().all(|link| link.alert != Some(finding)).then_some(finding),
        }
    }

    /// Returns the finding that the alert `id` reported. Any other ID is returned unchanged.
    pub fn resolve(&self, id: u128) -> u128 {
        self.links.iter().rfind(|link| link.alert == Some(id)).map_or(id, |link| link.finding)
    }

    /// Returns the finding that holds the triage of a finding or alert: its last continuation.
    ///
    /// Stops before a reopening, so that an old ticket cannot close other content.
    pub fn owner(&self, id: u128) -> u128 {
        let id = self.resolve(id);
        let Some(position) = self.links.iter().rposition(|link| link.finding == id) else { return id };
        let later = self.links[position + 1..].iter();
        later.take_while(|link| link.transition == Transition::Continued).last().map_or(id, |link| link.finding)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn triage_follows_continuations_but_not_reopenings() {
        let links = [
            (1, Some(1), Transition::Opened),
            (2, None, Transition::Continued),
            (3, Some(3), Transition::Reopened),
            (3, Some(30), Transition::Reopened),
            (4, None, Transition::Continued),
        ];
        let links = links.map(|(finding, alert, transition)| Link { finding, alert, transition, at: None });
        let chain = Chain { links: links.to_vec(), is_trimmed: false };
        assert_eq!([chain.item(), chain.head(), chain.alert()], [1, 4, 30]);
        let ids = [1, 2, 3, 30, 4, 9];
        assert_eq!(ids.map(|id| chain.resolve(id)), [1, 2, 3, 3, 4, 9]);
        assert_eq!(ids.map(|id| chain.owner(id)), [2, 2, 4, 4, 4, 9]);
        assert_eq!([1, 2, 3, 4].map(|id| chain.ticket(id)), [None, Some(1), Some(3), Some(30)]);
    }
}
