//! Tests programs with YARA-X rulesets. The reference is YARA-X itself, without a prefilter.
//!
//! YARA-X compiles slowly in tests, so each compilation covers many rules.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use engine::{
    EnrichmentVars, FileVars, Hit, MAX_MATCHES_PER_RULE, MetadataValue, PatternMatch, PrefilterMode, Program,
    ProgramPart, ProgramScanner, Reporting, ScanError,
};
use prefilter::Prefilter;
use rules::Units;
use testkit::Rng;
use types::{Engine, FileKind, RulesetSource};

use crate::{TIMEOUT, forms, index::IndexCheck, loaded, preconditions, source, yara_x_cases};

fn units_of(engine: Engine, sources: &[RulesetSource]) -> Units {
    rules::program(&rules::split_for(engine, sources.to_vec()), None).units
}

fn units(text: &str) -> Units {
    units_of(Engine::YaraX, &[source("n", text)])
}

fn part(units: Units) -> ProgramPart {
    ProgramPart { name: "rules".to_owned(), units: Arc::new(units) }
}

fn vars(bytes: &[u8]) -> FileVars {
    FileVars::new(b"dir/3.bin", bytes.len() as u64)
}

fn scan(scanner: &mut ProgramScanner<'_>, bytes: &[u8]) -> Vec<Hit> {
    scanner.scan_mem(bytes, &vars(bytes), TIMEOUT).unwrap()
}

fn names(hits: &[Hit]) -> Vec<&str> {
    hits.iter().map(|hit| hit.rule.as_str()).collect()
}

fn failures(scanner: &mut ProgramScanner<'_>) -> Vec<(String, ScanError)> {
    scanner.take_rule_failures().into_iter().map(|failure| (failure.rule, failure.error)).collect()
}

fn bare_hit(namespace: &str, rule: &str, matches: Vec<PatternMatch>) -> Hit {
    let (namespace, rule) = (namespace.to_owned(), rule.to_owned());
    Hit { part: 0, namespace, rule, tags: Vec::new(), metadata: Vec::new(), matches, truncated: false, member: None }
}

fn reference_compiler() -> yara_x::Compiler<'static> {
    let mut compiler = yara_x::Compiler::new();
    compiler.relaxed_re_syntax(true).switch_all_warnings(false).define_global("filename", "3.bin").unwrap();
    compiler
}

fn reference(sources: &[RulesetSource]) -> yara_x::Rules {
    let mut compiler = reference_compiler();
    for source in sources {
        compiler.new_namespace(&source.namespace).add_source(source.text.as_str()).unwrap();
    }
    compiler.build()
}

/// Returns the hits of plain YARA-X, without tags and metadata.
fn reference_hits(scanner: &mut yara_x::Scanner<'_>, bytes: &[u8]) -> Vec<Hit> {
    let (results, mut hits) = (scanner.scan(bytes).unwrap(), Vec::<Hit>::new());
    for rule in results.matching_rules() {
        let mut matches = Vec::new();
        for pattern in rule.patterns() {
            matches.extend(pattern.matches().map(|found| PatternMatch {
                pattern: pattern.identifier().to_owned(),
                offset: found.range().start as u64,
                length: found.range().len() as u64,
                data: found.data().to_vec(),
                xor_key: found.xor_key(),
            }));
        }
        hits.push(bare_hit(rule.namespace(), rule.identifier(), matches));
    }
    hits.sort_by(|one, other| (&one.namespace, &one.rule).cmp(&(&other.namespace, &other.rule)));
    hits
}

/// The prefilter and the content index of a YARA-X ruleset. Neither compiles any rule.
struct Filters {
    units: Arc<Units>,
    prefilter: Prefilter,
    index: IndexCheck,
}

impl Filters {
    fn new(sources: &[RulesetSource]) -> Self {
        let units = Arc::new(units_of(Engine::YaraX, sources));
        Self { prefilter: Prefilter::new(std::iter::once(&units)), index: IndexCheck::new(&units), units }
    }

