//! `dragnet triage`: the states, notes and assignees of findings.

mod change;
mod copies;
mod history;
mod prune;
mod undo;

use std::{
    io::{self, BufRead, Read as _},
    path::PathBuf,
};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Subcommand;
use client::{
    Cluster,
    findings::{unknown_ids, unknown_ids_warning},
    hints::Term,
    text::error_chain,
    triage::{Decision, MAX_NOTE_CHARS, MAX_TRIAGED_FINDINGS, TriageState, TriageUpdate},
};
use findings::FindingId;
use findings_index::Triage;
use serde_json::{Value, json};

pub(super) use self::change::change;
use super::{Context, hints};
use crate::{
    render::{Align, Table, count, one_line, plural, utc},
    report::{UsageError, notify},
};

/// Maximum length of a line of standard input.
const MAX_LINE_BYTES: usize = 4096;
const COLUMNS: [&str; 6] = ["finding", "state", "user", "changed", "assignee", "note"];

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Set the state and the note of findings
    #[command(after_help = "\
Requires the analyst role or a higher one. `dragnet findings` shows the IDs. Triage survives new ruleset versions and \
rescans. Each change prints the command that undoes it.

With --all-copies, a false positive covers every file and archive member in which the rule matches the same content. \
This adds a suppression, and marks the copies that are new and have no assignee or note. In a terminal, it first asks \
if that would hide started work or unblock gated files. A rule that reads the path, the owner, the time or a dataset \
is marked only in the named findings.

Examples:
  dragnet triage set false_positive 6f1d0c3be2a94475a8c1d97e30b5f2aa --all-copies --note 'our own scanner'
  dragnet triage set in_progress 6f1d0c3be2a94475a8c1d97e30b5f2aa --note 'asked the owner of the host'
  dragnet triage set false_positive - < ids.txt")]
    Set {
        /// new, in_progress, resolved or false_positive
        state: TriageState,
        /// Finding IDs, or - to read one ID per line from standard input
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
        /// Replace the findings' notes. Without this option, existing notes are kept
        #[arg(long, value_name = "TEXT")]
        note: Option<String>,
        /// With false_positive, also cover the present and later copies of the content that matched
        #[arg(long)]
        all_copies: bool,
    },
    /// Set the note of findings, and keep their states
    #[command(after_help = "\
Requires the analyst role or a higher one. Each finding's previous note moves to its history.

Examples:
  dragnet triage note 'see ticket 12' 6f1d0c3be2a94475a8c1d97e30b5f2aa
  dragnet triage note 'see ticket 12' - < ids.txt")]
    Note {
        /// The note, or '' to remove it
        text: String,
        /// Finding IDs, or - to read one ID per line from standard input
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
    },
    /// Assign findings to a user
    #[command(after_help = "\
Requires the analyst role or a higher one. The findings keep their states and notes. The name is free text, and its \
case matters in `dragnet findings --assignee`.

Examples:
  dragnet triage assign ada 6f1d0c3be2a94475a8c1d97e30b5f2aa
  dragnet triage assign ada - < ids.txt")]
    Assign {
        /// Name of the person who handles the findings
        user: String,
        /// Finding IDs, or - to read one ID per line from standard input
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
    },
    /// Remove the assignee of findings
    #[command(after_help = "Example:\n  dragnet triage unassign 6f1d0c3be2a94475a8c1d97e30b5f2aa")]
    Unassign {
        /// Finding IDs, or - to read one ID per line from standard input
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
    },
    /// Undo a change of states, notes or assignees
    #[command(after_help = "\
Requires the analyst role or a higher one. `set`, `note`, `assign` and `unassign` save the findings' earlier \
triage in a file for 7 days, and print its path. This command gives each finding its own earlier \
state, note and assignee, and removes the suppressions that --all-copies added. A finding or a suppression with a \
later change keeps it, and causes a warning.

