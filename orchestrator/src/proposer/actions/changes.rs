//! Describes what a command changes, for its audit record.

use std::fmt::Display;

use protocol::corpus_settings::values as corpus_settings;
use scheduling::{
    ApprovalCommand, BudgetChange, BudgetCommand, Command, CompactionCommand, DeletionCommand, Priority, ReportChange,
    ReportCommand, RescanScope, Ruleset, Share, State, TokenCommand, UpdateTriage,
};
use types::{CorpusId, CorpusSelection, Digest, Engine, RulesetId, RulesetVersion};

use super::{
    outbound::{describe_alert, describe_feed},
    policy::describe_policy,
};

/// The name and value of a setting, as shown in an audit record.
pub(super) type Setting = (&'static str, String);

/// Describes a push, followed by the user's decisions about its version.
fn describe_version(state: &State, version: &scheduling::VersionPush) -> String {
    let mut parts = vec![describe(state, &version.push)];
    if version.quiet.is_some() {
        parts.push("quiet for existing files".to_owned());
    }
    if let Some(accepted) = &version.accepted {
        parts.push(format!("accepted losses {}", accepted.losses));
    }
    parts.join("; ")
}

/// Describes the effect of `command` on `state`, for an audit record. Returns an empty string if the name of the RPC
/// already describes the effect.
pub(super) fn describe(state: &State, command: &Command) -> String {
    let corpus = |key| state.corpus(state.corpus_id(key)?);
    let ruleset = |key| state.ruleset(state.ruleset_id(key)?);
    match command {
        Command::PutCorpus { key, spec } | Command::Approvals(ApprovalCommand::PutCorpus { key, spec, .. }) => {
            match corpus(key) {
                Some(before) => differences(corpus_settings(&before.spec), corpus_settings(spec)),
                None if state.deleted_corpus(key, &spec.url).is_some() => {
                    format!("{}; with its kept results", created(corpus_settings(spec)))
                }
                None => created(corpus_settings(spec)),
            }
        }
        Command::DeleteCorpus { key } | Command::Approvals(ApprovalCommand::DeleteAnalystCorpus { key }) => {
            match corpus(key) {
                Some(corpus) => format!("removed with its hunts; files {}; url {}", corpus.files, corpus.spec.url),
                None => "no change: there is no such corpus".to_owned(),
            }
        }
        Command::Deletion { key, command } => match (command, corpus(key)) {
            (DeletionCommand::Keep { keep_ms }, Some(corpus)) => {
                format!("removed; results kept for {}s; files {}; url {}", keep_ms / 1_000, corpus.files, corpus.spec.url)
            }
            (DeletionCommand::Keep { .. }, None) => "no change: there is no such corpus".to_owned(),
            (DeletionCommand::Expire, _) => "deleted the kept results, whose time had run out".to_owned(),
            (DeletionCommand::Discard, _) => "deleted the kept results".to_owned(),
        },
        Command::Approvals(ApprovalCommand::Approve { url, .. }) => format!("approved {url}"),
        Command::Approvals(ApprovalCommand::Revoke { url, .. }) => format!("revoked the approval of {url}"),
        Command::PutRuleset { key, digest, corpora, priority, engine, conventions, .. } => {
            let change = describe_conventions(ruleset(key), *conventions);
            describe_push(ruleset(key), *digest, corpora, *priority, *engine) + &change
        }
        Command::PushVersion(version) => describe_version(state, version),
        Command::SetRulesetState { key, state } => match ruleset(key) {
            Some(before) if before.state != *state => format!("state {} -> {state}", before.state),
            Some(_) => format!("no change: already {state}"),
            None => format!("state {state}"),
        },
        Command::SetShare { tenant, share } => differences(share_settings(state.share(tenant)), share_settings(*share)),
        Command::Rescan { hunts, scope } => {
            let files = match scope {
                RescanScope::Everything { .. } => "all files",
                RescanScope::Datasets => "files whose dataset values have changed",
                RescanScope::Exceptions { .. } | RescanScope::Incomplete | RescanScope::Missing => {
                    "files without a result"
                }
            };
            format!("rescan {files}: {}", hunt_names(state, hunts))
        }
        Command::RecordEnded { hunts } => format!("retention period started for {}", hunt_names(state, hunts)),
        Command::DeleteExpired { hunts, versions } => format!(
            "deleted hunts ({}) {}; ruleset versions ({}) {}",
            hunts.len(),
            hunt_names(state, hunts),
            versions.len(),
            version_names(state, versions)
        ),
        Command::Compaction(CompactionCommand::Expire { corpora, .. }) => {
            let names = corpora.iter().filter_map(|id| Some(&state.corpus(*id)?.key));
            format!("applied the retention period to the gone files of {}", list(names))
        }
        Command::Alerts(command) => describe_alert(state, command),
        Command::Feeds(command) => describe_feed(state, command),
        Command::SetTriage(command) => describe_triage(&command.clone().into()),
        Command::UpdateTriage(command) => describe_triage(command),
        Command::Policy(command) => describe_policy(state, command),
        Command::Budget(command) => describe_budget(state, command),
        Command::Query(command) => super::queries::describe(state, command),
        Command::Report(command) => describe_report(state, command),
        Command::Tokens(TokenCommand::Create { name, role, lifetime_ms, ingest_only, verdict_only, .. }) => {
            let lifetime = match lifetime_ms / 1_000 {
                seconds if seconds > 0 && seconds % 86_400 == 0 => format!("{}d", seconds / 86_400),
                seconds => format!("{seconds}s"),
            };
            let limit = if *ingest_only { "; ingest only" } else if *verdict_only { "; verdicts only" } else { "" };
            format!("created; name {name:?}; role {role}; lifetime {lifetime}{limit}")
        }
        Command::Tokens(TokenCommand::Revoke { tenant, digest }) => match state.token(tenant, digest) {
            Some(token) => format!("revoked; name {:?}; owner {}", token.name, token.owner),
            None => String::new(),
        },
        Command::Approvals(ApprovalCommand::Adopt { .. })
        | Command::OpenSession { .. }
        | Command::EndSessions { .. }
        | Command::ReturnJobs(_)
        | Command::GrantLeases { .. }
        | Command::GrantSegments { .. }
        | Command::SettleAttempt { .. }
        | Command::SettleCompact { .. }
        | Command::AppendSegments { .. }
        | Command::AppendTracked { .. }
        | Command::SettleListing { .. }
        | Command::Repair { .. }
        | Command::ReplaceManifests { .. }
        | Command::RecordLostManifests { .. }
        | Command::AdvanceSegments(_)
        | Command::HashIndex { .. }
        | Command::Verdicts { .. } // a release is described by the caller
        | Command::RescanArchives { .. }
        | Command::Cell(_) // described by the caller
        | Command::Access(_) // described by the caller
        | Command::PushChanges(_) // described in its full form
        | Command::Effects(_) // an acknowledgement is described by the caller
        | Command::PinFindings(_)
        | Command::EnableTriage
        | Command::EnableAlerts
        | Command::EnableScale
        | Command::EnableRecovery
        | Command::EnableFormat13
        | Command::EnableFormat14
        | Command::EnableFormat15
        | Command::EnableFormat(_)
        | Command::Datasets { .. }
        | Command::Gaps { .. } // an acknowledgement is described by the caller
        | Command::EnableLifecycle
        | Command::SkipDisabledRules { .. }
        | Command::Rewind { .. } // described by the leader
        | Command::Relist { .. }
        | Command::RaiseArchiveFormats { .. }
        | Command::SettleIndex { .. }
        | Command::Compaction(CompactionCommand::Settle { .. })
        | Command::AllocateNode => String::new(),
    }
}

/// Describes an approval: the rules that it releases in each corpus, and their estimated cost.
fn describe_budget(state: &State, BudgetCommand { key, version, change }: &BudgetCommand) -> String {
    let (BudgetChange::Approve { corpus: wanted, .. }, Some(id)) = (change, state.ruleset_id(key)) else {
        return String::new();
    };
    let hunts = state.hunted_corpora(id).filter(|(_, it, _)| wanted.as_ref().is_none_or(|name| *name == it.key.name));
    let released = hunts.filter_map(|(_, corpus, coverage)| {
        let plan = coverage.read_plan(*version).filter(|plan| plan.needs_approval())?;
        let rules = list(plan.held.iter().map(|it| &it.rule));
        Some(format!("corpus {}; estimated_bytes {}; rules {rules}", corpus.key.name, plan.held_estimate.bytes))
    });
    format!("approved version {version}: {}", list(released))
}

fn describe_report(state: &State, ReportCommand { key, change }: &ReportCommand) -> String {
    match change {
        ReportChange::Put { title, indicators, .. } if state.report(key).is_none() => {
            format!("created; title {title:?}; indicators {indicators}")
        }
        ReportChange::Put { .. } | ReportChange::Refresh => "refreshed".to_owned(),
        ReportChange::Activate { .. } => "activated".to_owned(),
        ReportChange::Deactivate => "deactivated".to_owned(),
        ReportChange::Delete => "deleted".to_owned(),
        ReportChange::Finish | ReportChange::Record { .. } | ReportChange::Answer(_) => String::new(),
    }
}

/// Describes a triage change. Lists every finding, and truncates the note.
fn describe_triage(command: &UpdateTriage) -> String {
    let findings: Vec<_> = command.findings.iter().map(|finding| format!("{finding:032x}")).collect();
    let parts = [
        command.forget.then(|| "triage and history deleted".to_owned()),
        command.state.map(|state| format!("state {state}")),
        command.assignee.as_deref().map(|name| match name {
            "" => "unassigned".to_owned(),
            name => format!("assignee {name:?}"),
        }),
        command.note.as_ref().map(|note| format!("note {:?}", note.chars().take(500).collect::<String>())),
        Some(format!("findings {}", findings.join(", "))),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

fn describe_push(
    before: Option<&Ruleset>,
    digest: Digest,
    corpora: &CorpusSelection,
    priority: Priority,
    engine: Engine,
) -> String {
    let settings =
        |version: u32, state: &dyn Display, corpora: &CorpusSelection, priority: Priority, engine: Engine| {
            let corpora = match corpora {
                CorpusSelection::All => "all".to_owned(),
                CorpusSelection::Named(names) => list(names),
            };
            let priority = match priority {
                Priority::Urgent => "urgent",
                Priority::Sweep => "sweep",
                Priority::Background => "background",
            };
            vec![
                ("version", version.to_string()),
                ("state", state.to_string()),
                ("priority", priority.to_owned()),
                ("corpora", corpora),
                ("engine", engine.to_string()),
            ]
        };
    let Some(before) = before else { return created(settings(1, &"active", corpora, priority, engine)) };
    let current = before.current();
    let version = current.number.0.saturating_add(u32::from(current.digest != digest));
    differences(
        settings(current.number.0, &before.state, &before.corpora, before.priority, current.engine),
        settings(version, &"active", corpora, priority, engine),
    )
}

/// Returns the suffix for a push that changes a ruleset's conventions, or an empty string.
fn describe_conventions(before: Option<&Ruleset>, after: types::Conventions) -> String {
    match before.map(|ruleset| ruleset.current().conventions) {
        Some(before) if before != after => format!("; conventions {before} -> {after}"),
        None if !after.is_default() => format!("; conventions {after}"),
        Some(_) | None => String::new(),
    }
}

fn share_settings(share: Share) -> Vec<Setting> {
    let max_jobs = share.max_jobs.map_or_else(|| "unlimited".to_owned(), |jobs| jobs.to_string());
    vec![("weight", share.weight.to_string()), ("max_jobs", max_jobs)]
}

pub(super) fn created(settings: Vec<Setting>) -> String {
    let default_engine: Setting = ("engine", Engine::default().to_string());
    let settings = settings.into_iter().filter(|it| it.1 != "[]" && it.1 != "off" && *it != default_engine);
    settings.fold("created".to_owned(), |text, (name, value)| format!("{text}; {name} {value}"))
}

pub(super) fn differences(before: Vec<Setting>, after: Vec<Setting>) -> String {
    let changed = before.into_iter().zip(after).filter(|(before, after)| before != after);
    let changed: Vec<_> = changed.map(|((name, before), (_, after))| format!("{name} {before} -> {after}")).collect();
    if changed.is_empty() { "no change".to_owned() } else { changed.join("; ") }
}

fn hunt_names(state: &State, hunts: &[(CorpusId, RulesetId)]) -> String {
    list(hunts.iter().filter_map(|(corpus, ruleset)| {
        Some(format!("{} in {}", state.ruleset(*ruleset)?.key, state.corpus(*corpus)?.key.name))
    }))
}

fn version_names(state: &State, versions: &[(RulesetId, RulesetVersion)]) -> String {
    list(versions.iter().filter_map(|(id, version)| Some(format!("{} v{version}", state.ruleset(*id)?.key))))
}

/// Formats a list. Items beyond 512 KiB are only counted, so that a record with two lists fits in a gRPC message.
pub(super) fn list(items: impl IntoIterator<Item: Display>) -> String {
    const MAX_BYTES: usize = 512 << 10;
    let (mut text, mut omitted) = (String::new(), 0);
    for item in items {
        if text.len() >= MAX_BYTES {
            omitted += 1;
        } else {
            text += &format!("{}{item}", if text.is_empty() { "" } else { ", " });
        }
    }
    if omitted == 0 { format!("[{text}]") } else { format!("[{text}, and {omitted} more]") }
}

#[cfg(test)]
mod tests {
    use scheduling::RulesetState;
    use types::{ArchiveLimits, CorpusKey, CorpusSpec, RulesetKey};

    use super::*;
    use crate::testing::fixtures::state_with;

    #[test]
    fn a_corpus_record_names_the_location_and_the_changed_settings() {
        let state = state_with(&[("red", 2)]);
        let (_, corpus) = state.corpora().next().unwrap();
        let put = |key: &CorpusKey, spec: &CorpusSpec| {
            describe(&state, &Command::PutCorpus { key: key.clone(), spec: spec.clone() })
        };
        let spec = CorpusSpec { max_file_bytes: 9, exclude: vec!["*.exe".to_owned()], ..corpus.spec.clone() };
        assert_eq!(put(&corpus.key, &spec), "max_file_bytes 1 -> 9; exclude [] -> [*.exe]");
        assert_eq!(put(&corpus.key, &corpus.spec), "no change");
        assert_eq!(put(&corpus.key, &CorpusSpec { all_hashes: true, ..corpus.spec.clone() }), "all_hashes off -> on");
        assert_eq!(
            put(&corpus.key, &CorpusSpec { archives: Some(ArchiveLimits::DEFAULT), ..corpus.spec.clone() }),
            "archives off -> [max_depth 8, max_members 100000, max_total_bytes 4294967296]"
        );
        let new = CorpusKey { name: "new".parse().unwrap(), ..corpus.key.clone() };
        assert_eq!(
            put(&new, &CorpusSpec { listing_interval_ms: 5, ..spec }),
            "created; url file:///red; max_file_bytes 9; listing_interval_ms 5; exclude [*.exe]"
        );
        let by = scheduling::Author::Analyst;
        let by_analyst = ApprovalCommand::PutCorpus { key: new.clone(), spec: corpus.spec.clone(), by };
        assert_eq!(describe(&state, &Command::Approvals(by_analyst)), put(&new, &corpus.spec));
        let removal = describe(&state, &Command::DeleteCorpus { key: corpus.key.clone() });
        assert_eq!(removal, "removed with its hunts; files 2; url file:///red");
    }

    #[test]
    fn a_ruleset_record_names_the_version_and_the_state() {
        let state = state_with(&[("red", 1)]);
        let (_, ruleset) = state.rulesets().next().unwrap();
        let key: &RulesetKey = &ruleset.key;
        let set = |to| describe(&state, &Command::SetRulesetState { key: key.clone(), state: to });
        assert_eq!(set(RulesetState::Paused), "state active -> paused");
        assert_eq!(set(RulesetState::Active), "no change: already active");
        let pushed =
            |digest, priority| describe_push(Some(ruleset), digest, &CorpusSelection::All, priority, Engine::Libyara);
        assert_eq!(pushed(Digest::of(b"new"), Priority::Sweep), "version 1 -> 2");
        assert_eq!(pushed(ruleset.current().digest, Priority::Urgent), "priority sweep -> urgent");
        assert_eq!(pushed(ruleset.current().digest, Priority::Background), "priority sweep -> background");
        let with =
            |before, engine| describe_push(before, Digest::of(b"new"), &CorpusSelection::All, Priority::Sweep, engine);
        let new = "created; version 1; state active; priority sweep; corpora all";
        assert_eq!(with(None, Engine::Libyara), new);
        assert_eq!(with(None, Engine::YaraX), format!("{new}; engine yara-x"));
        assert_eq!(with(Some(ruleset), Engine::YaraX), "version 1 -> 2; engine libyara -> yara-x");
    }

    #[test]
    fn a_long_list_counts_what_it_omits() {
        assert_eq!(list(vec!["12345678"; 100]).matches("12345678").count(), 100);
        assert!(list(vec!["12345678"; 60_000]).ends_with("12345678, and 7571 more]"));
    }
}
