use engine::{check, check_each};
use rules::{LoadedSource, Problem, Severity, render};
use types::Engine;

use crate::source;

fn loaded(sources: &[(&str, &str)]) -> Vec<LoadedSource> {
    sources.iter().map(|(namespace, text)| LoadedSource::from_source(&source(namespace, text))).collect()
}

fn problems(text: &str) -> Vec<Problem> {
    check(&loaded(&[("n", text)])).unwrap_err()
}

/// Returns the line, column, length and message of the only error.
fn problem(text: &str) -> (usize, usize, usize, String) {
    let found: Vec<_> = problems(text).into_iter().filter(|problem| problem.severity == Severity::Error).collect();
    let [problem] = &found[..] else { panic!("expected one problem, got {found:#?}") };
    (problem.line, problem.column, problem.length, problem.message.clone())
}

fn at(line: usize, column: usize, length: usize, message: &str) -> (usize, usize, usize, String) {
    (line, column, length, message.to_owned())
}

#[test]
fn accepts_valid_rules_with_modules_and_externals() {
    let text = "import \"pe\" import \"elf\" import \"macho\" import \"dex\" import \"dotnet\" import \"hash\" import \"math\" import \"time\" import \"string\" import \"console\"
        rule r { condition: pe.is_pe or filename == \"a\" or filepath == \"b\" or extension == \".c\" or file_size > 3 }";
    assert_eq!(check(&loaded(&[("n", text)])), Ok(Vec::new()));
}

#[test]
fn reports_problems_with_locations() {
    assert_eq!(problem("rule r {\n  condition: true and nope\n}"), at(2, 23, 4, "undefined identifier \"nope\""));
    assert_eq!(problem("rule r {\n  condition:\n $a }"), at(3, 2, 2, "the rule has no pattern $a"));
    assert_eq!(
        problem("rule r {\n strings:\n  $a = \"x\"\n  $b = \"y\"\n condition:\n  $a\n}"),
        at(4, 3, 2, "the pattern $b is never used")
    );
    assert_eq!(
        problem("rule r { condition: true }\nrule r { condition: true }"),
        at(2, 6, 1, "the rule \"r\" is defined twice")
    );
    assert_eq!(problem("import \"pee\"\nrule r { condition: pee.is_pe }"), at(1, 9, 3, "unknown module \"pee\""));
    assert_eq!(
        problem("rule a1 { condition: true } rule b { condition: any of (a*) }\nrule a2 { condition: true }").0,
        2
    );
    assert_eq!(
        problem("rule r { condition: true and ) }"),
        at(1, 30, 1, &problem("rule r { condition: true and ) }").3)
    );
    assert!(problem("include \"x.yar\"\nrule r { condition: true }").3.contains("include"));
}

#[test]
fn hints_suggest_a_fix() {
    let hint = |text: &str| problems(text)[0].hint.clone().unwrap();
    assert!(hint("rule r { condition: pe.is_pe }").contains("import \"pe\""));
    assert!(hint("rule r { condition: later }\nrule later { condition: true }").contains("further down"));
    assert!(hint("rule r { condition: nope }").contains("filename"));
    // Typographic characters, as copied from a web page or document.
    let copied = &problems("rule r {\n strings: $a = \u{201c}x\u{201d}\n condition: $a }")[0];
    assert_eq!((copied.line, copied.column, copied.length), (2, 16, 1), "{copied:?}");
    assert!(copied.hint.as_ref().unwrap().contains("a plain quotation mark"));
    let blank = problems("rule r { condition:\u{a0}true }");
    assert!(blank.iter().any(|problem| problem.hint.as_ref().is_some_and(|hint| hint.contains("an ASCII space"))));
}

#[test]
fn reports_errors_of_all_sources() {
    let one = "rule a { condition: x1 }\nrule b { condition: true }\nrule c { condition: x2 }";
    let found =
        check(&loaded(&[("one", one), ("ok", "rule r { condition: true }"), ("two", "rule d { condition: x3 }")]))
            .unwrap_err();
    let places: Vec<_> = found.iter().map(|problem| (&problem.file[..], problem.line)).collect();
    assert_eq!(places, [("one.yar", 1), ("one.yar", 3), ("two.yar", 1)]);
    let shown = render(&found, false);
    assert!(shown.contains("--> two.yar:1:21") && shown.contains("rule d { condition: x3 }"), "{shown}");
}

#[test]
fn warnings_are_kept_and_do_not_fail() {
    let text = "rule r {\n strings: $a = /a.*b.*c/\n condition: 0 of ($a) }";
    let found = check(&loaded(&[("n", text)])).unwrap();
    assert!(!found.is_empty() && found.iter().all(|problem| problem.severity == Severity::Warning), "{found:#?}");
    let with_error = format!("{text}\nrule s {{ condition: nope }}");
    let found = problems(&with_error);
    assert!(found.iter().any(|problem| problem.severity == Severity::Warning));
    assert!(found.iter().any(|problem| problem.severity == Severity::Error && problem.line == 4));
}

#[test]
fn rejects_input_that_would_abort_the_process() {
    let deep = format!("rule r {{ condition: {}true{} }}", "(".repeat(20_000), ")".repeat(20_000));
    assert!(problem(&deep).3.contains("nested too deeply"));
    assert!(problem("rule r { condition: true } \0").3.contains("NUL"));
    assert!(problem("import \"p\\xff\"\nrule r { condition: true }").3.contains("module"));
    assert!(problem("rule r { meta: a = \"\\xff\" condition: true }").3.contains("UTF-8"));
    // Deep nesting without brackets. Any result is acceptable as long as libyara does not crash.
    for text in ["not ", "-", "~"] {
        let operand = if text == "not " { "true" } else { "1 == 1" };
        let _ = check(&loaded(&[("n", &format!("rule r {{ condition: {}{operand} }}", text.repeat(20_000)))]));
    }
}

#[test]
fn locates_problems_in_included_files() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("index.yar"), "// index\ninclude \"lib.yar\"\nrule r { condition: lib }").unwrap();
    std::fs::write(dir.path().join("lib.yar"), "// lib\n\nrule lib {\n condition: gone }").unwrap();
    let found = check(&rules::load(dir.path()).unwrap()).unwrap_err();
    assert!(found[0].file.ends_with("/lib.yar"), "{found:#?}");
    assert_eq!((found[0].line, found[0].column), (4, 13));
}

