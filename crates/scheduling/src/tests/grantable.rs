use std::collections::BTreeSet;

use types::{CorpusId, Timestamp};

use crate::{Work, model::Model};

/// Counts the jobs that could be granted at `now`: pending segments that are not in backoff, and due listings.
///
/// Assumes a worker without capabilities.
pub(super) fn grantable(model: &Model, now: Timestamp) -> usize {
    let waits = |key| {
        model.attempts.get(&key).is_some_and(|row| {
            let transient_failures = row.acquired.saturating_sub(row.failed + row.lost + row.returned);
            let more = [0, 0, 1, 3, 7, 15, 31].get(transient_failures as usize).copied().unwrap_or(63);
            row.not_before > Timestamp(0) && row.not_before.plus_ms(more * 1_000) > now
        })
    };
    let scans = model.segments.keys().copied().filter(|(corpus, segment)| {
        let mut rulesets = model.rulesets.keys().copied();
        let any = rulesets
            .any(|ruleset| model.is_pending(*corpus, ruleset, *segment) && !waits((*corpus, ruleset, *segment)));
        any && !model.is_leased(*corpus, *segment)
            && !model.suspended.contains(corpus)
            && !model.refuses_grants(*corpus)
    });
    let listings = model.corpora.iter().filter(|(id, row)| row.due_at <= now && is_listable(model, **id));
    let listings = listings.filter(|(id, _)| !model.suspended.contains(id) && !model.refuses_grants(**id));
    let tenant = |corpus: CorpusId| &model.corpora[&corpus].key.tenant;
    let scans: Vec<_> = scans.map(|(corpus, _)| tenant(corpus)).collect();
    let tenants: BTreeSet<_> = scans.iter().copied().collect();
    let with_room = tenants.into_iter().map(|of| {
        let pending = scans.iter().filter(|tenant| **tenant == of).count();
        let leased =
            model.leases.values().filter(|row| matches!(&row.work, Work::Scan { corpus, .. } if tenant(*corpus) == of));
        let max = model.shares.get(of).and_then(|share| share.max_jobs);
        max.map_or(pending, |max| pending.min((max as usize).saturating_sub(leased.count())))
    });
    with_room.sum::<usize>() + listings.count()
}

fn is_listable(model: &Model, corpus: CorpusId) -> bool {
    let is_dense = model.segments_of(corpus).count() == model.corpora[&corpus].next_ordinal.0 as usize;
    is_dense && model.check_exclusions(&Work::List { corpus }).is_ok()
}
