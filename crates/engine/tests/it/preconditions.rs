//! Tests that a prefiltered scan gives the same results as running all units.

use std::{collections::BTreeSet, fmt::Write as _, io::Write as _, os::unix::fs::FileExt as _, path::Path};

use engine::{FileVars, Hit, PrefilterMode};
use rules::{program, split};
use testkit::Rng;
use types::{Engine, RulesetArtifact, RulesetSource};

use crate::{TIMEOUT, index::IndexCheck, loaded, source};

/// One program, compiled with and without the prefilter.
struct Pair {
    program: rules::Program,
    prefiltered: engine::Program,
    full: engine::Program,
    index: IndexCheck,
}

impl Pair {
    fn new(to: &RulesetArtifact, from: Option<&RulesetArtifact>) -> Self {
        let program = program(to, from);
        let (prefiltered, full) =
            (loaded(&program.units, PrefilterMode::Strict), loaded(&program.units, PrefilterMode::Off));
        Self { prefiltered, full, index: IndexCheck::new(&program.units), program }
    }

    /// Asserts that both report the same hits, and that a content index would hide none. Returns whether all units were
    /// skipped, and the number of hits.
    fn assert_same(&self, bytes: &[u8]) -> (bool, usize) {
        let vars = FileVars::new(b"dir/sample.bin", bytes.len() as u64);
        // libyara fails on some files, which leaves no result to compare with.
        let Ok(mut expected) = self.full.scanner().scan_mem(bytes, &vars, TIMEOUT) else { return (false, 0) };
        let mut scanner = self.prefiltered.scanner();
        let mut found = scanner.scan_mem(bytes, &vars, TIMEOUT).unwrap();
        let counts = |hit: &Hit| self.program.owners.get(&hit.namespace, &hit.rule).is_some();
        expected.retain(counts);
        found.retain(counts);
        let shown = || {
            let units = &self.program.units;
            let preconditions: Vec<_> = units.iter().map(|unit| (&unit.rules, units.explain(unit))).collect();
            format!("{:#?}\n{preconditions:#?}\nin {:?}", units.sources(), String::from_utf8_lossy(bytes))
        };
        assert_eq!(found, expected, "{}", shown());
        self.index.assert_finds(&expected, bytes, &vars);
        (scanner.last_candidates().is_empty(), found.len())
    }
}

/// A pattern's source text, and bytes that it usually matches.
struct Pattern {
    written: String,
    sample: Vec<u8>,
}

const PIECES: [&str; 12] =
    ["connect", "--1234", "a.b/c", "WinExec", "GET /", "AAAA", "x1", "0123456789", "q", "pass word", "_z_", "eval("];

fn text(rng: &mut Rng) -> Pattern {
    let mut bytes = Vec::new();
    let mut written = String::new();
    for _ in 0..=rng.index(3) {
        match rng.index(8) {
            0 => {
                let byte = u8::try_from(rng.index(256)).unwrap();
                bytes.push(byte);
                write!(written, "\\x{byte:02x}").unwrap();
            }
            1 => {
                let (escape, byte) = [("\\t", b'\t'), ("\\n", b'\n'), ("\\\"", b'"'), ("\\\\", b'\\')][rng.index(4)];
                bytes.push(byte);
                written.push_str(escape);
            }
            2 => {
                bytes.extend("é".as_bytes());
                written.push('é');
            }
            _ => {
                let chunk = rng.pick(&PIECES);
                bytes.extend(chunk.as_bytes());
                written.push_str(chunk);
            }
        }
    }
    let modifiers = rng.pick(&[
        "",
        "",
        "ascii",
        "wide",
        "ascii wide",
        "nocase",
        "nocase wide",
        "nocase ascii wide",
        "fullword",
        "xor",
        "xor(1-9)",
        "base64",
        "private",
        "fullword wide nocase",
        "base64wide ascii",
        "xor wide",
        "xor(1-9) ascii wide",
    ]);
    Pattern { written: format!("\"{written}\" {modifiers}"), sample: apply_modifiers(rng, modifiers, bytes) }
}

