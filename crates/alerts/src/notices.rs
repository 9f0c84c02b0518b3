//! Decides when to tell a destination about alerts that were held back.
//!
//! Retroactive findings are reported in a retrohunt summary. Alerts over a rule's hourly cap are reported in at most
//! two cap notices: one soon after the cap is reached, and one for the rest when the hour ends.

use std::sync::Arc;

use formats::{Alert, CapNotice, RetrohuntSummary, Subject};
use scheduling::{CapWindow, Hunt, HuntKey, HuntTally, RuleKey, State, Tallies};
use types::{CorpusId, CorpusKey, Name, RulesetKey, Tenant, Timestamp};

use crate::policy::{Policy, has_ended};

/// Maximum delay before the first notice that a rule has exceeded its hourly alert cap. The notice is sent earlier if
/// the rule's hunts catch up.
const FIRST_NOTICE_MS: u64 = 60 * 1000;
const SUMMARY_INTERVAL_MS: u64 = 15 * 60 * 1000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Activity {
    Running,
    CaughtUp,
    /// The hunt is paused, retired or deleted, or only its held or deferred rules remain.
    Stopped,
}

impl Activity {
    fn of(hunt: &Hunt) -> Self {
        match (hunt.caught_up_at, hunt.held_files) {
            (None, _) => Self::Running,
            (Some(_), 0) => Self::CaughtUp,
            (Some(_), _) => Self::Stopped,
        }
    }
}

/// A destination's progress through the outbox.
#[derive(Clone, Copy)]
pub(crate) struct OutboxProgress {
    /// The time of the oldest unhandled scan result in the outbox, or the current time if all results are handled.
    pub(crate) at: Timestamp,
    /// Whether the destination has handled every scan result in the outbox.
    pub(crate) is_drained: bool,
}

pub(crate) struct Notice {
    pub(crate) alert: Arc<Alert>,
    source: Source,
}

enum Source {
    Cap(RuleKey),
    Hunt(HuntKey),
}

/// Returns the notices to send.
///
/// `activity(ruleset, corpus)` returns the activity of a hunt. If `corpus` is `None`, it covers all hunts of the
/// ruleset.
pub(crate) fn due(
    policy: Policy,
    tallies: &Tallies,
    progress: OutboxProgress,
    activity: &dyn Fn(&Name, Option<&Name>) -> Activity,
) -> Vec<Notice> {
    let caps = tallies.windows.iter().filter(|(rule, window)| {
        let is_first = window.sent <= policy.cap;
        let is_quiet = || progress.is_drained && activity(&rule.ruleset, None) != Activity::Running;
        let is_ready = || progress.at >= window.started_at.plus_ms(FIRST_NOTICE_MS) || is_quiet();
        window.held_back > 0 && (has_ended(window, progress.at) || is_first && is_ready())
    });
    let summaries = tallies.hunts.iter().filter_map(|(hunt, tally)| {
        let activity =
            if progress.is_drained { activity(&hunt.ruleset, Some(&hunt.corpus)) } else { Activity::Running };
        let is_due = activity != Activity::Running || progress.at >= tally.started_at.plus_ms(SUMMARY_INTERVAL_MS);
        is_due.then(|| Notice::summary(hunt, tally, tallies, activity == Activity::CaughtUp, progress.at))
    });
    caps.map(|(rule, window)| Notice::cap(rule, window, tallies, policy, progress.at)).chain(summaries).collect()
}

/// Returns whether any held-back alerts have yet to be reported in a notice.
pub(crate) fn is_any_waiting(tallies: &Tallies) -> bool {
    !tallies.hunts.is_empty() || tallies.windows.values().any(|window| window.held_back > 0)
}

