//! Sets the state's time back after a wrong clock has advanced it.
//!
//! The state does not record when its time was wrong, so the true time of an event is unknown. Every time after the
//! present therefore becomes the present. That keeps events in order, and never starts a retention period early.
//! Deadlines fall due at once, which costs at most one early listing or retry.

use std::sync::Arc;

use types::Timestamp;

use super::State;
use crate::Corpus;

impl State {
    pub(super) fn rewind(&mut self, from: Timestamp, to: Timestamp) {
        let shift_ms = from.max(self.now).0.saturating_sub(to.0);
        let clamp = |at: &mut Timestamp| *at = to.min(*at);
        clamp(&mut self.now);
        self.ended.values_mut().for_each(clamp);
        self.sessions.values_mut().for_each(|session| clamp(&mut session.opened_at));
        self.leases.values_mut().for_each(|lease| clamp(&mut lease.granted_at));
        Arc::make_mut(&mut self.approvals.locations).values_mut().for_each(|approval| clamp(&mut approval.at));
        self.corpora.values_mut().for_each(|corpus| Arc::make_mut(corpus).visit_times(&clamp));
        self.coverage.values_mut().for_each(|coverage| Arc::make_mut(coverage).visit_times(&clamp));
        self.coverage.values_mut().for_each(|coverage| Arc::make_mut(coverage).ended.rewind(to));
        for deleted in self.deleted.values_mut().map(Arc::make_mut) {
            clamp(&mut deleted.deleted_at);
            deleted.approval.iter_mut().for_each(|approval| clamp(&mut approval.at));
            for horizon in deleted.due_alerts.values_mut().flatten() {
                clamp(&mut horizon.at);
                clamp(&mut horizon.first_listing_at);
            }
            deleted.due_catch_ups.values_mut().for_each(clamp);
            deleted.stored.corpus.visit_times(&clamp);
            for hunt in deleted.stored.hunts.values_mut() {
                hunt.ended_at.iter_mut().for_each(clamp);
                let coverage = Arc::make_mut(&mut hunt.coverage);
                coverage.visit_times(&clamp);
                coverage.ended.rewind(to);
            }
        }
        self.alerts.values_mut().for_each(|alerts| Arc::make_mut(alerts).visit_times(&clamp));
        self.triage.values_mut().for_each(|triage| Arc::make_mut(triage).rewind(to));
        self.chains.values_mut().for_each(|chains| Arc::make_mut(chains).rewind(to));
        self.effects.values_mut().for_each(|effects| Arc::make_mut(effects).rewind(to));
        Arc::make_mut(&mut self.access).rewind(to);
        for ruleset in self.rulesets.values_mut().map(Arc::make_mut) {
            ruleset.versions.iter_mut().for_each(|version| clamp(&mut version.put_at));
            ruleset.query.iter_mut().flat_map(crate::Query::times_mut).for_each(clamp);
            ruleset.quiet_deployment.iter_mut().for_each(|quiet| clamp(&mut quiet.at));
            ruleset.quiet_versions.times_mut().for_each(clamp);
            ruleset.report.iter_mut().flat_map(crate::Report::times_mut).for_each(clamp);
        }
        for feed in self.feeds.values_mut().flat_map(|feeds| Arc::make_mut(feeds).values_mut()) {
            clamp(&mut feed.updated_at);
            feed.approval.iter_mut().for_each(|approval| clamp(&mut approval.at));
            feed.applied.iter_mut().for_each(|applied| clamp(&mut applied.at));
            feed.blocked.iter_mut().for_each(|blocked| clamp(&mut blocked.at));
        }
        // The expiry of a suppression is a time that a user chose, so it stays.
        for policy in self.policies.values_mut().map(Arc::make_mut) {
            policy.suppressions.values_mut().for_each(|suppression| clamp(&mut suppression.at));
            policy.overrides.values_mut().flatten().for_each(|(_, entry)| clamp(&mut entry.at));
        }
        for tenancy in self.cell_mut().into_iter().flat_map(|cell| cell.tenancies.values_mut()) {
            clamp(&mut tenancy.since);
        }
        // A token that was created at the wrong time keeps its remaining lifetime. An older token keeps its expiry.
        let tokens = self.tokens.values_mut().flat_map(|tokens| Arc::make_mut(tokens).values_mut());
        for token in tokens.filter(|token| token.created_at > to) {
            token.created_at = Timestamp(token.created_at.0.saturating_sub(shift_ms));
            token.expires_at = Timestamp(token.expires_at.0.saturating_sub(shift_ms));
        }
    }
}

impl Corpus {
    fn visit_times(&mut self, visit: &impl Fn(&mut Timestamp)) {
        visit(&mut self.created_at);
        visit(&mut self.listing.due_at);
        self.listing.last_done_at.iter_mut().for_each(visit);
        visit(&mut self.discovery.look_up_backoff.until);
        Arc::make_mut(&mut self.discovery.ranges).values_mut().for_each(|range| visit(&mut range.backoff.until));
        Arc::make_mut(&mut self.compaction.backoffs).values_mut().for_each(|backoff| visit(&mut backoff.until));
        Arc::make_mut(&mut self.index.backoffs).values_mut().for_each(|backoff| visit(&mut backoff.until));
        Arc::make_mut(&mut self.expiry).values_mut().for_each(|expiry| visit(&mut expiry.stamped_at));
        self.entries.arrivals.visit_times(visit);
        self.gone_times.visit_times(visit);
        self.verdicts.times().for_each(visit);
        self.datasets.times().for_each(visit);
    }
}
