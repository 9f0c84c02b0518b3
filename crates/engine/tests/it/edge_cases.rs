//! Tests unusual rules that libyara matches unexpectedly. The prefilter must not skip any of them.

use engine::{FileVars, PrefilterMode};
use rules::{program, split};

use crate::{TIMEOUT, index::IndexCheck, loaded, source};

/// Returns whether the rule matches without and with the prefilter.
fn rule_matches(text: &str, bytes: &[u8]) -> [bool; 2] {
    let units = program(&split(vec![source("n", text)]), None).units;
    let vars = FileVars::new(b"dir/sample.bin", bytes.len() as u64);
    [PrefilterMode::Off, PrefilterMode::Strict].map(|mode| {
        let hits = loaded(&units, mode).scanner().scan_mem(bytes, &vars, TIMEOUT).unwrap();
        IndexCheck::new(&units).assert_finds(&hits, bytes, &vars);
        hits.iter().any(|hit| hit.rule == "r")
    })
}

/// Asserts that every rule matches its file in both modes, and lists all that do not.
fn assert_matches(cases: &[(&str, Vec<u8>)]) {
    let rule = |rule: &str| format!("import \"pe\" import \"elf\" rule r {{ {rule} }}");
    let found = cases.iter().map(|(written, bytes)| (*written, rule_matches(&rule(written), bytes)));
    let wrong: Vec<_> = found.filter(|(_, fires)| *fires != [true; 2]).collect();
    assert!(wrong.is_empty(), "matches without and with the prefilter: {wrong:#?}");
}

fn wide(text: &str) -> Vec<u8> {
    text.bytes().flat_map(|byte| [byte, 0]).collect()
}

#[test]
fn non_letters_that_differ_in_the_case_bit_both_match() {
    // These bytes differ only in the ASCII case bit but are not letters.
    let cases = [
        ("strings: $a = { 61 62 63 64 65 ( 00 | 20 ) 66 67 68 69 6a } condition: $a", b"abcde fghij".to_vec()),
        ("strings: $a = { 61 62 63 64 65 ( 00 | 20 ) 66 67 68 69 6a } condition: $a", b"abcde\0fghij".to_vec()),
        ("strings: $a = /abcdefgh[\\x00 ]ijklmnopq/ condition: $a", b"abcdefgh ijklmnopq".to_vec()),
        ("strings: $a = /abcdefgh[\\n*]ijklmnopq/ condition: $a", b"abcdefgh*ijklmnopq".to_vec()),
        ("strings: $a = /a[\\x00 ]b/ condition: $a", b"a b".to_vec()),
        ("strings: $a = /ab[\\x00 ]/ wide condition: $a", wide("ab ")),
        ("strings: $a = /abcdefgh[@`]ijklmnopq/ condition: $a", b"abcdefgh`ijklmnopq".to_vec()),
    ];
    assert_matches(&cases);
}

#[test]
fn loop_quantifier_sums_body_values() {
    let loops =
        ["2 of ($a, $b) : ( ! )", "all of ($a, $b) : ( ! )", "2 of them : ( ! or $ )", "2 of them : (( ( ! ) ))"];
    for of in loops {
        assert_matches(&[(&format!("strings: $a = /xy/ $b = \"needle\" condition: for {of}"), b"-xy-".to_vec())]);
    }
}

#[test]
fn count_comparisons_are_not_filtered_out() {
    let cases = [
        // The prefilter does not compare non-ASCII letters, but libyara does.
        (
            "strings: $a = \"\\x80\\x81word\" nocase $b = \"\\x82\\x83word\" nocase condition: #a > #b",
            b"\x80\x81word".to_vec(),
        ),
        (
            "strings: $ = \"needle\" $b = \"needle\" $c = \"thread\" condition: for any of ($c) : (# > #b) or any of ($) at 99",
            b"thread".to_vec(),
        ),
        // An ASCII and a wide match at the same offset count once.
        ("strings: $a = \"a\" $b = \"a\\x00\" $c = \"a\" ascii wide condition: #a + #b > #c", b"a\0".to_vec()),
    ];
    assert_matches(&cases);
}

