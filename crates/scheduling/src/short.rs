//! Grants and settlements in few bytes: with a hundred rulesets the long forms take eleven kilobytes of log a job, and say a hundred times the
//! same. The long forms stay for members that read no other.

use crate::{Command, Grant, Lease, RulesetResult, SegmentGrant, Target, Verdict, Work};

impl Command {
    /// The same settlement, if it can be said shorter. `lease`: that which it settles, as it is now.
    #[must_use]
    pub fn shortened(self, lease: Option<&Lease>) -> Self {
        match (self, lease.map(|lease| &lease.work)) {
            (Self::SettleAttempt { lease, mut results }, Some(Work::Scan { targets, .. })) => {
                results.sort_by_key(|result| (result.ruleset, result.to)); // whichever order they come in means nothing
                let usual = most_frequent(&results).filter(|_| are_answers(&results, targets)).cloned();
                let Some(usual) = usual else { return Self::SettleAttempt { lease, results } };
                let others = results.into_iter().filter(|result| result.verdict != usual).collect();
                Self::SettleAlike { lease, verdict: usual, others }
            }
            (command, _) => command,
        }
    }

    /// The same grants as shorter commands, each with those that it is of.
    pub fn grant_shortly(grants: Vec<Grant>) -> Vec<(Self, Vec<Grant>)> {
        let (segments, listings): (Vec<_>, Vec<_>) =
            grants.into_iter().partition(|grant| matches!(grant.work, Work::Scan { .. }));
        let short = segments.iter().filter_map(|grant| match &grant.work {
            Work::Scan { corpus, segment, targets } => Some(SegmentGrant {
                session: grant.session,
                corpus: *corpus,
                segment: *segment,
                rulesets: targets.iter().map(|target| target.ruleset).collect(),
            }),
            Work::List { .. } => None,
        });
        let commands = [
            (Self::GrantLeases { grants: listings.clone() }, listings),
            (Self::GrantSegments { grants: short.collect() }, segments),
        ];
        commands.into_iter().filter(|(_, grants)| !grants.is_empty()).collect()
    }
}

/// Whether there is one result for each target, and no other.
fn are_answers(results: &[RulesetResult], targets: &[Target]) -> bool {
    results.len() == targets.len()
        && results
            .iter()
            .zip(targets)
            .all(|(result, target)| (result.ruleset, result.to) == (target.ruleset, target.to))
}

/// The verdict of more than half of them, if there is one; else any. Source: Boyer and Moore, MJRTY, 1981.
fn most_frequent(results: &[RulesetResult]) -> Option<&Verdict> {
    let mut leading: Option<(&Verdict, u32)> = None;
    for RulesetResult { verdict, .. } in results {
        leading = match leading {
            Some((other, votes)) if other == verdict => Some((other, votes + 1)),
            Some((other, votes)) if votes > 1 => Some((other, votes - 1)),
            _ => Some((verdict, 1)),
        };
    }
    leading.map(|(verdict, _)| verdict)
}
