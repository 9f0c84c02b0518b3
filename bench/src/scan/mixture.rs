//! Generates rules with the same mix of features as public collections.
//!
//! The proportions were counted in two collections of 7,000 rules. Most rules apply only to files of one type and
//! limited size. They require all or some of their text or hex patterns to match. 1 rule in 30 reads PE headers. Most
//! strings are unique to their rule, but some occur in ordinary programs.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use testkit::Rng;

/// Number of rules per generated file. Public collections average about 7.
const RULES_PER_FILE: u32 = 10;

/// Strings that also occur in ordinary programs.
const COMMON: [&str; 16] = [
    "GetProcAddress",
    "CreateRemoteThread",
    "cmd.exe /c",
    "User-Agent: ",
    "/bin/sh",
    "kernel32.dll",
    "/proc/self/exe",
    "password",
    "Content-Length",
    "SeDebugPrivilege",
    "VirtualAlloc",
    "LD_PRELOAD",
    "socket",
    "base64_decode",
    "wget http",
    "/etc/passwd",
];
const WORDS: [&str; 24] = [
    "agent", "beacon", "bot", "cache", "client", "config", "drop", "export", "gate", "hook", "inject", "key", "load",
    "miner", "panel", "proxy", "remote", "scan", "shell", "steal", "task", "tunnel", "update", "vault",
];
const CODE: [&str; 6] = [
    "55 8B EC 83 EC",
    "48 89 5C 24 08 57",
    "6A 40 68 00 30 00 00",
    "E8 00 00 00 00 5B",
    "41 54 55 53 48 83 EC",
    "8B 45 08 33 D2",
];

/// Writes `count` rules under `dir`. Each rule depends only on its number, so a smaller set is a prefix of a larger
/// one.
pub(super) fn write(dir: &Path, count: u32) -> Result<()> {
    fs::create_dir_all(dir).with_context(|| format!("failed to create {}", dir.display()))?;
    for first in (0..count).step_by(RULES_PER_FILE as usize) {
        let mut source = "import \"pe\"\n".to_owned();
        (first..count.min(first + RULES_PER_FILE)).for_each(|number| source.push_str(&rule(number)));
        let file = dir.join(format!("generated_{first:05}.yar"));
        fs::write(&file, source).with_context(|| format!("failed to write {}", file.display()))?;
    }
    Ok(())
}

fn rule(number: u32) -> String {
    let mut random = Rng::new(u64::from(number) << 20);
    let strings = 1 + random.below(8) + random.below(4);
    let is_code = random.percent(30);
    let mut source = format!("\nrule mixture_{number:05} {{\n  strings:\n");
    for string in 0..strings {
        let pattern = match random.below(100) {
            0..3 => expression(&mut random),
            _ if is_code => code(&mut random),
            // A common string is never a rule's only pattern.
            _ => text(string == 0 && strings > 1 && random.percent(30), &mut random),
        };
        writeln!(source, "    $s{string} = {pattern}").expect("writing to a string cannot fail");
    }
    writeln!(source, "  condition:\n    {}\n}}", condition(strings, &mut random))
        .expect("writing to a string cannot fail");
    source
}

fn text(is_common: bool, random: &mut Rng) -> String {
    let (one, other, tag) = (random.pick(&WORDS), random.pick(&WORDS), random.below(100_000));
    let text = match random.below(10) {
        _ if is_common => random.pick(&COMMON).to_owned(),
        0..4 => format!("{one}_{other}{tag}.exe"),
        4..6 => format!("\\\\{one}\\\\{other}\\\\{tag}.pdb"),
        6..8 => format!("{one} {other} failed: {tag}"),
        _ => format!("http://{one}-{other}{tag}.example/"),
    };
    let modifiers = match random.below(100) {
        0..45 => "fullword ascii",
        45..65 => "ascii",
        65..75 => "ascii wide",
        75..90 => "fullword wide",
        90..95 => "nocase",
        _ => "ascii wide nocase",
    };
    format!("\"{text}\" {modifiers}")
}

fn code(random: &mut Rng) -> String {
    let mut bytes = |count: u64| (0..count).map(|_| format!("{:02X}", random.below(256))).collect::<Vec<_>>().join(" ");
    let (before, between, after) = (bytes(4), bytes(6), bytes(5));
    let start = random.pick(&CODE);
    match random.below(4) {
        0 => format!("{{ {start} {before} {between} }}"),
        1 => format!("{{ {start} ?? {before} ?? ?? {between} }}"),
        2 => format!("{{ {start} {before} [2-8] {between} ?? {after} }}"),
        _ => format!("{{ {before} ( 74 | 75 | 0F 84 ) ?? {between} [4] {after} }}"),
    }
}

fn expression(random: &mut Rng) -> String {
    let (one, other, tag) = (random.pick(&WORDS), random.pick(&WORDS), random.below(1_000));
    match random.below(3) {
        0 => format!("/{one}[_-]{other}[0-9]{{2,6}}={tag}/"),
        1 => format!("/https?:\\/\\/[a-z0-9.-]{{4,24}}\\/{one}{tag}\\.php/ nocase"),
        _ => format!("/({one}|{other})_[a-f0-9]{{8}}\\.(dll|so)/"),
    }
}

fn condition(strings: u64, random: &mut Rng) -> String {
    let some = (strings / 2).max(2).min(strings);
    let found = match random.below(100) {
        0..50 => "all of them".to_owned(),
        50..60 if strings > 3 => "any of ($s0, $s1) and 2 of them".to_owned(),
        50..90 => format!("{some} of them"),
        90..95 if strings > 1 => format!("#s1 > 2 or {some} of ($s*)"),
        _ => "$s0 at 0 or all of them".to_owned(),
    };
    let kind = match random.below(100) {
        0..58 => "uint16(0) == 0x5a4d and ",
        58..64 => "uint32(0) == 0x464c457f and ",
        64..67 => "uint16(0) == 0x3f3c and ",
        _ => "",
    };
    let size = match random.below(100) {
        0..58 => format!("filesize < {}KB and ", 100 << random.below(7)),
        _ => String::new(),
    };
    let header = match random.below(100) {
        0..2 => format!("pe.imphash() == \"{:016x}{:016x}\" or ", random.next_u64(), random.next_u64()),
        2 => format!("pe.exports(\"{}{}\") or ", random.pick(&WORDS), random.below(100)),
        3 => "pe.number_of_sections > 4 and ".to_owned(),
        _ => String::new(),
    };
    format!("{header}{kind}{size}({found})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn smaller_ruleset_is_a_prefix_of_a_larger_one() {
        let (few, more) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        write(few.path(), 10).unwrap();
        write(more.path(), 25).unwrap();
        let read = |dir: &Path, name| fs::read_to_string(dir.join(name)).unwrap();
        assert_eq!(read(few.path(), "generated_00000.yar"), read(more.path(), "generated_00000.yar"));
        assert_eq!(read(more.path(), "generated_00020.yar").matches("\nrule ").count(), 5);
        assert_eq!(fs::read_dir(more.path()).unwrap().count(), 3);
    }

    #[test]
    fn libyara_compiles_all_generated_rules() {
        let rules: String = (0..2_000).map(rule).collect();
        let compiler = yara::Compiler::new().unwrap().add_rules_str(&format!("import \"pe\"\n{rules}")).unwrap();
        assert_eq!(compiler.compile_rules().unwrap().get_rules().len(), 2_000);
    }
}
