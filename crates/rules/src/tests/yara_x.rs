//! Tests the analysis of YARA-X's dialect.

use std::{collections::BTreeSet, sync::Mutex};

use types::{Digest, Engine, FileTypeConstraint};

use super::source;
use crate::{Analyzer, Cache, program, recompute_units, replace_variables, rule_names, split, split_for, statements};

/// Returns the precondition of the only rule in `text`.
fn precondition_in(engine: Engine, text: &str) -> String {
    let units = program(&split_for(engine, vec![source("n", text)]), None).units;
    units.explain(units.get(0))
}

fn of_pattern(pattern: &str) -> String {
    precondition_in(Engine::YaraX, &format!("rule r {{ strings: $a = {pattern} condition: $a }}"))
}

fn of_condition(condition: &str) -> String {
    let text = format!("import \"pe\" rule r {{ strings: $a = \"AX\" $b = \"BY\" condition: {condition} }}");
    precondition_in(Engine::YaraX, &text)
}

#[test]
fn patterns_keep_their_preconditions() {
    for (pattern, expected) in [
        (r#""needle" ascii wide"#, r#"one of ("needle", "needle" wide)"#),
        (r#""""abcd""""#, r#""abcd""#),
        ("\"\"\"ab\n}\"\"\"", "{ 61 62 0A 7D }"),
        ("{ 41 42 43 [0x2] 44 45 }", "{ 41 42 43 ?? ?? 44 45 }"),
        ("/needle[0-9]+x/", "{ 6E 65 65 64 6C 65 3? }"),
        ("/abc(xyz|uvw)d/", r#"one of ("abcxyzd", "abcuvwd")"#),
        (r"/abc[\[]d/", r#""abc[d""#),
        ("/abcd{,3}e/", r#""abc""#),
        // A long gap is not wide, and is dropped at the end.
        ("/abc.{300}def/s wide", r#""abc" wide and "def" wide"#),
        ("/abc.{300}/s wide", r#""abc" wide"#),
    ] {
        assert_eq!(of_pattern(pattern), expected, "{pattern}");
    }
}

#[test]
fn patterns_that_differ_imply_nothing() {
    for pattern in [
        "/abcd[[:digit:]]efg/",
        "/abcd[a[bc]]x/",
        "/abcd[a-z&&b]x/",
        "/abcd[a--b]x/",
        "/abcd[a~~b]x/",
        "/abcé?d/",
        "/abcd{3,2}/",
        "/abcd{2, }/",
        "/abcd{,}/",
        r"/\Aabcd/",
        "/(?i)abcd/",
        r#""needle" base64wide"#,
    ] {
        assert_eq!(of_pattern(pattern), "anything", "{pattern}");
    }
}

#[test]
fn common_conditions_have_the_same_preconditions_in_both_engines() {
    for condition in [
        "$a at 0 and filesize < 1MB",
        "uint32(uint32(0x3c)) & 0xffff == 0x4550",
        "uint32(4) + 8 == filesize - 1",
        "uint8(0) << 8 == 256",
        "#a > 2 or @b < 9",
        "for all of them : ( $ in (0..9) )",
        "filename endswith \".exe\"",
    ] {
        let text = format!("rule r {{ strings: $a = \"AX\" $b = \"BY\" condition: {condition} }}");
        assert_eq!(precondition_in(Engine::YaraX, &text), precondition_in(Engine::Libyara, &text), "{condition}");
        assert_ne!(precondition_in(Engine::YaraX, &text), "anything", "{condition}");
    }
    assert_eq!(of_condition("filesize < 1_0KB"), of_condition("filesize < 10240"));
}

#[test]
fn conditions_that_differ_imply_nothing() {
    for condition in [
        "pe.imports(\"a.dll\") == 0",
        "pe.imphash() == \"x\"",
        "pe.overlay.size > 0",
        "pe.sections.len() > 1",
        "filesize << (filesize - 5) == 0",
        "uint8(0) - 1 > 255",
        "filename iequals \"k\"",
        "filename matches /kk/i",
        "with uint16 = uint8 : ( uint16(0) == 0x5a4d and filesize > 0 )",
        "1 of ($a, filesize > 3)",
        "any of (($a), true)",
        "for 50% of them : ( $ )",
    ] {
        assert_eq!(of_condition(condition), "anything", "{condition}");
    }
}

#[test]
fn percentages_count_distinct_patterns_and_round_exactly() {
    assert_eq!(of_condition("50% of ($a, $b, $b)"), r#"one of ("AX", "BY")"#);
    let patterns = (0..50).map(|index| format!("$p{index} = \"text{index}\"")).collect::<Vec<_>>().join(" ");
    let text = format!("rule r {{ strings: {patterns} condition: 58% of them }}");
    assert!(precondition_in(Engine::YaraX, &text).starts_with("29 of ("));
    assert!(precondition_in(Engine::Libyara, &text).starts_with("30 of ("));
}

#[test]
fn only_magic_numbers_imply_a_file_type() {
    let file_types = |condition: &str| {
        let text = format!("import \"pe\" rule r {{ condition: {condition} }}");
        split_for(Engine::YaraX, vec![source("n", &text)]).units[0].file_types
    };
    assert_eq!(file_types("pe.imports(\"a.dll\") == 0"), FileTypeConstraint::Any);
    assert_eq!(file_types("uint16(0) == 0x5a4d"), FileTypeConstraint::Pe);
}

#[test]
fn engines_share_no_unit() {
    for text in ["rule r { condition: true }", "rule r { not parsed }"] {
        let (libyara, yara_x) = (split(vec![source("n", text)]), split_for(Engine::YaraX, vec![source("n", text)]));
        let rescan = program(&yara_x, Some(&libyara));
        assert_eq!((rescan.units.engine(), rescan.units.len(), rescan.carried.len()), (Engine::YaraX, 1, 0));
        assert_eq!(recompute_units(yara_x.clone()), yara_x);
    }
}

/// A cache that records its keys and never has an entry.
#[derive(Default)]
struct Keys(Mutex<BTreeSet<Digest>>);

impl Cache for Keys {
    fn get(&self, _key: &Digest) -> Option<&[u8]> {
        None
    }

    fn insert(&self, key: Digest, _value: Vec<u8>) {
        self.0.lock().unwrap().insert(key);
    }
}

#[test]
fn engines_share_no_cache_key() {
    let [libyara, yara_x] = Engine::ALL.map(|engine| {
        let keys = Keys::default();
        let sources = vec![source("n", "rule a { condition: true } rule b { condition: a }")];
        let artifact = Analyzer::with_cache(&keys).with_engine(engine).split(sources);
        assert_eq!(crate::EncodedUnits::from_artifact(&Analyzer::with_cache(&keys), &artifact).engine(), engine);
        keys.0.into_inner().unwrap()
    });
    assert!(!yara_x.is_empty() && yara_x.is_disjoint(&libyara));
}

#[test]
fn multi_line_strings_are_single_tokens() {
    let first = "rule a { meta: about = \"\"\"\n} rule b { // \\\" /*\n\"\"\" condition: true }";
    let last = "rule c { condition: with x = a : ( x ) }";
    let text = format!("{first}\n{last}");
    assert_eq!(statements(&text).iter().map(|statement| statement.text).collect::<Vec<_>>(), [first, last]);
    let artifact = split_for(Engine::YaraX, vec![source("n", &text)]);
    let units = program(&artifact, None).units;
    assert_eq!(units.len(), 2);
    assert_eq!(units.sources_for([units.get(0)])[0].text, first);
    assert_eq!(units.sources_for([units.get(1)])[0].text, text);
}

#[test]
fn rule_name_may_follow_a_non_ascii_space() {
    assert_eq!(rule_names("rule\u{a0}a { condition: true }"), ["a"]);
}

#[test]
fn variables_respect_with_and_len() {
    let rule = |condition: &str| format!("rule r {{ condition: {condition} }}");
    for (condition, expected) in [
        ("with x = x + 1, y = x : ( x == y ) and x", "with x = 7 + 1, y = x : ( x == y ) and 7"),
        ("with y = f(x, x), x = x : ( x ) or x", "with y = f(7, 7), x = 7 : ( x ) or 7"),
        ("with and x == 1", "with and 7 == 1"),
        ("s.len() == x and s != \"\"", "3 == 7 and \"a\\x00\\\"\" != \"\""),
    ] {
        let replaced = replace_variables(&rule(condition), &[("x", "7"), ("s", r#""a\x00\"""#)]).unwrap();
        assert_eq!(replaced.text, rule(expected));
    }
}
