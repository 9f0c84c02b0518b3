//! Combines the explained places of one file into its answer.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use corpus::display_key;
use protocol::v1;
use types::{Cause, FileVerdict, Severity, lifecycle::EndReason};

use super::{AnswerFinding, AnswerHunt, AnswerSuppression, FileAnswer, FileResult, hunts};
use crate::{
    look_up::FilePlace,
    text::{count, plural},
    triage::TriageState,
};

const MAX_FINDINGS: usize = 200;

/// A place with the leader's results for it.
#[derive(Clone, Copy)]
pub(super) struct Explained<'a> {
    pub(super) place: &'a FilePlace,
    pub(super) results: &'a v1::ExplainedPlace,
}

impl Explained<'_> {
    fn result(self) -> FileResult {
        let verdict = FileVerdict::ALL.into_iter().find(|verdict| verdict.as_str() == self.results.verdict);
        let has_findings = self.results.total_findings > 0;
        match verdict {
            Some(FileVerdict::Matched) => FileResult::Matched,
            // The file still exists and may have changed, so its last result must not pass for a current one.
            _ if self.place.gone_reason == Some(EndReason::Excluded) && !has_findings => FileResult::Excluded,
            Some(FileVerdict::Incomplete) => FileResult::Incomplete,
            // A later release may add verdicts.
            Some(FileVerdict::Pending) | None => FileResult::Pending,
            Some(FileVerdict::Clean) if has_findings => FileResult::Dismissed,
            Some(FileVerdict::Clean) => FileResult::Clean,
        }
    }

    fn hunts(self) -> impl Iterator<Item = AnswerHunt> {
        self.results.hunts.iter().map(move |hunt| hunts::describe(hunt, self.place))
    }

    /// Returns the reason why the place is incomplete or pending, and the remedy.
    fn obstacle(self) -> (String, Option<String>) {
        let has_cause = |hunt: &AnswerHunt| hunt.causes.iter().any(|cause| self.results.causes.contains(cause));
        let is_waiting = |hunt: &AnswerHunt| ["pending", "gone", "no_rules"].contains(&hunt.outcome.as_str());
        match self.hunts().find(has_cause).or_else(|| self.hunts().find(is_waiting)) {
            Some(AnswerHunt { reason: Some(reason), remedy, .. }) => (reason, remedy),
            _ => {
                let reason = format!("no ruleset scans corpus {}", self.place.corpus);
                (reason, Some("deploy rules with `dragnet rules push`".to_owned()))
            }
        }
    }
}

