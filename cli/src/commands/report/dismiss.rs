//! `dragnet report dismiss`: marks an indicator, or one of its hits, as harmless.

use anyhow::Result;
use reports::{Extent, ReportDismissal};
use serde_json::json;
use types::Name;

use super::{full_path, is_named};
use crate::{commands::Context, render::one_line, report::UsageError};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A dismissed hit stays in the answer, but makes no host affected and causes no alert.

Examples:
  dragnet report dismiss report-moth-1a2b3c4d ctfmon.exe
  dragnet report dismiss report-moth-1a2b3c4d moth.example.com --path /data/ws-014/blocklist.txt")]
pub struct Args {
    /// Name of the report
    name: Name,
    /// The indicator, or the name of a YARA rule
    value: String,
    /// Dismiss only the hit at this path, as `report show` prints it [default: all hits, including future ones]
    #[arg(long, value_name = "PATH")]
    path: Option<String>,
    /// Remove the dismissal instead
    #[arg(long)]
    undo: bool,
}

pub(super) async fn run(Args { name, value, path, undo }: Args, ctx: &mut Context) -> Result<()> {
    let extent = Extent { max_places: usize::MAX, is_bounded: false };
    let answer = Box::pin(reports::answer(&ctx.cluster, &name, extent)).await?;
    let named = || answer.indicators.iter().filter(|it| is_named(it.name(), &value));
    let Some(result) = named().find(|it| it.name() == value).or_else(|| named().next()) else {
        return Err(
            UsageError(format!("the report has no indicator {value:?}; `dragnet report show` lists them")).into()
        );
    };
    let mut request = ReportDismissal { indicator: result.id, path: None, member: Vec::new(), undo };
    if let Some(path) = &path {
        let Some(place) = result.places.iter().find(|place| full_path(place) == *path) else {
            return Err(
                UsageError(format!("{value:?} has no hit at {path:?}; `dragnet report show` lists them")).into()
            );
        };
        (request.path, request.member) = (Some(place.path.clone()), place.member.clone());
    }
    Box::pin(reports::dismiss(&ctx.cluster, &name, &request)).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "name": name, "indicator": result.id, "path": path, "dismissed": !undo }));
    }
    let action = if undo { "removed the dismissal of" } else { "dismissed" };
    let place = path.map(|path| format!(" at {path}")).unwrap_or_default();
    ctx.out.line(one_line(&format!("{action} {}{place}", result.name())))
}