/// Transforms `bytes` as the modifiers allow, except for `xor` and `base64`.
fn apply_modifiers(rng: &mut Rng, modifiers: &str, mut bytes: Vec<u8>) -> Vec<u8> {
    if modifiers.contains("nocase") {
        for byte in &mut bytes {
            if rng.index(2) == 0 {
                *byte ^= if byte.is_ascii_alphabetic() { 0x20 } else { 0 };
            }
        }
    }
    if modifiers.contains("xor") {
        let key = u8::try_from(rng.index(10)).unwrap();
        bytes.iter_mut().for_each(|byte| *byte ^= key);
    }
    if modifiers.contains("wide") && (!modifiers.contains("ascii") || rng.index(2) == 0) {
        bytes = bytes.into_iter().flat_map(|byte| [byte, 0]).collect();
    }
    bytes
}

fn hex(rng: &mut Rng) -> Pattern {
    let mut written = "{ ".to_owned();
    let mut sample = Vec::new();
    for step in 0..3 + rng.index(10) {
        let byte = PIECES[rng.index(4)].as_bytes()[rng.index(5)];
        match rng.index(10) {
            0 if step > 0 => written.push_str("?? "),
            9 => {
                // These bytes differ only in the ASCII case bit.
                written.push_str("( 00 | 20 ) ");
                sample.push([0, b' '][rng.index(2)]);
                continue;
            }
            1 => write!(written, "{:X}? ", byte >> 4).unwrap(),
            2 => write!(written, "~{:02X} ", byte ^ 1).unwrap(),
            3 => write!(written, "( {byte:02X} | 00 01 /* | */ ) ").unwrap(),
            4 => write!(written, "( 02 03 04 | {byte:02x} ) ").unwrap(),
            5 if step > 0 => {
                // libyara truncates bounds to 32 bits.
                let jump = rng.pick(&["0-2", "0-2", "4294967296-2", "4294967296-4294967298", "4294967298"]);
                write!(written, "[{jump}] {byte:02X} ").unwrap();
                sample.extend(std::iter::repeat_n(b'-', rng.index(3)));
            }
            _ => write!(written, "{byte:02X}{}", rng.pick(&[" ", ""])).unwrap(),
        }
        sample.push(byte);
    }
    written.push_str(" 41 }");
    sample.push(b'A');
    Pattern { written, sample }
}

fn regex(rng: &mut Rng) -> Pattern {
    if rng.index(6) == 0 {
        return split_regex(rng);
    }
    let (body, sample) = sequence(rng, 0);
    let flags = rng.pick(&["", "", "i", "s", "is"]);
    let modifiers = rng.pick(&["", "", "wide", "ascii wide", "nocase", "fullword", "nocase wide"]);
    let effective = format!("{modifiers} {}", if flags.contains('i') { "nocase" } else { "" });
    Pattern { written: format!("/{body}/{flags} {modifiers}"), sample: apply_modifiers(rng, &effective, sample) }
}

/// Generates a regular expression with a gap at which libyara may split it in two.
fn split_regex(rng: &mut Rng) -> Pattern {
    let gap = rng.pick(&["{0,300}", "{,200}", "{201,300}", "{3,}", "{,9}"]);
    let modifiers = rng.pick(&["", "wide", "ascii wide", "ascii wide nocase"]);
    let mut sample = apply_modifiers(rng, modifiers, b"connect".to_vec());
    sample.extend(vec![b'-'; if gap.starts_with("{201") { 201 + rng.index(99) } else { rng.index(12) }]);
    sample.extend(apply_modifiers(rng, modifiers, b"WinExec".to_vec()));
    Pattern { written: format!("/connect.{gap}?WinExec/ {modifiers}"), sample }
}

