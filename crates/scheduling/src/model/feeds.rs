//! Feeds in the reference model. Limits and command size checks are shared with the core implementation.

use types::{FeedRevision, FeedSpec, RulesetKey};

use super::{Model, commands::malformed};
use crate::{
    AppliedRevision, Approval, BlockedRevision, Event, Feed, FeedCommand, FeedUpdate, MAX_FEED_REASON_CHARS, MAX_FEEDS,
    Rejection, RulesetState, Stamp, ruleset::Push,
};

type Result<T> = std::result::Result<T, Rejection>;

impl Model {
    pub(super) fn apply_feed(&mut self, stamp: Stamp, command: FeedCommand) -> Result<Vec<Event>> {
        command.check().map_err(|what| malformed(&what))?;
        let (key, at, mut events) = (command.key().clone(), self.now, Vec::new());
        let old = self.alerts.feeds.get(&key).cloned().ok_or(Rejection::UnknownFeed);
        let polled = |generation| match old.clone()? {
            row if row.generation == generation && row.approval.is_some() => Ok(row),
            _ => Err(Rejection::StalePoll),
        };
        let row = match command {
            FeedCommand::Put { spec, by, approve, .. } => {
                let row = self.put_feed(stamp, &key, *spec, &by, &mut events)?;
                Some(Feed { approval: row.approval.or(approve.then_some(Approval { by, at })), ..row })
            }
            FeedCommand::Delete { .. } => old.map(|_| None)?,
            FeedCommand::Approve { source, by, .. } => match old? {
                row if row.spec.source.to_string() == source => {
                    Some(Feed { approval: row.approval.or(Some(Approval { by, at })), ..row })
                }
                row => return Err(Rejection::ApprovalMismatch { current: row.spec.source.to_string() }),
            },
            FeedCommand::Update(update) => Some(self.update_feed(polled(update.generation)?, update, &mut events)?),
            FeedCommand::Block { generation, revision, kind, reason, review, .. } => {
                let reason = reason.chars().take(MAX_FEED_REASON_CHARS).collect();
                Some(Feed {
                    blocked: Some(BlockedRevision { revision, kind, reason, at, review }),
                    ..polled(generation)?
                })
            }
            FeedCommand::Unblock { generation, .. } => Some(Feed { blocked: None, ..polled(generation)? }),
        };
        self.alerts.feeds.remove(&key);
        self.alerts.feeds.extend(row.map(|row| (key, row)));
        self.enable_alerts().map(|_| events)
    }

    fn put_feed(
        &mut self,
        stamp: Stamp,
        key: &RulesetKey,
        spec: FeedSpec,
        by: &str,
        events: &mut Vec<Event>,
    ) -> Result<Feed> {
        let (generation, updated_by, updated_at) = (stamp.index + self.cell.lease_offset, by.to_owned(), self.now);
        let mut row = Feed { spec, approval: None, generation, updated_by, updated_at, applied: None, blocked: None };
        let Some(old) = self.alerts.feeds.get(key).cloned() else {
            let own = self.alerts.feeds.keys().filter(|other| other.tenant == key.tenant).count();
            return if own < MAX_FEEDS { Ok(row) } else { Err(Rejection::TooManyFeeds) };
        };
        if old.spec == row.spec {
            return Ok(old);
        }
        if row.spec.sealed.is_some()
            && row.spec.sealed == old.spec.sealed
            && row.spec.source.url() != old.spec.source.url()
        {
            return Err(malformed("a feed with a new URL cannot keep its credentials"));
        }
        row.generation = generation.max(old.generation.saturating_add(1));
        if row.spec.source == old.spec.source {
            row.approval = old
                .approval
                .filter(|_| row.spec.ca_pem == old.spec.ca_pem && row.spec.token_header == old.spec.token_header);
            row.applied = old.applied;
        }
        let changed = self.rulesets.iter_mut().find(|(_, it)| it.key == *key && it.corpora != row.spec.corpora);
        if let Some((&id, ruleset)) = changed.filter(|_| row.applied.is_some()) {
            ruleset.corpora = row.spec.corpora.clone();
            events.push(Event::RulesetPut { ruleset: id, version: self.current(id), created: false });
        }
        Ok(row)
    }

    fn update_feed(&mut self, row: Feed, update: FeedUpdate, events: &mut Vec<Event>) -> Result<Feed> {
        let FeedUpdate { key, generation, revision, digest, units, source_bytes, rules, report, uses_known_bad } =
            update;
        let state = match self.rulesets.values().find(|it| it.key == key).map(|it| it.state) {
            Some(RulesetState::Paused) => RulesetState::Paused,
            Some(RulesetState::Retired) if row.applied.is_some() => RulesetState::Retired,
            Some(RulesetState::Active | RulesetState::Retired) | None => RulesetState::Active,
        };
        let feed = Some(FeedRevision { source: row.spec.source.to_string(), revision: revision.clone() });
        let push = Push {
            digest,
            units,
            corpora: row.spec.corpora.clone(),
            source_bytes,
            state,
            feed,
            engine: row.spec.engine,
            conventions: row.spec.conventions,
            uses_known_bad,
            by: None,
        };
        *events = self.put_ruleset(key, push)?;
        let [Event::RulesetPut { version, .. }] = events[..] else { unreachable!("a push has one event") };
        let applied = AppliedRevision { revision, generation, version, rules, at: self.now, report };
        Ok(Feed { applied: Some(applied), blocked: None, ..row })
    }
}
