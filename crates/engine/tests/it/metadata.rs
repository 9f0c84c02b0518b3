//! Tests that a file that its size or name excludes has no match in libyara.

use engine::FileVars;
use rules::{Units, program, split};
use testkit::Rng;

use crate::{TIMEOUT, compiled, source};

const PATHS: [&str; 6] = ["in/a.php", "in/A.PHP", "in/.php", "in/b.php.txt", "s3://b/php/shell", "in/é.exe"];
const CONTENTS: [&str; 5] = ["", "evil", "MZ evil!", "0123456789", "a longer text that is also evil"];

const TERMS: [&str; 26] = [
    "filesize < 8",
    "filesize <= 8",
    "filesize > 10",
    "filesize == 0",
    "filesize != 4",
    "10 >= filesize",
    "filesize & 1 == 1",
    "filesize - 10 < 0",
    "filesize % 4 == 0",
    "1 << (filesize - 9) > 0",
    "file_size < 8",
    "uint8(filesize - 1) == 0x6c",
    "uint8(9) != 0",
    "defined uint8(9)",
    r#"extension == ".php""#,
    r#"extension != ".php""#,
    r#"extension == """#,
    r#"filename iequals "a.php""#,
    r#"filename endswith ".php.txt""#,
    r#"filename istartswith "A.""#,
    r#"filepath contains "/php/""#,
    r"filename matches /\.(php|exe)$/",
    r"filename matches /^A\.php/i",
    r#"owner == "root""#,
    "false",
    "true",
];

/// Returns a condition that may refer to the first `rules` rules.
fn condition(rng: &mut Rng, rules: usize, depth: u32) -> String {
    let inner = |rng: &mut Rng| condition(rng, rules, depth + 1);
    match rng.index(if depth < 2 { 12 } else { 1 }) {
        1..=3 => format!("({}) and ({})", inner(rng), inner(rng)),
        4 => format!("({}) or ({})", inner(rng), inner(rng)),
        5 => format!("not ({})", inner(rng)),
        6 if rules > 0 => format!("r{}", rng.index(rules)),
        7 if rules > 1 => format!("{} of (r0, r1)", rng.pick(&["any", "all", "none"])),
        _ => rng.pick(&TERMS).to_owned(),
    }
}

fn ruleset(rng: &mut Rng) -> String {
    let count = 1 + rng.index(3);
    let rule = |number: usize| {
        let modifiers = if number + 1 < count { rng.pick(&["", "private", "global", "private global"]) } else { "" };
        let (condition, pattern) = (condition(rng, number, 0), rng.pick(&["and $a", "and $a", "and not $a", "or $a"]));
        format!("{modifiers} rule r{number} {{ strings: $a = \"evil\" condition: ({condition}) {pattern} }}\n")
    };
    (0..count).map(rule).collect()
}

fn units(text: &str) -> Units {
    program(&split(vec![source("n", text)]), None).units
}

#[test]
fn excluded_file_never_matches() {
    let (mut excluded, mut matched) = (0, 0);
    for seed in 0..120 {
        let text = ruleset(&mut Rng::new(seed));
        let (units, compiled) = (units(&text), compiled(&[source("n", &text)]));
        let mut scanner = compiled.scanner().unwrap();
        for (path, content) in PATHS.into_iter().flat_map(|path| CONTENTS.map(|content| (path, content))) {
            let vars = FileVars::new(path.as_bytes(), content.len() as u64);
            let may_match = vars.may_match(&units);
            let hits = scanner.scan_mem(content.as_bytes(), &vars.with_owner("root"), TIMEOUT).unwrap();
            assert!(may_match || hits.is_empty(), "seed {seed}: {path} with {content:?} matches\n{text}");
            excluded += u32::from(!may_match);
            matched += u32::from(!hits.is_empty());
        }
    }
    assert!(excluded > 200 && matched > 200, "{excluded} excluded, {matched} matched");
}

#[test]
fn file_is_excluded_only_if_every_reported_rule_excludes_it() {
    let cases = [
        ("rule a { condition: filesize < 100KB and uint8(0) == 1 }", false),
        ("rule a { condition: filesize < 100KB or uint8(0) == 1 }", true),
        ("rule a { condition: not filesize > 100KB }", false),
        (r#"rule a { condition: extension == ".php" }"#, false),
        (r#"rule a { condition: not extension == ".php" }"#, true),
        (r"rule a { condition: filename matches /shell/ }", false),
        (r#"rule a { condition: filepath startswith "in/" }"#, true),
        ("rule a { condition: filesize < 9 } rule b { condition: uint8(0) == 1 }", true),
        ("private rule a { condition: uint8(0) == 1 } rule b { condition: a and filesize < 9 }", false),
        ("global rule a { condition: filesize < 9 } rule b { condition: true }", false),
    ];
    for (text, may_match) in cases {
        assert_eq!(FileVars::new(b"in/disk.img", 1 << 20).may_match(&units(text)), may_match, "{text}");
    }
}
