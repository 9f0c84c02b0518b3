//! Tests the Loki and THOR variables, and user-defined variables.

use std::io::Write as _;

use engine::{FileVars, Part, PrefilterMode, check, check_definitions, check_each, compile, summarize};
use rules::{DefinedValue, Definition, LoadedSource};
use types::Engine;

use crate::{TIMEOUT, compiled, loaded, matching_rules, source};

fn definition(text: &str) -> Definition {
    text.parse().unwrap()
}

fn problems(text: &str, definitions: &[Definition]) -> Vec<String> {
    let found = summarize(check_each(Engine::Libyara, &[LoadedSource::from_source(&source("n", text))], definitions));
    found.unwrap_or_else(|problems| problems).into_iter().map(|problem| problem.message).collect()
}

#[test]
fn rules_can_use_filetype_md5_and_owner() {
    let text = r#"
        rule exe { condition: filetype == "EXE" }
        rule other { condition: filetype == "UNKNOWN" }
        rule hashed { condition: md5 == "900150983cd24fb0d6963f7d28e17f72" }
        rule nothing { condition: md5 == "d41d8cd98f00b204e9800998ecf8427e" }
        rule mine { condition: owner == "alice" }
        rule nobodys { condition: owner == "" }"#;
    assert_eq!(check(&[LoadedSource::from_source(&source("n", text))]), Ok(Vec::new()));
    let compiled = compiled(&[source("n", text)]);
    let mut scanner = compiled.scanner().unwrap();
    let mut matched = |bytes: &[u8], owner: &str| {
        let vars = FileVars::new(b"/a", bytes.len() as u64).with_owner(owner);
        scanner.scan_mem(bytes, &vars, TIMEOUT).unwrap().into_iter().map(|hit| hit.rule).collect::<Vec<_>>()
    };
    assert_eq!(matched(b"MZ", ""), ["exe", "nobodys"]);
    assert_eq!(matched(b"abc", "alice"), ["hashed", "mine", "other"]);
    assert_eq!(matched(b"", "bob"), ["nothing", "other"]);
}

#[test]
fn computes_md5_of_an_open_file() {
    let hashed = "rule r { condition: md5 == \"7707d6ae4e027c70eea2a935c2296f21\" }";
    let units = rules::program(&rules::split(vec![source("n", hashed)]), None).units;
    let program = loaded(&units, PrefilterMode::default());
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&vec![b'a'; 1_000_000]).unwrap();
    assert_eq!(program.scanner().scan_fd(&file, &FileVars::new(b"/a", 1_000_000), TIMEOUT).unwrap().len(), 1);
}

/// Stored rulesets may predate these variables.
#[test]
fn rule_name_shadows_a_built_in_variable() {
    let named =
        "rule md5 { condition: true } rule owner { condition: md5 and for any filetype in (1..2) : ( filetype == 2 ) }
        rule both { condition: any of (md5, owner) }";
    let asking = "rule asks { condition: md5 == \"0cc175b9c0f1b6a831c399e269772661\" and filetype == \"UNKNOWN\" }";
    assert_eq!(matching_rules(named, b"a").into_iter().collect::<Vec<_>>(), ["both", "md5", "owner"]);
    let sources = [source("named", named), source("asking", asking)];
    assert_eq!(check(&sources.clone().map(|it| LoadedSource::from_source(&it))), Ok(Vec::new()));
    // This must also work within one program, although libyara's variables are global.
    let both = compile(&[Part { name: "old", sources: &sources[..1] }, Part { name: "new", sources: &sources[1..] }]);
    let hits = both.unwrap().scanner().unwrap().scan_mem(b"a", &FileVars::new(b"/a", 1), TIMEOUT).unwrap();
    assert_eq!(hits.iter().map(|hit| hit.rule.as_str()).collect::<Vec<_>>(), ["both", "md5", "owner", "asks"]);
    assert_eq!(
        problems("rule md5 { condition: true } rule md5 { condition: true }", &[]),
        ["the rule \"md5\" is defined twice"]
    );
}

const FILES: [&[u8]; 3] = [b"abcd ab ab", b"", b"zzzz"];

/// Evaluates a rule on each of [`FILES`] with real external variables, as `yara -d` does. Returns `None` if it
/// does not compile.
fn matches_in_yara(text: &str, definitions: &[Definition]) -> Option<[bool; 3]> {
    let mut compiler = yara::Compiler::new().unwrap();
    for definition in definitions {
        match definition.value() {
            DefinedValue::Text(text) => compiler.define_variable(definition.name(), text.as_str()),
            DefinedValue::Integer(number) => compiler.define_variable(definition.name(), *number),
            DefinedValue::Float(number) => compiler.define_variable(definition.name(), *number),
            DefinedValue::Boolean(value) => compiler.define_variable(definition.name(), *value),
        }
        .unwrap();
    }
    let rules = compiler.add_rules_str(text).ok()?.compile_rules().unwrap();
    Some(FILES.map(|bytes| !rules.scan_mem(bytes, 20).unwrap().is_empty()))
}

fn matches_with_constants(text: &str, definitions: &[Definition]) -> Option<[bool; 3]> {
    let mut sources = vec![source("n", text)];
    if summarize(check_each(Engine::Libyara, &[LoadedSource::from_source(&sources[0])], definitions)).is_err() {
        return None;
    }
    rules::substitute_variables(&mut sources, definitions);
    let artifact = rules::split(sources);
    let units = rules::program(&artifact, None).units;
    let cut = units.sources_for(units.iter());
    let compiled = compiled(&cut);
    Some(FILES.map(|bytes| !crate::hits(&compiled, bytes).is_empty()))
}

