//! Decides whether an update's matches in the known-good corpus or its losses hold it, and collects the evidence for
//! its review.

use std::collections::BTreeMap;

use ::feeds::policy::{ChangedRules, FalsePositives, RuleMatches};
use protocol::{comparison::Verdict, v1};
use scheduling::{HeldFile, HeldRule};
use types::Digest;

/// The cause for holding an update.
#[derive(Default)]
pub(super) struct Hold {
    pub(super) reason: String,
    /// The rules that matched the known-good corpus. Empty if the update is held for another reason.
    pub(super) rules: Vec<HeldRule>,
    /// The rules that would lose findings or samples.
    pub(super) losses: Vec<HeldRule>,
}

/// The result of testing an update on the known-good corpus.
pub(super) struct Matches {
    /// The number of findings of every rule that matched.
    pub(super) counts: Vec<RuleMatches>,
    /// At most 200 of the findings, so a rule may have a count but no files.
    pub(super) listed: Vec<v1::SampleMatch>,
}

impl Hold {
    /// Returns a hold if any of the `changed` rules matched the known-good corpus.
    pub(super) fn for_matches(changed: &ChangedRules, corpus: &str, matches: Matches) -> Option<Self> {
        let Matches { counts, mut listed } = matches;
        let FalsePositives { reason, rules } = changed.false_positives(corpus, counts)?;
        // The worker's order varies, which would make a repeated review look like a change.
        listed.sort_by(|a, b| (&a.path, &a.member).cmp(&(&b.path, &b.member)));
        let with_files = |RuleMatches { namespace, rule, findings }| {
            let own = listed.iter().filter(|it| it.rule == rule && it.namespace == namespace);
            let files = own.filter_map(held_file).collect();
            HeldRule { namespace, rule, findings, files }
        };
        Some(Self { reason, rules: rules.into_iter().map(with_files).collect(), losses: Vec::new() })
    }

    /// Returns a hold unless the comparison with the current version shows that the update loses nothing.
    pub(super) fn for_losses(comparison: &v1::DraftComparison) -> Option<Self> {
        let mut reason = match comparison.verdict() {
            Verdict::Safe => return None,
            Verdict::Loses => format!("the update {}", comparison.headline()),
            Verdict::Unknown => "it is unknown whether the update loses findings".to_owned(),
        };
        if !comparison.gaps.is_empty() {
            let gaps = comparison.gaps.join("; ");
            reason.push_str(&format!("; the check is incomplete ({gaps}), and `dragnet feeds poll` repeats it"));
        }
        Some(Self { reason, rules: Vec::new(), losses: losing_rules(comparison) })
    }

    /// Combines two holds. Accepting the update overrides both, so the reviewer must see both.
    pub(super) fn and(mut self, other: Self) -> Self {
        self.reason = format!("{}; {}", self.reason, other.reason);
        self.rules.extend(other.rules);
        self.losses.extend(other.losses);
        self
    }
}

fn held_file(found: &v1::SampleMatch) -> Option<HeldFile> {
    let sha256 = Digest::try_from(found.sha256.as_slice()).ok()?;
    Some(HeldFile { path: corpus::display_key(&found.path), member: found.member.clone(), sha256 })
}

/// Returns the rules that lose findings or miss samples, with the files that the comparison lists.
fn losing_rules(comparison: &v1::DraftComparison) -> Vec<HeldRule> {
    let mut files = BTreeMap::<_, Vec<HeldFile>>::new();
    for file in &comparison.files {
        let is_loss = matches!(file.result(), v1::DraftResult::Lost | v1::DraftResult::SampleMissed);
        if is_loss && let Ok(sha256) = Digest::try_from(file.sha256.as_slice()) {
            let held = HeldFile { path: corpus::display_key(&file.path), member: file.member.clone(), sha256 };
            let listed = files.entry((&file.namespace, &file.rule)).or_default();
            // A named sample is usually a finding too.
            if !listed.contains(&held) {
                listed.push(held);
            }
        }
    }
    let mut rules = Vec::new();
    for v1::DraftRule { namespace, rule, counts, .. } in &comparison.rules {
        let counts = counts.unwrap_or_default();
        let files = files.remove(&(namespace, rule)).unwrap_or_default();
        let findings = counts.lost.max(counts.samples_missed).max(files.len() as u64);
        if findings > 0 {
            rules.push(HeldRule { namespace: namespace.clone(), rule: rule.clone(), findings, files });
        }
    }
    rules
}
