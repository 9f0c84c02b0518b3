//! Reports what a YaraRuleset's versions changed. Reviewing a loss is an analyst's task, so no condition depends on it.

use std::time::Duration;

use crd::{RulesetState, VersionChanges, YaraRulesetStatus};
use protocol::v1;
use tracing::info;

use super::status::saturating_i64;
use crate::tenant_watch::TenantClient;

/// Requeue delay while the leader compares the last results. No change of a hunt announces that it has finished.
const COMPARING_REQUEUE_DELAY: Duration = Duration::from_secs(5);
/// Requeue delay while waiting for an acknowledgement, or after a failed request.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum numbers of listed versions and reasons, as the CRD schema requires.
const MAX_VERSIONS: usize = 100;
const MAX_REASONS: usize = 16;

/// Adds the effects to `status`, and returns when to read them again. Keeps those of `before` if the cluster does not
/// respond. `client` is `None` if it is known to be unreachable.
pub(super) async fn report(
    name: &str,
    client: Option<&TenantClient>,
    before: &YaraRulesetStatus,
    status: &mut YaraRulesetStatus,
) -> Option<Duration> {
    status.changes = before.changes.clone().filter(|changes| Some(changes.version) == status.version);
    status.unacknowledged_versions.clone_from(&before.unacknowledged_versions);
    let client = client.filter(|_| status.version.is_some())?;
    match client.version_effects(name).await {
        Ok(effects) => amend(&effects, status),
        Err(error) => {
            info!(ruleset = name, %error, "failed to read the effects of the versions");
            Some(POLL_INTERVAL)
        }
    }
}

/// Copies the effects, which are sorted newest first, into `status`. Returns when to read them again.
fn amend(effects: &[v1::VersionEffects], status: &mut YaraRulesetStatus) -> Option<Duration> {
    let has_reason = |effects: &v1::VersionEffects, reason: &str| effects.partial.iter().any(|it| it == reason);
    let current = effects.iter().find(|effects| Some(effects.version.into()) == status.version);
    status.changes = current.filter(|effects| !has_reason(effects, "not_recorded")).map(changes);
    let unacknowledged = effects.iter().filter(|effects| effects.unacknowledged > 0);
    status.unacknowledged_versions = unacknowledged.take(MAX_VERSIONS).map(|effects| effects.version.into()).collect();

    let is_running = current.is_some_and(|effects| has_reason(effects, "running"));
    if is_running && status.state == Some(RulesetState::CaughtUp) {
        Some(COMPARING_REQUEUE_DELAY)
    } else if is_running || !status.unacknowledged_versions.is_empty() {
        Some(POLL_INTERVAL)
    } else {
        None
    }
}

fn changes(effects: &v1::VersionEffects) -> VersionChanges {
    let rules = effects.rules.as_ref();
    VersionChanges {
        version: effects.version.into(),
        rules_added: rules.map(|rules| rules.added.into()),
        rules_changed: rules.map(|rules| rules.changed.into()),
        rules_removed: rules.map(|rules| rules.removed.into()),
        findings_gained: saturating_i64(effects.gained),
        findings_ended: saturating_i64(effects.ended),
        open_findings_ended: saturating_i64(effects.ended_open),
        findings_lost: saturating_i64(effects.lost),
        partial: effects.partial.iter().take(MAX_REASONS).cloned().collect(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn caught_up(version: i64) -> YaraRulesetStatus {
        YaraRulesetStatus { version: Some(version), state: Some(RulesetState::CaughtUp), ..Default::default() }
    }

    #[test]
    fn status_has_the_current_changes_and_all_unacknowledged_versions() {
        let current = v1::VersionEffects {
            version: 3,
            rules: Some(v1::VersionRuleChanges { added: 1, changed: 2, removed: 3, ..Default::default() }),
            gained: 4,
            ended: 7,
            ended_open: 6,
            lost: 5,
            partial: vec!["running".to_owned()],
            ..Default::default()
        };
        let earlier = v1::VersionEffects { version: 2, lost: 1, unacknowledged: 1, ..Default::default() };
        let mut status = caught_up(3);
        assert_eq!(amend(&[current.clone(), earlier.clone()], &mut status), Some(COMPARING_REQUEUE_DELAY));
        let expected = json!({
            "version": 3, "rulesAdded": 1, "rulesChanged": 2, "rulesRemoved": 3, "findingsGained": 4,
            "findingsEnded": 7, "openFindingsEnded": 6, "findingsLost": 5, "partial": ["running"],
        });
        assert_eq!(json!(status.changes), expected);
        assert_eq!(status.unacknowledged_versions, [2]);

        let finished = v1::VersionEffects { partial: Vec::new(), ..current };
        assert_eq!(amend(&[finished.clone(), earlier], &mut status), Some(POLL_INTERVAL));
        assert_eq!(amend(&[finished], &mut status), None);
        assert!(status.unacknowledged_versions.is_empty());
    }

    #[test]
    fn version_without_a_record_has_no_counts() {
        let unrecorded = v1::VersionEffects { version: 1, partial: vec!["not_recorded".into()], ..Default::default() };
        let mut status = caught_up(1);
        assert_eq!(amend(&[unrecorded], &mut status), None);
        assert_eq!(status, caught_up(1));
    }
}