#[test]
fn suggests_an_include_for_a_rule_in_another_file() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        std::fs::create_dir_all(dir.path().join(name).parent().unwrap()).unwrap();
        std::fs::write(dir.path().join(name), text).unwrap();
    };
    let hints = || {
        let found = check(&rules::load(dir.path()).unwrap()).err().unwrap_or_default();
        found.into_iter().map(|problem| problem.hint.unwrap()).collect::<Vec<_>>()
    };
    write("lib/common.yar", "private rule is_elf { condition: uint32(0) == 0x464c457f }");
    write("a/bot.yar", "rule bot { condition: is_elf } rule early { condition: later } rule later { condition: true }");
    let [common, later] = &hints()[..] else { panic!("expected two problems, got {:#?}", hints()) };
    assert!(common.contains("common.yar has a rule of that name"), "{common}");
    assert!(later.contains("further down"), "{later}");
    let line = common.split_once("this file: ").unwrap().1;
    assert_eq!(line, "include \"../lib/common.yar\"");
    write("a/bot.yar", &format!("{line}\nrule bot {{ condition: is_elf }}"));
    assert_eq!(hints(), [""; 0], "the suggested include fixes the error");
}

#[test]
fn string_length_limit_matches_libyara() {
    for (open, close) in [("meta: d = \"", "\""), ("strings: $a = \"", "\""), ("strings: $a = /", "/")] {
        let check = |middle: &str| {
            let of = if open.starts_with("meta") { "true" } else { "$a" };
            check(&loaded(&[("n", &format!("rule r {{ {open}{middle}{close} condition: {of} }}"))]))
        };
        for (chunk, bytes) in [("x", 1), (if close == "/" { r"\/" } else { r"\x41" }, 1)] {
            let max = rules::MAX_TEXT_BYTES / bytes;
            assert!(check(&chunk.repeat(max)).is_ok(), "{open}{chunk}");
            let problem = check(&chunk.repeat(max + 1)).unwrap_err().remove(0);
            assert!(problem.message.contains("longer than 8190 bytes"), "{open}{chunk}: {problem:?}");
        }
    }
}