fn sequence(rng: &mut Rng, depth: usize) -> (String, Vec<u8>) {
    let (mut written, mut sample) = (String::new(), Vec::new());
    for _ in 0..1 + rng.index(4) {
        let (atom, once): (String, Vec<u8>) = match rng.index(if depth > 2 { 8 } else { 12 }) {
            11 => {
                let (class, members) =
                    [("[\\x00 ]", b"\0 "), ("[\\n*]", b"\n*"), ("[]-a]", b"-a"), ("[@`]", b"@`")][rng.index(4)];
                (class.to_owned(), vec![members[rng.index(2)]])
            }
            0 => ("[0-9a-f]".to_owned(), b"7".to_vec()),
            1 => ("[^\\]x-]".to_owned(), b"m".to_vec()),
            2 => (".".to_owned(), b"!".to_vec()),
            3 => ("\\x41".to_owned(), b"A".to_vec()),
            4 => ("\\.".to_owned(), b".".to_vec()),
            5..8 => {
                let chunk: String = rng.pick(&PIECES).chars().filter(char::is_ascii_alphanumeric).collect();
                (chunk.clone(), chunk.into_bytes())
            }
            _ => {
                let (one, sample_of_one) = sequence(rng, depth + 1);
                match rng.index(3) {
                    0 => (format!("({one})"), sample_of_one),
                    way => {
                        let (other, sample_of_other) = sequence(rng, depth + 1);
                        (format!("({one}|{other})"), if way == 1 { sample_of_one } else { sample_of_other })
                    }
                }
            }
        };
        // A quantifier applies only to the last byte of a literal.
        let last: Vec<u8> =
            if atom.starts_with(['(', '[', '.', '\\']) { once.clone() } else { once[once.len() - 1..].to_vec() };
        let (quantifier, more, without) = match rng.index(15) {
            0 => ("*", rng.index(2), true),
            1 => ("+", rng.index(2), false),
            2 => ("?", 0, rng.index(2) == 0),
            3 => ("{1,3}", rng.index(2), false),
            4 => ("{2}", 1, false),
            5 => ("{,2}", 0, rng.index(2) == 0),
            6 => ("+?", 0, false),
            7 => ("{0,1}", 0, true),
            // libyara truncates these to {2} and {0,1}.
            8 => ("{4294967298}", 1, false),
            9 => ("{4294967296,4294967297}", 0, true),
            _ => ("", 0, false),
        };
        write!(written, "{atom}{quantifier}").unwrap();
        sample.extend(&once);
        if without && more == 0 {
            sample.truncate(sample.len() - last.len());
        }
        for _ in 0..more {
            sample.extend(&last);
        }
    }
    (written, sample)
}

/// Constants with which sums, products and shifts overflow.
const LARGE: [&str; 4] = ["0x7fffffffffffffff", "0x7ffffffffffffffe", "0x4000000000000000", "4294967296"];

/// Quantifiers that are undefined, negative or 0 for some files.
const COMPUTED: [&str; 7] = [
    "pe.signatures[0].version",
    "pe.number_of_sections",
    "uint8(40)",
    "filesize - 20",
    "#_0",
    "6 % pe.IMPORT_DELAYED",
    "1 - 1",
];

