//! Gives a corpus a ruleset that matches the files which its bad sets list.
//!
//! One ruleset serves all bad sets of a tenant, because they set the same variable. It is an ordinary ruleset, which
//! users may edit, pause or retire. Only a new declaration changes it, and only while it has its original rule.

use scheduling::{AuditAction, Command, PolicyChange, PolicyCommand, Priority, Ruleset, RulesetState, State};
use tonic::Status;
use types::{
    CorpusKey, CorpusSelection, CorpusSpec, DatasetRole, Digest, Name, RulesetArtifact, RulesetKey, RulesetSource,
    Severity,
};

use crate::{leader::FollowUp, node::Node};

const NAME: &str = "known-bad";
/// The digest of this text identifies the ruleset, so it must not change.
const RULE: &str = "rule listed { condition: known_bad }\n";
/// The author of the ruleset's versions. It is never the caller, because the operator manages its own rulesets.
const AUTHOR: &str = "dragnet";
/// The default severity of a new ruleset. Hash lists and reports give their findings the same.
const SEVERITY: Severity = Severity::High;

/// Returns whether `after` declares a set bad that `before` did not.
pub(super) fn is_declared(before: Option<&CorpusSpec>, after: &CorpusSpec) -> bool {
    let was_bad = |name| before.is_some_and(|before| before.dataset_roles.get(name) == Some(&DatasetRole::Bad));
    after.dataset_roles.iter().any(|(name, role)| *role == DatasetRole::Bad && !was_bad(name))
}

/// Stores the rule, and returns the commands that run it on `corpus`. `cause` is the audit record of the declaration.
///
/// The caller must keep other pushes out until the commands are applied.
pub(super) async fn follow_ups(node: &Node, corpus: &CorpusKey, cause: &AuditAction) -> Result<Vec<FollowUp>, Status> {
    let artifact = artifact();
    let (_, state) = node.replica.view.clone_state();
    let Some((key, existing)) = choose(&state, corpus, artifact.digest()) else { return Ok(Vec::new()) };
    let artifact = node.artifacts.store(&key, artifact).await?;
    let action = AuditAction::new(cause.caller.clone(), "Scan/PutRuleset").about(&key.tenant, &key.name);
    let action = Some(action.with_digest(artifact.digest()));
    let mut follow_ups = Vec::new();
    // The severity comes first, so that the first alerts have it.
    if existing.is_none() && !has_default_severity(&state, &key) {
        follow_ups.push(set_default_severity(&key, cause));
    }
    follow_ups.push(FollowUp { command: push(key.clone(), existing, corpus, &artifact), action });
    // A push also activates the ruleset, which would resume its hunts in other corpora.
    if existing.is_some_and(|ruleset| ruleset.state == RulesetState::Paused) {
        follow_ups.push(Command::SetRulesetState { key, state: RulesetState::Paused }.into());
    }
    Ok(follow_ups)
}

/// Returns whether the ruleset has a default severity, which users can set before it exists.
fn has_default_severity(state: &State, key: &RulesetKey) -> bool {
    state.policy(&key.tenant).is_some_and(|policy| policy.default_severities.contains_key(&key.name))
}

/// Returns the command that gives the ruleset [`SEVERITY`], which users may change or clear.
///
/// It needs no check of the log format, because declaring a set bad needs a later one.
fn set_default_severity(key: &RulesetKey, cause: &AuditAction) -> FollowUp {
    const { assert!(scheduling::DEFAULT_SEVERITY_FORMAT <= scheduling::KNOWN_BAD_FORMAT) };
    let RulesetKey { tenant, name } = key;
    let change = PolicyChange::SetDefaultSeverity { ruleset: name.clone(), severity: Some(SEVERITY), managed: false };
    let command = Command::Policy(PolicyCommand { tenant: tenant.clone(), user: AUTHOR.to_owned(), change });
    let action = AuditAction::new(cause.caller.clone(), "Policy/SetDefaultSeverity").about(tenant, name);
    FollowUp { command, action: Some(action) }
}

fn artifact() -> RulesetArtifact {
    rules::split(vec![RulesetSource { namespace: NAME.to_owned(), text: RULE.to_owned() }])
}

/// Returns the ruleset to push, with its current state if it exists. Returns `None` if one already covers the corpus.
///
/// If a user's own ruleset has the name, the next choices are `known-bad-2`, `known-bad-3` and so on.
fn choose<'s>(state: &'s State, corpus: &CorpusKey, digest: Digest) -> Option<(RulesetKey, Option<&'s Ruleset>)> {
    let numbered = (2..u32::MAX).map(|number| format!("{NAME}-{number}"));
    for name in std::iter::once(NAME.to_owned()).chain(numbered) {
        let key = RulesetKey { tenant: corpus.tenant.clone(), name: Name::new(name).ok()? };
        let has_feed = state.feed(&key).is_some();
        let Some(ruleset) = state.ruleset_id(&key).and_then(|id| state.ruleset(id)) else {
            if has_feed {
                continue;
            }
            return Some((key, None));
        };
        if ruleset.report.is_some() || ruleset.is_query() {
            continue;
        }
        let covers_corpus = ruleset.state != RulesetState::Retired && ruleset.corpora.contains(&corpus.name);
        if covers_corpus && ruleset.current().uses_known_bad {
            return None;
        }
        if ruleset.current().digest == digest && !has_feed {
            return Some((key, Some(ruleset)));
        }
    }
    None
}

/// Returns the command that adds `corpus` to the ruleset. A retired one stays out of its former corpora.
fn push(key: RulesetKey, existing: Option<&Ruleset>, corpus: &CorpusKey, artifact: &RulesetArtifact) -> Command {
    let mut corpora = std::collections::BTreeSet::from([corpus.name.clone()]);
    if let Some(ruleset) = existing.filter(|ruleset| ruleset.state != RulesetState::Retired)
        && let CorpusSelection::Named(names) = &ruleset.corpora
    {
        corpora.extend(names.iter().cloned());
    }
    Command::PutRuleset {
        key,
        digest: artifact.digest(),
        units: artifact.unit_digests(),
        corpora: CorpusSelection::Named(corpora),
        source_bytes: artifact.source_bytes() as u64,
        priority: existing.map_or(Priority::default(), |ruleset| ruleset.priority),
        engine: artifact.engine,
        conventions: artifact.conventions,
        by: Some(AUTHOR.to_owned()),
        uses_known_bad: true,
    }
}