#[test]
fn latin1_rules_match_as_in_yara() {
    let dir = tempfile::tempdir().unwrap();
    let rule = b"// caf\xe9\nrule r { meta: a = \"\\x80 \xe9\" strings: $a = \"caf\xe9\" $b = /th\xe9+/ condition: all of them }";
    std::fs::write(dir.path().join("a.yar"), rule).unwrap();
    let loaded = rules::load(dir.path()).unwrap();
    assert_eq!(check(&loaded), Ok(Vec::new()));
    let sources: Vec<_> = loaded.into_iter().map(LoadedSource::into_source).collect();
    let found = crate::hits(&crate::compiled(&sources), b"caf\xe9 th\xe9\xe9");
    assert_eq!(found[0].matches.iter().map(|found| found.length).collect::<Vec<_>>(), [4, 4]);
    assert_eq!(found[0].metadata[0].1, engine::MetadataValue::Text(r"\x80 \xe9".to_owned()));
    assert!(crate::hits(&crate::compiled(&sources), "café théé".as_bytes()).is_empty());
}

#[test]
fn sources_cannot_reference_each_other() {
    for reference in ["any of (b_*)", "b_1", "pe.is_pe"] {
        let first = "import \"pe\" rule b_1 { condition: true }";
        let second = format!("rule c {{ condition: {reference} }}");
        let found = check(&loaded(&[("a", first), ("b", &second)])).unwrap_err();
        assert!(
            found.iter().any(|problem| problem.file == "b.yar" && problem.severity == Severity::Error),
            "{found:#?}"
        );
    }
}

#[test]
fn problems_are_ordered_by_source() {
    let slow = "rule slow { strings: $a = { 00 00 } condition: $a }";
    let warned = check(&loaded(&[("a", slow), ("b", "rule ok { condition: true }"), ("c", slow)])).unwrap();
    assert_eq!(warned.iter().map(|problem| problem.file.as_str()).collect::<Vec<_>>(), ["a.yar", "c.yar"]);
    assert!(warned.iter().all(|problem| problem.severity == Severity::Warning));
    let wrong = [("a", slow), ("b", "rule x { condition: nope }"), ("c", "rule y { condition: nope }")];
    let found = check(&loaded(&wrong)).unwrap_err();
    assert_eq!(found.iter().map(|problem| problem.file.as_str()).collect::<Vec<_>>(), ["a.yar", "b.yar", "c.yar"]);
}

#[test]
fn rejects_incomplete_trailing_statements() {
    let whole = "rule whole { condition: true }";
    for end in [
        "private",
        "global",
        "rule",
        "import",
        "include",
        "rule x {",
        "import /* open",
        "import // open",
        "rule x : tag",
        "$",
    ] {
        let Err(found) = check(&loaded(&[("n", &format!("{whole} {end}"))])) else { panic!("{end:?} passes") };
        assert!(found.iter().any(|problem| problem.severity == Severity::Error), "{end}: {found:#?}");
    }
    for end in ["", " // a remark", "/* closed */", "\nimport \"pe\"", "\n\n"] {
        let passed = check(&loaded(&[("n", &format!("{whole}{end}"))]));
        assert!(passed.is_ok(), "{end}: {passed:#?}");
    }
}

#[test]
fn reports_the_start_of_an_unclosed_construct() {
    let whole = "rule whole { condition: true }\n";
    for (open, what) in
        [("  /* rule lost { condition: true }", "comment"), ("  \"open", "string"), ("  /open", "regular expression")]
    {
        let (line, column, _, message) = problem(&format!("{whole}{open}"));
        assert_eq!((line, column), (2, 3), "{open}: {message}");
        assert!(message.contains(&format!("this {what} is never closed")), "{open}: {message}");
    }
}

#[test]
fn sources_in_one_namespace_are_checked_together() {
    let rule = "rule same { condition: true }";
    assert!(check(&loaded(&[("n", rule), ("n", rule)])).is_err());
    assert!(check(&loaded(&[("n", rule), ("m", rule)])).is_ok());
}

