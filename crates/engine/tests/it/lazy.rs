//! Tests programs that compile their units on demand.

use std::{sync::Arc, time::Duration};

use engine::{FileVars, PrefilterMode, Program, ProgramPart};
use rules::Units;

use crate::{TIMEOUT, loaded, program_hits, source};

fn units(text: &str) -> Units {
    rules::program(&rules::split(vec![source("n", text)]), None).units
}

fn lazy(units: Units, mode: PrefilterMode) -> Result<Program, engine::CompileFailure> {
    Program::lazy(vec![ProgramPart { name: "rules".to_owned(), units: Arc::new(units) }], mode)
}

#[test]
fn unit_is_not_compiled_until_a_file_needs_it() {
    let units = units(
        r#"rule good { strings: $a = "needle" condition: $a }
        rule bad { strings: $a = "thread" condition: $a and undeclared }"#,
    );
    assert!(lazy(units.clone(), PrefilterMode::Off).is_err());
    let program = lazy(units, PrefilterMode::On { check_every: 1 }).unwrap();
    let mut scanner = program.scanner();
    for (bytes, failed) in [(&b"needle"[..], vec![]), (b"needle thread", vec!["bad"])] {
        let hits = scanner.scan_mem(bytes, &FileVars::new(b"file", 0), TIMEOUT).unwrap();
        assert_eq!(hits.iter().map(|hit| &hit.rule).collect::<Vec<_>>(), ["good"]);
        assert_eq!(scanner.take_rule_failures().iter().map(|failure| &failure.rule).collect::<Vec<_>>(), failed);
    }
}

#[test]
fn many_candidates_give_the_same_hits_before_and_after_compiling_all_units() {
    let rule = |number| format!("rule r{number} {{ condition: filesize > {number} }}\n");
    let units = units(&(0..100).map(rule).collect::<String>());
    let reference = loaded(&units, PrefilterMode::Off);
    let program = lazy(units, PrefilterMode::default()).unwrap();
    for size in 20..50 {
        assert_eq!(program_hits(&program, &vec![0; size]), program_hits(&reference, &vec![0; size]));
    }
}

#[test]
fn self_check_compiles_all_units_only_if_the_timeout_allows_it() {
    // The comment raises the estimated compile time to more than 1 s.
    let comment = "// padding\n".repeat(700_000);
    let units = units(&format!("rule wrong {{ strings: $a = \"needle\" condition: $a }}\n{comment}"));
    let mut written = serde_json::to_value(&units).unwrap();
    written["units"][0]["precondition"] = "Never".into();
    let program = lazy(serde_json::from_value(written).unwrap(), PrefilterMode::On { check_every: 1 }).unwrap();
    let mut scanner = program.scanner();
    for (timeout, found) in [(Duration::from_secs(2), 0), (Duration::from_secs(600), 1)] {
        assert_eq!(scanner.scan_mem(b"needle", &FileVars::new(b"file", 6), timeout).unwrap().len(), found);
        assert_eq!(scanner.take_false_negatives().len(), found);
    }
}

#[test]
fn a_short_timeout_compiles_all_units_in_advance() {
    let comment = "// padding\n".repeat(700_000);
    let units = units(&format!("rule wrong {{ strings: $a = \"needle\" condition: $a }}\n{comment}"));
    let mut written = serde_json::to_value(&units).unwrap();
    written["units"][0]["precondition"] = "Never".into();
    let program = lazy(serde_json::from_value(written).unwrap(), PrefilterMode::On { check_every: 1 }).unwrap();
    // Only the full program finds the match. The timeout is too short to compile that program during the scan.
    let timeout = Duration::from_secs(2);
    program.prepare_for(timeout);
    assert_eq!(program.scanner().scan_mem(b"needle", &FileVars::new(b"file", 0), timeout).unwrap().len(), 1);
}

#[test]
fn first_small_files_get_the_same_candidates_as_later_ones() {
    let rule =
        |n| format!("rule r{n} {{ strings: $a = \"Word-{n}-x\" nocase $b = \"k{}\" condition: $a and $b }}", n % 10);
    let program = lazy(units(&(0..2100).map(rule).collect::<String>()), PrefilterMode::Strict).unwrap();
    let mut scanner = program.scanner();
    for _ in 0..6 {
        let hits =
            scanner.scan_mem(b"WORD-17-X k7 word-18-x wOrd-2007-x", &FileVars::new(b"file", 0), TIMEOUT).unwrap();
        assert_eq!((hits.len(), scanner.last_candidates()), (2, &[17, 2007][..]));
    }
}

#[test]
fn units_are_confirmed_only_if_they_compile_together() {
    for (text, is_valid) in [
        ("import \"pe\" rule a1 { condition: pe.is_pe } rule b { condition: any of (a*) and filename == \"x\" }", true),
        ("rule a { condition: true } rule b { condition: undeclared }", false),
        ("rule a { condition: true } rule a { condition: false }", false),
        ("rule a { condition: pe.is_pe } import \"pe\"", false),
        ("rule a { condition: filename == \"x\" } rule filename { condition: true }", false),
    ] {
        let units = Units::unanalyzed(rules::split(vec![source("n", text)]));
        assert_eq!(engine::check_units(&units), is_valid, "{text}");
        assert_eq!(lazy(units, PrefilterMode::Off).is_ok(), is_valid, "{text}");
    }
}

#[test]
fn compiling_is_deferred_only_if_all_parts_are_checked() {
    let part = |condition: &str, is_checked: bool| {
        let mut units = units(&format!("rule r {{ condition: {condition} }}"));
        units.set_checked(is_checked);
        ProgramPart { name: "rules".to_owned(), units: Arc::new(units) }
    };
    let mode = PrefilterMode::On { check_every: 1 };
    let deferred = Program::new(vec![part("undeclared", true)], mode).unwrap();
    assert!(deferred.take_deferred_failure().is_none());
    deferred.prepare_for(std::time::Duration::ZERO);
    assert!(deferred.take_deferred_failure().unwrap().to_string().contains("undeclared"));
    assert!(Program::new(vec![part("undeclared", true)], PrefilterMode::Off).is_err());
    assert!(Program::new(vec![part("undeclared", true), part("true", false)], mode).is_err());
    let program = Program::new(vec![part("true", true), part("true", true)], mode).unwrap();
    assert_eq!(program_hits(&program, b"x").iter().map(|hit| hit.part).collect::<Vec<_>>(), [0, 1]);
}
