//! Prepares a copy of the rule files that every program under test can compile.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::many::GENERATED;
use super::mixture;
use super::peers::{Peer, WITH_VARIABLES};
use crate::peer::{EXTERNALS, rule_files};
use crate::programs;

pub(crate) struct Ruleset {
    /// The directory that is pushed to Dragnet.
    pub(crate) rules: PathBuf,
    /// Number of rules.
    pub(super) count: u64,
    dir: PathBuf,
}

impl Ruleset {
    /// Copies the rules at `source`, omitting files that any program fails to compile.
    pub(super) fn prepare(source: &Path, dir: PathBuf, peers: &[Peer]) -> Result<Self> {
        Self::prepare_for(&programs::binary_dir()?.join("dragnet"), source, dir, peers)
    }

    /// Like [`Self::prepare`], with the given `dragnet` executable.
    pub(super) fn prepare_for(dragnet: &Path, source: &Path, dir: PathBuf, peers: &[Peer]) -> Result<Self> {
        let rules = dir.join("rules");
        let root = if source.is_dir() { source } else { source.parent().unwrap_or(source) };
        for file in rule_files(source)? {
            let text = fs::read(&file).with_context(|| format!("failed to read {}", file.display()))?;
            let kind = if uses_variables(&String::from_utf8_lossy(&text)) { WITH_VARIABLES } else { "plain" };
            let copy = rules.join(kind).join(file.strip_prefix(root).unwrap_or(&file));
            fs::create_dir_all(copy.parent().context("the destination path has no parent directory")?)?;
            fs::write(&copy, text).with_context(|| format!("failed to write {}", copy.display()))?;
        }
        let mut files = rule_files(&rules)?;
        ensure!(!files.is_empty(), "there are no rules in {}", source.display());
        let (all, ruleset) = (files.len(), Self { rules, count: 0, dir });
        let count = until_all_compile(&mut files, || ruleset.check(dragnet))?;
        // All programs must use the same rule files. If one peer rejects a file, the file is removed and the other
        // peers recompile.
        let mut compiled = vec![0; peers.len()];
        while let Some(position) = compiled.iter().position(|count| *count != files.len()) {
            let peer = peers[position];
            until_all_compile(&mut files, || {
                let invalid = peer.compile(&ruleset.rules, &rule_files(&ruleset.rules)?, &ruleset.compiled(peer))?;
                Ok((invalid, 0))
            })?;
            compiled[position] = files.len();
        }
        let skipped = all - files.len();
        // The first count still includes the rules in files that the peers rejected.
        let count = if skipped == 0 { count } else { ruleset.check(dragnet)?.1 };
        println!(
            "{}: {count} rules; skipped {skipped} of {all} files that at least one program fails to compile",
            source.display()
        );
        Ok(Self { count, ..ruleset })
    }

    pub(super) fn generated(count: u32, dir: PathBuf, peers: &[Peer]) -> Result<Self> {
        let source = dir.join("generated");
        mixture::write(&source, count)?;
        Self::prepare(&source, dir, peers)
    }

    /// Prepares the rules at `source`, or generated ones if there is none, together with `rule`.
    pub(crate) fn with_rule(source: Option<&Path>, rule: &str, dir: PathBuf, peers: &[Peer]) -> Result<Self> {
        let plain = dir.join("rules").join("plain");
        fs::create_dir_all(&plain).with_context(|| format!("failed to create {}", plain.display()))?;
        fs::write(plain.join("added_by_bench.yar"), rule).context("failed to write a rule")?;
        match source {
            Some(source) => Self::prepare(source, dir, peers),
            None => Self::generated(GENERATED, dir, peers),
        }
    }

    /// Returns the path of a peer's compiled rules.
    pub(crate) fn compiled(&self, peer: Peer) -> PathBuf {
        self.dir.join(format!("{peer:?}.compiled"))
    }

    /// Adds or changes a rule that never matches, so that the ruleset misses any compilation cache.
    pub(super) fn bump_version(&self, version: u32) -> Result<()> {
        let file = self.rules.join("plain").join("version.yar");
        let rule = format!("rule version_{version} {{ condition: filesize == 0 and filesize == {} }}\n", version + 1);
        fs::write(&file, rule).with_context(|| format!("failed to write {}", file.display()))
    }

    /// Runs `dragnet rules check`. Returns the rejected rule files and the number of rules. The number is valid only if
    /// no file was rejected.
    fn check(&self, dragnet: &Path) -> Result<(Vec<PathBuf>, u64)> {
        let mut command = Command::new(dragnet);
        let output =
            command.args(["--json", "rules", "check"]).arg(&self.rules).output().context("failed to run dragnet")?;
        // Errors go to standard error, one JSON object per line.
        let printed = if output.status.success() { &output.stdout } else { &output.stderr };
        let printed = String::from_utf8_lossy(printed);
        let objects: Vec<Value> = printed.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        if output.status.success() {
            let count = objects.iter().find_map(|object| object["rules"].as_u64());
            return Ok((Vec::new(), count.context("the output of `dragnet rules check` has no rule count")?));
        }
        let errors = objects.iter().filter(|object| object["severity"] == "error");
        let invalid: BTreeSet<PathBuf> =
            errors.filter_map(|object| object["file"].as_str().map(PathBuf::from)).collect();
        ensure!(!invalid.is_empty(), "dragnet rejected the rules: {}", printed.trim());
        Ok((invalid.into_iter().collect(), 0))
    }
}

/// Deletes invalid rule files until the remaining files compile.
///
/// `compile` returns the invalid files and a count. This function returns the count from the final, successful call.
fn until_all_compile(files: &mut Vec<PathBuf>, compile: impl Fn() -> Result<(Vec<PathBuf>, u64)>) -> Result<u64> {
    loop {
        let (invalid, count) = compile()?;
        if invalid.is_empty() {
            return Ok(count);
        }
        for file in &invalid {
            fs::remove_file(file).with_context(|| format!("failed to remove {}", file.display()))?;
        }
        files.retain(|file| !invalid.contains(file));
        ensure!(!files.is_empty(), "no rule file compiles with every program");
    }
}

/// Returns whether the rules in `text` appear to use an external variable. Searches for the variable names outside
/// quotes.
///
/// A false positive is harmless. It only excludes the rule file when findings are compared between programs.
fn uses_variables(text: &str) -> bool {
    let names: Vec<&str> = EXTERNALS.iter().filter_map(|external| Some(external.split_once('=')?.0)).collect();
    text.lines().any(|line| {
        let outside = line.split('"').step_by(2);
        let mut words =
            outside.flat_map(|part| part.split(|character: char| !character.is_alphanumeric() && character != '_'));
        words.any(|word| names.contains(&word))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_variable_names_in_quotes() {
        assert!(uses_variables("condition:\n  uint16(0) == 0x5a4d and filename == \"a.exe\""));
        assert!(!uses_variables("meta:\n  description = \"looks at the filename\"\n  original_filename = 1"));
    }
}
