//! Applies feed commands, and answers queries about feeds.

use std::sync::Arc;

use types::{FeedRevision, FeedSpec, Name, RulesetKey, RulesetVersion, Tenant};

use super::{State, malformed};
use crate::{
    AppliedRevision, Approval, BlockedRevision, Event, Feed, FeedCommand, FeedUpdate, MAX_FEED_REASON_CHARS, MAX_FEEDS,
    Rejection, RulesetState, Stamp, ruleset::Push,
};

impl State {
    /// Returns the feeds of all tenants, sorted by the keys of their rulesets.
    pub fn feeds(&self) -> impl Iterator<Item = (RulesetKey, &Feed)> {
        self.feeds.iter().flat_map(|(tenant, feeds)| {
            feeds.iter().map(move |(name, feed)| (RulesetKey { tenant: tenant.clone(), name: name.clone() }, feed))
        })
    }

    /// Returns a tenant's feeds, sorted by the names of their rulesets.
    pub fn feeds_of(&self, tenant: &Tenant) -> impl Iterator<Item = (&Name, &Feed)> {
        self.feeds.get(tenant).into_iter().flat_map(|feeds| feeds.iter())
    }

    pub fn feed(&self, key: &RulesetKey) -> Option<&Feed> {
        self.feeds.get(&key.tenant)?.get(&key.name)
    }

    pub(super) fn apply_feed(
        &mut self,
        stamp: Stamp,
        command: FeedCommand,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        command.check().map_err(malformed)?;
        let at = self.now;
        match command {
            FeedCommand::Put { key, spec, by, approve } => {
                self.put_feed(stamp, &key, *spec, &by, events)?;
                if approve {
                    self.feed_mut(&key)?.approval.get_or_insert(Approval { by, at });
                }
            }
            FeedCommand::Delete { key } => self.delete_feed(&key)?,
            FeedCommand::Approve { key, source, by } => {
                let feed = self.feed_mut(&key)?;
                let current = feed.spec.source.to_string();
                if current != source {
                    return Err(Rejection::ApprovalMismatch { current });
                }
                feed.approval.get_or_insert(Approval { by, at });
            }
            FeedCommand::Update(update) => self.update_feed(update, events)?,
            FeedCommand::Block { key, generation, revision, kind, reason, review } => {
                let reason = reason.chars().take(MAX_FEED_REASON_CHARS).collect();
                self.polled_feed(&key, generation)?.blocked =
                    Some(BlockedRevision { revision, kind, reason, at, review });
            }
            FeedCommand::Unblock { key, generation } => self.polled_feed(&key, generation)?.blocked = None,
        }
        Ok(())
    }

    fn put_feed(
        &mut self,
        stamp: Stamp,
        key: &RulesetKey,
        spec: FeedSpec,
        by: &str,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let old = self.feed(key);
        match old.map(|old| &old.spec) {
            Some(old) if *old == spec => return Ok(()),
            Some(old) if old.source.url() != spec.source.url() && old.sealed.is_some() && old.sealed == spec.sealed => {
                return Err(malformed("a feed with a new URL cannot keep its credentials".to_owned()));
            }
            None if self.feeds_of(&key.tenant).count() >= MAX_FEEDS => return Err(Rejection::TooManyFeeds),
            Some(_) | None => {}
        }
        let feed = Feed {
            approval: old.filter(|old| spec.keeps_approval_of(&old.spec)).and_then(|old| old.approval.clone()),
            generation: self.lease_index(stamp.index).max(old.map_or(0, |old| old.generation.saturating_add(1))),
            updated_by: by.to_owned(),
            updated_at: self.now,
            applied: old.filter(|old| old.spec.source == spec.source).and_then(|old| old.applied.clone()),
            blocked: None,
            spec,
        };
        if feed.applied.is_some()
            && let Some(id) = self.ruleset_id(key)
            && let Some(ruleset) = self.rulesets.get_mut(&id).filter(|ruleset| ruleset.corpora != feed.spec.corpora)
        {
            Arc::make_mut(ruleset).corpora = feed.spec.corpora.clone();
            events.push(Event::RulesetPut { ruleset: id, version: ruleset.current().number, created: false });
            self.open_coverage();
        }
        Arc::make_mut(self.feeds.entry(key.tenant.clone()).or_default()).insert(key.name.clone(), feed);
        Ok(())
    }

    fn delete_feed(&mut self, key: &RulesetKey) -> Result<(), Rejection> {
        let feeds = self.feeds.get_mut(&key.tenant).map(Arc::make_mut).ok_or(Rejection::UnknownFeed)?;
        feeds.remove(&key.name).ok_or(Rejection::UnknownFeed)?;
        if feeds.is_empty() {
            self.feeds.remove(&key.tenant);
        }
        Ok(())
    }

    fn update_feed(&mut self, update: FeedUpdate, events: &mut Vec<Event>) -> Result<(), Rejection> {
        let FeedUpdate { key, generation, revision, digest, units, source_bytes, rules, report, uses_known_bad } =
            update;
        let before = self.ruleset_id(&key).and_then(|id| self.ruleset(id)).map(|ruleset| ruleset.state);
        let feed = self.polled_feed(&key, generation)?;
        let state = before.filter(|state| *state != RulesetState::Retired || feed.applied.is_some());
        let push = Push {
            digest,
            units,
            corpora: feed.spec.corpora.clone(),
            source_bytes,
            state: state.unwrap_or(RulesetState::Active),
            feed: Some(FeedRevision { source: feed.spec.source.to_string(), revision: revision.clone() }),
            engine: feed.spec.engine,
            conventions: feed.spec.conventions,
            uses_known_bad,
            by: None,
        };
        let id = self.put_ruleset(&key, push, events)?;
        let (version, at) = (self.ruleset(id).ok_or(Rejection::UnknownRuleset)?.current().number, self.now);
        let feed = self.feed_mut(&key)?;
        (feed.applied, feed.blocked) =
            (Some(AppliedRevision { revision, generation, version, rules, at, report }), None);
        Ok(())
    }

    /// Records that version `after` has the sources of `before`, so that the feed does not take it for a user's push.
    pub(super) fn keep_feed_revision(&mut self, key: &RulesetKey, before: RulesetVersion, after: RulesetVersion) {
        let applied = self.feed_mut(key).ok().and_then(|feed| feed.applied.as_mut());
        if let Some(applied) = applied.filter(|it| it.version == before) {
            applied.version = after;
        }
    }

    /// Returns the feed that was polled. Fails if the feed is not approved, or if it changed after the poll began.
    fn polled_feed(&mut self, key: &RulesetKey, generation: u64) -> Result<&mut Feed, Rejection> {
        let feed = self.feed_mut(key)?;
        if feed.generation == generation && feed.is_approved() { Ok(feed) } else { Err(Rejection::StalePoll) }
    }

    fn feed_mut(&mut self, key: &RulesetKey) -> Result<&mut Feed, Rejection> {
        let feeds = self.feeds.get_mut(&key.tenant).map(Arc::make_mut);
        feeds.and_then(|feeds| feeds.get_mut(&key.name)).ok_or(Rejection::UnknownFeed)
    }
}