fn condition(rng: &mut Rng, patterns: usize, earlier: usize, depth: usize) -> String {
    if depth < 3 && rng.index(2) == 0 {
        let (one, other) = (condition(rng, patterns, earlier, depth + 1), condition(rng, patterns, earlier, depth + 1));
        return match rng.index(8) {
            0..3 => format!("({one} and {other})"),
            3..5 => format!("({one} or {other})"),
            5 => format!("{one} and {other}"),
            6 => format!("not ({one}) or {other}"),
            _ => format!("({one}) and not {other}"),
        };
    }
    let p = rng.index(patterns);
    let number = rng.index(4);
    let quantifier = rng.pick(&["any", "all", "none", "1", "2", "0", "50%", "3", "1%"]);
    let set = match rng.index(5) {
        0 => "($_0, $_0)".to_owned(),
        1 => format!("($_{p})"),
        2 => format!("($_0, $_{p})"),
        3 => "($_*)".to_owned(),
        _ => "them".to_owned(),
    };
    let body = rng.pick(&[
        "$",
        "# > 0",
        "$ at 0",
        "@ < 30",
        "filesize > 3",
        "not $",
        "# > 1 or $ in (0..9)",
        "! > 2",
        "!",
        "@ + 1 or $",
        "# > #_0",
    ]);
    match rng.index(34) {
        0 => format!("$_{p} at {}", rng.index(3)),
        1 => format!("$_{p} in (0..{})", rng.index(40)),
        2 => format!("#_{p} > {number}"),
        3 => format!("#_{p} >= {number}"),
        4 => format!("#_{p} == {number}"),
        5 => format!("#_{p} != {number}"),
        6 => format!("#_{p} in (0..{}) > {number}", rng.index(60)),
        7 => format!("@_{p} < {}", rng.index(60)),
        8 => format!("@_{p}[{}] + !_{p} > 2", 1 + number),
        9 => format!("{quantifier} of {set}"),
        10 => format!("{quantifier} of {set}"),
        11 => format!("any of {set} in (0..{})", rng.index(40)),
        12 => format!("{} of {set} at 0", rng.pick(&["any", "all", "1"])),
        13 | 14 if !quantifier.contains('%') => format!("for {quantifier} of {set} : ( {body} )"),
        15 => format!("for {} i in (0..3) : ( $_{p} at i )", rng.pick(&["any", "all", "none", "2"])),
        16 => format!("filesize > {}", rng.index(60)),
        17 => format!("defined @_{p}"),
        18 => format!("not $_{p}"),
        19 if earlier > 0 => format!("r{}", rng.index(earlier)),
        20 if earlier > 0 => format!("{} of (r*)", rng.pick(&["any", "all", "none", "2"])),
        21 => format!("uint16(0) != 0x5a4d and $_{p}"),
        22 => format!("#_{p} < {number}"),
        23 => format!("for any i in (1..#_{p}) : ( @_{p}[i] > {number} )"),
        24 => format!("#_{p} > #_{}", rng.index(patterns)),
        25 => format!("#_{p} + #_0 > #_{} + {number}", rng.index(patterns)),
        26 => format!("#_{p} > #_{} + {}", rng.index(patterns), rng.pick(&LARGE)),
        27 => format!("filesize {} {} < 0", rng.pick(&["+", "-", "*", "<<"]), rng.pick(&LARGE)),
        28 => format!("{} of {set}{}", rng.pick(&COMPUTED), rng.pick(&["", " at 0", " in (0..30)"])),
        29 => format!("for {} of {set} : ( {body} )", rng.pick(&COMPUTED)),
        30 => format!("for {} i in (0..3) : ( $_{p} at i )", rng.pick(&COMPUTED)),
        31 => format!("({})% of {set}", rng.pick(&COMPUTED[..5])),
        _ => format!("$_{p}"),
    }
}

/// Generates a rule source and bytes that its patterns match.
pub(crate) fn rules_of(rng: &mut Rng) -> (String, Vec<Vec<u8>>) {
    let mut written = "import \"pe\"\n".to_owned();
    let mut samples = Vec::new();
    for rule in 0..1 + rng.index(4) {
        let modifier = ["", "", "", "", "private ", "global "][rng.index(6)];
        write!(written, "{modifier}rule r{rule} {{ strings:").unwrap();
        let patterns = 1 + rng.index(4);
        for pattern in 0..patterns {
            let Pattern { written: pattern_text, sample } = match rng.index(4) {
                0 | 1 => text(rng),
                2 => hex(rng),
                _ => regex(rng),
            };
            write!(written, "\n  $_{pattern} = {pattern_text}").unwrap();
            samples.push(sample);
        }
        let condition = condition(rng, patterns, rule, 0);
        writeln!(written, "\n  condition: {condition} }}").unwrap();
    }
    (written, samples)
}