#[test]
fn defined_variables_behave_as_in_yara() {
    let conditions = [
        "x",
        "not x",
        "x == 1",
        "x == 0",
        "x > 2",
        "x < 0.5",
        "-x < 0",
        "x + 1 == 6",
        "x - 1 < 0",
        "x * 2 == 10",
        "10 \\ x == 2",
        "7 % x == 2",
        "x & 1 == 1",
        "~x == -6",
        "x << 1 == 10",
        "1 << x == 32",
        "x == \"abc\"",
        "x != \"\"",
        "x contains \"b\"",
        "x startswith \"a\\\"\"",
        "x matches /^a.c$/",
        "x iequals \"ABC\"",
        "\"xabcx\" contains x",
        "x of them",
        "x % of them",
        "all of them in (0..x)",
        "$a at x",
        "#a == x",
        "#a > x",
        "@a[x] == 5",
        "uint8(x) == 0x61",
        "filesize > x",
        "defined x",
        "for x of them : ( $ )",
        "for x i in (1..9) : ( i > 2 )",
        "for any i in (0..x) : ( i == 5 )",
        "for any i in (x, 7) : ( i == 7 )",
        "for any x in (1..3) : ( x == 3 )",
        "for any s in (x, \"q\") : ( s == \"abc\" )",
        "math.max(x, 1) == 5",
        "hash.md5(x) == \"900150983cd24fb0d6963f7d28e17f72\"",
        "string.length(x) == 3",
        "math.in_range(x, 0.0, 1.0)",
        "x.y == 1",
        "any of (x)",
        "x[0] == 1",
        "(x) or false",
    ];
    let values = [
        "5",
        "0",
        "1",
        "-5",
        "0.25",
        "-3.0",
        "true",
        "false",
        "abc",
        "",
        "a\"c",
        "a\\c",
        "\u{e4}\t",
        "-9223372036854775808",
    ];
    let mut compiling = 0;
    for condition in conditions {
        let strings = "strings: $a = \"ab\" $b = \"zz\"";
        let used = ["$a", "#a", "@a", "them"].iter().any(|pattern| condition.contains(pattern));
        let rest = if used { " or ($a and $b)" } else { "" };
        let text = format!(
            "import \"math\" import \"hash\" import \"string\" rule r {{ {} condition: {condition}{rest} }}",
            if used { strings } else { "" }
        );
        for value in values {
            let definitions = [definition(&format!("x={value}"))];
            let expected = matches_in_yara(&text, &definitions);
            compiling += expected.map_or(0, |results| results.len());
            assert_eq!(matches_with_constants(&text, &definitions), expected, "{condition} with x={value}");
        }
    }
    assert!(compiling > 500, "{compiling} comparisons are too few");
}

#[test]
fn rejects_conflicting_definitions() {
    assert_eq!(check_definitions(&[definition("a=1"), definition("b=1")]), Ok(()));
    let error_for = |texts: &[&str]| {
        let definitions: Vec<_> = texts.iter().map(|text| definition(text)).collect();
        check_definitions(&definitions).unwrap_err().to_string()
    };
    assert_eq!(error_for(&["a=1", "a=2"]), "a is defined twice");
    assert_eq!(
        error_for(&["md5=x"]),
        "md5 is built in (MD5 of the content in lower-case hexadecimal) and cannot be redefined; choose another name"
    );
    let named = problems("rule level { condition: true }", &[definition("level=1")]);
    assert_eq!(named, ["\"level\" is already defined as a variable"]);
}

#[test]
fn definition_of_known_bad_replaces_the_variable() {
    for (value, condition) in [("true", "known_bad"), ("7", "known_bad == 7"), ("evil", "known_bad contains \"vi\"")] {
        let definitions = [definition(&format!("known_bad={value}"))];
        assert_eq!(check_definitions(&definitions), Ok(()));
        let text = format!("rule r {{ condition: {condition} }}");
        assert_eq!(matches_with_constants(&text, &definitions), Some([true; 3]), "{value}");
        let sources = [LoadedSource::from_source(&source("n", &text))];
        assert!(summarize(check_each(Engine::YaraX, &sources, &definitions)).is_ok(), "{value}");
        assert_eq!(engine::variables(&definitions).iter().filter(|(name, _)| name == "known_bad").count(), 1);
    }
}

#[test]
fn an_unknown_module_is_reported_once() {
    let text = "import \"androguard\"
        rule a { condition: androguard.activity(/x/) }
        rule b { condition: androguard.certificate.issuer(/x/) }
        rule c { condition: nothing }";
    let expected = ["unknown module \"androguard\"", "undefined identifier \"nothing\""];
    assert_eq!(problems(text, &[]), expected);
}

#[test]
fn a_rule_may_have_the_name_of_any_variable() {
    for engine::External { name, kind, .. } in engine::EXTERNALS {
        let usage = match kind {
            engine::ExternalKind::Text => format!("not {name} contains \"none\""),
            engine::ExternalKind::Integer => format!("{name} >= 0"),
            engine::ExternalKind::Boolean => format!("not {name}"),
        };
        let sources = vec![
            source("named", &format!("rule {name} {{ condition: true }} rule after {{ condition: {name} }}")),
            source(
                "other",
                &format!("rule {name}_a {{ condition: {usage} }} rule set {{ condition: 1 of ({name}*) }}"),
            ),
        ];
        assert_eq!(check(&sources.iter().map(LoadedSource::from_source).collect::<Vec<_>>()), Ok(Vec::new()), "{name}");
        let program = loaded(&rules::program(&rules::split(sources), None).units, PrefilterMode::Strict);
        let matched: Vec<_> = crate::program_hits(&program, b"a").into_iter().map(|hit| hit.rule).collect();
        assert_eq!(matched, ["after", name, &format!("{name}_a"), "set"]);
    }
}
