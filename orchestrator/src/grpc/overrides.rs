//! Shows the effects of rule overrides in on-demand scans and receipts.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use findings::Matcher;
use futures::{StreamExt as _, stream};
use protocol::v1;
use scheduling::{State, Version};
use store::Store;
use tokio::time::timeout;
use types::{Cause, DisabledRules, FindingPolicy, RulesetId, RulesetVersion, Tenant};
use verdicts::{ReadError, has_enabled_rules};

use crate::node::Node;

/// The time for which a list of hunts waits for the rules' sources. It must also work while the storage is down.
const LIST_WAIT: Duration = Duration::from_secs(2);
/// The time for which reading continues, so that the next list finds the answers in the cache.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const CONCURRENT_READS: usize = 4;

/// The rules of one on-demand scan.
pub(super) struct ScanRules {
    versions: Vec<(Version, DisabledRules)>,
    overrides: Matcher,
}

impl ScanRules {
    pub(super) fn new(state: &State, tenant: &Tenant, targets: &[v1::ScanTarget]) -> Self {
        let rulesets = targets.iter().filter_map(|target| state.ruleset(RulesetId(target.ruleset_id)));
        let versions = rulesets.map(|it| (it.current().clone(), state.disabled_rules(&it.key))).collect();
        // Preparing the suppressions would take time, and they do not apply to these scans.
        let policy = state.policy(tenant).map(|policy| FindingPolicy {
            suppressions: BTreeMap::new(),
            overrides: policy.overrides.clone(),
            default_severities: policy.default_severities.clone(),
        });
        let policy = Arc::new(policy.unwrap_or_default());
        Self { versions, overrides: Matcher::new(policy, state.now()) }
    }

    /// Sets the severities in a worker's response, and marks it if no rule could have matched.
    pub(super) async fn apply(self, store: &Store, response: &mut v1::ScanFileResponse) -> Result<(), ReadError> {
        for found in &mut response.findings {
            let severities = self.overrides.severities(&found.ruleset, &found.namespace, &found.rule);
            if let Some(severity) = severities.assigned(|| findings::severity_of_json(&found.metadata, &found.tags)) {
                found.set_severity_override(severity.into());
            }
        }
        for (version, disabled) in self.versions {
            if !response.findings.is_empty() || has_enabled_rules(store, &version, disabled).await? {
                return Ok(());
            }
        }
        response.no_rules = true;
        // Clients of release 0.5 and earlier know only this field.
        response.answers.iter_mut().for_each(|answer| answer.failed = Cause::NO_RULES_TEXT.to_owned());
        Ok(())
    }
}

/// Marks the hunts that count files as clean although no rule could have matched.
pub(super) async fn flag_hunts_without_rules(node: &Node, state: &State, hunts: &mut [v1::Hunt]) {
    let check = |(index, hunt): (usize, &v1::Hunt)| {
        let ruleset = state.ruleset(RulesetId(hunt.ruleset_id))?;
        let version = ruleset.version(RulesetVersion(hunt.version.as_ref()?.version.as_ref()?.number))?.clone();
        let (store, disabled) = (node.storage.store.clone(), ruleset.disabled_rules(version.number));
        // A finding proves that a rule ran, unless a disabled rule has left it.
        let is_in_doubt = hunt.outcomes?.clean > 0 && (hunt.findings == 0 || !disabled.is_empty());
        (is_in_doubt && hunt.state() != v1::HuntState::Superseded)
            .then_some(async move { (index, has_enabled_rules(&store, &version, disabled).await) })
    };
    let checks: Vec<_> = hunts.iter().enumerate().filter_map(check).collect();
    let answers = timeout(READ_TIMEOUT, stream::iter(checks).buffer_unordered(CONCURRENT_READS).collect::<Vec<_>>());
    let reading = node.tasks.spawn(node.stop.clone().run_until_cancelled_owned(answers));
    if let Ok(Ok(Some(Ok(answers)))) = timeout(LIST_WAIT, reading).await {
        answers.into_iter().for_each(|(index, has_rules)| hunts[index].no_rules = matches!(has_rules, Ok(false)));
    }
}
