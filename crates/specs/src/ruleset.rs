//! The settings of a YaraRuleset, other than its rules.

use crd::{Feed, GitSource, RuleOverride, SpanError, YaraRulesetSpec};
use protocol::{
    non_empty,
    v1::{self, feed_settings::Source},
};
use types::{Engine, OverrideSpec, RuleRef};

/// Returns the settings of a ruleset's feed. Fails if its interval is invalid.
pub fn feed_settings(spec: &YaraRulesetSpec, feed: &Feed) -> Result<v1::FeedSettings, SpanError> {
    let interval = feed.interval.duration()?;
    let source = match feed.git.clone() {
        Some(GitSource { url, reference, path }) => {
            Source::Git(v1::GitSource { url, reference: reference.unwrap_or_default(), path: path.unwrap_or_default() })
        }
        None => Source::Url(feed.source_url().to_owned()),
    };
    Ok(v1::FeedSettings {
        source: Some(source),
        ca_pem: feed.ca_bundle.clone().unwrap_or_default(),
        interval_ms: u64::try_from(interval.as_millis()).unwrap_or(u64::MAX),
        corpora: spec.corpora.clone(),
        known_good: feed.known_good.clone().unwrap_or_default(),
        max_loss_percent: Some(feed.max_loss_percent.unsigned_abs()),
        skip_invalid: spec.skip_invalid,
        definitions: spec.variables.iter().map(|it| format!("{}={}", it.name, it.value)).collect(),
        engine: Engine::from(spec.engine).to_string(),
        read_budget: Some(feed.read_budget.clone().unwrap_or_default()),
        selective_first: Some(feed.selective_first.unwrap_or_default()),
    })
}

/// Converts an entry of `spec.overrides`.
pub fn rule_override(entry: &RuleOverride) -> v1::RuleOverride {
    let rule = RuleRef { rule: entry.rule.clone(), namespace: non_empty(entry.namespace.clone()) };
    // A YAML block scalar ends with a newline.
    let reason = entry.reason.trim().to_owned();
    let spec = OverrideSpec { disabled: entry.disabled, severity: entry.severity.map(Into::into), reason };
    v1::RuleOverride::new(&rule, &spec)
}
