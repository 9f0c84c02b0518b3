//! Declares how each background job bounds its memory. `docs/design/memory.md` describes the budget.

use Bound::{Charged, Fixed, State};

/// The way in which a job bounds its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bound {
    /// Constants limit what the job holds at a time. It decodes objects in the pool, which the budget counts.
    Fixed,
    /// The job holds a copy-on-write snapshot of the replicated state, or values that are smaller than the state.
    State,
    /// The job takes a charge before each piece of work. An idle step takes none.
    Charged,
}

const BOUNDS: &[(&str, Bound)] = &[
    ("added_hashes", Charged),
    ("alerts", Fixed), // 16 compressed objects, and a window of alerts per destination
    ("audit_archive", Fixed),
    ("audit_delivery", Fixed),
    ("backup", Charged),
    ("consistency_check", Charged),
    ("dataset_retries", State),
    ("dataset_versions", State),
    ("deferred_rules", State),
    ("effects", Charged),
    ("feeds", Charged),
    ("file_retries", State),
    ("garbage_collection", Charged),
    ("gate_health", Fixed), // 16 rulesets
    ("hash_index", Fixed),  // 512 segments per build
    ("ledger_copy", State),
    ("ledger_import", State),
    ("ledger_roles", State),
    ("membership", Fixed),
    ("pins", Fixed), // 4 compressed objects
    ("prefilter_rescans", State),
    ("query_expiry", State),
    ("read_estimates", State),
    ("reopen_findings", State),
    ("replaced_objects", Charged),
    ("report_records", Charged),
    ("reports", State),
    ("revocations", State),
    ("scrub", Charged),
    ("shared_segments", State),
    ("size_limit_rescans", State),
    ("storage_heartbeat", Fixed),
    ("storage_probe", Fixed),
    ("tenant_import", State),
    ("upgrade", Fixed),
    ("verdicts", Fixed), // 16 corpora, with 32,000 findings each
    ("worker_demand", State),
];

pub(super) fn is_declared(job: &str) -> bool {
    BOUNDS.iter().any(|(name, _)| *name == job)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Reads the source, because a running member lacks the jobs that its settings turn off.
    fn listed_jobs() -> BTreeSet<&'static str> {
        let mut jobs = BTreeSet::from([crate::records::JOB]);
        for constructor in ["leader(\"", "members(\"", "Spec::new(\""] {
            let calls = include_str!("jobs.rs").split(constructor).skip(1);
            jobs.extend(calls.filter_map(|arguments| arguments.split('"').next()));
        }
        jobs
    }

    #[test]
    fn every_job_declares_its_bound() {
        let declared: Vec<_> = BOUNDS.iter().map(|(name, _)| *name).collect();
        assert_eq!(declared, Vec::from_iter(listed_jobs()), "`BOUNDS` must have each job once, sorted by name");
    }
}
