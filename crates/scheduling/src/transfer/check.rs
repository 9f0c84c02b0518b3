//! Validates the decoded state of a tenant before it is imported, so that the import cannot break the state machine's
//! invariants.

use std::collections::{BTreeMap, BTreeSet};

use types::Name;

use super::{Contents, TenantCorpus};
use crate::{HeldReview, HuntKey, MAX_FEEDS, Ruleset, cell::MAX_LEASE_FLOOR, location, policy, token::MAX_TOKENS};

impl Contents {
    /// Returns a description of the first inconsistency. Takes one pass over the results.
    pub(super) fn check(&self) -> Result<(), String> {
        self.share.check()?;
        self.triage.iter().try_for_each(|triage| triage.check())?;
        self.chains.iter().try_for_each(|chains| chains.check())?;
        self.effects.iter().try_for_each(|effects| effects.check())?;
        if self.tokens.as_ref().is_some_and(|tokens| !(1..=MAX_TOKENS).contains(&tokens.len())) {
            return Err("the number of tokens is out of range".to_owned());
        }
        self.alerts.iter().try_for_each(|alerts| alerts.check())?;
        if self.feeds.as_ref().is_some_and(|feeds| !(1..=MAX_FEEDS).contains(&feeds.len())) {
            return Err("the number of feeds is out of range".to_owned());
        }
        self.feeds.iter().flat_map(|feeds| feeds.values()).try_for_each(|feed| {
            feed.spec.validate().and_then(|()| feed.report().map_or(Ok(()), types::FeedReport::validate))
        })?;
        self.reviews().try_for_each(HeldReview::check)?;
        self.policy.as_deref().map_or(Ok(()), policy::check_imported)?;
        if let Some(prefixes) = &self.allowed_prefixes
            && location::normalize_prefixes(prefixes)? != *prefixes
        {
            return Err("the allowed prefixes are not normalized".to_owned());
        }
        let mut rulesets = BTreeMap::new();
        for ruleset in &self.rulesets {
            if ruleset.key.tenant != self.tenant || rulesets.insert(&ruleset.key.name, &**ruleset).is_some() {
                return Err(format!("ruleset {} is repeated or belongs to another tenant", ruleset.key));
            }
            if ruleset.versions.is_empty() || !ruleset.versions.is_sorted_by(|a, b| a.number < b.number) {
                return Err(format!("ruleset {} has no ascending versions", ruleset.key));
            }
            ruleset.disabled.check(ruleset.current().number)?;
        }
        let mut corpora = BTreeSet::new();
        for entry in &self.corpora {
            let key = &entry.corpus.key;
            if key.tenant != self.tenant || !corpora.insert(&key.name) {
                return Err(format!("corpus {key} is repeated or belongs to another tenant"));
            }
            entry.check(&rulesets).map_err(|what| format!("corpus {key}: {what}"))?;
        }
        let mut locations: BTreeSet<_> =
            self.corpora.iter().map(|entry| (&entry.corpus.key, &entry.corpus.spec.url)).collect();
        for deleted in &self.deleted {
            let key = &deleted.corpus().key;
            if key.tenant != self.tenant || !locations.insert((key, &deleted.corpus().spec.url)) {
                return Err(format!("deleted corpus {key} is repeated or belongs to another tenant"));
            }
            deleted.stored.check(&rulesets).map_err(|what| format!("deleted corpus {key}: {what}"))?;
            if deleted.alert_history.keys().any(|ruleset| deleted.coverage(ruleset).is_none())
                || deleted.alerted_objects().any(|(.., object)| object.lease.index >= MAX_LEASE_FLOOR)
            {
                return Err(format!("deleted corpus {key}: the history of alerts is inconsistent"));
            }
        }
        let is_hunted = |hunt: &HuntKey| {
            self.corpora.iter().any(|it| it.corpus.key.name == hunt.corpus && it.hunts.contains_key(&hunt.ruleset))
        };
        if !self.alerts.iter().flat_map(|alerts| alerts.hunts_with_history()).all(is_hunted) {
            return Err("the history of alerts refers to an unknown hunt".to_owned());
        }
        match self.approvals.keys().filter_map(|(_, corpus)| corpus.as_ref()).find(|name| !corpora.contains(name)) {
            Some(name) => Err(format!("an approval refers to the unknown corpus {name}")),
            None => Ok(()),
        }
    }
}

impl TenantCorpus {
    fn check(&self, rulesets: &BTreeMap<&Name, &Ruleset>) -> Result<(), String> {
        self.corpus.check_exported()?;
        for (name, hunt) in &self.hunts {
            let ruleset = rulesets.get(name).ok_or_else(|| format!("ruleset {name} is unknown"))?;
            hunt.coverage.check(&self.corpus, ruleset).map_err(|what| format!("ruleset {name}: {what}"))?;
        }
        Ok(())
    }
}