Example:
  dragnet triage undo ~/.cache/dragnet/undo/20822/triage-Xq3b7A.json")]
    Undo {
        /// The file that the change printed
        file: PathBuf,
    },
    /// Show a finding's triage, earlier notes, versions and reopenings, newest first
    #[command(after_help = "Example:\n  dragnet triage history 6f1d0c3be2a94475a8c1d97e30b5f2aa")]
    History {
        /// The ID of the finding, or of one of its alerts
        id: String,
        /// With --json, also print the versions and reopenings, and give each row a `kind`
        #[arg(long)]
        timeline: bool,
    },
    /// List triaged findings, most recently changed first
    #[command(after_help = "\
Includes findings that no longer exist, such as those of a removed corpus.

Examples:
  dragnet triage list --state in_progress
  dragnet triage list --json | jq -r .id")]
    List {
        /// Only findings in this state
        #[arg(long)]
        state: Option<TriageState>,
        /// Only findings that are assigned to this user, or with '' those that are unassigned
        #[arg(long, value_name = "USER")]
        assignee: Option<String>,
    },
    /// Remove the triage of findings that no longer exist
    #[command(after_help = "\
Requires the analyst role or a higher one. Removes the state, note, assignee and history of each finding that \
`dragnet findings --gone` does not list, such as those of a removed corpus. Findings of deleted files keep their \
triage. So do findings that a rule change ended, because reverting the change brings them back. Work that has started \
is kept until you close its finding. Removes nothing if a hunt has not caught up, or if some findings cannot be read.

Examples:
  dragnet triage prune --dry-run
  dragnet triage prune")]
    Prune {
        /// List the triage that would be removed, and change nothing
        #[arg(long)]
        dry_run: bool,
        /// Also remove the triage of findings that ended because their rule was changed or removed, or a dataset changed
        #[arg(long)]
        superseded: bool,
    },
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Set { state, ids, note, all_copies } => set(state, &ids, note.as_deref(), all_copies, ctx).await,
        Command::Note { text, ids } => note(&text, &ids, ctx).await,
        Command::Assign { user, ids } => assign(Some(user.trim()), &ids, ctx).await,
        Command::Unassign { ids } => assign(None, &ids, ctx).await,
        Command::Undo { file } => Box::pin(undo::run(&file, ctx)).await,
        Command::History { id, timeline } => history::run(parse_id(&id)?, timeline, ctx).await,
        Command::List { state, assignee } => list(state, assignee.as_deref().map(str::trim), ctx).await,
        Command::Prune { dry_run, superseded } => prune::run(dry_run, superseded, ctx).await,
    }
}

async fn set(
    state: TriageState,
    ids: &[String],
    note: Option<&str>,
    all_copies: bool,
    ctx: &mut Context,
) -> Result<()> {
    check_note("--note", note.unwrap_or_default())?;
    if all_copies {
        return Box::pin(copies::run(state, ids, note, ctx)).await;
    }
    let applied =
        apply(TriageUpdate { state: Some(state), note, ..TriageUpdate::default() }, ids, &ctx.cluster).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "state": state, "findings": applied.total }));
    }
    ctx.out.line(applied.describe(|findings| format!("set {findings} to {state}")))
}

async fn note(text: &str, ids: &[String], ctx: &mut Context) -> Result<()> {
    check_note("the note", text)?;
    let applied = apply(TriageUpdate { note: Some(text), ..TriageUpdate::default() }, ids, &ctx.cluster).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "note": text, "findings": applied.total }));
    }
    ctx.out.line(applied.describe(|findings| format!("set the note of {findings}")))
}

fn check_note(name: &str, note: &str) -> Result<()> {
    let limit = count(MAX_NOTE_CHARS as u64);
    ensure!(note.chars().count() <= MAX_NOTE_CHARS, "{name} is too long; the limit is {limit} characters");
    Ok(())
}

/// Sets the assignee of findings, or removes it if `user` is `None`.
async fn assign(user: Option<&str>, ids: &[String], ctx: &mut Context) -> Result<()> {
    if user == Some("") {
        return Err(UsageError("the name is empty; to remove an assignee, use `dragnet triage unassign`".into()).into());
    }
    let update = TriageUpdate { assignee: Some(user.unwrap_or_default()), ..TriageUpdate::default() };
    let applied = apply(update, ids, &ctx.cluster).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "assignee": user, "findings": applied.total }));
    }
    ctx.out.line(applied.describe(|findings| match user {
        Some(user) => format!("assigned {findings} to {}", one_line(user)),
        None => format!("unassigned {findings}"),
    }))
}