    /// Asserts that the file is a candidate for the unit of each hit. Returns the number of excluded units.
    fn assert_keep(&self, hits: &[Hit], bytes: &[u8]) -> usize {
        let (units, vars, mut candidates) = (&self.units, vars(bytes), Vec::new());
        if self.prefilter.small_set(FileKind::detect(bytes)).is_none_or(|fast| fast.may_match(bytes)) {
            self.prefilter.search().candidates(bytes, vars.texts(), &mut candidates);
        }
        for hit in hits {
            let owner = units.iter().position(|unit| units.namespace(unit) == hit.namespace && unit.owns(&hit.rule));
            let owner = owner.unwrap();
            assert!(
                candidates.contains(&owner),
                "the prefilter excludes {} for {}: {:?}",
                bytes.escape_ascii(),
                units.explain(units.get(owner)),
                units.sources_for([units.get(owner)]),
            );
        }
        self.index.assert_finds(hits, bytes, &vars);
        units.len() - candidates.len()
    }
}

#[test]
fn findings_equal_those_of_plain_yara_x() {
    let text = r#"
        import "console"
        private rule hidden { strings: $a = "hidden" condition: $a }
        rule dependent { strings: $ = "needle" $b = "secret" private condition: hidden and all of them }
        rule keys { strings: $a = "needle" xor(0-1) condition: $a and console.log("logged") }
        rule regex { strings: $a = /ne+dle[[:digit:]]/ condition: with count = #a : (count > 0) }
        rule named { strings: $a = "straw" condition: filename == "3.bin" or $a }"#;
    let sources = [source("n", text)];
    let (rules, filters) = (reference(&sources), Filters::new(&sources));
    let mut plain = yara_x::Scanner::new(&rules);
    let files: [&[u8]; 4] = [b"hidden secret needle1 oddemd straw", b"needle secret", b"straw", b""];
    let expected = files.map(|bytes| reference_hits(&mut plain, bytes));
    assert_eq!(names(&expected[0]), ["dependent", "keys", "named", "regex"]);
    for mode in [PrefilterMode::Off, PrefilterMode::Strict] {
        let program = Program::lazy(vec![part(units(text))], mode).unwrap();
        let mut scanner = program.scanner();
        for (bytes, expected) in files.iter().zip(&expected) {
            assert_eq!(&scan(&mut scanner, bytes), expected, "{mode:?}");
            filters.assert_keep(expected, bytes);
        }
    }
}

#[test]
fn hits_have_tags_metadata_and_matches_that_the_condition_does_not_need() {
    let text = r#"rule r : one two {
        meta: text = "a" number = -1 flag = true float = 1.5 bytes = "a\xff"
        strings: $a = "needle"
        condition: filesize > 0 or $a }"#;
    let hits = scan(&mut loaded(&units(text), PrefilterMode::Off).scanner(), b"a needle");
    let text = |text: &str| MetadataValue::Text(text.to_owned());
    let metadata = [
        ("text", text("a")),
        ("number", MetadataValue::Integer(-1)),
        ("flag", MetadataValue::Boolean(true)),
        ("float", text("1.5")),
        ("bytes", text("a\u{fffd}")),
    ];
    assert_eq!(hits[0].tags, ["one", "two"]);
    assert_eq!(hits[0].metadata, metadata.map(|(name, value)| (name.to_owned(), value)));
    assert_eq!(hits[0].matches.iter().map(|found| found.offset).collect::<Vec<_>>(), [2]);
}

#[test]
fn variables_are_set_for_each_file() {
    let text = r#"
        rule path { condition: filepath == "/d/a.EXE" and filename == "a.EXE" and extension == ".exe" }
        rule content { condition: md5 == "900150983cd24fb0d6963f7d28e17f72" and filetype == "UNKNOWN" }
        rule file { condition: owner == "root" and file_size == 3 }
        rule listed { condition: known_good and known_bad and package == "p" and package_version == "1" and prevalence == 7 }"#;
    let sources = [source("n", text), source("shadowing", "rule md5 { condition: filesize == 1 }")];
    let program = loaded(&units_of(Engine::YaraX, &sources), PrefilterMode::Off);
    let mut scanner = program.scanner();
    let enrichment = EnrichmentVars::new(true, "p", "1", 7).with_known_bad(true);
    let all = FileVars::new(b"/d/a.EXE", 3).with_owner("root").with_enrichment(enrichment);
    assert_eq!(names(&scanner.scan_mem(b"abc", &all, TIMEOUT).unwrap()), ["content", "file", "listed", "path"]);
    assert_eq!(names(&scan(&mut scanner, b"x")), ["md5"]);
}

