//! Tests the errors and warnings about differences between libyara and YARA-X.

use engine::{YaraXOffer, check, check_each, describe_warnings, messages, skip_invalid};
use rules::{LoadedSource, Problem, Severity};
use types::Engine;

use crate::source;

fn problems(engine: Engine, text: &str) -> Vec<Problem> {
    check_each(engine, &[LoadedSource::from_source(&source("n", text))], &[]).remove(0)
}

fn errors(text: &str) -> Vec<Problem> {
    let problems = check(&[LoadedSource::from_source(&source("n", text))]).unwrap_err();
    problems.into_iter().filter(|problem| problem.severity == Severity::Error).collect()
}

/// YARA-X 1.23 compiles each of these.
#[test]
fn a_feature_of_yara_x_gets_one_error_that_names_it() {
    for (module, body, what) in [
        ("pe", "condition: with size = filesize :\n ( size > 1 and\n size < 9 )", "the `with` statement"),
        ("lnk", "condition: lnk.is_lnk", "the module \"lnk\""),
        ("crx", "condition: crx.is_crx", "the module \"crx\""),
        ("macho", "condition: macho.has_entitlement(\"x\")", "\"has_entitlement\" of the module macho"),
        ("elf", "condition: elf.osabi == 0", "\"osabi\" of the module elf"),
        ("dex", "condition: dex.is_dex", "\"is_dex\" of the module dex"),
        ("pe", "condition: pe.sections.len() > 1", "the method len()"),
        ("pe", "condition: float32(0) > 1.5", "the function float32"),
        ("pe", "condition: filesize > 1_000", "an underscore in a number"),
        ("pe", "meta: version = 1.5 condition: true", "a floating-point number in metadata"),
        ("pe", "meta: about = \"\"\"two\nlines\"\"\" condition: true", "a string in triple quotes"),
        ("pe", "strings: $a = { 41 42 [0x10] 43 44 } condition: $a", "a hexadecimal or octal jump length"),
        ("pe", "strings: $a = /ab(?:cd)e/ condition: $a", "`(?` in a regular expression"),
        ("pe", "strings: $a = \"abcd\" condition: 1 of ($a, filesize > 3)", "`of` over boolean expressions"),
        ("pe", "strings: $a = \"abcd\" condition: for 50% of them : ( $ )", "a percentage in a `for` loop"),
    ] {
        let found = errors(&format!("import \"{module}\"\nrule r {{\n{body}\n}}\nrule good {{ condition: true }}"));
        let messages: Vec<_> = found.iter().map(|problem| problem.message.as_str()).collect();
        let expected = format!("{what} is only available in YARA-X; this ruleset's engine is libyara");
        assert_eq!(messages, [expected], "{body}");
        let hint = found[0].hint.as_ref().unwrap();
        assert!(hint.contains("--engine yara-x (engine: yara-x in a YaraRuleset)") && !hint.contains("skip"), "{hint}");
    }
}

#[test]
fn yara_x_is_offered_for_what_it_would_fix() {
    let offer = |texts: &[&str]| {
        let load = |(number, text): (usize, &&str)| LoadedSource::from_source(&source(&number.to_string(), text));
        let sources: Vec<_> = texts.iter().enumerate().map(load).collect();
        let mut problems = check_each(Engine::Libyara, &sources, &[]);
        let check = |engine, sources: &[LoadedSource]| Ok::<_, !>(check_each(engine, sources, &[]));
        let Ok(offer) = YaraXOffer::find(Engine::Libyara, &sources, &mut problems, check);
        (offer, problems.remove(0))
    };
    let plain = "rule r { condition: true }";
    let modern = "rule r { condition: filesize > 1_000 }";
    let classic = "rule r { condition: entrypoint == 0 }";
    let broken = "rule r { condition: nope }";
    let large = format!("{plain} // {}", "x".repeat(1 << 20));
    for (texts, expected) in [
        (&[plain, classic][..], None),
        (&[plain, broken], None),
        (&[modern], Some(YaraXOffer::Complete)),
        (&[modern, plain], Some(YaraXOffer::Complete)),
        (&[modern, broken], Some(YaraXOffer::WithErrors)),
        (&[modern, classic], Some(YaraXOffer::Conflicting)),
        (&[modern, &large], Some(YaraXOffer::Unchecked)),
    ] {
        assert_eq!(offer(texts).0, expected, "{:.40}", texts.last().unwrap());
    }

    // No message names this difference: libyara limits the length of identifiers.
    let (found, problems) = offer(&[&format!("rule {} {{ condition: true }}", "r".repeat(200))]);
    assert_eq!(found, Some(YaraXOffer::Complete));
    assert!(problems[0].hint.as_ref().unwrap().contains("--engine yara-x"), "{problems:?}");
}

#[test]
fn an_omitted_module_gets_one_error_with_the_reason() {
    for (engine, module, reason) in [
        (Engine::Libyara, "vt", "VirusTotal"),
        (Engine::YaraX, "vt", "VirusTotal"),
        (Engine::YaraX, "magic", "libmagic"),
        (Engine::YaraX, "vba", "experimental"),
    ] {
        let found = problems(engine, &format!("import \"{module}\"\nrule r {{ condition: {module}.field }}"));
        let [problem] = &found[..] else { panic!("expected one problem, got {found:#?}") };
        assert!(problem.severity == Severity::Error && problem.message.contains(reason), "{problem:?}");
        let hint = problem.hint.as_ref().unwrap();
        assert!(hint.contains("--skip-invalid") && !hint.contains("--engine yara-x"), "{hint}");
    }
}