#[test]
fn split_regex_parts_may_differ_in_width() {
    let mixed = [&b"abcd"[..], &[b'-'; 20], &wide("efgh")].concat();
    let separated = [&wide("abcd")[..], &[b'-'; 250], &wide("efgh")].concat();
    let cases = [
        ("strings: $a = /abcd.{0,300}?efgh/ ascii wide condition: $a", mixed.clone()),
        ("strings: $a = /abcd.{,300}?efgh/ ascii wide nocase condition: $a", mixed.clone()),
        ("strings: $a = /abcd.{2,}?efgh/ ascii wide condition: $a", mixed),
        ("strings: $a = /abcd.{201,300}?efgh/ wide condition: $a", separated.clone()),
        ("strings: $a = /abcd.{201,300}?efgh/ wide ascii condition: $a", separated),
    ];
    assert_matches(&cases);
}

#[test]
fn xor_string_may_match_in_the_other_width() {
    let cases = [
        ("strings: $a = \"aaaa1234\" xor wide condition: $a", b"aaaa12341\x002\x00".to_vec()),
        ("strings: $a = \"aaaa1234\" xor(1-5) wide condition: $a", b"aaaa12340\x013\x01".to_vec()),
        ("strings: $a = \"aaaa1234\" xor(1-5) wide ascii condition: $a", b"qqqq!\"#$0\x013\x01".to_vec()),
    ];
    assert_matches(&cases);
}

#[test]
fn leading_bracket_in_a_class_starts_no_range() {
    let cases = [
        ("strings: $a = /[]-a]bcdefgh/ condition: $a", b"-bcdefgh".to_vec()),
        ("strings: $a = /x[]--]yzuvw/ condition: $a", b"x-yzuvw".to_vec()),
    ];
    assert_matches(&cases);
}

#[test]
fn computed_quantifier_implies_no_constraint() {
    let rule = |condition: &str| format!("strings: $a = \"needle\" condition: {condition}");
    for (condition, bytes) in [
        ("pe.signatures[0].version of them", "needle"),
        ("pe.signatures[0].version of them at 0", "needle"),
        ("pe.signatures[0].version + 1 of ($a) in (0..9)", "needle"),
        ("pe.number_of_sections of them", "needle"),
        ("for elf.type of them : ( $ )", "needle"),
        ("for 6 % pe.IMPORT_DELAYED i in (0..3) : ( $a at i )", "thread"),
        ("for 6 % pe.IMPORT_DELAYED of them : ( $ )", "thread"),
        ("filesize - 7 of them", "thread"),
        ("for filesize - 7 i in (0..3) : ( $a at i )", "thread"),
    ] {
        assert_matches(&[(&rule(condition), bytes.into())]);
    }
}

#[test]
fn arithmetic_wraps() {
    let rule = |condition: &str| format!("strings: $_a = \"needle\" $_b = \"thread\" condition: {condition}");
    for condition in [
        "#_a > #_b + 0x7fffffffffffffff",
        "#_a > (0x7fffffffffffffff + #_b)",
        "#_a + #_a > #_b + 0x4000000000000000 + 0x4000000000000000",
        "filesize + 0x7fffffffffffffff < 0",
        "filesize * 0x4000000000000000 < 0",
        "filesize << 64 == 0",
        "$_b at (filesize - 2) * 0x4000000000000000",
    ] {
        assert_matches(&[(&rule(condition), b"thread".to_vec())]);
    }
}

#[test]
fn large_bounds_of_jumps_and_repeats_are_truncated() {
    let rule = |pattern: &str| format!("strings: $a = {pattern} condition: $a");
    let far = format!("abc{}def", ".".repeat(302));
    for (pattern, bytes) in [
        ("{ 61 62 63 [4294967298] 64 65 66 }", "abc..def"),
        ("{ 61 62 63 [4294967297-4294967299] 64 65 66 }", "abc..def"),
        ("{ 61 62 63 [4294967297-3] 64 65 66 }", "abc..def"),
        ("{ 61 62 63 [4294967297-] 64 65 66 }", "abc..def"),
        ("{ 61 62 ( 63 [4294967298] 64 | 00 ) 65 66 }", "abc..def"),
        ("{ 61 62 63 [300] [65538] 64 65 66 }", &far),
        ("/abc.{4294967298}def/", "abc..def"),
        ("/abcx{4294967296}def/", "abcdef"),
        ("/abc(xyz){4294967296,1}def/", "abcdef"),
        ("/abc.{4294967297,}?def/", "abc..def"),
    ] {
        assert_matches(&[(&rule(pattern), bytes.into())]);
    }
    assert_matches(&[("condition: filename matches /samx{4294967296}ple/", b"any".to_vec())]);
}
