//! `dragnet rules push`: compiles rules and stores them as a new version of a ruleset.

use std::{
    fs,
    panic::resume_unwind,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow};
use authoring::{
    Compiled,
    comparison::compare,
    push::{encode, missing_corpora},
    rollback::{current_digest, current_version},
};
use clap::ValueEnum;
use client::{
    Cluster,
    default_severity::SeverityChange,
    names,
    rules::{Existing, NewVersion},
};
use protocol::v1;
use rules::ChangeKind;
use types::{Engine, Name, RulesetArtifact, SkippedSource};

use super::{
    Context, Options,
    changes::{self, Report},
    check::{describe_skipped, warn_unused},
    compile,
    input::RuleInput,
    preview::{Change, Decision, Mode, PreviewOptions},
    read_ahead::ReadAhead,
    reads, selective,
    show::{format_corpora, priority_name, state_name},
    state, stopped, unrouted, unset_variables, weak,
};
use crate::{
    render::{count, plural},
    report::{AlreadyReported, UsageError, notify},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Creates a new version of the ruleset. Only new and changed rules run over files that the previous version scanned; \
the findings of unchanged rules are reused. Changing the engine rescans all files with all rules.

The new version replaces all rules of the ruleset. A renamed rule keeps its findings, triage and overrides if its logic \
or its `id` metadata is the same.

In a terminal, a preview first shows the findings that the version loses and gains, and the alerts that it sends. The \
command then asks once, unless the change is harmless, and your answer acknowledges the losses. Scripts get the preview \
with --check.

A list of up to 200,000 SHA-256, SHA-1 or MD5 hashes, as text or CSV, becomes one rule per hash. Give it its own \
ruleset, so that its hunt can skip the files whose stored hashes are not listed. For more hashes, build a dataset, and \
declare it with `dragnet corpus set CORPUS --dataset NAME:bad`.

Examples:
  dragnet rules push my-rules/                          name the ruleset after the directory
  dragnet rules push webshells.yar --corpus incoming    hunt in one corpus only
  dragnet rules push team/ --existing quiet             send no alerts for existing files
  dragnet rules push team/ --check                      in a script, push only if nothing is lost
  dragnet rules push iocs.csv                           hunt for a list of hashes
  dragnet rules push build/out --name webshells
  dragnet rules push outbreak.yar --priority urgent     scan before the tenant's other rulesets
  dragnet rules push feed/ --selective-first            start with the rules that the content index speeds up
  dragnet rules push livehunt/ --engine yara-x          run the rules with YARA-X
  dragnet rules push downloaded/ --skip-invalid         skip and list rules that do not compile")]
pub struct Push {
    /// A .yar or .yara file, a directory of them, or a list of hashes
    path: PathBuf,
    #[command(flatten)]
    options: Options,
    /// Name of the ruleset [default: the name of the file or directory]
    #[arg(long)]
    name: Option<Name>,
    /// Hunt only in this corpus. May be repeated [default: all current and future corpora]
    #[arg(long = "corpus", value_name = "NAME")]
    corpora: Vec<Name>,
    /// Severity of the rules that state none [default: that of the existing ruleset, or none]
    #[arg(long, value_name = "LEVEL", value_parser = crate::parse::default_severity(), ignore_case = true)]
    default_severity: Option<SeverityChange>,
    /// Scheduling priority relative to the tenant's other rulesets
    #[arg(long, value_enum, default_value_t = Priority::Sweep)]
    priority: Priority,
    /// Get results from fast rules sooner by pushing them first. New rules that would read more than 1% of the indexed
    /// bytes follow in a second version, once the first version's hunts have caught up
    #[arg(long)]
    selective_first: bool,
    /// Push all rules after this time, even if the first version has not caught up
    #[arg(long, value_name = "DURATION", default_value = "1h", requires = "selective_first")]
    #[arg(value_parser = crate::parse::positive_duration)]
    selective_timeout: Duration,
    /// Whether new and changed rules alert on existing files. Later files always alert [default:
    /// alert]
    #[arg(long, value_parser = crate::parse::existing())]
    existing: Option<Existing>,
    #[command(flatten)]
    preview: PreviewOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Priority {
    /// Scan before all other work, except small batches of new files
    Urgent,
    /// Scan new files first, then existing files
    Sweep,
    /// Scan only when no other work is pending
    Background,
}

impl From<Priority> for v1::RulesetPriority {
    fn from(priority: Priority) -> Self {
        match priority {
            Priority::Urgent => Self::Urgent,
            Priority::Sweep => Self::Sweep,
            Priority::Background => Self::Background,
        }
    }
}

impl Push {
    /// Returns the choice for existing files, or `None` if the answer to the question can still make it.
    fn existing(&self) -> Result<Option<Existing>> {
        if !self.selective_first {
            return Ok(self.existing);
        }
        if self.existing == Some(Existing::Quiet) {
            let problem = "--selective-first cannot be quiet, because files that arrive between its two versions would \
                           send no alerts; leave out one of the options";
            return Err(UsageError(problem.to_owned()).into());
        }
        Ok(Some(Existing::Alert))
    }
}

pub(super) async fn run(args: Push, ctx: &mut Context) -> Result<()> {
    let existing = args.existing()?;
    let Push {
        path, mut options, name, corpora, default_severity, priority, selective_first, selective_timeout, ..
    } = args;
    if let Ok(RuleInput::Feed(feed)) = RuleInput::parse(&path) {
        anyhow::bail!("a public feed cannot be pushed; to follow it, run: dragnet feeds add {}", feed.name);
    }
    let name = match name {
        Some(name) => name,
        None => default_name(&path)?,
    };
    let has_engine = options.engine.is_some();
    let allow_changes = has_engine || options.conventions.is_some();
    let lookup = keep_settings(&mut options, &ctx.cluster, &name).await;
    let read_ahead = match &lookup {
        Ok(Some(ruleset)) => ReadAhead::start(&ctx.cluster, &name, ruleset),
        Ok(None) | Err(_) => None,
    };
    let compiled = compile::compile_for_push(&path, &options, ctx.out.is_json());
    let (Compiled { artifact, skipped, unused, .. }, deferred) = compiled.inspect_err(|error| {
        if lookup.is_err() && !has_engine && error.is::<AlreadyReported>() && !ctx.out.is_json() {
            notify("note: failed to get the ruleset's engine from the cluster, so libyara checked the rules");
        }
    })?;
    // Checked only now, so that errors in the rules are reported even if the cluster is unreachable.
    lookup?;
    warn_unused(&unused);
    let rulesets = ctx.cluster.rulesets().await?;
    let before = rulesets.iter().find(|ruleset| names::has_name(ruleset.key.as_ref(), name.as_str()));
    let conventions_before = before.map(|before| protocol::conventions(&before.conventions)).transpose()?;
    let engine_before = before.map(|before| protocol::engine(&before.engine)).transpose()?;
    let (report, stopped) = Box::pin(list_changes(&ctx.cluster, &name, before, read_ahead, &artifact, &skipped)).await;
    let severity = default_severity.unwrap_or_default();
    let severity_note = super::default_severity::describe_change(&ctx.cluster, &name, severity).await;
    let mut version = NewVersion {
        corpora: corpora.iter().map(ToString::to_string).collect(),
        priority: priority.into(),
        allow_engine_change: allow_changes,
        allow_conventions_change: allow_changes,
        ..NewVersion::default()
    };

    let mut decision = Decision { existing, ..Decision::default() };
    let mode = args.preview.mode(&ctx.out);
    // The same sources add no version, so there is nothing to preview.
    if mode != Mode::Skip && before.and_then(current_digest) != Some(artifact.digest()) {
        let change = Change {
            ruleset: &name,
            question: format!("Push to {name}?"),
            refusal: "nothing was pushed",
            existing,
            warnings: warnings(&name, before, report.as_ref(), severity_note.is_some()),
        };
        let preview = compare(&ctx.cluster, &name, encode(&artifact), Some(version.corpora.as_slice()));
        decision = change.review(mode, Box::pin(preview), &mut ctx.out).await?;
        // The preview says nothing about a version that someone else pushes in the meantime.
        version.base_version = Some(before.map_or(0, current_version));
    }
    version.existing = decision.existing.unwrap_or_default();
    version.accepted_losses = decision.accepted_losses.unwrap_or(0);

    let artifact = Arc::new(artifact);
    let analysis = deferred.start(Arc::clone(&artifact))?;
    let pushed = if selective_first {
        let push =
            selective::TwoStepPush { cluster: &ctx.cluster, name: &name, artifact: &artifact, version, severity };
        Box::pin(push.run(before.is_some(), selective_timeout)).await
    } else {
        let version = NewVersion { artifact: encode(&artifact), ..version };
        ctx.cluster.commit_with_severity(&name, version, severity).await.map_err(Into::into)
    };
    let weak_rules = analysis.join().unwrap_or_else(|panic| resume_unwind(panic));
    let pushed = pushed?;
    let was_inactive = before.is_some_and(|before| before.state() != v1::RulesetState::Active);
    let reopened = if was_inactive { state::reopen_findings(&ctx.cluster, &name).await } else { 0 };
    stopped::warn(&stopped);
    if !pushed.created && existing == Some(Existing::Quiet) {
        notify("warning: --existing quiet has no effect, because this push adds no version");
    }
    weak::warn(&weak_rules, &path, &format!("dragnet rules explain {name}"), ctx.out.is_json())?;
    let missing = missing_corpora(&ctx.cluster, &corpora).await?;
    for corpus in &missing {
        notify(format!("warning: there is no corpus {corpus} yet; the hunt starts when it is added"));
    }
    let unset_variables = Box::pin(unset_variables::warn(&ctx.cluster, &name, &corpora, &artifact)).await;
    let version = pushed.version.clone().unwrap_or_default();
    let digest = version.digest().context("the leader sent an invalid response")?;
    let estimates = reads::brief(&ctx.cluster, &name).await;
    let unrouted = unrouted::check(&ctx.cluster, &name, &corpora, &artifact).await;
    if ctx.out.is_json() {
        return ctx.out.value(&serde_json::json!({
            "name": name,
            "id": pushed.id,
            "version": version.number,
            "digest": digest,
            "created": pushed.created,
            "units_new": pushed.units_new,
            "units_carried": pushed.units_carried,
            "missing_corpora": missing,
            "state_before": before.map(|before| state_name(before.state())),
            "reopened": reopened,
            "left_out": skipped,
            "unused_definitions": unused,
            "engine": artifact.engine,
            "engine_before": engine_before,
            "conventions": artifact.conventions,
            "conventions_before": conventions_before,
            "stopped_rules": stopped,
            "changes": report.as_ref().map(Report::to_json),
            "reads": estimates.map(|it| it.corpora),
            "unrouted": unrouted,
            "dataset_warnings": unset_variables,
            "existing": decision.existing.unwrap_or_default(),
            "comparison": decision.comparison,
        }));
    }
    if let Some(unrouted) = &unrouted {
        unrouted::print(&name, unrouted, pushed.created);
    }
    let version_ref = format!("version {} ({})", version.number, digest.short());
    let mut corpora: Vec<String> = corpora.iter().map(ToString::to_string).collect();
    corpora.sort();
    corpora.dedup();
    let pushed = count_same_logic_as_reused(pushed, report.as_ref());
    let lines = describe_changes(&name, &version_ref, before, &pushed, &artifact, &corpora, priority);
    for line in severity_note.into_iter().chain(lines).chain(state::describe_reopened(reopened)) {
        ctx.out.line(line)?;
    }
    if let Some(before) = conventions_before.filter(|before| *before != artifact.conventions) {
        ctx.out.line(format!("the conventions change from {before} to {}", artifact.conventions))?;
    }
    if let Some(line) = describe_engine_change(engine_before, artifact.engine) {
        ctx.out.line(line)?;
    }
    report.iter().flat_map(Report::lines).try_for_each(|line| ctx.out.line(line))?;
    if pushed.created {
        decision.lines().into_iter().try_for_each(|line| ctx.out.line(line))?;
    }
    for line in describe_skipped(&skipped) {
        ctx.out.line(line)?;
    }
    let estimates = estimates.filter(|it| pushed.created || it.corpora.iter().any(|corpus| corpus.needs_approval));
    estimates.iter().flat_map(|it| reads::lines(&name, it)).try_for_each(|line| ctx.out.line(line))?;
    let hunts_somewhere = corpora.is_empty() || missing.len() < corpora.len();
    if pushed.created && hunts_somewhere {
        ctx.out.line(format!("hunting; to watch: dragnet hunt watch {name}"))?;
    }
    Ok(())
}

/// Compares pushed rules with the ruleset's current version. Returns the report, unless that version is unreadable, and
/// the running rules that stop because they are skipped.
async fn list_changes(
    cluster: &Cluster,
    name: &Name,
    before: Option<&v1::Ruleset>,
    read_ahead: Option<ReadAhead>,
    pushed: &RulesetArtifact,
    skipped: &[SkippedSource],
) -> (Option<Report>, Vec<String>) {
    let Some(before) = before else {
        return (Some(Report::new(cluster, name, None, pushed).await), Vec::new());
    };
    let mut read_ahead = read_ahead.filter(|download| download.is_current(before));
    let mut current = read_ahead.as_mut().and_then(ReadAhead::try_take);
    let is_unchanged = match &current {
        // Comparing the sources is much faster than hashing them.
        Some(current) => {
            current.engine == pushed.engine
                && current.conventions == pushed.conventions
                && current.sources == pushed.sources
        }
        None => current_digest(before) == Some(pushed.digest()),
    };
    if is_unchanged {
        return (Some(Report::new(cluster, name, Some(pushed), pushed).await), Vec::new());
    }
    if current.is_none()
        && let Some(download) = read_ahead
    {
        current = download.finish().await;
    }
    if current.is_none() {
        current = changes::read_replaced(cluster, name).await;
    }
    let Some(current) = current else { return (None, Vec::new()) };
    let stopped = if is_in_use(before) { stopped::find(&current, pushed, skipped) } else { Vec::new() };
    (Some(Report::new(cluster, name, Some(&current), pushed).await), stopped)
}

fn is_in_use(ruleset: &v1::Ruleset) -> bool {
    ruleset.state() != v1::RulesetState::Retired
}

/// Returns the reasons to ask before a push that its preview does not cover.
fn warnings(name: &Name, before: Option<&v1::Ruleset>, report: Option<&Report>, changes_severity: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(report) = report
        && before.is_some_and(is_in_use)
        && report.changes.removes_most()
        && let Some(removal) = report.describe(ChangeKind::Removed)
    {
        warnings.push(format!(
            "ruleset {name} already exists, and this push {removal}; to keep both sets of rules, choose another \
             ruleset with --name"
        ));
    }
    if changes_severity {
        warnings.push("the new default severity may send other alerts than the preview counts".to_owned());
    }
    warnings
}

/// Gives `options` the engine and the conventions of an existing ruleset, unless the user has chosen them. Returns that
/// ruleset.
async fn keep_settings(options: &mut Options, cluster: &Cluster, name: &Name) -> Result<Option<v1::Ruleset>> {
    let rulesets = cluster.rulesets().await?;
    let existing = rulesets.into_iter().find(|ruleset| names::has_name(ruleset.key.as_ref(), name.as_str()));
    if let Some(ruleset) = &existing {
        options.engine.get_or_insert(protocol::engine(&ruleset.engine)?);
        options.conventions.get_or_insert(protocol::conventions(&ruleset.conventions)?);
    }
    Ok(existing)
}

/// Returns the engine of a ruleset's latest version, or `None` if there is no such ruleset.
pub(in crate::commands) async fn current_engine(cluster: &Cluster, name: &Name) -> Result<Option<Engine>> {
    let rulesets = cluster.rulesets().await?;
    let ruleset = rulesets.iter().find(|ruleset| names::has_name(ruleset.key.as_ref(), name.as_str()));
    Ok(ruleset.map(|ruleset| protocol::engine(&ruleset.engine)).transpose()?)
}

/// Describes a change of a ruleset's engine. Returns `None` if the ruleset is new or keeps its engine.
pub(in crate::commands) fn describe_engine_change(before: Option<Engine>, engine: Engine) -> Option<String> {
    let before = before.filter(|before| *before != engine)?;
    Some(format!("the engine changes from {before} to {engine}, which rescans all files with all rules"))
}

/// Describes what a push changed: sources, corpora, priority and state.
///
/// `corpora` must be sorted. An empty list means all corpora.
fn describe_changes(
    name: &Name,
    version: &str,
    before: Option<&v1::Ruleset>,
    pushed: &v1::PutRulesetResponse,
    artifact: &RulesetArtifact,
    corpora: &[String],
    priority: Priority,
) -> Vec<String> {
    let corpora_changed = before.filter(|before| {
        let mut previous = before.corpora.clone();
        previous.sort();
        previous != corpora
    });
    let corpora_note = corpora_changed.map_or(String::new(), |before| {
        format!("; now hunts in {} (was {})", format_corpora(corpora), format_corpora(&before.corpora))
    });
    let reactivated = before.filter(|before| before.state() != v1::RulesetState::Active);
    let priority_changed = before.filter(|before| priority_name(before.priority()) != priority_name(priority.into()));
    let mut lines = Vec::new();
    lines.push(if pushed.created {
        format!("{name} {version}: {}{corpora_note}", describe_reuse(pushed, artifact))
    } else if corpora_changed.is_none() && reactivated.is_none() && priority_changed.is_none() {
        format!("{name} already has these sources as {version}; nothing changed")
    } else {
        format!("{name}: same sources as {version}{corpora_note}")
    });
    lines.extend(priority_changed.map(|before| {
        format!("priority is now {} (was {})", priority_name(priority.into()), priority_name(before.priority()))
    }));
    lines.extend(
        reactivated.map(|before| format!("the ruleset was {} and is active again", state_name(before.state()))),
    );
    lines
}

/// Corrects the leader's counts for display. A rename or a metadata edit gives a new unit, whose results are reused.
fn count_same_logic_as_reused(mut pushed: v1::PutRulesetResponse, report: Option<&Report>) -> v1::PutRulesetResponse {
    let Some(report) = report else { return pushed };
    let same_logic = report.changes.rules.iter().filter(|rule| rule.same_logic).count();
    let reused = pushed.units_new.min(u32::try_from(same_logic).unwrap_or(u32::MAX));
    pushed.units_new -= reused;
    pushed.units_carried += reused;
    pushed
}

/// Counts the new and the reused rules of the version that `artifact` became, as in `2 rules new, 10 reused`.
pub fn describe_reuse(pushed: &v1::PutRulesetResponse, artifact: &RulesetArtifact) -> String {
    let rules = rule_count(artifact);
    let new = u64::from(pushed.units_new);
    let reused = u64::from(pushed.units_carried);
    if reused == 0 {
        format!("{} new, 0 reused", plural(rules, "rule"))
    } else if new == 0 {
        format!("0 rules new, {} reused", count(rules))
    } else if new + reused == rules {
        format!("{} new, {} reused", plural(new, "rule"), count(reused))
    } else {
        // The leader counts units, and does not say whether those with several rules are among the new ones.
        format!("{}, of which at least {} new and {} reused", plural(rules, "rule"), count(new), count(reused))
    }
}

/// Counts the rules of an artifact. A source that cannot be split is one unit with several rules.
pub fn rule_count(artifact: &RulesetArtifact) -> u64 {
    artifact.units.iter().map(|unit| unit.rules.len() as u64).sum()
}

/// Pushes a compiled ruleset with the default settings.
pub async fn put(cluster: &Cluster, name: &Name, artifact: &RulesetArtifact) -> Result<v1::PutRulesetResponse> {
    let version = NewVersion { artifact: encode(artifact), priority: Priority::Sweep.into(), ..NewVersion::default() };
    Ok(cluster.commit_version(name, version).await?)
}

/// Derives a ruleset name from a directory name or file stem.
pub fn default_name(path: &Path) -> Result<Name> {
    anyhow::ensure!(!rules::is_stream(path), "{} is a pipe; give the ruleset a name with --name", path.display());
    let absolute = fs::canonicalize(path).with_context(|| format!("failed to resolve {}", path.display()))?;
    let part = if absolute.is_dir() { absolute.file_name() } else { absolute.file_stem() };
    let part =
        part.with_context(|| format!("cannot derive a ruleset name from {}; set one with --name", path.display()))?;
    let name = sanitize_name(&part.to_string_lossy()).parse::<Name>();
    name.map_err(|error| anyhow!(error).context("the file name is not a valid ruleset name; set one with --name"))
}

/// Converts text to a valid name, for example `Yara_Rules (old)` to `yara-rules-old`.
fn sanitize_name(text: &str) -> String {
    let text = text.to_ascii_lowercase();
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '.' && letter != '-');
    let mut name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-");
    name.truncate(Name::MAX_LEN);
    name.trim_matches(['-', '.']).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn artifact_of(text: &str) -> RulesetArtifact {
        rules::split(vec![types::RulesetSource { namespace: "n".to_owned(), text: text.to_owned() }])
    }

    #[test]
    fn counts_stay_true_if_a_unit_has_several_rules() {
        let describe = |artifact: &RulesetArtifact, units_new: u32, units_carried: u32| {
            let pushed = v1::PutRulesetResponse { units_new, units_carried, ..v1::PutRulesetResponse::default() };
            describe_reuse(&pushed, artifact)
        };
        let mut artifact = artifact_of("rule a { condition: true } rule b { condition: false }");
        assert_eq!(describe(&artifact, 1, 1), "1 rule new, 1 reused");
        artifact.units[0].rules.push("c".to_owned());
        assert_eq!(describe(&artifact, 2, 0), "3 rules new, 0 reused");
        assert_eq!(describe(&artifact, 0, 2), "0 rules new, 3 reused");
        assert_eq!(describe(&artifact, 1, 1), "3 rules, of which at least 1 new and 1 reused");
    }

    #[test]
    fn push_reports_what_changed() {
        let artifact = artifact_of("rule a { condition: true }");
        let name: Name = "web".parse().unwrap();
        let describe = |before: Option<&v1::Ruleset>, created, corpora: &[&str]| {
            let pushed = v1::PutRulesetResponse { created, units_new: 1, ..v1::PutRulesetResponse::default() };
            let corpora: Vec<_> = corpora.iter().map(ToString::to_string).collect();
            describe_changes(&name, "version 2 (ab)", before, &pushed, &artifact, &corpora, Priority::Sweep)
        };
        let ruleset = |state: v1::RulesetState, corpora: &[&str]| v1::Ruleset {
            state: state.into(),
            corpora: corpora.iter().map(ToString::to_string).collect(),
            ..v1::Ruleset::default()
        };
        let active = ruleset(v1::RulesetState::Active, &["b", "a"]);
        let retired = ruleset(v1::RulesetState::Retired, &[]);
        assert_eq!(describe(None, true, &[]), ["web version 2 (ab): 1 rule new, 0 reused"]);
        let unchanged = ["web already has these sources as version 2 (ab); nothing changed"];
        assert_eq!(describe(Some(&active), false, &["a", "b"]), unchanged);
        let corpora_note = ["web: same sources as version 2 (ab); now hunts in all corpora (was b, a)"];
        assert_eq!(describe(Some(&active), false, &[]), corpora_note);
        let reactivated = ["web: same sources as version 2 (ab)", "the ruleset was retired and is active again"];
        assert_eq!(describe(Some(&retired), false, &[]), reactivated);
        let urgent = v1::Ruleset { priority: v1::RulesetPriority::Urgent.into(), ..active };
        let lowered = ["web: same sources as version 2 (ab)", "priority is now sweep (was urgent)"];
        assert_eq!(describe(Some(&urgent), false, &["a", "b"]), lowered);
    }

    #[test]
    fn default_name_comes_from_directory_or_file() {
        let dir = tempfile::tempdir().unwrap();
        let rules_dir = dir.path().join("web-shells");
        fs::create_dir(&rules_dir).unwrap();
        let file = rules_dir.join("php.yar");
        fs::write(&file, "").unwrap();
        assert_eq!(default_name(&rules_dir).unwrap().as_str(), "web-shells");
        assert_eq!(default_name(&rules_dir.join(".")).unwrap().as_str(), "web-shells");
        assert_eq!(default_name(&file).unwrap().as_str(), "php");
        for (written, name) in
            [("Neo23x0+signature-base", "neo23x0-signature-base"), ("Yara_Rules (old)", "yara-rules-old")]
        {
            let rules_dir = dir.path().join(written);
            fs::create_dir(&rules_dir).unwrap();
            assert_eq!(default_name(&rules_dir).unwrap().as_str(), name);
        }
        let bad = dir.path().join("§§.yar");
        fs::write(&bad, "").unwrap();
        assert!(format!("{:#}", default_name(&bad).unwrap_err()).contains("--name"));
    }
}
