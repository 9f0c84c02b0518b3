//! Encodes job grants and job results as compact Raft commands.
//!
//! With 100 rulesets, the uncompacted commands add 11 KB to the log per job. Most of that data is repeated. They are
//! still used if a member cannot read the compact commands.

use crate::{AttemptResult, Command, Grant, Lease, RulesetResult, SegmentGrant, Target, Work};

impl Command {
    /// Shrinks a command that reports scan results by storing the rulesets' common outcome only once. `lease` is the
    /// scan's lease. Returns the command unchanged if it has no compact form.
    #[must_use]
    pub fn compact(self, lease: Option<&Lease>) -> Self {
        match (self, lease.map(|lease| &lease.work)) {
            (Self::SettleAttempt { lease, mut results }, Some(Work::Scan { targets, .. })) => {
                results.sort_by_key(|result| (result.ruleset, result.to)); // their order is irrelevant
                let common = majority(&results).filter(|_| matches_targets(&results, targets)).cloned();
                let Some(common) = common else { return Self::SettleAttempt { lease, results } };
                let others = results.into_iter().filter(|result| result.outcome != common).collect();
                Self::SettleCompact { lease, outcome: common, others }
            }
            (command, _) => command,
        }
    }

    /// Converts grants to compact commands. Returns each command with the grants that it covers.
    pub fn compact_grants(grants: Vec<Grant>) -> Vec<(Self, Vec<Grant>)> {
        let (segments, listings): (Vec<_>, Vec<_>) =
            grants.into_iter().partition(|grant| matches!(grant.work, Work::Scan { .. }));
        let compact = segments.iter().filter_map(|grant| match &grant.work {
            Work::Scan { corpus, segment, targets } => Some(SegmentGrant {
                session: grant.session,
                corpus: *corpus,
                segment: *segment,
                rulesets: targets.iter().map(|target| target.ruleset).collect(),
            }),
            Work::List { .. }
            | Work::ListRange { .. }
            | Work::LookUp { .. }
            | Work::Compact { .. }
            | Work::Index { .. } => None,
        });
        let commands = [
            (Self::GrantLeases { grants: listings.clone() }, listings),
            (Self::GrantSegments { grants: compact.collect() }, segments),
        ];
        commands.into_iter().filter(|(_, grants)| !grants.is_empty()).collect()
    }
}

/// Returns whether `results` and `targets` correspond one to one.
fn matches_targets(results: &[RulesetResult], targets: &[Target]) -> bool {
    results.len() == targets.len()
        && results
            .iter()
            .zip(targets)
            .all(|(result, target)| (result.ruleset, result.to) == (target.ruleset, target.to))
}

/// Returns the majority outcome if there is one, and otherwise an arbitrary one. Source: Boyer and Moore, MJRTY, 1981.
fn majority(results: &[RulesetResult]) -> Option<&AttemptResult> {
    let mut candidate: Option<(&AttemptResult, u32)> = None;
    for RulesetResult { outcome, .. } in results {
        candidate = match candidate {
            Some((other, votes)) if other == outcome => Some((other, votes + 1)),
            Some((other, votes)) if votes > 1 => Some((other, votes - 1)),
            _ => Some((outcome, 1)),
        };
    }
    candidate.map(|(outcome, _)| outcome)
}
