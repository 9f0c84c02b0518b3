//! Joins a rule collection into one source file that every program can read without options.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use yara::Compiler;

use super::peers::Peer;
use super::ruleset::Ruleset;
use crate::peer::rule_files;

/// Concatenates the rule files at `source` into `output` and returns the number of rules. Intermediate files are
/// written under `dir`.
///
/// Omits files that Dragnet or one of `peers` fails to compile, and those that [`select`] rejects.
pub(super) fn rules(source: &Path, dir: &Path, peers: &[Peer], output: &Path) -> Result<u64> {
    let selected = dir.join("selected");
    let (kept, all) = select(source, &selected)?;
    ensure!(kept > 0, "no rule file in {} compiles without includes or external variables", source.display());
    println!("{}: {kept} of {all} files can be concatenated", source.display());
    let ruleset = Ruleset::prepare(&selected, dir.join("compiled"), peers)?;
    join(&rule_files(&ruleset.rules)?, output)?;
    Ok(ruleset.count)
}

/// Concatenates `files` into `output`.
pub(super) fn join(files: &[PathBuf], output: &Path) -> Result<()> {
    let mut text = Vec::new();
    for file in files {
        text.extend(fs::read(file).with_context(|| format!("failed to read {}", file.display()))?);
        text.push(b'\n');
    }
    fs::write(output, text).with_context(|| format!("failed to write {}", output.display()))
}

/// Selects rule files that can share a namespace, and copies them to the directory `to`. Returns the number of files
/// copied and the total number of files.
///
/// Each file must compile alone, without includes or external variables. It must not repeat the name of an earlier
/// rule. It may have a global rule only if it is the only file, because that rule would disable the rules from other
/// files.
pub(super) fn select(source: &Path, to: &Path) -> Result<(usize, usize)> {
    fs::create_dir(to).with_context(|| format!("failed to create {}", to.display()))?;
    let files = rule_files(source)?;
    let (mut seen, mut kept) = (BTreeSet::new(), 0);
    for file in &files {
        let text = fs::read(file).with_context(|| format!("failed to read {}", file.display()))?;
        let Some(names) = rule_names(file) else { continue };
        if names.is_disjoint(&seen) && (files.len() == 1 || !has_global_rule(&String::from_utf8_lossy(&text))) {
            let copy = to.join(format!("{kept:06}.yar"));
            fs::write(&copy, text).with_context(|| format!("failed to write {}", copy.display()))?;
            seen.extend(names);
            kept += 1;
        }
    }
    Ok((kept, files.len()))
}

/// Returns the names of a file's rules, or `None` if the file does not compile on its own.
pub(super) fn rule_names(file: &Path) -> Option<BTreeSet<String>> {
    let mut compiler = Compiler::new().ok()?;
    compiler.disable_include_directive();
    let rules = compiler.add_rules_file(file).ok()?.compile_rules().ok()?;
    Some(rules.get_rules().iter().map(|rule| rule.identifier.to_owned()).collect())
}

/// Returns whether any line of `text` appears to start a global rule. A false positive is harmless: the rule file is
/// only left out of the benchmark.
fn has_global_rule(text: &str) -> bool {
    text.lines().any(|line| line.split_whitespace().find(|word| *word != "private") == Some("global"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selects_only_files_that_can_share_a_namespace() {
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let files = [
            ("a.yar", "private rule first { condition: true }"),
            ("b.yar", "rule other { condition: true } rule first { condition: true }"),
            ("c.yar", "rule variable { condition: filename == \"x\" }"),
            ("d.yar", "private global rule never { condition: false }"),
            ("e.yar", "include \"f.yar\""),
            ("f.yar", "rule other { condition: true }"),
        ];
        for (name, text) in files {
            fs::write(from.path().join(name), text).unwrap();
        }
        let selected = to.path().join("selected");
        assert_eq!(select(from.path(), &selected).unwrap(), (2, 6));
        let texts: Vec<_> = rule_files(&selected).unwrap().iter().map(|it| fs::read_to_string(it).unwrap()).collect();
        assert_eq!(texts, [files[0].1, files[5].1]);
        assert_eq!(select(&from.path().join("d.yar"), &to.path().join("single")).unwrap(), (1, 1));
    }
}
