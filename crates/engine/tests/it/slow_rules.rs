//! Tests that a slow rule costs no other rule its result.

use std::{cell::Cell, rc::Rc, sync::Arc, time::Duration};

use engine::{FileVars, PrefilterMode, Program, ProgramPart, ProgramScanner, ScanError, TimeLimit};
use types::Engine;

use crate::source;

const TIMEOUT: Duration = Duration::from_secs(1);
const MARKER: &str = r#"rule marker { strings: $a = "needle" condition: $a }"#;

/// Returns a rule that never finishes a file that starts with `!`.
fn endless(name: &str) -> String {
    format!("rule {name} {{ condition: uint8(0) == 0x21 and for all i in (0..filesize * 0x7fffffffff) : (i >= 0) }}\n")
}

fn program(parts: &[(Engine, &str)], mode: PrefilterMode) -> Program {
    let part = |(engine, text): &(Engine, &str)| {
        let units = rules::program(&rules::split_for(*engine, vec![source("n", text)]), None).units;
        ProgramPart { name: "rules".to_owned(), units: Arc::new(units) }
    };
    Program::lazy(parts.iter().map(part).collect(), mode).unwrap()
}

/// Returns the rules that match, and those that time out.
fn scan(scanner: &mut ProgramScanner<'_>, bytes: &[u8], limit: &TimeLimit) -> (Vec<String>, Vec<String>) {
    let hits = scanner.scan_mem_within(bytes, &FileVars::new(b"file", bytes.len() as u64), limit).unwrap();
    let failures = scanner.take_rule_failures();
    assert!(failures.iter().all(|failure| failure.error == ScanError::TimedOut), "{failures:?}");
    (hits.into_iter().map(|hit| hit.rule).collect(), failures.into_iter().map(|failure| failure.rule).collect())
}

#[test]
fn slow_rule_among_many_is_named_and_later_runs_last() {
    let quick: String = (0..100).map(|number| format!("rule r{number} {{ condition: filesize > 0 }}\n")).collect();
    for mode in [PrefilterMode::Strict, PrefilterMode::Off] {
        let program = program(&[(Engine::Libyara, &(endless("slow") + &quick))], mode);
        let mut scanner = program.scanner();
        let heartbeats = Rc::new(Cell::new(0));
        let counter = Rc::clone(&heartbeats);
        let limit = TimeLimit::new(TIMEOUT / 2).with_heartbeat(Rc::new(move || counter.set(counter.get() + 1)));
        for limit in [Some(limit), None] {
            let (matched, failed) = scan(&mut scanner, b"!", &limit.unwrap_or_else(|| TimeLimit::new(TIMEOUT / 2)));
            assert_eq!((matched.len(), &failed[..]), (100, &["slow".to_owned()][..]), "{mode:?}");
        }
        assert!(heartbeats.get() > 0);
        assert_eq!(scan(&mut scanner, b"x", &TimeLimit::new(crate::TIMEOUT)).1, [""; 0]);
    }
}

#[test]
fn slow_yara_x_rule_leaves_time_for_its_own_and_other_rulesets() {
    engine::start_yara_x_timer();
    let both = endless("slow") + MARKER;
    let parts = [(Engine::YaraX, both.as_str()), (Engine::YaraX, MARKER), (Engine::Libyara, MARKER)];
    let program = program(&parts, PrefilterMode::Strict);
    let (matched, failed) = scan(&mut program.scanner(), b"! needle", &TimeLimit::new(TIMEOUT));
    assert_eq!(matched, ["marker"; 3]);
    assert_eq!(failed, ["slow"]);
}

#[test]
fn slow_pattern_is_isolated() {
    let text = format!("rule slow {{ strings: $a = /aaaa.{{1,500}}.{{1,300}}b[^a]d/ condition: $a }} {MARKER}");
    // The larger file has too many atoms for a guide. libyara's own search would need minutes to notice the timeout.
    for size in [100_000, 5 << 20] {
        let program = program(&[(Engine::Libyara, &text)], PrefilterMode::Strict);
        let bytes = [&vec![b'a'; size][..], b" aaaaabd needle"].concat();
        let (matched, failed) = scan(&mut program.scanner(), &bytes, &TimeLimit::new(TIMEOUT));
        assert_eq!(matched, ["marker"]);
        assert_eq!(failed, ["slow"]);
    }
}

#[test]
fn slow_rule_gets_no_time_for_the_rest_of_an_archive() {
    let program = program(&[(Engine::Libyara, &(endless("slow") + MARKER))], PrefilterMode::Strict);
    let (mut scanner, limit) = (program.scanner(), TimeLimit::new(TIMEOUT));
    for _ in 0..100 {
        let (matched, failed) = scan(&mut scanner, b"! needle", &limit);
        assert_eq!(matched, ["marker"]);
        assert_eq!(failed, ["slow"]);
    }
}

#[test]
fn rule_that_is_slow_only_in_sum_is_dropped_from_an_archive() {
    let text = format!("rule slow {{ condition: for any i in (0..200000) : (i < 0) }} {MARKER}");
    let program = program(&[(Engine::Libyara, &text)], PrefilterMode::Strict);
    let (mut scanner, limit) = (program.scanner(), TimeLimit::new(TIMEOUT));
    let failed = loop {
        let (matched, failed) = scan(&mut scanner, b"needle", &limit);
        assert_eq!(matched, ["marker"]);
        if !failed.is_empty() {
            break failed;
        }
    };
    assert_eq!(failed, ["slow"]);
    assert!(!limit.is_expired());
}

#[test]
fn every_slow_rule_is_reported_unless_the_limit_is_strict() {
    let program = program(&[(Engine::Libyara, &["a", "b", "c"].map(endless).concat())], PrefilterMode::Strict);
    let (mut scanner, timeout) = (program.scanner(), TIMEOUT / 4);
    let scanned = scanner.scan_mem_within(b"!", &FileVars::new(b"file", 1), &TimeLimit::strict(timeout));
    assert_eq!(scanned, Err(ScanError::TimedOut));
    assert_eq!(scan(&mut scanner, b"!", &TimeLimit::new(timeout)).1, ["a", "b", "c"]);
}
