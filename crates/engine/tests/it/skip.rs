//! Tests which statements `--skip-invalid` keeps, and how it reports the others.

use std::collections::BTreeSet;

use engine::{check, skip_invalid};
use rules::{LoadedSource, MAX_SET_MEMBERS};
use testkit::Rng;
use types::{Engine, SkippedSource};

use crate::{matching_rules, source};

/// Returns the remaining text, which is checked to compile, and its records of skipped statements.
fn skip(text: &str) -> (String, Vec<SkippedSource>) {
    let loaded = [LoadedSource::from_source(&source("n", text))];
    let rest = loaded[0].without(&skip_invalid(Engine::Libyara, &loaded, &[])[0].dropped, str::to_owned);
    assert!(check(std::slice::from_ref(&rest)).is_ok(), "{}", rest.text);
    let rest = rest.into_source();
    (rest.text.clone(), SkippedSource::from_sources(&[rest]))
}

/// Asserts which rules are kept and which are reported as skipped, each in order and separated by spaces.
#[track_caller]
fn assert_skips(text: &str, kept: &str, dropped: &str) {
    let (rest, skipped) = skip(text);
    let named: Vec<_> = skipped.iter().filter_map(|part| part.rule.as_deref()).collect();
    assert_eq!((&*rules::rule_names(&rest).join(" "), &*named.join(" ")), (kept, dropped), "{text}\n{skipped:#?}");
}

const INVALID: [&str; 17] = [
    "rule bad { condition: nope }",
    "rule bad { condition: pe.no_such_field }",
    "rule bad { condition: true and }",
    "rule bad { condition: true",
    "rule bad { condition: true } and false }",
    "rule bad { strings: $a = \"x\" }",
    "rule bad { strings: $a = \"unclosed condition: $a }\n",
    "rule bad { strings: $a = /unclosed condition: $a }\n",
    "rule bad { strings: $a = \"\\q\" condition: $a }",
    "rule bad { strings: $a = { 4 } condition: $a }",
    "rule bad { strings: $a = \"unused\" condition: true }",
    "rule bad { strings: $a = \"abcd\" condition: for any of them : ( nope ) }",
    "rule bad { meta: rule = \"keyword\" condition: true }",
    "rule bad { condition: \u{201c}x\u{201d} }",
    "rule bad { condition: \0 true }",
    "rule bad { condition: true /* unclosed }",
    "privat rule bad { condition: true }",
];

#[test]
fn drops_only_the_invalid_rule() {
    let last = "rule last { strings: $a = \"needle\" condition: first and for any of them : ( $ ) }";
    for invalid in INVALID {
        for separator in ["\n", " ", "\r\n"] {
            let text = ["import \"pe\"", "rule first { condition: true }", invalid, last].join(separator);
            assert_skips(&text, "first last", "bad");
            assert_eq!(
                matching_rules(&skip(&text).0, b"needle"),
                BTreeSet::from(["first".to_owned(), "last".to_owned()])
            );
        }
    }
}

#[test]
fn reports_errors_at_their_original_location() {
    let (_, skipped) =
        skip("rule a { condition: true } rule b { condition: a and nope }\nrule c {\n condition:\n  $x }");
    let lines: Vec<_> = skipped.iter().map(ToString::to_string).collect();
    let expected =
        ["n.yar:1:54: undefined identifier \"nope\" (rule b)", "n.yar:4:3: the rule has no pattern $x (rule c)"];
    assert_eq!(lines, expected);
}

#[test]
fn rules_that_depend_on_a_dropped_rule_are_dropped() {
    let text = "rule a1 { condition: true } rule a2 { condition: nope } rule b1 { condition: true }
        rule direct { condition: not a2 } rule indirect { condition: direct }
        rule none_of { condition: none of (a*) } rule all_of { condition: all of (b1, a *) }
        rule other_set { condition: all of (b*) } rule looped { condition: for any a2 in (1, 2) : ( a2 == 1 ) }";
    assert_skips(text, "a1 b1 other_set looped", "a2 direct indirect none_of all_of");
    let misspelled = "rule a1 { condition: true } rul a2 { condition: true } rule set { condition: all of (a*) }";
    assert_skips(misspelled, "a1", "a2 set");
    let late = "rule a1 { condition: true } rule set { condition: any of (a*) } rule a2 { condition: true }";
    assert_skips(late, "a1 set", "a2");
}

#[test]
fn dropping_a_global_rule_drops_all_rules() {
    let around = |global: &str| format!("rule a {{ condition: true }}\n{global}\nrule z {{ condition: true }}");
    assert_skips(&around("global rule g { condition: nope }"), "", "a g z");
    assert_skips(&around("globl rule g { condition: true }"), "", "a g z");
    assert_skips(&around("rule b { condition: nope } private global rule g { condition: b }"), "", "a b g z");
    assert_skips(&around("rule g { condition: false } global rule g { condition: false }"), "", "a g g z");
    assert_skips(&around("include \"globals.yar\""), "", "a z");
    assert_skips(&around("global rule g { condition: true } global rule g { condition: true }"), "a g z", "g");
    assert_skips(&around("global rule g { condition: true } rule b { condition: nope }"), "a g z", "b");
}

