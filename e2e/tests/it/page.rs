//! Reads the commands that an example's README tells a user to run.

use std::fs;

use anyhow::{Context, Result};

use crate::context::TestContext;

/// The heading of a page's command section, and the marker of its code blocks.
const SECTION: &str = "\n## The commands\n";
const BLOCK: &str = "```sh\n";

/// Returns the commands of the section in order. `page` is relative to the repository.
pub(crate) fn commands(ctx: &TestContext<'_>, page: &str) -> Result<Vec<String>> {
    let path = ctx.installation().checkout().repository().join(page);
    let text = fs::read_to_string(path).with_context(|| format!("failed to read {page}"))?;
    let (_, section) = text.split_once(SECTION).with_context(|| format!("{page} lacks its section of commands"))?;
    let section = section.split("\n## ").next().unwrap_or_default();
    let blocks = section.split(BLOCK).skip(1).filter_map(|rest| rest.split("```").next());
    let joined = blocks.collect::<String>().replace("\\\n", " ");
    let lines = joined.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    Ok(lines.map(str::to_owned).collect())
}