impl FileAnswer {
    /// Returns the answer for some places of one file. `unexplained` describes its other places, if it may have any.
    pub(super) fn of_places(places: &[Explained<'_>], unexplained: Option<String>) -> Self {
        let is_gone = !places.is_empty() && places.iter().all(|explained| explained.place.gone);
        // An existing copy has newer results than a deleted one, but a finding counts until it is dismissed.
        let is_deciding =
            |explained: &Explained<'_>| is_gone || !explained.place.gone || explained.result() == FileResult::Matched;
        let deciding: Vec<_> = places.iter().copied().filter(is_deciding).collect();
        let worst = deciding.iter().copied().min_by_key(|explained| explained.result());

        let mut answer = Self::new(FileResult::Unknown, "not all places are explained".to_owned(), None);
        let causes: BTreeSet<_> = deciding.iter().flat_map(|explained| &explained.results.causes).collect();
        answer.causes = causes.into_iter().cloned().collect();
        answer.gone = is_gone;
        answer.add_findings(places);
        answer.hunts = group_hunts(&deciding);
        answer.explained_places = places.len() as u64;
        if let Some(worst) = worst
            && (unexplained.is_none() || worst.result() < FileResult::Unknown)
        {
            answer.set_result(worst, places);
        }
        answer.unexplained = unexplained;
        answer
    }

    fn add_findings(&mut self, places: &[Explained<'_>]) {
        for Explained { place, results } in places {
            self.total_findings += u64::from(results.total_findings);
            self.findings.extend(results.findings.iter().map(|finding| AnswerFinding::new(finding, place)));
        }
        // A touched file has several places, which list the same finding.
        let mut listed: BTreeSet<_> = self.findings.iter().map(|finding| finding.id.clone()).collect();
        let mut existing_first = places.to_vec();
        existing_first.sort_by_key(|explained| explained.place.gone);
        for Explained { place, results } in existing_first {
            for finding in &results.kept {
                let finding = AnswerFinding { kept: true, ..AnswerFinding::new(finding, place) };
                if listed.insert(finding.id.clone()) {
                    self.total_findings += 1;
                    self.findings.push(finding);
                }
            }
        }
        self.findings
            .sort_by_key(|finding| (finding.dismissed, finding.kept, Reverse(finding.severity_level), finding.gone));
        self.findings.truncate(MAX_FINDINGS);
        let first = self.findings.first().filter(|finding| finding.is_blocking());
        self.severity_level = first.and_then(|finding| finding.severity_level);
    }

    fn set_result(&mut self, worst: Explained<'_>, places: &[Explained<'_>]) {
        self.result = worst.result();
        let corpus = &worst.place.corpus;
        match self.result {
            FileResult::Matched => {
                self.reason = self.describe_matches(places);
                if !worst.results.causes.is_empty() {
                    let (obstacle, remedy) = worst.obstacle();
                    self.reason += &format!("; other matches may have been missed: {obstacle}");
                    self.remedy = remedy;
                }
            }
            FileResult::Incomplete | FileResult::Pending => (self.reason, self.remedy) = worst.obstacle(),
            FileResult::Unknown => {}
            FileResult::Dismissed => {
                let dismissed = places.iter().map(|explained| u64::from(explained.results.total_findings)).sum();
                self.reason = format!("{}, suppressed or marked as false positive", plural(dismissed, "finding"));
            }
            FileResult::Clean if worst.results.ignores_archives => {
                self.reason = format!("no rule matched; corpus {corpus} does not open archives");
            }
            FileResult::Clean => "no rule matched".clone_into(&mut self.reason),
            FileResult::Excluded => {
                self.reason = format!("the patterns of corpus {corpus} no longer select the file");
                self.remedy = Some(change_patterns(corpus));
            }
        }
        let kept = self.findings.iter().filter(|finding| finding.kept && !finding.dismissed).count();
        if kept > 0 {
            self.reason += &format!("; work is still open on {}", plural(kept as u64, "earlier finding"));
        }
        // The state keeps only each hunt's latest outcome, which has then replaced the file's last result.
        let is_missed = self.result == FileResult::Incomplete && self.causes.contains(&Cause::Changed.to_string());
        if self.gone && is_missed && self.total_findings == 0 {
            self.reason += "; it has no findings from earlier scans";
        } else if self.gone && self.result != FileResult::Excluded {
            self.reason += match worst.place.gone_reason {
                Some(EndReason::Deleted) => "; the file was deleted, and this is its last result",
                Some(EndReason::Excluded) => "; the file is now excluded, and this is its last result",
                Some(EndReason::Replaced | EndReason::Touched) => "; the file has changed, and this is its last result",
                None => "; the file was excluded, deleted or changed, and this is its last result",
            };
        }
    }

    /// Describes the findings that are not dismissed, as in `3 findings, up to high: rule loader and 1 more`.
    fn describe_matches(&self, places: &[Explained<'_>]) -> String {
        let blocking = places.iter().map(|explained| u64::from(explained.results.blocking_findings)).sum();
        let mut text = plural(blocking, "finding");
        if let Some(level) = self.severity_level {
            text += &format!(", {}{level}", if blocking > 1 { "up to " } else { "" });
        }
        let listed = self.findings.iter().filter(|finding| finding.is_blocking());
        let rules: BTreeSet<_> = listed.map(|finding| &finding.rule).collect();
        if let Some(first) = self.findings.first() {
            text += &format!(": rule {}", first.rule);
        }
        if rules.len() > 1 {
            text += &format!(" and {} more", count(rules.len() as u64 - 1));
        }
        text
    }
}

pub(super) fn change_patterns(corpus: &str) -> String {
    format!(
        "`dragnet corpus show {corpus}` prints the patterns, and `dragnet corpus set {corpus}` changes them with \
         `--include` and `--exclude`"
    )
}

fn group_hunts(places: &[Explained<'_>]) -> Vec<AnswerHunt> {
    let mut counts: BTreeMap<AnswerHunt, u64> = BTreeMap::new();
    for hunt in places.iter().flat_map(|explained| explained.hunts()) {
        *counts.entry(hunt).or_default() += 1;
    }
    counts.into_iter().map(|(hunt, places)| AnswerHunt { places, ..hunt }).collect()
}

impl AnswerFinding {
    fn new(finding: &v1::ExplainedFinding, place: &FilePlace) -> Self {
        let suppression = finding.suppression_reason.as_ref().map(|reason| AnswerSuppression {
            id: protocol::non_empty(finding.suppression_id.clone()),
            reason: reason.clone(),
        });
        // A state from a later release counts as open.
        let state = TriageState::ALL.into_iter().find(|state| state.to_wire() == finding.state());
        Self {
            id: hex::encode(&finding.id),
            ruleset: finding.ruleset.clone(),
            rule: finding.rule.clone(),
            severity_level: Severity::ALL.into_iter().find(|level| v1::Severity::from(*level) == finding.severity()),
            corpus: place.corpus.clone(),
            path: place.path.clone(),
            member: finding.member.iter().map(|name| display_key(name.as_bytes())).collect(),
            gone: place.gone,
            kept: false,
            state: state.unwrap_or(TriageState::New),
            note: finding.note.clone(),
            suppression,
            dismissed: !finding.is_blocking,
        }
    }

    /// Returns whether the finding makes its file `matched`.
    fn is_blocking(&self) -> bool {
        !self.dismissed && !self.kept
    }
}
