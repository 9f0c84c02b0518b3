//! Generates 1,000 rules, and distinct files that each match exactly 10 of them.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

const RULES: u32 = 1000;
const FINDINGS_PER_FILE: u32 = 10;
const CORPORA: u32 = 4;

/// The rule that matches every file.
pub(super) const COMMON_RULE: &str = "family_000";
/// A rule that matches 1% of the files, and so has findings in every segment.
pub(super) const RARE_RULE: &str = "family_150";
/// A rule that matches one file.
pub(super) const RAREST_RULE: &str = "family_001";

/// Writes the rules and the files below `dir`. Returns the rule file and the directory of each corpus.
pub(crate) fn generate(dir: &Path, findings: u32) -> Result<(PathBuf, Vec<PathBuf>)> {
    let rules = dir.join("families.yar");
    fs::write(&rules, (0..RULES).map(rule).collect::<String>()).context("failed to write the rules")?;
    let corpora: Vec<_> = (0..CORPORA).map(|number| dir.join(format!("share-{number}"))).collect();
    for file in 0..findings / FINDINGS_PER_FILE {
        let parent = corpora[(file % CORPORA) as usize].join(format!("host-{:03}/downloads", file / 1000));
        if file % 1000 < CORPORA {
            fs::create_dir_all(&parent).context("failed to create a directory")?;
        }
        fs::write(parent.join(format!("Invoice-{file:07}.docm")), content(file)).context("failed to write a file")?;
    }
    Ok((rules, corpora))
}

fn rule(number: u32) -> String {
    let severity = ["low", "medium", "high", "critical"][number as usize % 4];
    format!(
        "rule family_{number:03} : group_{} {{\n  meta: severity = \"{severity}\" description = \"Detects family \
         {number}\"\n  strings: $a = \"{}\"\n  condition: $a\n}}\n",
        number % 20,
        marker(number),
    )
}

/// Returns a rule's marker: the string of 12 hex digits that the rule searches for. Markers have no common prefix,
/// because a common prefix would make the rules slow.
fn marker(rule: u32) -> String {
    types::Digest::of(&rule.to_le_bytes()).short()
}

/// Returns the content of a file, which includes one marker for each rule that should match.
///
/// Every file matches the common rule, plus one rule from each of the ranges 100-199, 200-299, ..., 900-999. File 0
/// matches the rarest rule instead of a rule from 100-199.
fn content(file: u32) -> String {
    let mut text = format!("file {file}\n{}\n", marker(0));
    for hundred in 1..FINDINGS_PER_FILE {
        let rule = if (file, hundred) == (0, 1) { 1 } else { hundred * 100 + (file / CORPORA + hundred * 7) % 100 };
        _ = writeln!(text, "{}", marker(rule));
    }
    text
}