#[test]
fn yara_x_suggests_libyara_only_for_rules_that_it_accepts() {
    let hint = |condition: &str| {
        problems(Engine::YaraX, &format!("rule r {{ condition: {condition} }}")).remove(0).hint.unwrap()
    };
    let entry_point = hint("entrypoint == 0");
    assert!(entry_point.contains("pe.entry_point") && entry_point.contains("--engine libyara"), "{entry_point}");
    assert!(!hint("nope").contains("libyara"));
}

#[test]
fn ambiguous_patterns_get_a_warning_on_every_path() {
    assert_lint_on_every_path("rule r { strings: $a = /abcd[[:digit:]]efg/ condition: $a }");
}

#[test]
fn impossible_hash_comparison_gets_one_warning_on_every_path() {
    for literal in ["AB".repeat(32), "ab".repeat(31), "xy".repeat(32)] {
        let text = format!("import \"hash\" rule r {{ condition: hash.sha256(0, filesize) == \"{literal}\" }}");
        assert_lint_on_every_path(&text);
        assert_eq!(Engine::ALL.map(|engine| problems(engine, &text).len()), [1, 1], "{literal}");
    }
}

fn assert_lint_on_every_path(text: &str) {
    let expected = rules::lints(text).remove(0).message;
    let has_warning =
        |found: &[Problem]| found.iter().any(|it| it.severity == Severity::Warning && it.message == expected);
    let loaded = [text.to_owned(), format!("{text}\nrule bad {{ condition: nope }}")]
        .map(|text| LoadedSource::from_source(&source("n", &text)));
    for engine in Engine::ALL {
        assert!(has_warning(&problems(engine, text)), "{engine}");
        assert!(skip_invalid(engine, &loaded, &[]).iter().all(|skipped| has_warning(&skipped.warnings)), "{engine}");
    }
    assert!(has_warning(&describe_warnings(&loaded[0], &[], rules::lints(text))));
    // `dragnet yara` prints only libyara's own messages.
    assert!(messages(text, &[], false).unwrap().iter().all(|message| message.text != expected));
}

#[test]
fn other_errors_do_not_mention_yara_x() {
    for text in [
        "import \"lkn\" rule r { condition: true }",
        "import \"pe\" rule r { condition: pe.has_entitlement(\"x\") }",
        "rule with { condition: true } rule r { condition: with and nope }",
        "rule r { meta: about = \"with x = 1_000\" strings: $a = \"abcd\" xor(0x01-0x20) condition: $a and nope }",
        "rule r { strings: $a = /ab\\(?:cd)e/ condition: $a }",
        "rule r { strings: $a = \"abcd\" condition: any of ($a*) and for any of ($a) : ( $ at 1.5 ) }",
    ] {
        let found = errors(text);
        assert!(!found.is_empty(), "{text}");
        assert!(found.iter().all(|problem| !problem.message.contains("YARA-X")), "{text}: {found:#?}");
    }
}

#[test]
fn yara_x_warns_that_a_loop_over_the_file_is_interpreted() {
    let check =
        |range| problems(Engine::YaraX, &format!("rule r {{ condition: for all i in {range} : (uint8(i) > 0) }}"));
    let [warning] = &check("(0..filesize - 1)")[..] else { panic!("expected one warning") };
    assert!(warning.hint.as_ref().unwrap().contains("interprets"), "{warning:?}");
    assert_eq!(check("(0..15)"), []);
}

/// A large source is checked in shards if it is the only one.
#[test]
fn yara_x_reports_the_same_problems_for_shards_as_for_the_whole_source() {
    let rule = |n| format!("rule r{n} {{\n meta: about = \"{}\"\n condition: slow and pe.is_pe }}\n", "é".repeat(2000));
    let slow = "condition: for all i in (0..filesize) : (uint8(i) > 0)";
    let text = format!("import \"pe\"\nrule slow {{ {slow} }}\n{}", (0..40).map(rule).collect::<String>());
    let suppressed = text
        .replace("rule r0 ", "// suppress: potentially_slow_loop\nrule r0 ")
        .replace("slow and pe.is_pe", &slow[11..]);
    assert_eq!(problems(Engine::YaraX, &suppressed).len(), 40);
    for (last, count) in [
        (format!("rule last {{ {slow} and r3 }}"), 2),
        ("rule r3 { condition: slow }".to_owned(), 2),
        ("rule last { condition: missing }".to_owned(), 2),
        ("rule last { condition: slow } stray".to_owned(), 2),
    ] {
        let sources =
            [source("n", &(text.clone() + &last)), source("other", "")].map(|it| LoadedSource::from_source(&it));
        let [alone, whole] = [1, 2].map(|length| check_each(Engine::YaraX, &sources[..length], &[]).remove(0));
        assert_eq!((alone.len(), &alone), (count, &whole), "{last}");
    }
}
