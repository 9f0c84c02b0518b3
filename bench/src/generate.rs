//! Generates files and rules deterministically from a seed.

use std::fmt::Write;
use std::fs;
use std::ops::Range;
use std::path::Path;

use anyhow::{Context, Result};
use testkit::Rng;

/// Writes `count` distinct files of `size` bytes under `dir`, at most 1,000 per directory. Each is half text and
/// half random bytes, to resemble real files.
pub(crate) fn files(dir: &Path, count: usize, size: usize, seed: u64) -> Result<()> {
    let mut random = Rng::new(seed);
    for number in 0..count {
        let subdir = dir.join(format!("{:03}", number / 1000));
        if number % 1000 == 0 {
            fs::create_dir_all(&subdir).with_context(|| format!("failed to create {}", subdir.display()))?;
        }
        let file = subdir.join(format!("{number:06}.dat"));
        fs::write(&file, contents(size, &mut random)).with_context(|| format!("failed to write {}", file.display()))?;
    }
    Ok(())
}

/// Returns `size` bytes, half text and half random.
pub(crate) fn contents(size: usize, random: &mut Rng) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(size + 8);
    while bytes.len() < size / 2 {
        bytes.extend(format!("{:x} ", random.next_u64()).bytes());
    }
    while bytes.len() < size {
        bytes.extend(random.next_u64().to_le_bytes());
    }
    bytes.truncate(size);
    bytes
}

/// Words that are common in detection rules and also occur in real programs.
const WORDS: [&str; 32] = [
    "connect", "socket", "system", "execve", "getenv", "passwd", "shadow", "crontab", "wget", "curl", "chmod",
    "base64", "eval", "python", "perl", "bash", "ptrace", "memfd", "mprotect", "dlopen", "preload", "proxy", "tunnel",
    "inject", "keylog", "encrypt", "decrypt", "miner", "stratum", "wallet", "payload", "reverse",
];

/// Returns the source of the rules with the given numbers.
///
/// Each resembles an analyst's rule: text patterns with `wide`, `nocase` and `fullword`, a hex pattern with wildcards
/// and a jump, a regular expression, and a condition on counts and file size. The rules almost never match.
///
/// The rule numbered `changed` gets a different hex pattern, which simulates an edit.
pub(crate) fn rules(numbers: Range<u32>, changed: Option<u32>) -> String {
    let mut source = String::new();
    for number in numbers {
        let mut random = Rng::new(u64::from(number));
        let mut word = || random.pick(&WORDS);
        let (call, command, dir_name, verb, noun) = (word(), word(), word(), word(), word());
        let tag = random.below(10_000);
        let code = random.next_u64();
        let code = if changed == Some(number) { !code } else { code };
        let hex = |value: u64| value.to_be_bytes().map(|byte| format!("{byte:02X}")).join(" ");
        let (before, after) = (hex(code), hex(random.next_u64()));
        writeln!(
            source,
            r#"rule generated_{number:04} {{
  meta:
    description = "rule {number}, made from its number"
  strings:
    $call = "{call}_{tag}" ascii wide
    $command = "{command} --{tag}" nocase
    $place = "/{dir_name}/{verb}{tag}" fullword
    $code = {{ {before} ?? ?? [2-6] {after} }}
    $line = /{verb}[_-]{noun}[0-9]{{2,6}}={tag}/
  condition:
    filesize < 200MB and ($code or 2 of ($call, $command, $place, $line))
}}
"#
        )
        .expect("writing to a string cannot fail");
    }
    source
}

/// Copies a rule file, or a directory of them recursively, and returns the number of rules.
pub(crate) fn copy_rules(from: &Path, to: &Path) -> Result<u32> {
    if from.is_dir() {
        fs::create_dir_all(to).with_context(|| format!("failed to create {}", to.display()))?;
        let entries = fs::read_dir(from).with_context(|| format!("failed to read {}", from.display()))?;
        let copied = entries.map(|entry| {
            let entry = entry.with_context(|| format!("failed to read {}", from.display()))?;
            copy_rules(&entry.path(), &to.join(entry.file_name()))
        });
        return copied.sum();
    }
    if !from.extension().is_some_and(|extension| extension == "yar" || extension == "yara") {
        return Ok(0);
    }
    let text = fs::read_to_string(from).with_context(|| format!("failed to read {}", from.display()))?;
    fs::write(to, &text).with_context(|| format!("failed to write {}", to.display()))?;
    Ok(u32::try_from(text.lines().filter(|line| starts_rule(line)).count())?)
}

fn starts_rule(line: &str) -> bool {
    let words = line.split_whitespace().skip_while(|word| ["private", "global"].contains(word));
    line.starts_with(|character: char| character.is_ascii_lowercase()) && words.take(1).eq(["rule"])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_files() {
        let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for dir in [&one, &other] {
            files(dir.path(), 3, 100, 7).unwrap();
        }
        let read = |dir: &tempfile::TempDir, name| fs::read(dir.path().join("000").join(name)).unwrap();
        assert_eq!(read(&one, "000002.dat"), read(&other, "000002.dat"));
        assert_ne!(read(&one, "000001.dat"), read(&one, "000002.dat"));
        assert_eq!(read(&one, "000000.dat").len(), 100);
    }

    #[test]
    fn copies_examples_and_counts_their_rules() {
        let examples = testkit::package_path("../examples/rules/miners");
        let copy = tempfile::tempdir().unwrap();
        let rules = copy_rules(&examples, copy.path()).unwrap();
        let text = fs::read_to_string(copy.path().join("programs.yar")).unwrap()
            + &fs::read_to_string(copy.path().join("configurations.yar")).unwrap();
        assert_eq!(usize::try_from(rules).unwrap(), text.matches("condition:").count());
        assert!(!starts_rule("    rule of thumb") && starts_rule("private rule x {") && !starts_rule("// rule"));
    }

    #[test]
    fn exactly_one_rule_changes() {
        let (before, after) = (rules(0..10, None), rules(0..10, Some(4)));
        let different: Vec<_> = before
            .split("rule generated_")
            .zip(after.split("rule generated_"))
            .filter(|(old, new)| old != new)
            .collect();
        assert_eq!(different.len(), 1);
        assert!(different[0].0.starts_with("0004 "), "{}", different[0].0);
    }
}