/// The numbers of IDs for which a change was stored.
#[derive(Clone, Copy, Debug)]
struct Applied {
    total: u64,
    /// Number of those IDs that are known to name no current finding.
    unknown: u64,
}

impl Applied {
    /// Describes the change. `headline` gets the number of findings that exist, as in `2 findings`.
    fn describe(self, headline: impl FnOnce(&str) -> String) -> String {
        let line = headline(&plural(self.total - self.unknown, "finding"));
        match self.unknown {
            0 => line,
            unknown => format!("{line}; the change is saved for {}", plural(unknown, "unknown ID")),
        }
    }
}

/// Changes the findings that the arguments name, and returns their number. An unknown ID causes only a warning,
/// because its finding may return.
async fn apply(update: TriageUpdate<'_>, arguments: &[String], cluster: &Cluster) -> Result<Applied> {
    let findings = collect_ids(arguments).await?;
    // Check first, because closing a kept finding ends it.
    let IdCheck { unknown, message } = check_ids(&findings, cluster).await;
    change(&findings, update, cluster).await?;
    message.into_iter().for_each(notify);
    if update.state.is_some_and(|state| !state.is_open()) {
        check_closed(&findings, cluster).await.into_iter().for_each(notify);
    }
    Ok(Applied { total: findings.len() as u64, unknown })
}

/// Returns a message unless closing these findings is known to have closed their latest versions.
async fn check_closed(ids: &[FindingId], cluster: &Cluster) -> Option<String> {
    if Box::pin(history::are_latest(ids, cluster)).await {
        return None;
    }
    match cluster.triage_changes("").await {
        Ok(changes) => {
            let mut triage = Triage::default();
            triage.apply(changes);
            triage.still_open_warning(ids).map(|warning| format!("warning: {warning}"))
        }
        Err(error) => Some(format!("note: did not check for newer versions: {}", one_line(&error_chain(&error)))),
    }
}

/// The result of [`check_ids`].
struct IdCheck {
    /// Number of IDs that are known to name no finding.
    unknown: u64,
    /// A warning or a note, unless all IDs are known to name findings.
    message: Option<String>,
}

/// Checks that IDs name findings.
async fn check_ids(ids: &[FindingId], cluster: &Cluster) -> IdCheck {
    match unknown_ids(cluster, ids).await {
        Ok(unknown) => {
            let message = unknown_ids_warning(&unknown).map(|warning| format!("warning: {warning}"));
            IdCheck { unknown: unknown.len() as u64, message }
        }
        Err(error) => {
            let cause = one_line(&error_chain(&error));
            IdCheck { unknown: 0, message: Some(format!("note: did not check that the findings exist: {cause}")) }
        }
    }
}

/// Returns the distinct IDs in the arguments or, for `-`, in standard input.
async fn collect_ids(arguments: &[String]) -> Result<Vec<FindingId>> {
    let mut findings = match arguments {
        [only] if only == "-" => tokio::task::spawn_blocking(|| read_ids(io::stdin().lock())).await??,
        ids => ids.iter().map(|id| parse_id(id)).collect::<Result<_>>()?,
    };
    findings.sort_unstable();
    findings.dedup();
    Ok(findings)
}

/// Reads one ID per line. Ignores a byte order mark, blank lines, and comments that start with `#`.
fn read_ids(input: impl BufRead) -> Result<Vec<FindingId>> {
    let mut input = crate::text_input::utf8(input).context("failed to read standard input")?;
    let (mut ids, mut line) = (Vec::new(), Vec::new());
    for number in 1_u64.. {
        line.clear();
        let read = input.by_ref().take(MAX_LINE_BYTES as u64 + 1).read_until(b'\n', &mut line);
        if read.context("failed to read standard input")? == 0 {
            break;
        }
        ensure!(line.len() <= MAX_LINE_BYTES, "line {number} of standard input is too long; pass one ID per line");
        let text = String::from_utf8_lossy(&line);
        let id = text.trim_start_matches('\u{feff}').split('#').next().unwrap_or_default().trim();
        if !id.is_empty() {
            ids.push(parse_id(id).with_context(|| format!("line {number} of standard input"))?);
        }
        if ids.len() > MAX_TRIAGED_FINDINGS {
            bail!("too many IDs; a tenant can have at most {} triaged findings", count(MAX_TRIAGED_FINDINGS as u64));
        }
    }
    Ok(ids)
}