#[test]
fn failed_import_drops_the_rules_that_use_it() {
    let text = "import \"lnk\" import \"nope\" import \"math\" import pe
        rule link { condition: not lnk.is_lnk } rule other { condition: nope.x } rule program { condition: pe.is_pe }
        rule plain { condition: math.abs(1) == 1 }";
    assert_skips(text, "plain", "link other program");
    let (_, skipped) = skip(text);
    assert_eq!(skipped.iter().filter(|part| part.rule.is_none() && !part.whole_file).count(), 3);
    assert!(skipped.iter().any(|part| part.rule.as_deref() == Some("link") && part.message.contains("YARA-X")));
}

#[test]
fn yara_x_drops_invalid_rules_and_their_dependants() {
    let text = "import \"vt\"
rule first { condition: with size = filesize : ( size > 1 ) }
rule open { condition: first
rule user { condition: not open }
rule old { condition: entrypoint == 0 }
rule hunt { condition: vt.metadata.new_file }
rule last { condition: first and filename == \"a\" }";
    let loaded = [LoadedSource::from_source(&source("n", text))];
    let dropped = skip_invalid(Engine::YaraX, &loaded, &[]).remove(0).dropped;
    assert_eq!(rules::rule_names(&loaded[0].without(&dropped, str::to_owned).text), ["first", "last"]);
    let places: Vec<_> = dropped.iter().map(|it| (it.rule.as_deref().unwrap_or_default(), it.problem.line)).collect();
    assert_eq!(places, [("", 1), ("open", 3), ("user", 4), ("old", 5), ("hunt", 6)]);
    assert_eq!((dropped[3].problem.column, dropped[3].problem.length), (23, 10));
    assert!(dropped[4].problem.message.contains("VirusTotal"), "{dropped:#?}");
}

#[test]
fn keeps_the_first_of_duplicate_rules() {
    let twice = |second: &str| {
        format!("rule h {{ condition: true }} rule a {{ condition: h }} rule h {second} rule b {{ condition: h }}")
    };
    assert_skips(&twice(": tag { meta: n = 2 condition: /* same */ true }"), "h a b", "h");
    // `b` is skipped too, because it probably refers to the second definition of `h`.
    assert_skips(&twice("{ condition: false }"), "h a", "h b");
    assert_skips("rule h { condition: nope } rule h { condition: true } rule b { condition: h }", "h b", "h");
}

#[test]
fn dropped_rule_name_does_not_resolve_to_a_variable() {
    assert_skips("rule md5 { condition: nope } rule a { condition: md5 } rule b { condition: true }", "b", "md5 a");
    assert_skips("rule a { condition: md5 == \"\" } rule md5 { condition: true }", "md5", "a");
}

#[test]
fn reports_rules_in_an_unclosed_comment() {
    assert_skips("rule a { condition: true }\n/* disabled\nrule b { condition: true }", "a", "b");
}

#[test]
fn skip_comments_never_invalidate_the_source() {
    // `import` is rejected if a long run of comments follows it.
    let text: String = (0..40).map(|index| format!("rule r{index}_import {{ condition: nope }}\n")).collect();
    let (rest, skipped) = skip(&format!("rule good {{ condition: true }}\n{text}"));
    assert_eq!((rules::rule_names(&rest), skipped.len()), (vec!["good".to_owned()], 40));
}

#[test]
fn sets_beyond_the_limit_are_errors_of_their_rules() {
    let allowed = MAX_SET_MEMBERS / 1000;
    let members = (0..1000).map(|index| format!("rule a{index} {{ condition: true }}\n"));
    let sets = (0..allowed + 2).map(|index| format!("rule b{index} {{ condition: any of (a*) }}\n"));
    let text: String = members.chain(sets).collect();
    let problems = check(&[LoadedSource::from_source(&source("n", &text))]).unwrap_err();
    assert_eq!((problems.len(), problems[0].line), (1, 1000 + allowed + 1));
    let dropped: Vec<_> = skip(&text).1.into_iter().filter_map(|part| part.rule).collect();
    assert_eq!(dropped, [format!("b{allowed}"), format!("b{}", allowed + 1)]);
}

#[test]
fn exactly_the_invalid_rules_of_a_large_source_and_their_dependants_are_dropped() {
    let mut rng = Rng::new(1);
    let (mut text, mut is_kept) = ("import \"pe\"\n".to_owned(), Vec::new());
    for index in 0..3000 {
        let named = rng.index(index.max(1));
        let (rule, is_valid) = match rng.index(12) {
            0 => (rng.pick(&INVALID).replace("bad", &format!("r{index}")), false),
            1 | 2 if index > 0 => (format!("rule r{index} {{ condition: not r{named} }}"), is_kept[named]),
            _ => (format!("rule r{index} {{ strings: $a = \"text {index}\" condition: $a or pe.is_pe }}"), true),
        };
        text.push_str(&rule);
        text.push_str(rng.pick(&["\n", " "]));
        is_kept.push(is_valid);
    }
    let names = |wanted| {
        let indexes = (0..is_kept.len()).filter(|index| is_kept[*index] == wanted);
        indexes.map(|index| format!("r{index}")).collect::<Vec<_>>().join(" ")
    };
    assert_skips(&text, &names(true), &names(false));
}
