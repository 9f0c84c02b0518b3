//! Tests searches as analysts type them.

use types::RulesetSource;

use super::*;
use crate::{HashList, split};

const RULES: &str = r#"
import "pe"
// A comment about ransomware.
rule EXPL_Log4j_CVE_2021_44228 : exploit { strings: $jndi = "${jndi:ldap://" condition: $jndi }
rule Loader : APT28 {
    meta:
        description = "Drops Cobalt Strike after CVE-2021-44228, says \"Иван\""
        hash1 = "0CC175B9C0F1B6A831C399E269772661"
        hash2 = "92eb5ffee6ae2fec3ad71c777531578f"
        date = "2020-01-01"
    strings:
        $path = "C:\\Users\\Public\\new tool.exe" wide
        $code = { 4D5A 90 00 /* header */ [2-4]
                  ( e8 | E9 ) ?? ~00 }
        $host = /evil\.example\.com\/\d+/ nocase
        $escaped = "caf\xc3\xa9\x00\x41"
    condition:
        any of them or pe.imphash() == "f34d5f2d4577ed6d9ceec516c1f5a744"
}
private rule cobalt_strike { strings: $a = { 90 11 5A 22 4D 00 } condition: $a }
rule Cobalt_Strike_Beacon { condition: cobalt_strike }
rule win_cobalt_strike { condition: cobalt_strike }
"#;

fn artifact(files: &[(&str, &str)]) -> RulesetArtifact {
    let source = |(namespace, text): &(&str, &str)| RulesetSource {
        namespace: (*namespace).to_owned(),
        text: (*text).to_owned(),
    };
    split(files.iter().map(source).collect())
}

fn index() -> SearchIndex {
    SearchIndex::new(&artifact(&[("main", RULES)]))
}

fn names<'a>(index: &'a SearchIndex, query: &SearchQuery) -> Vec<&'a str> {
    let mut hits = index.search(query);
    hits.sort_by_key(|hit| hit.relevance);
    hits.iter().map(|hit| index.name(hit.position)).collect()
}

/// Describes the matches in all rules.
fn places(index: &SearchIndex, text: &str) -> Vec<String> {
    let query = SearchQuery::new(text);
    let excerpts = index.search(&query).into_iter().flat_map(|hit| index.excerpts(hit.position, &query));
    excerpts.map(|found| format!("{:?} {} <{}>", found.kind, found.label, found.matched)).collect()
}

