//! Runs `tlsh`, which finds similar files by a fuzzy hash, and `yara`, which checks the drafted rules.
//!
//! Every file is named after its SHA-256, so the paths that they print identify the contents.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::answer::Rule;
use super::families::{Hashes, Query};
use crate::machine;

pub(super) const TLSH_DISTANCE: u32 = 50;

pub(super) fn has_tlsh() -> bool {
    Command::new("tlsh").arg("-version").output().is_ok()
}

/// Returns, for each query, the files below `corpora` that are within [`TLSH_DISTANCE`] of it.
pub(super) fn tlsh(corpora: &Path, queries: &[Query]) -> Result<Vec<Hashes>> {
    let digests = output_of(Command::new("tlsh").arg("-r").arg(corpora))?;
    let list = tempfile::NamedTempFile::new().context("failed to create a temporary file")?;
    fs::write(list.path(), &digests).context("failed to write the TLSH digests")?;

    let mut results = Vec::new();
    for query in queries {
        let mut lines = digests.lines().filter_map(|line| line.split_once('\t'));
        // A file with too little variety has no digest.
        let Some((digest, _)) = lines.find(|(_, path)| file_name(path) == query.sha256) else {
            results.push(Hashes::new());
            continue;
        };
        let mut command = Command::new("tlsh");
        command.args(["-c", digest, "-T", &TLSH_DISTANCE.to_string(), "-l"]).arg(list.path());
        results.push(parse_tlsh(&output_of(&mut command)?));
    }
    Ok(results)
}

/// Runs all `rules` in one scan of `corpora`, and returns the files that each one matches.
pub(super) fn yara(corpora: &Path, rules: &[&Rule]) -> Result<Vec<Hashes>> {
    if rules.is_empty() {
        return Ok(Vec::new());
    }
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let mut command = Command::new("yara");
    // -e prints the namespace. Each rule has its own, because the rules for one file have the same name.
    command.args(["-w", "-r", "-e", "-p"]).arg(machine::cores()?.to_string());
    for (number, rule) in rules.iter().enumerate() {
        let file = dir.path().join(format!("{number}.yar"));
        fs::write(&file, &rule.source).with_context(|| format!("failed to write {}", file.display()))?;
        command.arg(format!("n{number}:{}", file.display()));
    }
    let mut matches = parse_yara(&output_of(command.arg(corpora))?);
    let names = rules.iter().enumerate().map(|(number, rule)| format!("n{number}:{}", rule.name));
    Ok(names.map(|name| matches.remove(&name).unwrap_or_default()).collect())
}

/// Parses lines of the form `DIGEST PATH DISTANCE`, which are separated by tabs.
fn parse_tlsh(output: &str) -> Hashes {
    output.lines().filter_map(|line| line.split('\t').nth(1)).map(|path| file_name(path).to_owned()).collect()
}

/// Parses lines of the form `NAMESPACE:RULE PATH`, and groups the files by the first word.
fn parse_yara(output: &str) -> BTreeMap<String, Hashes> {
    let mut matches: BTreeMap<String, Hashes> = BTreeMap::new();
    for (rule, path) in output.lines().filter_map(|line| line.split_once(' ')) {
        matches.entry(rule.to_owned()).or_default().insert(file_name(path).to_owned());
    }
    matches
}

fn file_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

fn output_of(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("failed to run {program}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed with {}: {}", output.status, stderr.trim());
    String::from_utf8(output.stdout).with_context(|| format!("the output of {program} is not UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tlsh_lines_name_the_files() {
        let output = "BB457C\t/tmp/a b/samples/one\t0\nBB457C\t/tmp/a b/known-good/two\t50\n";
        assert_eq!(parse_tlsh(output), Hashes::from(["one".to_owned(), "two".to_owned()]));
    }

    #[test]
    fn rules_with_one_name_are_told_apart_by_namespace() {
        let matches = parse_yara("n0:same /tmp/a b/one\nn1:same /tmp/a b/two\nn0:same /tmp/a b/two\n");
        assert_eq!(matches["n0:same"], Hashes::from(["one".to_owned(), "two".to_owned()]));
        assert_eq!(matches["n1:same"], Hashes::from(["two".to_owned()]));
    }
}