#[test]
fn reporting_options_apply() {
    let text = r#"rule found { strings: $a = "ab" condition: $a } rule absent { strings: $a = "cd" condition: $a }"#;
    let (program, bytes) = (loaded(&units(text), PrefilterMode::Off), b"ab".repeat(MAX_MATCHES_PER_RULE + 1));
    let default = Reporting::default();
    for (reporting, expected) in [
        (Reporting { first_matches: true, ..default }, ("found", 1, false)),
        (Reporting { every_match: true, ..default }, ("found", MAX_MATCHES_PER_RULE + 1, false)),
        (Reporting { unmatched: true, ..default }, ("absent", 0, false)),
        (default, ("found", MAX_MATCHES_PER_RULE, true)),
    ] {
        let hits = scan(&mut program.scanner().reporting(reporting), &bytes);
        let found: Vec<_> = hits.iter().map(|hit| (hit.rule.as_str(), hit.matches.len(), hit.truncated)).collect();
        assert_eq!(found, [expected]);
    }
}

#[test]
fn each_part_of_a_mixed_program_runs_on_its_own_engine() {
    let sources = [source("n", "rule r { strings: $a = /abcd[[:digit:]]efg/ condition: $a }")];
    let parts = [Engine::Libyara, Engine::YaraX, Engine::Libyara].map(|engine| part(units_of(engine, &sources)));
    for mode in [PrefilterMode::Off, PrefilterMode::Strict, PrefilterMode::On { check_every: 1 }] {
        let program = Program::lazy(parts.to_vec(), mode).unwrap();
        let mut scanner = program.scanner();
        for (text, expected) in
            [("abcd1efg", vec![1]), ("abcdd]efg", vec![0, 2]), ("abcd1efg abcdd]efg", vec![0, 1, 2])]
        {
            let found: Vec<_> = scan(&mut scanner, text.as_bytes()).iter().map(|hit| hit.part).collect();
            assert_eq!(found, expected, "{mode:?}");
        }
        assert_eq!(scanner.take_false_negatives(), []);
        assert_eq!(scanner.take_costs().iter().any(|cost| cost.part == 1), mode != PrefilterMode::Off);
    }
}

#[test]
fn self_check_detects_and_corrects_a_false_negative() {
    let text = r#"rule right { strings: $a = "needle" condition: $a } rule wrong { condition: filesize > 0 }"#;
    let mut written = serde_json::to_value(units(text)).unwrap();
    written["units"][1]["precondition"] = "Never".into();
    let units: Units = serde_json::from_value(written).unwrap();
    let program = loaded(&units, PrefilterMode::On { check_every: 1 });
    let mut scanner = program.scanner();
    assert_eq!(names(&scan(&mut scanner, b"needle")), ["right", "wrong"]);
    let missed: Vec<_> = scanner.take_false_negatives().into_iter().map(|missed| missed.rule).collect();
    assert_eq!(missed, ["wrong"]);
}

#[test]
fn candidates_run_in_the_full_program_if_the_timeout_is_short() {
    let text = r#"rule a { strings: $a = "needle" condition: $a } rule b { strings: $a = "straw" condition: $a }"#;
    let program = Program::lazy(vec![part(units(text))], PrefilterMode::Strict).unwrap();
    program.prepare_for(Duration::ZERO);
    let mut scanner = program.scanner();
    assert_eq!(names(&scan(&mut scanner, b"straw")), ["b"]);
    assert_eq!(names(&scan(&mut scanner, b"straw needle")), ["a", "b"]);
}