fn parse_id(text: &str) -> Result<FindingId> {
    text.parse().ok().with_context(|| {
        let start: String = text.chars().take(70).collect();
        format!("invalid finding ID {start:?}; expected the 32 hex digits that `dragnet findings` shows")
    })
}

async fn list(state: Option<TriageState>, assignee: Option<&str>, ctx: &mut Context) -> Result<()> {
    let mut decisions = read_decisions(&ctx.cluster).await?;
    decisions.retain(|(it, _)| state.is_none_or(|state| it.state == state));
    decisions.retain(|(it, _)| assignee.is_none_or(|name| it.assignee == name));
    if let Some(name) = assignee
        && decisions.is_empty()
    {
        hints::print(&ctx.cluster, &[Term::Assignee(name.to_owned())]).await;
    }
    if decisions.is_empty() && !ctx.out.is_json() {
        return ctx.out.line(match (state, assignee) {
            (_, Some(_)) => "no matching triaged findings".to_owned(),
            (Some(state), None) => format!("no finding has been set to {state}"),
            (None, None) => "no triaged findings; set a state with `dragnet triage set`".to_owned(),
        });
    }
    print(&decisions, ctx)
}

/// Returns the tenant's decisions with their findings, oldest first. Omits findings that were reset.
async fn read_decisions(cluster: &Cluster) -> Result<Vec<(Decision, Vec<FindingId>)>> {
    let mut decisions = cluster.triage_changes("").await?.decisions;
    decisions.retain(|(it, _)| !it.is_reset());
    Ok(decisions)
}

/// Prints one row per finding, most recently changed first.
fn print(decisions: &[(Decision, Vec<FindingId>)], ctx: &mut Context) -> Result<()> {
    let mut rows = decisions.iter().rev().flat_map(|(decision, ids)| ids.iter().map(move |id| (id, decision)));
    if ctx.out.is_json() {
        return rows.try_for_each(|(id, decision)| ctx.out.value(&to_json(*id, decision)));
    }
    let mut table = Table::new(&COLUMNS.map(|title| (title, Align::Left)));
    for (id, decision) in rows {
        table.row(cells(*id, decision));
        table.print_full_page(&mut ctx.out)?;
    }
    table.print_pending(&mut ctx.out)
}

fn cells(id: FindingId, decision: &Decision) -> [String; COLUMNS.len()] {
    let Decision { state, note, user, at, assignee, .. } = decision;
    let assignee = if assignee.is_empty() { "-" } else { assignee.as_str() };
    [id.to_string(), state.to_string(), user.clone(), utc(at.0), assignee.to_owned(), note.clone()]
}

fn to_json(id: FindingId, decision: &Decision) -> Value {
    let Decision { state, note, user, at, assignee, .. } = decision;
    let assignee = Some(assignee).filter(|name| !name.is_empty());
    json!({ "id": id.to_string(), "state": state, "note": note, "user": user, "at_ms": at.0, "assignee": assignee })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_may_have_a_bom_crlf_and_comments() {
        let input = format!("\u{feff}{}\r\n\r\n# checked\r\n  {} # too", "01".repeat(16), "02".repeat(16));
        assert_eq!(read_ids(input.as_bytes()).unwrap(), [[1; 16], [2; 16]].map(FindingId::from_bytes));
    }

    #[test]
    fn invalid_input_names_its_line() {
        let error = read_ids(format!("{}\nabc\n", "01".repeat(16)).as_bytes()).unwrap_err();
        assert!(format!("{error:#}").starts_with("line 2 of standard input: invalid finding ID \"abc\""), "{error:#}");
        let endless = read_ids(io::BufReader::new(io::repeat(b'0'))).unwrap_err();
        assert!(endless.to_string().contains("line 1 of standard input is too long"), "{endless}");
    }
}
