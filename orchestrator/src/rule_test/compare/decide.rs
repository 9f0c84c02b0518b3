//! Decides what a draft does to one finding or sample. Does no I/O.

use findings::Matcher;
use protocol::v1::{self, DraftChange};

use super::{
    cases::{Case, Standing},
    plan::{Plan, PlannedRule},
};
use crate::rule_test::files::{Place, Reading};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Kept,
    /// A false positive or a suppressed finding no longer matches.
    Fixed,
    /// The new rule of this name matches instead.
    Moved(String),
    Lost,
    Gone,
    /// The file was not checked, for this reason.
    Unknown(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SampleOutcome {
    Matched,
    Missed,
    Gone,
    Unknown(String),
}

/// Decides the result of a finding. It has no `reading` if the draft has no rule that could match it.
pub(super) fn finding(
    plan: &Plan,
    case: &Case,
    reading: Option<Reading<'_>>,
    ruleset: &str,
    matcher: &Matcher,
) -> Outcome {
    let scanned = match reading {
        Some(Reading::Scanned(scanned)) => scanned,
        Some(Reading::Gone) => return Outcome::Gone,
        Some(Reading::Unknown(reason)) => return Outcome::Unknown(reason.to_owned()),
        None => return unmatched(case.standing),
    };
    let rule = &plan.rules[case.rule];
    let is_own = |namespace: &str, name: &str| rule.change == DraftChange::Changed && rule.id.is(namespace, name);
    if scanned.hits_at(&case.place).any(|hit| is_own(&hit.namespace, &hit.rule)) {
        return Outcome::Kept;
    }
    let may_take_over = |namespace: &str, name: &str| {
        plan.added(namespace, name).is_some_and(|successor| successor.severity >= rule.severity)
    };
    // A suppressed finding does not replace one that users see.
    let is_visible = |hit: &v1::SampleMatch| {
        let policy = matcher.for_rule(ruleset, &hit.namespace, &hit.rule);
        case.standing == Standing::Suppressed || !case.location().is_some_and(|location| policy.suppresses(&location))
    };
    let mut hits = scanned.hits_at(&case.place);
    if let Some(hit) = hits.find(|hit| may_take_over(&hit.namespace, &hit.rule) && is_visible(hit)) {
        return Outcome::Moved(hit.rule.clone());
    }
    match scanned.doubt_at(|namespace, name| is_own(namespace, name) || may_take_over(namespace, name)) {
        Some(reason) => Outcome::Unknown(reason.to_owned()),
        None => unmatched(case.standing),
    }
}

/// Decides the result of a finding that no rule of the draft matches.
pub(super) fn unmatched(standing: Standing) -> Outcome {
    match standing {
        Standing::FalsePositive | Standing::Suppressed => Outcome::Fixed,
        Standing::Open | Standing::Resolved => Outcome::Lost,
    }
}

/// Decides the result of one copy of a sample. A match in a member counts, because a hash may name the archive.
pub(super) fn sample(rule: &PlannedRule, place: &Place, reading: Reading<'_>) -> SampleOutcome {
    let scanned = match reading {
        Reading::Scanned(scanned) => scanned,
        Reading::Gone => return SampleOutcome::Gone,
        Reading::Unknown(reason) => return SampleOutcome::Unknown(reason.to_owned()),
    };
    if scanned.hits_within(place).any(|hit| rule.id.is(&hit.namespace, &hit.rule)) {
        return SampleOutcome::Matched;
    }
    match scanned.doubt_within(place, |namespace, name| rule.id.is(namespace, name)) {
        Some(reason) => SampleOutcome::Unknown(reason.to_owned()),
        None => SampleOutcome::Missed,
    }
}

/// Selects the copy whose result is that of the sample. `has_more` means that further copies may exist.
///
/// One match is enough. One miss is too, unless the rule depends on the place.
pub(super) fn sample_of_copies<'a>(
    rule: &PlannedRule,
    copies: impl Iterator<Item = (&'a Place, SampleOutcome)>,
    has_more: bool,
) -> Option<(&'a Place, SampleOutcome)> {
    let (place, outcome) = copies.min_by_key(|(_, outcome)| match outcome {
        SampleOutcome::Matched => 0,
        SampleOutcome::Unknown(_) if rule.uses_place => 1,
        SampleOutcome::Missed => 2,
        SampleOutcome::Unknown(_) => 3,
        SampleOutcome::Gone => 4,
    })?;
    let may_differ = outcome == SampleOutcome::Gone || (outcome == SampleOutcome::Missed && rule.uses_place);
    if has_more && may_differ {
        return Some((place, SampleOutcome::Unknown("the sample has too many copies to check all".to_owned())));
    }
    Some((place, outcome))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rule_test::{compare::plan::tests::plan, files::Scanned};

    /// Decides a finding of the rule `old`, in a file that matches `hits` and on which the rules `failed`.
    fn outcome(standing: Standing, hits: &[&str], failed: &[&str]) -> Outcome {
        let after = "rule old : high { condition: false } rule weaker : low { condition: true }
            rule equal : high { condition: true }";
        let plan = plan(&[("a", "rule old : high { condition: true }")], &[("a", after)]);
        let hit = |rule: &&str| v1::SampleMatch { namespace: "a".into(), rule: (*rule).into(), ..Default::default() };
        let failure = |rule: &&str| v1::RuleRef { namespace: "a".into(), rule: (*rule).into() };
        let scanned = Scanned::from(v1::TestedFile {
            matches: hits.iter().map(hit).collect(),
            failed_rules: failed.iter().map(failure).collect(),
            reason: "slow".to_owned(),
            ..Default::default()
        });
        let case = Case {
            rule: 0,
            finding: 0_u128.into(),
            standing,
            place: Place::default(),
            full_path: Vec::new(),
            key: 0..0,
        };
        finding(&plan, &case, Some(Reading::Scanned(&scanned)), "team", &Matcher::default())
    }

    #[test]
    fn result_depends_on_triage_and_on_the_severity_of_new_rules() {
        assert_eq!(outcome(Standing::Open, &["equal", "old"], &[]), Outcome::Kept);
        assert_eq!(outcome(Standing::Resolved, &["weaker"], &[]), Outcome::Lost);
        assert_eq!(outcome(Standing::Suppressed, &[], &[]), Outcome::Fixed);
        // The false positive returns under another name, so it is not fixed.
        assert_eq!(outcome(Standing::FalsePositive, &["weaker", "equal"], &[]), Outcome::Moved("equal".to_owned()));
    }

    #[test]
    fn failure_of_a_relevant_rule_makes_the_result_unknown() {
        assert_eq!(outcome(Standing::FalsePositive, &[], &["old"]), Outcome::Unknown("slow".to_owned()));
        assert_eq!(outcome(Standing::Open, &[], &["equal"]), Outcome::Unknown("slow".to_owned()));
        assert_eq!(outcome(Standing::Open, &[], &["weaker"]), Outcome::Lost);
    }
}
