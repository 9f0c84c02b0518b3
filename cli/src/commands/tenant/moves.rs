//! `dragnet tenant move`: starts or aborts a move, and follows its progress.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use client::text::error_chain;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use protocol::v1::{self, MoveStage};
use tokio::time::{Instant, sleep};
use types::{Name, Tenant};

use super::{call, fetch_tenant, row};
use crate::{
    commands::Context,
    render::{Out, bytes, one_line, plural},
    report::notify,
    signals::Interrupt,
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between progress lines while the move stays in the same stage. Applies only if the output is not a
/// terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);
/// How long requests to the router may keep failing before the command stops following the move.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time without a progress report after which the command warns that no controller is running. Controllers report twice
/// a second, and a failover between them takes at most 4 s.
const SILENCE_WARNING: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Name of the tenant
    name: Tenant,

    /// The cell to move the tenant to
    #[arg(long, value_name = "CELL", required_unless_present = "abort")]
    to: Option<Name>,

    /// Copy and verify the tenant, but do not cut over until the command is repeated without --hold
    #[arg(long)]
    hold: bool,

    /// Maximum bytes per second for copying existing objects; 0 for no limit [default: 64MiB, or unchanged for a move
    /// in progress]
    #[arg(long, value_name = "SIZE", value_parser = parse_rate)]
    rate: Option<u64>,

    /// Maximum number of existing objects to copy per second; 0 derives it from --rate [default: 0, or unchanged for a
    /// move in progress]
    #[arg(long, value_name = "N")]
    max_objects_per_second: Option<u64>,

    /// Return at once instead of following the move
    #[arg(long)]
    no_wait: bool,

    /// Abort the tenant's move, and remove any pin to the target cell. A move that has committed still completes
    #[arg(long, conflicts_with_all = ["to", "hold", "rate", "max_objects_per_second"])]
    abort: bool,
}

fn parse_rate(text: &str) -> Result<u64, types::parse::Error> {
    types::parse::size(text.strip_suffix("/s").unwrap_or(text))
}

pub(super) async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let tenant = &args.name;
    let mut state = send(&args, ctx).await?;
    if !args.no_wait {
        let interrupt = Interrupt::listen()?;
        let again = if args.abort { "--abort".to_owned() } else { follow_flags(&state) };
        state = tokio::select! {
            state = follow(tenant, state, ctx) => state?,
            interrupted = interrupt.recv() => {
                let noun = if args.abort { "abort" } else { "move" };
                notify(format!("the {noun} continues; follow it with: dragnet tenant move {tenant} {again}"));
                if !args.abort {
                    notify(format!("to stop it: dragnet tenant move {tenant} --abort"));
                }
                return Err(interrupted.into());
            }
        };
    }
    print_outcome(&state, args.abort, &mut ctx.out)
}

fn follow_flags(state: &v1::TenantMove) -> String {
    format!("--to {}{}", state.to, if state.hold { " --hold" } else { "" })
}

async fn send(args: &Args, ctx: &Context) -> Result<v1::TenantMove> {
    let tenant = &args.name;
    let Some(to) = &args.to else {
        let request = v1::AbortMoveRequest { tenant: tenant.to_string() };
        let response = call(ctx, request).await;
        return response.with_context(|| format!("failed to abort the move of tenant {tenant}"));
    };
    let request = v1::MoveTenantRequest {
        tenant: tenant.to_string(),
        to: to.to_string(),
        hold: args.hold,
        max_bytes_per_second: args.rate,
        max_objects_per_second: args.max_objects_per_second,
    };
    let response = call(ctx, request).await;
    response.with_context(|| format!("failed to move tenant {tenant}"))
}

/// Shows a tenant move's progress until the move ends or pauses because of `--hold`. Returns the move's last state.
async fn follow(tenant: &Tenant, mut state: v1::TenantMove, ctx: &mut Context) -> Result<v1::TenantMove> {
    let mut display = MoveProgress::new(&ctx.out);
    let (mut responded_at, mut reported_at) = (Instant::now(), Some(Instant::now()));
    let mut is_failing = false;
    while !is_finished_or_held(&state) {
        display.show(&state, &mut ctx.out)?;
        sleep(POLL_INTERVAL).await;
        let placed = match fetch_tenant(ctx, tenant).await {
            Ok(placed) => placed,
            Err(error) if responded_at.elapsed() < OUTAGE_TIMEOUT => {
                if !std::mem::replace(&mut is_failing, true) {
                    notify(format!("note: retrying: {}", one_line(&error_chain(&*error))));
                }
                continue;
            }
            Err(error) => return Err(error.context("the move continues, but its progress cannot be read")),
        };
        (responded_at, is_failing) = (Instant::now(), false);
        let next = match placed.r#move.filter(|next| next.epoch == state.epoch) {
            Some(next) => next,
            // A later move has replaced the record of this one.
            None if placed.epoch == state.epoch => {
                v1::TenantMove { stage: MoveStage::Completed.into(), error: String::new(), ..state.clone() }
            }
            None => bail!("the move has ended, and tenant {tenant} is on cell {}", placed.cell),
        };
        if next.updated_at_ms != state.updated_at_ms {
            reported_at = Some(responded_at);
        } else if reported_at.take_if(|at| at.elapsed() >= SILENCE_WARNING).is_some() {
            display
                .warn("warning: no controller is reporting on the move; check that `dragnet site control` is running");
        }
        state = next;
    }
    Ok(state)
}