/// Generates a file from intact, truncated or corrupted samples with filler between them.
pub(crate) fn file(rng: &mut Rng, samples: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for _ in 0..rng.index(6) {
        let sample = &samples[rng.index(samples.len())];
        match rng.index(8) {
            0 => bytes.extend(&sample[rng.index(sample.len().max(1)).min(sample.len())..]),
            1 if !sample.is_empty() => {
                let at = bytes.len() + rng.index(sample.len());
                bytes.extend(sample);
                bytes[at] ^= 0x20;
            }
            2 => bytes.extend(sample.to_ascii_uppercase()),
            _ => bytes.extend(sample),
        }
        bytes.extend(rng.pick(&["", " ", "\0", "\n", "abc", "\0\0\0"]).as_bytes());
    }
    bytes
}

#[test]
fn prefilter_preserves_results_for_random_rules() {
    let (mut programs, mut files, mut filtered_out, mut found) = (0, 0, 0, 0);
    for seed in 0..seeds() {
        let mut rng = Rng::new(seed);
        let (written, samples) = rules_of(&mut rng);
        let sources = vec![source("n", &written)];
        // Skip sources that do not compile, for example because a base64 pattern is too short.
        if engine::compile(&[engine::Part { name: "", sources: &sources }]).is_err() {
            continue;
        }
        let pair = Pair::new(&split(sources), None);
        programs += 1;
        for _ in 0..24 {
            let (separated, hits) = pair.assert_same(&file(&mut rng, &samples));
            files += 1;
            filtered_out += usize::from(separated);
            found += hits;
        }
    }
    let counted = format!("{programs} programs, {files} files, {filtered_out} filtered out, {found} hits");
    println!("{counted}");
    let enough = filtered_out * 20 > files && found * 8 > files;
    assert!(enough && programs as u64 * 2 > seeds(), "the generator produced too few useful cases: {counted}");
}

/// Returns the number of seeds to test. The test has passed with 30,000.
fn seeds() -> u64 {
    std::env::var("DRAGNET_NEED_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(testkit::budget(40, 240))
}

fn examples() -> Vec<RulesetSource> {
    let dir = testkit::package_path("../../examples/rules");
    rules::load(&dir).unwrap().into_iter().map(rules::LoadedSource::into_source).collect()
}

/// Returns the example samples, the example rule sources (which contain their own patterns) and some local files.
fn real_files() -> Vec<Vec<u8>> {
    let samples = testkit::package_path("../../examples/samples");
    let mut files: Vec<_> = examples().into_iter().map(|source| source.text.into_bytes()).collect();
    for begin in [&b"\x7fELF\x02\x01\x01"[..], b"MZ", b"#!/bin/sh\n", b"<?php\n"] {
        let texts = examples().into_iter().map(|source| source.text.into_bytes());
        files.extend(texts.map(|text| [begin, &text].concat()));
    }
    for (dir, max) in [(samples.as_path(), 100), (Path::new("/usr/bin"), 60), (Path::new("/etc"), 40)] {
        let mut paths: Vec<_> = std::fs::read_dir(dir).unwrap().flatten().map(|entry| entry.path()).collect();
        paths.sort();
        let fits = |path: &&std::path::PathBuf| {
            std::fs::metadata(path).is_ok_and(|metadata| metadata.is_file() && metadata.len() < 100_000)
        };
        files.extend(paths.iter().filter(fits).take(max).filter_map(|path| std::fs::read(path).ok()));
    }
    files
}

#[test]
fn prefilter_preserves_results_for_real_files() {
    let files = real_files();
    let pair = Pair::new(&split(examples()), None);
    let found: usize = files.iter().map(|bytes| pair.assert_same(bytes).1).sum();
    assert!(found > 20, "{found} hits");
}

#[test]
fn finds_literals_across_chunk_boundaries() {
    let prefiltered = "rule r { strings: $a = \"needle-in-a-stack\" condition: $a }".to_owned();
    // Too many literals for the SIMD searcher, with lengths that cover each search strategy.
    let many = |number| {
        format!("rule m{number} {{ strings: $a = \"needle {number}\" $b = \"n{number}\" condition: any of them }}\n")
    };
    let many = (100..300).map(many).collect::<String>() + &prefiltered;
    let vars = FileVars::new(b"dir/sample.bin", 0);
    // Offsets around chunk boundaries.
    let chunk = 256 << 10;
    let places = [0, 1, 2, 3, 4079, 4080, 4085, 4093, 4096, chunk - 17, chunk - 9, chunk - 1, chunk, 3 * chunk - 17];
    for text in [&prefiltered, &many] {
        let pair = Pair::new(&split(vec![source("n", text)]), None);
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&vec![b'.'; 3 * chunk]).unwrap();
        assert_eq!(pair.prefiltered.scanner().scan_fd(&file, &vars, TIMEOUT).unwrap(), []);
        for place in places {
            file.write_all_at(b"needle-in-a-stack", place as u64).unwrap();
            let hits = pair.prefiltered.scanner().scan_fd(&file, &vars, TIMEOUT).unwrap();
            let offsets: BTreeSet<_> = hits.iter().flat_map(|hit| &hit.matches).map(|found| found.offset).collect();
            assert_eq!(offsets, BTreeSet::from([place as u64]));
            file.write_all_at(&[b'.'; 17], place as u64).unwrap();
        }
    }
}

