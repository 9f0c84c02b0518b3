//! Removes the indicators of reports from responses to viewers, who may not read reports.
//!
//! The name of a generated rule spells out its indicator, and an error can quote a rule. Counts are kept.

use auth::identity::Role;
use protocol::v1;
use scheduling::{Ruleset, State};
use types::{Name, RulesetId, RulesetKey, Tenant};

use crate::auth::Caller;

/// The text that viewers get in place of a reason that may quote rules.
pub(super) const HIDDEN_REASON: &str = "the analyst role is required to see the reason";

/// Redacts the responses to one caller. It changes nothing unless that is a viewer.
#[derive(Clone, Copy)]
pub(super) struct Redactor {
    is_viewer: bool,
}

impl Redactor {
    pub(super) const VIEWER: Self = Self { is_viewer: true };

    pub(super) fn new(caller: &Caller) -> Self {
        Self { is_viewer: caller.role() == Some(Role::Viewer) }
    }

    /// Returns whether a ruleset's rules are hidden. A ruleset that `state` lacks may be a report too.
    fn hides(self, state: &State, key: &RulesetKey) -> bool {
        self.is_viewer && (state.ruleset_id(key).is_none() || state.report(key).is_some() || state.query(key).is_some())
    }

    /// Returns whether a ruleset's results are withheld altogether, even from a request that names it.
    pub(super) fn withholds(self, state: &State, id: RulesetId) -> bool {
        self.is_viewer && state.ruleset(id).is_some_and(Ruleset::is_hidden)
    }

    fn hides_wire(self, state: &State, key: Option<&v1::Key>) -> bool {
        self.is_viewer && key.and_then(|key| key.clone().try_into().ok()).is_none_or(|key| self.hides(state, &key))
    }

    pub(super) fn hunts(self, state: &State, hunts: &mut [v1::Hunt]) {
        for hunt in hunts.iter_mut().filter(|hunt| self.hides_wire(state, hunt.ruleset.as_ref())) {
            hunt.read_plan.iter_mut().for_each(hide_plan);
            hunt.retries.iter_mut().for_each(|retries| hide_reason(&mut retries.last_error));
            hide_failures(hunt.gaps.iter_mut().flat_map(|gaps| &mut gaps.rules));
        }
    }

    pub(super) fn reads(self, state: &State, ruleset: &RulesetKey, reads: &mut v1::EstimateReadsResponse) {
        if state.ruleset_id(ruleset).is_some_and(|id| self.withholds(state, id)) {
            *reads = v1::EstimateReadsResponse::default();
        } else if self.hides(state, ruleset) {
            reads.corpora.iter_mut().flat_map(|corpus| &mut corpus.plan).for_each(hide_plan);
        }
    }

    pub(super) fn exceptions(self, state: &State, mut segment: v1::SegmentExceptions) -> v1::SegmentExceptions {
        if self.hides_wire(state, segment.ruleset.as_ref()) {
            hide_reason(&mut segment.last_error);
        }
        segment
    }

    /// Returns the text to show for the error of a scan with `ruleset`.
    pub(super) fn error<'e>(self, state: &State, ruleset: &RulesetKey, error: &'e str) -> &'e str {
        if self.hides(state, ruleset) { HIDDEN_REASON } else { error }
    }

    /// Redacts the summed failures of all hunts. Only the rules that failed in an ordinary ruleset stay.
    pub(super) fn status(self, state: &State, tenant: Option<&Tenant>, gaps: &mut v1::Gaps) {
        if self.is_viewer {
            let hunts = state.listed_hunts(|owner| tenant.is_none_or(|own| own == owner));
            let shown = hunts.filter(|hunt| !self.hides(state, &hunt.ruleset));
            let shown: Vec<_> = shown.flat_map(|hunt| hunt.rule_failures.rules.into_keys()).collect();
            hide_failures(gaps.rules.iter_mut().filter(|failure| !shown.contains(&failure.rule)));
        }
    }

    /// Hides the errors of background jobs, which include those of estimates.
    pub(super) fn jobs(self, jobs: &mut [v1::BackgroundJob]) {
        for error in jobs.iter_mut().filter(|_| self.is_viewer).flat_map(|job| &mut job.error) {
            "ask an administrator of the cluster for the cause".clone_into(error);
        }
    }

    /// Hides the rule patterns of a destination that can receive the findings of a report.
    pub(super) fn destination(self, state: &State, tenant: &Tenant, destination: &mut v1::Destination) {
        let Some(filter) = destination.settings.as_mut().and_then(|settings| settings.filter.as_mut()) else { return };
        let selects = |name: &Name| filter.rulesets.is_empty() || filter.rulesets.iter().any(|it| it == name.as_str());
        if self.is_viewer && state.reports(tenant).any(|(ruleset, _)| selects(&ruleset.key.name)) {
            filter.rules = placeholders().take(filter.rules.len()).collect();
        }
    }
}

/// Returns distinct rule names, because clients use them as keys.
fn placeholders() -> impl Iterator<Item = String> {
    (1_u32..).map(|number| format!("hidden_{number}"))
}

fn hide_reason(reason: &mut String) {
    if !reason.is_empty() {
        HIDDEN_REASON.clone_into(reason);
    }
}