fn is_finished_or_held(state: &v1::TenantMove) -> bool {
    matches!(state.stage(), MoveStage::Completed | MoveStage::Aborted)
        || (state.stage() == MoveStage::Held && state.hold)
}

/// Prints the last state of a tenant move. Fails if the move was aborted unexpectedly, or if it completed despite
/// `--abort`.
fn print_outcome(state: &v1::TenantMove, wants_abort: bool, out: &mut Out) -> Result<()> {
    let v1::TenantMove { tenant, from, to, error, .. } = state;
    if out.is_json() {
        out.value(&row::json(state))?;
    }
    let summary = match state.stage() {
        MoveStage::Completed if wants_abort => {
            bail!("the move had already committed; to reverse it: dragnet tenant move {tenant} --to {from}")
        }
        MoveStage::Aborted if !wants_abort => bail!("the move was aborted, and {tenant} stays on cell {from}: {error}"),
        MoveStage::Completed => {
            let (objects, size) = (plural(state.objects_total, "object"), bytes(state.bytes_copied));
            let fence = state.fence_ms.map(|ms| format!(", writes paused for {ms} ms")).unwrap_or_default();
            format!("tenant {tenant} moved from cell {from} to cell {to}: {objects}, {size} copied{fence}")
        }
        MoveStage::Aborted => format!("the move was aborted, and {tenant} stays on cell {from}"),
        MoveStage::Held if state.hold => format!(
            "tenant {tenant} is copied to cell {to} and verified, and its changes are forwarded\n\
             to cut over: dragnet tenant move {tenant} --to {to}"
        ),
        _ => format!("moving {tenant} from cell {from} to cell {to}: {}; see `dragnet tenant list`", row::text(state)),
    };
    if out.is_json() { Ok(()) } else { out.line(summary) }
}

/// The progress display of a move: a bar on a terminal, and otherwise a periodic line of text or JSON.
struct MoveProgress {
    bar: Option<ProgressBar>,
    /// The move's stage and error as last printed, and the time of printing.
    printed: Option<(MoveStage, String, Instant)>,
}

impl MoveProgress {
    fn new(out: &Out) -> Self {
        let bar = out.has_bars().then(|| {
            let style = ProgressStyle::with_template("  {prefix} {bar:20} {wide_msg}");
            let style = style.expect("the template is a constant").progress_chars("━╸─");
            ProgressBar::with_draw_target(Some(1), ProgressDrawTarget::stdout_with_hz(10)).with_style(style)
        });
        Self { bar, printed: None }
    }

    fn show(&mut self, state: &v1::TenantMove, out: &mut Out) -> Result<()> {
        let label = format!("{} to {}", state.tenant, state.to);
        let is_repeated = self.printed.as_ref().is_some_and(|(stage, error, at)| {
            let is_due = *stage == MoveStage::Copying && at.elapsed() >= LINE_INTERVAL;
            *stage == state.stage() && *error == state.error && !is_due
        });
        if let Some(bar) = &self.bar {
            // Print the error on its own line, because the progress bar would truncate it.
            if !state.error.is_empty() && self.printed.as_ref().is_none_or(|(_, error, _)| *error != state.error) {
                self.warn(&format!("warning: the move is blocked: {}", state.error));
            }
            bar.set_length(state.objects_total.max(1));
            bar.set_position(state.objects_copied);
            bar.set_prefix(label);
            bar.set_message(row::text(state));
        } else if is_repeated {
            return Ok(());
        } else if out.is_json() {
            out.value(&row::json(state))?;
        } else {
            out.line(format!("{label}: {}", row::text(state)))?;
        }
        self.printed = Some((state.stage(), state.error.clone(), Instant::now()));
        out.flush()
    }

    fn warn(&self, text: &str) {
        match &self.bar {
            Some(bar) => bar.suspend(|| notify(text)),
            None => notify(text),
        }
    }
}

impl Drop for MoveProgress {
    fn drop(&mut self) {
        self.bar.iter().for_each(ProgressBar::finish_and_clear);
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[test]
    fn a_move_needs_either_a_target_or_an_abort() {
        let parses = |flags: &str| {
            crate::args::Args::try_parse_from(format!("dragnet tenant move red {flags}").split_whitespace()).is_ok()
        };
        assert!(
            ["--to b", "--to b --hold --rate 0", "--to b --rate 10MB/s", "--abort --no-wait"].into_iter().all(parses)
        );
        assert!(
            !["", "--hold", "--to b --abort", "--abort --rate 1MB", "--to B", "--to b --rate fast"]
                .into_iter()
                .any(parses)
        );
    }

    #[test]
    fn a_released_hold_is_followed_to_the_end() {
        let held = |hold| v1::TenantMove { stage: MoveStage::Held.into(), hold, ..v1::TenantMove::default() };
        assert!(is_finished_or_held(&held(true)) && !is_finished_or_held(&held(false)));
    }
}