#[test]
fn a_file_that_cannot_be_read_is_not_clean() {
    let pair = Pair::new(&split(vec![source("n", "rule r { strings: $a = \"needle\" condition: $a }")]), None);
    let dir = tempfile::tempdir().unwrap();
    let opened_for_writing = std::fs::File::create(dir.path().join("file")).unwrap();
    let vars = FileVars::new(b"file", 0);
    let scanned = pair.prefiltered.scanner().scan_fd(&opened_for_writing, &vars, TIMEOUT);
    assert_eq!(scanned, Err(engine::ScanError::Unreadable));
}

#[test]
fn prefilter_search_respects_the_timeout() {
    let pair = Pair::new(&split(vec![source("n", "rule r { strings: $a = \"needle\" condition: $a }")]), None);
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&[b'.'; 1000]).unwrap();
    let scanned = pair.prefiltered.scanner().scan_fd(&file, &FileVars::new(b"file", 0), std::time::Duration::ZERO);
    assert_eq!(scanned, Err(engine::ScanError::TimedOut));
}

#[test]
fn self_check_detects_and_corrects_a_false_negative() {
    let text =
        "rule right { strings: $a = \"needle\" condition: $a } rule wrong { strings: $a = \"needle\" condition: $a }";
    let units = program(&split(vec![source("n", text)]), None).units;
    // Inject a false negative by declaring that one unit can never match.
    let mut written = serde_json::to_value(&units).unwrap();
    written["units"][1]["precondition"] = "Never".into();
    let units: rules::Units = serde_json::from_value(written).unwrap();
    let program = loaded(&units, PrefilterMode::On { check_every: 3 });
    let mut scanner = program.scanner();
    let vars = FileVars::new(b"file", 0);
    let names = |hits: Vec<Hit>| hits.into_iter().map(|hit| hit.rule).collect::<Vec<_>>();
    let found: Vec<_> = (0..3).map(|_| names(scanner.scan_mem(b"needle", &vars, TIMEOUT).unwrap())).collect();
    assert_eq!(found, [vec!["right"], vec!["right", "wrong"], vec!["right"]]);
    let false_negatives = scanner.take_false_negatives();
    assert_eq!(false_negatives.iter().map(|false_negatives| &false_negatives.rule[..]).collect::<Vec<_>>(), ["wrong"]);
    assert_eq!(false_negatives[0].unit, units.get(1).digest);
    assert_eq!(scanner.take_false_negatives(), []);
}

/// Timeout in seconds for a 2 s scan, generous enough for a busy machine.
const LONG_TIMEOUT_SECS: u64 = 1_000;