fn yara_x_problems(text: &str) -> Vec<Problem> {
    check_each(Engine::YaraX, &loaded(&[("n", text)]), &[]).remove(0)
}

fn places(problems: &[Problem]) -> Vec<(usize, usize, usize, String)> {
    problems.iter().map(|it| at(it.line, it.column, it.length, &it.message)).collect()
}

#[test]
fn yara_x_accepts_its_own_syntax_with_variables_and_definitions() {
    let uses = "import \"lnk\" rule r { condition: with n = file_size : ( n > limit ) or lnk.is_lnk or md5 == \"\" }";
    let shadows = "rule md5 { condition: filesize > 1_000 } rule r { condition: md5 } // no newline";
    let found = check_each(Engine::YaraX, &loaded(&[("a", uses), ("b", shadows)]), &["limit=3".parse().unwrap()]);
    assert!(found.iter().all(Vec::is_empty), "{found:#?}");
}

#[test]
fn yara_x_rejects_rules_that_fail_with_the_values_of_their_variables() {
    let text = "import \"math\" rule valid { condition: strict and math.to_number(strict == 1) == filesize }\n\
                rule argument { condition: math.to_number(strict) == filesize }\n\
                rule range { condition: for any i in (5..limit) : (i == filesize) }";
    let definitions = ["strict=true".parse().unwrap(), "limit=3".parse().unwrap()];
    let found = check_each(Engine::YaraX, &loaded(&[("n", text)]), &definitions).remove(0);
    let errors = found.iter().filter(|problem| problem.severity == Severity::Error);
    assert_eq!(errors.map(|error| error.line).collect::<Vec<_>>(), [2, 3], "{found:#?}");
}

#[test]
fn yara_x_reports_each_error_once_with_its_span() {
    let found = yara_x_problems(
        "rule a { condition: /* \u{e9} */ nope }\nrule b { condition: a }\nrule c { condition: pe.is_pe }\n\
         rule d { strings: $a = /ab(c/ condition: $a }",
    );
    let expected = [
        at(1, 29, 4, "undefined identifier \"nope\""),
        at(3, 21, 2, "undefined identifier \"pe\""),
        at(4, 27, 1, "invalid regular expression: unclosed group"),
    ];
    assert_eq!(places(&found), expected);
    assert!(found[1].hint.as_ref().unwrap().contains("import \"pe\""));
}

#[test]
fn yara_x_reports_warnings_with_their_codes() {
    let found = yara_x_problems(
        "rule a { strings: $a = { 00 00 } condition: $a }\n\
         rule b { strings: $a = \"abcd\" $b = { 45 46 47 48 } condition:\nall of them at 0 }",
    );
    let expected = [
        at(1, 24, 9, "slow pattern [slow_pattern]"),
        at(3, 1, 3, "potentially unsatisfiable expression [unsatisfiable_expr]"),
    ];
    assert_eq!(places(&found), expected);
    assert!(found.iter().all(|problem| problem.severity == Severity::Warning));
    assert!(found[1].hint.as_ref().unwrap().starts_with("`at 0`: "), "{found:#?}");
}

#[test]
fn yara_x_rejects_incomplete_sources_and_conflicts_in_a_namespace() {
    let whole = "rule whole { condition: filesize > 0 }";
    for end in ["private", "rule x {", "/* open"] {
        let found = yara_x_problems(&format!("{whole} {end}"));
        assert!(found[0].message.starts_with("syntax error") && found[0].line == 1, "{end}: {found:#?}");
    }
    let found = check_each(Engine::YaraX, &loaded(&[("n", whole), ("n", whole)]), &[]).concat();
    assert!(found[0].message.contains("duplicate rule"), "{found:#?}");
}

#[test]
fn yara_x_rejects_deep_nesting_without_a_stack_overflow() {
    for (open, close, depth) in [("(", ")", 20_000), ("not ", "", 2000), ("-", "", 2000), ("1 | ", "", 2000)] {
        let text = format!("rule r {{ condition: {}filesize{} }}", open.repeat(depth), close.repeat(depth));
        let found = yara_x_problems(&text);
        let is_rejected = found.iter().any(|it| it.severity == Severity::Error && it.message.contains("nest"));
        assert!(is_rejected, "{open}: {found:#?}");
    }
}