#[test]
fn finds_text_however_it_is_spelled() {
    let index = index();
    let cve = ["Name  <CVE_2021_44228>", "Metadata description <CVE-2021-44228>"];
    for text in ["CVE-2021-44228", " cve_2021_44228\n", "\"CVE 2021 44228\"", "CVE\u{2011}2021\u{2011}44228"] {
        assert_eq!(places(&index, text), cve, "{text}");
    }
    for (text, place) in [
        ("0cc175b9c0f1b6a831c399e269772661", "Metadata hash1 <0CC175B9C0F1B6A831C399E269772661>"),
        ("\"иван\"", "Metadata description <Иван>"),
        ("ИВАН\"", "Metadata description <Иван\">"),
        ("EXPLOIT", "Tag  <exploit>"),
        ("${jndi:", "String $jndi <${jndi:>"),
        (r"c:\users\public\new", r"String $path <C:\Users\Public\new>"),
        (r#""C:\\Users\\Public\\new tool.exe""#, r"String $path <C:\Users\Public\new tool.exe>"),
        ("evil[.]example[.]com/", "String $host <evil.example.com/>"),
        (r"evil\.example", "String $host <evil.example>"),
        (r"CAFÉ\x00a", r"String $escaped <café\x00A>"),
        ("F34D5F2D4577", "Condition  <f34d5f2d4577>"),
    ] {
        assert_eq!(places(&index, text), [place], "{text}");
    }
}

#[test]
fn finds_hex_strings_whatever_their_spacing() {
    let index = index();
    for text in ["4d5a9000", "4D 5A 90 00", "4d5a 9000", "{4D5A9000}", "{ 4D 5A\n90 00 }"] {
        assert_eq!(places(&index, text), ["String $code <4D 5A 90 00>"], "{text}");
    }
    assert_eq!(places(&index, "00 [2-4] (E8|e9) ?? ~00"), ["String $code <00 [2-4] ( E8 | E9 ) ?? ~00>"]);
    for text in ["d5a9", "5A 4D"] {
        assert_eq!(places(&index, text), [""; 0], "{text}");
    }
}

#[test]
fn every_word_must_match_somewhere_in_the_rule() {
    let index = index();
    assert_eq!(places(&index, "4D 5A loader"), ["Name  <Loader>", "String $code <4D 5A>"]);
    assert_eq!(places(&index, "apt 28 2020"), ["Tag  <APT>", "Metadata date <2020>"]);
    assert_eq!(places(&index, "92eb5ffee6ae2fec3ad71c777531578f 0cc175b9c0f1b6a831c399e269772661").len(), 2);
    // Comments and labels are not searched, and a match does not span fields.
    for text in ["loader jndi", "\"strike cobalt\"", "ransomware", "description", "loader_apt28", "loader\0apt28"] {
        assert_eq!(places(&index, text), [""; 0], "{text}");
    }
}

#[test]
fn names_rank_before_other_fields() {
    let index = index();
    let expected = ["cobalt_strike", "Cobalt_Strike_Beacon", "win_cobalt_strike", "Loader"];
    assert_eq!(names(&index, &SearchQuery::new("Cobalt Strike")), expected);
    assert_eq!(names(&index, &SearchQuery::for_names("Cobalt Strike")), expected[..3]);
    assert_eq!(names(&index, &SearchQuery::new(" ")).len(), 5);
}

#[test]
fn excerpt_is_cut_between_characters() {
    let text = format!("rule a {{ meta: note = \"{0} needle {0}\" condition: true }}", "я".repeat(100));
    let index = SearchIndex::new(&artifact(&[("main", &text)]));
    let [found] = index.excerpts(0, &SearchQuery::new("needle")).try_into().unwrap();
    assert_eq!([found.before, found.after], [format!("…{} ", "я".repeat(12)), format!(" {}…", "я".repeat(29))]);
}

#[test]
fn no_prefix_of_a_source_or_a_query_panics() {
    let (mut artifact, whole) = (artifact(&[("main", RULES)]), index());
    for (end, _) in RULES.char_indices() {
        RULES[..end].clone_into(&mut artifact.sources[0].text);
        assert!(SearchIndex::new(&artifact).rules().len() <= 5);
        places(&whole, &RULES[RULES.floor_char_boundary(end.saturating_sub(9))..end]);
    }
}

#[test]
fn rules_of_one_name_are_listed_for_each_file_that_has_a_unit() {
    let mut artifact = artifact(&[
        ("a", "rule x { condition: true }"),
        ("b", "rule X { condition: true }\nrule x { condition: false }"),
    ]);
    let places = |artifact: &RulesetArtifact| {
        let index = SearchIndex::new(artifact);
        let rules = index.named("x").into_iter().map(|position| &index.rules()[position]);
        rules.map(|rule| (rule.source, rule.line)).collect::<Vec<_>>()
    };
    assert_eq!(places(&artifact), [(0, 1), (1, 2)]);
    artifact.units.retain(|unit| unit.source == 1);
    assert_eq!(places(&artifact), [(1, 2)]);
}

#[test]
fn hash_list_is_searched_by_hash_and_description() {
    let list = HashList::parse(b"md5,description\n0cc175b9c0f1b6a831c399e269772661,Emotet dropper\n").unwrap().unwrap();
    let index = SearchIndex::new(&artifact(&[("iocs", &list.to_rules())]));
    assert_eq!(places(&index, "0CC175B9 emotet"), ["Name  <0cc175b9>", "Metadata description <Emotet>"]);
}

#[test]
fn only_a_change_of_its_own_tokens_changes_a_rule() {
    let old = "private rule base { condition: true }
        rule user { condition: base }
        rule spaced { strings: $a = { 4D5A } condition: $a }
        rule noted { meta: a = 1 condition: true }
        rule hidden { condition: true }
        rule moved { condition: true }";
    let new = "private rule base { condition: false }
        rule user { condition: base }
        rule spaced { strings: $a = { 4D 5A } /* MZ */ condition: $a }
        rule noted { meta: a = 2 condition: true }
        private rule hidden { condition: true }";
    let other = "rule moved { condition: true } rule spaced { strings: $a = { 4D5A } condition: $a }";
    let old = Fingerprints::new(&artifact(&[("a", old)]));
    let new = Fingerprints::new(&artifact(&[("a", new), ("b", other)]));
    assert_eq!(new.positions_in(&old), [None, Some(1), Some(2), None, None, Some(5), None]);
}