/// The names of the matching rules, and the failed rules with their errors.
type ScanResults = (Vec<String>, Vec<(String, engine::ScanError)>);

/// Scans `bytes` with and without the prefilter, and returns the result, which must be the same.
fn scan_both_ways(text: &str, bytes: &[u8], timeout: u64) -> ScanResults {
    let units = program(&split(vec![source("n", text)]), None).units;
    let [with, without] = [PrefilterMode::default(), PrefilterMode::Off].map(|mode| {
        let program = loaded(&units, mode);
        let mut scanner = program.scanner();
        let timeout = std::time::Duration::from_secs(timeout);
        let hits = scanner.scan_mem(bytes, &FileVars::new(b"file", bytes.len() as u64), timeout).unwrap();
        let rule_failures =
            scanner.take_rule_failures().into_iter().map(|rule_failures| (rule_failures.rule, rule_failures.error));
        (hits.into_iter().map(|hit| hit.rule).collect(), rule_failures.collect())
    });
    assert_eq!(with, without);
    with
}

#[test]
fn disabled_pattern_fails_only_its_rule() {
    let text = "rule behind_zeros { strings: $a = { 00 00 [300-400] 4D 5A 90 00 } condition: $a }
        rule zeros { strings: $a = { 00 00 00 } condition: $a }
        rule program { strings: $a = { 4D 5A 90 00 } condition: $a }";
    for (zeros, found, rule_failures) in [
        (900_000, vec!["behind_zeros", "program", "zeros"], vec![]),
        (1_100_000, vec!["program", "zeros"], vec![("behind_zeros".to_owned(), engine::ScanError::TooManyMatches)]),
    ] {
        let bytes = [&vec![0; zeros][..], b"MZ\x90\x00"].concat();
        assert_eq!(
            scan_both_ways(text, &bytes, LONG_TIMEOUT_SECS),
            (found.into_iter().map(str::to_owned).collect(), rule_failures),
            "{zeros}"
        );
    }
}

#[test]
fn isolates_failing_rules_among_many() {
    let fast = |number| format!("rule quick{number:02} {{ condition: filesize > {number} }} ");
    let failing = |name| format!("rule {name} {{ strings: $a = \"a\" condition: #a > 2000000 }} ");
    // Each step of the bisection collects a million matches, and fewer rules need fewer steps.
    let numbers = 10..testkit::budget(14, 50);
    let text = numbers.clone().map(fast).collect::<String>() + &failing("first") + &failing("second");
    let (found, rule_failures) = scan_both_ways(&text, &[b'a'; 1_000_100], LONG_TIMEOUT_SECS);
    assert_eq!(found, numbers.map(|number| format!("quick{number}")).collect::<Vec<_>>());
    assert_eq!(rule_failures, ["first", "second"].map(|name| (name.to_owned(), engine::ScanError::TooManyMatches)));
}

#[test]
fn reports_the_failure_of_a_single_rule() {
    let text = "rule alone { strings: $a = \"a\" condition: #a > 2000000 }";
    let expected = vec![("alone".to_owned(), engine::ScanError::TooManyMatches)];
    assert_eq!(scan_both_ways(text, &[b'a'; 1_000_100], LONG_TIMEOUT_SECS), (vec![], expected));
    let text = "rule alone { strings: $a = \"a\" condition: #a > 5 }";
    assert_eq!(scan_both_ways(text, &[b'a'; 1_000_100], LONG_TIMEOUT_SECS), (vec!["alone".to_owned()], vec![]));
}

