//! Tests that checking and analysing rule by rule, with a cache, equals processing whole sources without one.

use std::{
    collections::BTreeMap,
    mem,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use engine::{Message, Variable};
use rules::{Analyzer, Cache, Checked, CompilerSettings, Warning};
use testkit::Rng;
use types::Digest;

use crate::{random, source};

/// A cache whose new entries become visible at [`MemoryCache::next_run`].
#[derive(Default)]
struct MemoryCache {
    saved: BTreeMap<Digest, Vec<u8>>,
    added: Mutex<BTreeMap<Digest, Vec<u8>>>,
    misses: AtomicUsize,
}

impl Cache for MemoryCache {
    fn get(&self, key: &Digest) -> Option<&[u8]> {
        self.misses.fetch_add(usize::from(!self.saved.contains_key(key)), Ordering::Relaxed);
        self.saved.get(key).map(Vec::as_slice)
    }

    fn insert(&self, key: Digest, value: Vec<u8>) {
        self.added.lock().unwrap().insert(key, value);
    }
}

impl MemoryCache {
    /// Returns the number of misses since the last call.
    fn next_run(&mut self) -> usize {
        self.saved.append(self.added.get_mut().unwrap());
        mem::take(self.misses.get_mut())
    }
}

fn check_whole(text: &str, level: i64) -> Checked {
    let warning = |Message { is_error, line, rule, text }| (!is_error).then_some(Warning { line, rule: rule?, text });
    let messages = engine::messages(text, &[("level".to_owned(), Variable::Integer(level))], false).unwrap();
    messages.into_iter().map(warning).collect()
}

/// Checks `text` rule by rule with the variable `level`. Also returns the text that had to be compiled.
fn check(cache: &mut MemoryCache, text: &str, level: i64) -> (Checked, String) {
    let settings = CompilerSettings { identity: Digest::of(b""), variables: [("level", level.to_string())].into() };
    let mut compiled = String::new();
    let mut checked = Analyzer::with_cache(cache).check(&[text], &settings, |excerpts| {
        compiled = excerpts.concat();
        excerpts.iter().map(|excerpt| check_whole(excerpt, level)).collect()
    });
    cache.next_run();
    (checked.remove(0), compiled)
}

const RULES: &str = "import \"pe\"\n\
    private rule base { condition: pe.is_pe }\n\
    rule slow {\n strings:\n  $a = \"x\"\n condition: $a and base }\n\
    rule ratio { condition: 10 \\ level > 1 }\n";

#[test]
fn only_edited_rules_are_compiled_again_and_warnings_move_with_their_rule() {
    let mut cache = MemoryCache::default();
    let (warnings, _) = check(&mut cache, RULES, 1);
    assert_eq!(warnings.as_ref().unwrap().iter().map(|it| (it.line, &it.rule[..])).collect::<Vec<_>>(), [(5, "slow")]);
    assert_eq!(check(&mut cache, RULES, 1), (warnings, String::new()));

    let added = "rule new { condition: true }\n";
    let (warnings, compiled) = check(&mut cache, &format!("{added}{RULES}"), 1);
    assert_eq!((warnings.unwrap()[0].line, compiled.as_str()), (6, added));
    assert_eq!(check(&mut cache, RULES, 2).1, "rule ratio { condition: 10 \\ level > 1 }\n");
}

#[test]
fn cached_rules_are_not_accepted_in_a_context_where_they_fail() {
    let mut cache = MemoryCache::default();
    let valid = format!("{RULES}rule set {{ condition: any of (sl*) }}\n");
    let others = "import \"math\" rule slot { condition: true }";
    assert!(check(&mut cache, &valid, 1).0.is_some());
    check(&mut cache, others, 1);
    check(&mut cache, &valid.replace("import \"pe\"", "import \"p\\x65\""), 1);
    for (text, level) in [
        (valid.replace("import \"pe\"", ""), 1),
        (valid.replace("import \"pe\"", "") + "import \"pe\"", 1),
        (valid.replace("rule base", "rule renamed"), 1),
        (format!("{valid}rule slot {{ condition: true }}"), 1),
        (format!("{valid}rule level {{ condition: true }}"), 1),
        (format!("{valid}{valid}"), 1),
        (valid.clone(), 0),
    ] {
        assert_eq!((check_whole(&text, level), check(&mut cache, &text, level).0), (None, None), "{text}");
    }
}

#[test]
fn editing_one_rule_analyzes_one_rule() {
    let text = |edited: &str| {
        let rule = |n| {
            format!("rule r{n} {{ strings: $a = \"text {n}{}\" condition: $a }}\n", if n == 50 { edited } else { "" })
        };
        (0..100).map(rule).collect::<String>()
    };
    let mut cache = MemoryCache::default();
    let mut misses = |text: String| {
        let analyzer = Analyzer::with_cache(&cache);
        analyzer.program(&analyzer.split(vec![source("n", &text)]), None);
        cache.next_run()
    };
    // There are 2 entries for the whole ruleset, and 2 for each rule: its summary and its precondition.
    assert_eq!([misses(text("")), misses(text("")), misses(text(" edited"))], [2 + 200, 0, 2 + 2]);
}

#[test]
fn results_do_not_depend_on_the_cache_during_random_edits() {
    let (mut valid, mut invalid) = (0, 0);
    for seed in 0..10 {
        let (mut rng, mut cache) = (Rng::new(seed), MemoryCache::default());
        let mut sources = vec![("file".to_owned(), Vec::new())];
        for _ in 0..80 {
            let mut edited = sources.clone();
            random::edit(&mut rng, &mut edited);
            let Some(mut source) = random::render(&edited).pop() else { continue };
            source.text = source.text.replace("filename == \"sample.bin\"", "level > 0");

            let expected = check_whole(&source.text, 1);
            assert_eq!(check(&mut cache, &source.text, 1).0, expected, "{}", source.text);
            let analyzer = Analyzer::with_cache(&cache);
            let artifact = analyzer.split(vec![source.clone()]);
            assert_eq!(artifact, rules::split(vec![source]));
            assert_eq!(analyzer.program(&artifact, None), rules::program(&artifact, None));

            *(if expected.is_some() { &mut valid } else { &mut invalid }) += 1;
            if expected.is_some() {
                sources = edited;
            }
        }
    }
    assert!(valid > 200 && invalid > 20, "{valid} valid and {invalid} invalid sources");
}

#[test]
fn cached_lints_move_with_their_rule() {
    let settings = CompilerSettings { identity: Digest::of(b""), variables: BTreeMap::new() };
    let (mut cache, rule) = (MemoryCache::default(), r"rule anchor { strings: $a = /\Aabcd/ condition: $a }");
    for text in [rule.to_owned(), format!("{RULES}{rule}"), format!("{rule} rule unfinished {{")] {
        let checked =
            Analyzer::with_cache(&cache).check_and_lint(&[text.as_str()], &settings, |all| vec![None; all.len()]);
        assert_eq!(checked[0].1.iter().map(|lint| &text[lint.span.clone()]).collect::<Vec<_>>(), [r"\A"]);
        cache.next_run();
    }
}

#[test]
fn selecting_rules_tests_only_changed_units() {
    let mut cache = MemoryCache::default();
    let mut select = |text: &str| {
        let (artifact, tested) = (rules::split(vec![source("n", text)]), AtomicUsize::new(0));
        let names = Analyzer::with_cache(&cache).select_rules(&artifact, "always", |unit, _| {
            tested.fetch_add(1, Ordering::Relaxed);
            unit.precondition == rules::Precondition::Always
        });
        cache.next_run();
        (names.join(" "), tested.into_inner())
    };
    let text = r#"rule z { condition: true } rule y { strings: $a = "needle" condition: $a } rule x { condition: y }"#;
    assert_eq!(select(text), ("z".to_owned(), 3));
    assert_eq!(select(text), ("z".to_owned(), 0));
    assert_eq!(select(&text.replace("condition: $a", "condition: not $a")), ("z y x".to_owned(), 2));
}