/// Returns the activity of a ruleset's hunt in `corpus`. If `corpus` is `None`, uses the ruleset's most active hunt.
pub(crate) fn activity(state: &State, tenant: &Tenant, ruleset: &Name, corpus: Option<&Name>) -> Activity {
    let of = |corpus: CorpusId| {
        let id = state.ruleset_id(&RulesetKey { tenant: tenant.clone(), name: ruleset.clone() })?;
        let (coverage, corpus) = (state.coverage(corpus, id)?, state.corpus(corpus)?);
        let ruleset = state.ruleset(id).filter(|ruleset| state.hunts_in(ruleset, corpus))?;
        let hunt = coverage.hunt(ruleset.current().number)?;
        // Checks for a dataset's version can start findings, although no file is pending.
        Some(if coverage.unchecked().is_empty() { Activity::of(hunt) } else { Activity::Running })
    };
    let found = match corpus {
        Some(name) => state.corpus_id(&CorpusKey { tenant: tenant.clone(), name: name.clone() }).and_then(of),
        None => {
            let own = state.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant);
            own.filter_map(|(id, _)| of(id)).max_by_key(|activity| *activity == Activity::Running)
        }
    };
    found.unwrap_or(Activity::Stopped)
}

impl Notice {
    fn cap(rule: &RuleKey, window: &CapWindow, tallies: &Tallies, policy: Policy, at: Timestamp) -> Self {
        let notice = CapNotice {
            ruleset: rule.ruleset.to_string(),
            rule: rule.rule.clone(),
            author: tallies.authors.get(rule).cloned(),
            // The cap may have been removed after these alerts were held back.
            cap: if policy.cap > 0 { policy.cap } else { window.sent },
            held_back: window.held_back,
            since: window.started_at,
        };
        Self { alert: Arc::new(Alert { at, subject: Subject::CapNotice(notice) }), source: Source::Cap(rule.clone()) }
    }

    fn summary(hunt: &HuntKey, tally: &HuntTally, tallies: &Tallies, is_complete: bool, at: Timestamp) -> Self {
        let with_author = |rule: &String| {
            let author = tallies.authors.get(&RuleKey { ruleset: hunt.ruleset.clone(), rule: rule.clone() })?;
            Some((rule.clone(), author.clone()))
        };
        let subject = Subject::RetrohuntSummary(RetrohuntSummary {
            ruleset: hunt.ruleset.to_string(),
            version: tally.version.0,
            corpus: hunt.corpus.to_string(),
            findings: tally.findings,
            rules: tally.rules.clone().into_iter().collect(),
            authors: tally.rules.keys().filter_map(with_author).collect(),
            unscanned: tally.unscanned,
            since: tally.started_at,
            is_complete,
        });
        Self { alert: Arc::new(Alert { at, subject }), source: Source::Hunt(hunt.clone()) }
    }

    /// Updates `tallies` after this notice is sent, so that the same held-back alerts are not reported again.
    pub(crate) fn record(&self, tallies: &mut Tallies) {
        match &self.source {
            Source::Hunt(hunt) => drop(tallies.hunts.remove(hunt)),
            Source::Cap(rule) => {
                let Some(window) = tallies.windows.get_mut(rule) else { return };
                // Incrementing `sent` past the cap records that this hour's first notice was sent. A notice's ID
                // depends on `started_at`, so advance that time by 1 ms. Otherwise, receivers would drop a second
                // notice with the same count as a duplicate.
                (window.sent, window.held_back) = (window.sent.saturating_add(1), 0);
                if !has_ended(window, self.alert.at) {
                    window.started_at = window.started_at.plus_ms(1);
                }
            }
        }
        tallies.prune_authors();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hunt_with_held_rules_has_not_caught_up() {
        let activity = |caught_up_at, held_files| Activity::of(&Hunt { caught_up_at, held_files, ..Hunt::default() });
        assert_eq!(activity(None, 1), Activity::Running);
        assert_eq!(activity(Some(Timestamp(1)), 1), Activity::Stopped);
        assert_eq!(activity(Some(Timestamp(1)), 0), Activity::CaughtUp);
    }
}