fn hide_plan(plan: &mut v1::ReadPlan) {
    for (withheld, rule) in plan.held.iter_mut().chain(&mut plan.deferred).zip(placeholders()) {
        let (namespace, bytes) = ("report".to_owned(), withheld.bytes);
        // The unit's digest would confirm a guessed indicator.
        *withheld = v1::WithheldRule { namespace, rule, bytes, unit: vec![0; 32], ..Default::default() };
    }
    hide_reason(&mut plan.error);
}

fn hide_failures<'f>(failures: impl Iterator<Item = &'f mut v1::RuleWithoutAnswer>) {
    for (failure, rule) in failures.zip(placeholders()) {
        *failure = v1::RuleWithoutAnswer { rule, why: HIDDEN_REASON.to_owned() };
    }
}

#[cfg(test)]
mod tests {
    use scheduling::{AttemptResult, Command, ReportChange, ReportCommand, ReportRules, ScanDone, SegmentGrant};
    use types::{CorpusId, CorpusSelection, Digest, LeaseId, RuleFailures, SegmentOrdinal};

    use super::*;
    use crate::{
        grpc::views,
        testing::fixtures::{SESSION, commit, state_with},
    };

    fn key(name: &str) -> RulesetKey {
        RulesetKey { tenant: "red".parse().unwrap(), name: name.parse().unwrap() }
    }

    /// Builds a state in which the rule `plain` of the ruleset `things`, and `secret` of the report `moth`, have failed.
    fn state() -> State {
        let (mut state, digest) = (state_with(&[("red", 2)]), Digest::of(b"report"));
        let rules = || ReportRules { digest, units: vec![digest], source_bytes: 1, by: "ada".to_owned() };
        let (title, corpora) = ("Moth".to_owned(), CorpusSelection::All);
        let put = ReportChange::Put { title, indicators: 1, needs_scan: true, corpora, rules: rules() };
        for (index, change) in [(100, put), (101, ReportChange::Activate { rules: rules() })] {
            commit(&mut state, index, Command::Report(Box::new(ReportCommand { key: key("moth"), change })));
        }
        for (ruleset, rule) in [(1, "plain"), (2, "secret")] {
            let rule_failures = RuleFailures { files: 1, rules: [(rule.to_owned(), format!("{rule} is slow"))].into() };
            let done = AttemptResult::Done(ScanDone { matched: 1, findings: 1, rule_failures, ..ScanDone::default() });
            let failed = AttemptResult::TransientFailure { reason: format!("{rule} did not load") };
            for (segment, outcome) in [(0, done), (1, failed)] {
                let index = u64::from(100 + 10 * ruleset + 2 * segment);
                let (segment, rulesets) = (SegmentOrdinal(segment), vec![RulesetId(ruleset)]);
                let grants = vec![SegmentGrant { session: SESSION, corpus: CorpusId(1), segment, rulesets }];
                commit(&mut state, index, Command::GrantSegments { grants });
                let lease = LeaseId { index, slot: 0 };
                commit(&mut state, index + 1, Command::SettleCompact { lease, outcome, others: Vec::new() });
            }
        }
        state
    }

    #[test]
    fn viewer_gets_no_results_of_a_report_that_was_never_active() {
        let (mut state, digest) = (state(), Digest::of(b"hidden"));
        let rules = ReportRules { digest, units: vec![digest], source_bytes: 1, by: "ada".to_owned() };
        let (title, corpora) = ("Heron".to_owned(), CorpusSelection::All);
        let change = ReportChange::Put { title, indicators: 1, needs_scan: true, corpora, rules };
        commit(&mut state, 200, Command::Report(Box::new(ReportCommand { key: key("heron"), change })));
        let withheld = |redactor: Redactor| [1, 2, 3].map(|id| redactor.withholds(&state, RulesetId(id)));
        assert_eq!(withheld(Redactor::VIEWER), [false, false, true]);
        assert_eq!(withheld(Redactor::new(&Caller::Anonymous)), [false; 3]);
    }

    #[test]
    fn viewer_gets_the_failures_and_errors_of_rulesets_but_not_of_reports() {
        let state = state();
        let mentions = |redactor: Redactor| {
            let mut hunts = views::hunts(0, &state, "", true).hunts;
            views::explain_waits(&state, state.now(), &mut hunts);
            redactor.hunts(&state, &mut hunts);
            let mut gaps = state.rule_failures(None).into();
            redactor.status(&state, None, &mut gaps);
            assert_eq!((gaps.files, gaps.rules.len()), (2, 2));
            let errors = [("things", "plain"), ("moth", "secret")].map(|(name, error)| {
                let (ruleset, last_error) = (Some((&key(name)).into()), error.to_owned());
                let segment = v1::SegmentExceptions { ruleset, last_error, ..Default::default() };
                (redactor.exceptions(&state, segment), redactor.error(&state, &key(name), error))
            });
            let mut jobs = [v1::BackgroundJob { error: Some("secret".to_owned()), ..Default::default() }];
            redactor.jobs(&mut jobs);
            ["plain", "secret"].map(|rule| format!("{hunts:?} {gaps:?} {errors:?} {jobs:?}").matches(rule).count())
        };
        assert_eq!([Redactor::new(&Caller::Anonymous), Redactor::VIEWER].map(mentions), [[7, 8], [7, 0]]);
    }
}
