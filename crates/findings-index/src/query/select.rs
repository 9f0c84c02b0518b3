//! Applies a filter to findings that are read from their objects, as the CLI does. The result is the same as that of a
//! scan of the index.

use client::{
    decisions::{ids_of, is_item},
    findings::Condition,
};
use findings::{Finding, FindingId, Matcher, Presence};
use memchr::memmem::Finder;
use types::{Digest, RuleOverride, Severity};

use super::{
    Filter,
    filter::{RuleMatch, allows},
    fingerprint,
};
use crate::{Rule, Triage};

impl Filter {
    /// Returns whether a finding meets the conditions that depend on its triage. [`Condition::matches`] checks the
    /// others.
    pub fn matches_triage(&self, finding: &Finding, presence: Presence, triage: &Triage) -> bool {
        let (own, shared) = ids_of(finding);
        let id = triage.triage_id(own, shared);
        let assignee = triage.decision(&id).map_or("", |decision| &decision.assignee);
        let has_text = |text: &str| has_in_path(finding, &corpus::parse_key(text)) || triage.has_note(&id, text);
        self.includes(presence, own, shared, triage)
            && allows(&self.states, |state| *state == triage.state(&id))
            && allows(&self.assignees, |name| name == assignee)
            && self.note.as_deref().is_none_or(|text| triage.has_note(&id, text))
            && self.text.as_deref().is_none_or(has_text)
    }

    /// Returns whether the filter includes a finding with this presence.
    #[inline]
    pub(super) fn includes(&self, presence: Presence, id: FindingId, shared: FindingId, triage: &Triage) -> bool {
        match presence {
            Presence::Current => true,
            Presence::Gone | Presence::Carried if self.gone => {
                let lists_items = self.inbox && !self.states.is_empty();
                !lists_items || is_item(triage.chains(), id, presence, triage.decision_of(id, shared))
            }
            Presence::Gone | Presence::Carried | Presence::Kept => self.inbox && triage.in_inbox(id, shared, presence),
        }
    }

    fn matches_rule(&self, finding: &Finding, matcher: &Matcher) -> bool {
        let rule = Rule::of(finding);
        let level = matcher.severity(&rule.ruleset, &rule.namespace, &rule.name, rule.severity_level);
        RuleMatch::new(self, &rule, level).all()
    }
}

impl Condition for Filter {
    fn matches(&self, finding: &Finding, matcher: &Matcher) -> bool {
        // Name every field, so that a new one cannot be forgotten here.
        let Self {
            rules,
            severities,
            min_severity,
            tags,
            rulesets,
            corpora,
            hosts,
            since,
            until,
            sha256,
            file_sha256,
            path,
            id,
            suppressed,
            suppressed_by,
            states: _,
            assignees: _,
            note: _,
            text: _,
            gone: _,
            inbox: _,
            sort: _,
        } = self;
        // Matching a rule parses its metadata, which most filters do not need.
        let selects_rules = rules.len() + severities.len() + tags.len() + rulesets.len() > 0 || min_severity.is_some();
        let is_suppressed = |matcher: &Matcher| matcher.verdict(finding).suppression.is_some();
        let inner = finding.member.iter().flat_map(|member| &member.inner_archives).map(|archive| archive.sha256);
        let mut hashes = [finding.sha256].into_iter().chain(finding.member.as_ref().map(|it| it.sha256)).chain(inner);
        allows(corpora, |corpus| *corpus == finding.corpus)
            && allows(hosts, |host| host == finding.host.as_deref().unwrap_or_default())
            && since.is_none_or(|since| finding.first_found.is_some_and(|time| time >= since))
            && until.is_none_or(|until| finding.first_found.is_some_and(|time| time < until))
            && sha256.is_none_or(|prefix| hashes.any(|hash| prefix.matches(hash.as_bytes())))
            && file_sha256.is_none_or(|prefix| prefix.matches(finding.sha256.as_bytes()))
            && path.as_deref().is_none_or(|part| has_in_path(finding, part))
            && id.is_none_or(|id| id == finding.id())
            && (!selects_rules || self.matches_rule(finding, matcher))
            && suppressed.is_none_or(|wanted| wanted == is_suppressed(matcher))
            && suppressed_by.as_deref().is_none_or(is_suppressed)
    }

    fn fingerprint(&self, matcher: &Matcher) -> Digest {
        let mut parts = vec![fingerprint::encode(self)];
        parts.extend(self.suppressed.map(|_| matcher.key().to_string()));
        if self.min_severity.is_some() || !self.severities.is_empty() {
            for (ruleset, rules) in &matcher.policy().overrides {
                let level = |stored: &RuleOverride| stored.spec.severity.map_or("", Severity::as_str);
                parts.extend(rules.iter().map(|(rule, stored)| format!("{ruleset}/{rule}={}", level(stored))));
            }
            let defaults = &matcher.policy().default_severities;
            parts.extend(defaults.iter().map(|(ruleset, default)| format!("{ruleset}={}", default.severity)));
        }
        Digest::of_parts(parts.iter().map(String::as_bytes))
    }
}

/// Returns a finder for `part` in paths that are in lowercase.
pub(super) fn path_finder(part: &[u8]) -> Finder<'static> {
    Finder::new(&part.to_ascii_lowercase()).into_owned()
}

fn has_in_path(finding: &Finding, part: &[u8]) -> bool {
    path_finder(part).find(&finding.full_path().to_ascii_lowercase()).is_some()
}