#[test]
fn disabled_pattern_does_not_fail_a_rule_that_a_match_rules_out() {
    let text = "rule strong { strings: $a = \"a\" condition: $a }
        rule weak { strings: $a = \"a\" condition: not strong and ($a) }";
    assert_eq!(scan_both_ways(text, &[b'a'; 1_000_100], LONG_TIMEOUT_SECS), (vec!["strong".to_owned()], vec![]));
}

#[test]
fn slow_rule_does_not_affect_other_rules() {
    let slow = "for all i in (0..filesize - 1) : (for all j in (0..filesize - 1) : (uint8(i) + uint8(j) >= 0))";
    let text =
        format!("rule a {{ condition: {slow} }} rule b {{ condition: true }} rule c {{ condition: filesize > 9 }}");
    let (found, rule_failures) = scan_both_ways(&text, &vec![b'a'; 90_000], 1);
    assert_eq!(found, ["b", "c"]);
    assert_eq!(rule_failures, [("a".to_owned(), engine::ScanError::TimedOut)]);
}

#[test]
fn match_does_not_hide_a_failure_in_the_same_unit() {
    let text = "rule always { condition: true } rule count { strings: $a = \"a\" condition: #a > 2000000 }";
    let program =
        loaded(&rules::Units::from_whole_sources(Engine::Libyara, vec![source("n", text)]), PrefilterMode::Off);
    let mut scanner = program.scanner();
    let found = scanner.scan_mem(&[b'a'; 1_000_100], &FileVars::new(b"file", 1_000_100), TIMEOUT).unwrap();
    assert_eq!(found.iter().map(|hit| &hit.rule[..]).collect::<Vec<_>>(), ["always"]);
    assert_eq!(scanner.take_rule_failures().len(), 1);
}

/// Returns a minimal DLL that exports these functions.
fn library(names: &[&str]) -> Vec<u8> {
    const OPTIONAL: usize = 0x58;
    const SECTION: usize = OPTIONAL + 224;
    const EXPORTS: usize = 0x200;
    const ADDRESS: usize = 0x1000;
    let count = names.len();
    let (functions, pointers, ordinals) = (EXPORTS + 40, EXPORTS + 40 + 4 * count, EXPORTS + 40 + 8 * count);
    let mut file = vec![0; ordinals + 2 * count];
    let mut texts = Vec::new();
    let end = file.len();
    let mut put =
        |at: usize, value: usize| file[at..at + 4].copy_from_slice(&u32::try_from(value).unwrap().to_le_bytes());
    let address = |offset: usize| offset - EXPORTS + ADDRESS;
    for (index, name) in names.iter().enumerate() {
        put(functions + 4 * index, ADDRESS);
        put(pointers + 4 * index, address(end + texts.len()));
        texts.extend(name.bytes().chain([0]));
    }
    for (at, value) in [
        (0, 0x5a4d),
        (0x3c, 0x40),
        (0x40, 0x4550),
        (0x44, 0x1_014c),
        (0x54, 0x2102_00e0),
        (OPTIONAL, 0x10b),
        (OPTIONAL + 32, 0x1000),
        (OPTIONAL + 36, 0x200),
        (OPTIONAL + 92, 16),
        (OPTIONAL + 96, ADDRESS),
        (OPTIONAL + 100, 40),
        (SECTION + 8, 0x1000),
        (SECTION + 12, ADDRESS),
        (SECTION + 16, 0x1000),
        (SECTION + 20, EXPORTS),
        (EXPORTS + 20, count),
        (EXPORTS + 24, count),
        (EXPORTS + 28, address(functions)),
        (EXPORTS + 32, address(pointers)),
        (EXPORTS + 36, address(ordinals)),
    ] {
        put(at, value);
    }
    for index in 0..count {
        file[ordinals + 2 * index] = u8::try_from(index).unwrap();
    }
    [file, texts].concat()
}

#[test]
fn prefilter_checks_pe_exports() {
    let rules = "import \"pe\" rule r { condition: pe.exports(\"run\") }";
    let pair = Pair::new(&split(vec![source("n", rules)]), None);
    assert_eq!(pair.assert_same(&library(&["Start", "Run"])), (false, 1));
    assert_eq!(pair.assert_same(&library(&["Runner", "DoRun"])), (true, 0));
    assert_eq!(pair.assert_same(&[library(&["Start"]), b"run\0".to_vec()].concat()), (true, 0));
}
