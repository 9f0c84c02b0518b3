//! Tests the external variables that come from datasets.

use engine::{EXTERNALS, EnrichmentVars, ExternalKind, FileVars, PrefilterMode};
use types::RulesetSource;

use crate::{TIMEOUT, compiled, loaded, source};

fn file_vars(enrichment: EnrichmentVars) -> FileVars {
    FileVars::new(b"dir/sample.bin", 0).with_enrichment(enrichment)
}

fn known_file() -> EnrichmentVars {
    EnrichmentVars::new(true, "coreutils", "9.1-1", 7)
}

/// Scans the files in order with one prefiltered scanner, and returns the rules that match each.
fn prefiltered_matches(text: &str, files: &[(&[u8], EnrichmentVars)]) -> Vec<Vec<String>> {
    let artifact = rules::split(vec![RulesetSource { namespace: "n".to_owned(), text: text.to_owned() }]);
    let program = rules::program(&artifact, None);
    let loaded = loaded(&program.units, PrefilterMode::default());
    let mut scanner = loaded.scanner();
    let mut matched = Vec::new();
    for (bytes, enrichment) in files {
        let hits = scanner.scan_mem(bytes, &file_vars(enrichment.clone()), TIMEOUT).unwrap();
        matched.push(hits.into_iter().map(|hit| hit.rule).collect());
    }
    matched
}

#[test]
fn enrichment_does_not_leak_between_files() {
    let text = r#"
        rule good { condition: known_good }
        rule bad { condition: not known_good }
        rule named { condition: package == "coreutils" and package_version startswith "9." and prevalence > 6 }
        rule unnamed { condition: package == "" and package_version == "" and prevalence == 0 }"#;
    let compiled = compiled(&[source("n", text)]);
    let mut scanner = compiled.scanner().unwrap();
    let mut matched = |enrichment| -> Vec<_> {
        scanner.scan_mem(b"", &file_vars(enrichment), TIMEOUT).unwrap().into_iter().map(|hit| hit.rule).collect()
    };
    assert_eq!(matched(EnrichmentVars::default()), ["bad", "unnamed"]);
    assert_eq!(matched(known_file()), ["good", "named"]);
    assert_eq!(matched(EnrichmentVars::default()), ["bad", "unnamed"]);
    assert_eq!(matched(EnrichmentVars::new(true, "", "", 0)), ["good", "unnamed"]);
    assert_eq!(
        matched(EnrichmentVars::new(false, "core\0utils", "9.1", i64::MAX)),
        ["bad"],
        "strings end at a NUL byte"
    );
}

#[test]
fn prefilter_keeps_rules_that_use_enrichment() {
    // A variable implies nothing about a file's kind or content, but the rest of the condition still can.
    let text = r#"
        rule alone { condition: known_good }
        rule negated { condition: not known_good }
        rule either { strings: $a = "needle" condition: known_good or $a }
        rule both { strings: $a = "needle" condition: not known_good and $a }
        rule program { condition: uint32be(0) == 0x7f454c46 and not known_good }
        rule program_or { condition: uint32be(0) == 0x7f454c46 or prevalence > 6 }
        rule compared { condition: prevalence == 0 and package != "coreutils" }"#;
    let elf: &[u8] = b"\x7fELF needle";
    let matched = prefiltered_matches(
        text,
        &[
            (b"text", EnrichmentVars::default()),
            (b"text", known_file()),
            (b"a needle", EnrichmentVars::default()),
            (b"MZ", known_file()),
            (elf, EnrichmentVars::default()),
            (elf, known_file()),
        ],
    );
    assert_eq!(matched[0], ["compared", "negated"]);
    assert_eq!(matched[1], ["alone", "either", "program_or"]);
    assert_eq!(matched[2], ["both", "compared", "either", "negated"]);
    assert_eq!(matched[3], ["alone", "either", "program_or"]);
    assert_eq!(matched[4], ["both", "compared", "either", "negated", "program", "program_or"]);
    assert_eq!(matched[5], ["alone", "either", "program_or"]);
}

#[test]
fn enrichment_rules_match_in_isolation() {
    // Compile each rule separately, so that its own precondition decides whether the file is scanned.
    for (text, file, unknown, good) in [
        ("rule r { condition: known_good }", &b"x"[..], false, true),
        ("rule r { condition: not known_good }", b"x", true, false),
        ("rule r { strings: $a = \"needle\" condition: known_good or $a }", b"x", false, true),
        ("rule r { strings: $a = \"needle\" condition: known_good and not $a }", b"x", false, true),
        ("rule r { strings: $a = \"needle\" condition: not known_good and $a }", b"needle", true, false),
        ("rule r { strings: $a = \"needle\" condition: #a > 0 or prevalence > 6 }", b"x", false, true),
        ("rule r { condition: uint16be(0) == 0x4d5a or package == \"coreutils\" }", b"x", false, true),
    ] {
        let matched = prefiltered_matches(text, &[(file, EnrichmentVars::default()), (file, known_file())]);
        assert_eq!((!matched[0].is_empty(), !matched[1].is_empty()), (unknown, good), "{text}");
    }
}

#[test]
fn known_bad_is_set_for_each_file() {
    let text = "rule listed { condition: known_bad } rule unlisted { condition: not known_bad }";
    let listed = EnrichmentVars::default().with_known_bad(true);
    let files = [(&b"x"[..], known_file()), (b"x", listed), (b"x", EnrichmentVars::default())];
    assert_eq!(prefiltered_matches(text, &files), [["unlisted"], ["listed"], ["unlisted"]]);
}

#[test]
fn externals_mark_dataset_variables() {
    let listed: Vec<_> = EXTERNALS
        .iter()
        .filter(|external| external.from_datasets)
        .map(|external| (external.name, external.kind))
        .collect();
    let expected = [
        ("known_good", ExternalKind::Boolean),
        ("known_bad", ExternalKind::Boolean),
        ("package", ExternalKind::Text),
        ("package_version", ExternalKind::Text),
        ("prevalence", ExternalKind::Integer),
    ];
    assert_eq!(listed, expected);
}
