//! Invariant: the records of versions add up, and queries have no effects. The reference model has no such records.

use crate::{MAX_LISTED_FINDINGS, invariants::Step};

pub(in crate::tests) fn check(step: &Step<'_>) {
    for (tenant, effects) in step.after.all_effects() {
        assert_eq!(effects.check(), Ok(()));
        for record in effects.rulesets.values().flat_map(|ruleset| ruleset.records.values()) {
            let counts = [record.restored(), record.lost.into(), record.ended_open, record.ended];
            assert!(counts.is_sorted(), "{record:?}");
            assert!(record.acknowledged_losses() <= record.lost, "{record:?}");
            assert!(record.listed.len() as u64 <= record.ended_open.min(MAX_LISTED_FINDINGS as u64), "{record:?}");
            assert!(record.listed.is_sorted_by_key(|finding| finding.loss.is_none()), "losses are listed first");
        }
        for (_, query, _) in step.after.queries(tenant) {
            let name = &query.key.name;
            assert!(!effects.rulesets.contains_key(name), "query {name} has a record");
            assert!(effects.objects().all(|object| object.ruleset != *name), "query {name} has a replacement");
        }
    }
}