#[test]
fn unit_that_does_not_compile_fails_alone() {
    let whole = |engine: Engine, text: &str| part(Units::from_whole_sources(engine, vec![source("n", text)]));
    let (good, bad) = ("rule good { condition: true }", "rule bad {\n condition: unknown }");
    let parts = vec![whole(Engine::Libyara, good), whole(Engine::YaraX, bad), whole(Engine::YaraX, good)];
    let failed = Program::new(parts.clone(), PrefilterMode::Off).unwrap_err().parts;
    let failed: Vec<_> = failed.iter().map(|failure| (failure.part, failure.message.as_str())).collect();
    assert_eq!(failed, [(1, "n: line 2: unknown identifier `unknown`")]);

    let program = Program::lazy(parts, PrefilterMode::Strict).unwrap();
    let mut scanner = program.scanner();
    assert_eq!(scan(&mut scanner, b"x").iter().map(|hit| hit.part).collect::<Vec<_>>(), [0, 2]);
    assert_eq!(scanner.take_rule_failures().iter().map(|failure| failure.part).collect::<Vec<_>>(), [1]);
}

#[test]
fn match_limit_fails_only_the_rules_that_may_have_missed_a_match() {
    let text = r#"
        rule matched { strings: $a = "aaaa" private condition: #a % 7 == 1 }
        rule missed { strings: $a = "aaaa" private condition: #a % 7 == 0 }
        rule other { condition: filesize > 0 }
        rule unrelated { condition: filesize == 0 }"#;
    let program = loaded(&units(text), PrefilterMode::Off);
    let (mut scanner, bytes) = (program.scanner(), vec![b'a'; 1_000_100]);
    assert_eq!(names(&scan(&mut scanner, &bytes)), ["matched", "other"]);
    assert_eq!(failures(&mut scanner), [("missed".to_owned(), ScanError::TooManyMatches)]);
}

/// A rule that takes quadratic time, even in a file without its pattern.
const SLOW: &str = r#"rule slow { strings: $a = "slow" condition:
    for all i in (0..filesize - 1) : (for all j in (0..filesize - 1) : (uint8(i) + uint8(j) >= 0)) and $a }"#;

#[test]
fn timeout_is_not_reported_early() {
    engine::start_yara_x_timer();
    let program = loaded(&units(SLOW), PrefilterMode::Off);
    let (mut scanner, bytes) = (program.scanner(), vec![b'a'; 90_000]);
    let (timeout, started) = (Duration::from_secs(1), SystemTime::now());
    assert_eq!(scanner.scan_mem(&bytes, &vars(&bytes), timeout).unwrap(), []);
    assert!(SystemTime::now() >= started + timeout);
    assert_eq!(failures(&mut scanner), [("slow".to_owned(), ScanError::TimedOut)]);
    assert_eq!(names(&scan(&mut scanner, b"slow")), ["slow"]);
}

#[test]
fn slow_unit_does_not_fail_another_in_its_program() {
    let text = format!(r#"{SLOW} rule quick {{ strings: $a = "quick" condition: $a }}"#);
    let program = Program::lazy(vec![part(units(&text))], PrefilterMode::Strict).unwrap();
    let mut scanner = program.scanner();
    assert_eq!(names(&scan(&mut scanner, b"slow quick")), ["quick", "slow"]);
    let bytes = [b"quick".to_vec(), vec![b'a'; 90_000]].concat();
    assert_eq!(names(&scanner.scan_mem(&bytes, &vars(&bytes), Duration::from_secs(1)).unwrap()), ["quick"]);
    assert_eq!(failures(&mut scanner), []);
}

#[test]
fn filters_keep_files_that_only_yara_x_matches() {
    let words: Vec<_> = (10..60).map(|number| format!("word{number}")).collect();
    let patterns: Vec<_> = words.iter().map(|word| format!("$ = \"{word}\"")).collect();
    let (share, some_words) =
        (format!("strings: {} condition: 58% of them", patterns.join(" ")), words[..29].join(" "));
    let cases = [
        ("strings: $a = /abcd[[:digit:]]efg/ condition: $a", "abcd1efg"),
        ("strings: $a = /abcd[a[bc]]x/ condition: $a", "abcdbx"),
        ("strings: $a = /abcé?d/ condition: $a", "abcd"),
        (r#"strings: $a = """abcd""" condition: $a"#, "abcd"),
        (share.as_str(), some_words.as_str()),
        (r#"strings: $a = "alpha" $b = "beta" condition: 50% of ($a, $b, $b)"#, "alpha"),
        (r#"condition: pe.imports("a.dll") == 0"#, "text"),
        ("condition: filesize << (filesize - 5) == 0", "four"),
    ];
    let rules = cases.iter().enumerate().map(|(number, (body, _))| format!("rule r{number} {{ {body} }}"));
    let sources = [source("n", &format!("import \"pe\"\n{}", rules.collect::<Vec<_>>().join("\n")))];
    let (rules, filters) = (reference(&sources), Filters::new(&sources));
    let mut plain = yara_x::Scanner::new(&rules);
    for (number, (body, text)) in cases.iter().enumerate() {
        let hits = reference_hits(&mut plain, text.as_bytes());
        assert!(names(&hits).contains(&format!("r{number}").as_str()), "{body}");
        filters.assert_keep(&hits, text.as_bytes());
    }
}

/// Asserts that the filters keep every hit of plain YARA-X, and that the files exercise both outcomes.
fn assert_filters_keep_hits(sources: &[RulesetSource], files: &[Vec<u8>]) {
    let (rules, filters) = (reference(sources), Filters::new(sources));
    let mut plain = yara_x::Scanner::new(&rules);
    let (mut found, mut excluded) = (0, 0);
    for bytes in files {
        let hits = reference_hits(&mut plain, bytes);
        found += hits.len();
        excluded += filters.assert_keep(&hits, bytes);
    }
    assert!(found * 8 > files.len() && excluded * 8 > files.len(), "{found} hits, {excluded} excluded");
}

#[test]
fn filters_keep_the_hits_of_every_rule_form() {
    let mut rng = Rng::new(4711);
    let files: Vec<_> = (0..150).map(|_| forms::file(&mut rng)).collect();
    // YARA-X has no wildcards for rule names.
    let plain = forms::PLAIN.replace("(regex_*)", "(regex_ways, regex_option, regex_wide)");
    assert_filters_keep_hits(&[source("plain", &plain), source("governed", forms::WITH_GLOBALS)], &files);
}

/// The variable `DRAGNET_YARA_X_SEEDS` sets the number of seeds.
#[test]
fn filters_keep_the_hits_of_random_rules() {
    let seeds: u64 = std::env::var("DRAGNET_YARA_X_SEEDS")
        .ok()
        .and_then(|seeds| seeds.parse().ok())
        .unwrap_or(testkit::budget(20, 60));
    let (mut validator, mut sources, mut files) = (reference_compiler(), Vec::new(), Vec::new());
    for seed in 0..seeds {
        let (mut rng, namespace) = (Rng::new(seed), format!("n{seed}"));
        let (text, samples) = preconditions::rules_of(&mut rng);
        // The generator also writes forms that only libyara accepts.
        if validator.new_namespace(&namespace).add_source(text.as_str()).is_ok() {
            sources.push(source(&namespace, &text));
            files.extend((0..10).map(|_| preconditions::file(&mut rng, &samples)));
        }
    }
    assert_filters_keep_hits(&sources, &files);
}

#[test]
fn filters_keep_the_matches_in_the_tests_of_yara_x() {
    let Some(cases) = yara_x_cases::read() else {
        testkit::skip("the source of the yara-x crate is not in Cargo's registry directory");
        return;
    };
    let mut checked = 0;
    for (text, bytes) in cases {
        let filters = Filters::new(&[source("n", &text)]);
        // An assertion does not name the rule that matches, so it must be the only one.
        let public: Vec<_> =
            filters.units.iter().filter(|unit| !unit.is_private).flat_map(|unit| &unit.rules).collect();
        if let [rule] = public[..] {
            filters.assert_keep(&[bare_hit("n", rule, Vec::new())], &bytes);
            checked += 1;
        }
    }
    assert!(checked > 700, "only {checked} assertions were understood");
}
