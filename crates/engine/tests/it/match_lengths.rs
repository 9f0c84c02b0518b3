//! Tests that YARA-X reports the match lengths of the whole ruleset, whichever of its units are compiled.

use std::sync::Arc;

use engine::{PrefilterMode, Program, ProgramPart};
use rules::SearchMethod;
use types::{Engine, RulesetArtifact};

use crate::{program_hits, source};

/// Maximum number of atoms for which YARA-X uses Teddy, if the shortest has 3 bytes.
const TEDDY_ATOMS: usize = if cfg!(target_arch = "aarch64") { 48 } else { 64 };

/// Has 4 atoms, because the rules that read the length share their pattern.
const READERS: &str = "rule four { strings: $a = /abcd|abc/ condition: !a == 4 }
    rule three { strings: $a = /abcd|abc/ condition: for any of them: (! == 3) }
    rule either { strings: $a = /abcd|abc/ condition: $a }";

/// Returns a version with [`READERS`], and in another source a rule with `pattern`.
fn version(pattern: &str) -> RulesetArtifact {
    let other = format!("rule other {{ strings: $a = {pattern} condition: $a }}");
    rules::split_for(Engine::YaraX, vec![source("m", &other), source("n", READERS)])
}

fn with_atoms(atoms: usize) -> RulesetArtifact {
    version(&format!(r#""needle" xor(1-{})"#, atoms - 4))
}

fn plan(to: &RulesetArtifact, from: Option<&RulesetArtifact>) -> rules::Program {
    engine::with_search_method(to, from.cloned(), |from| rules::program(to, from))
}

fn file() -> Vec<u8> {
    format!("{:.^100}", "abcd").into_bytes()
}

/// Returns each rule that plain YARA-X finds in [`file`], with the length of its match.
fn reference(version: &RulesetArtifact) -> Vec<(String, u64)> {
    let text: Vec<_> = version.sources.iter().map(|source| source.text.as_str()).collect();
    let (rules, file) = (yara_x::compile(text.join("\n").as_str()).unwrap(), file());
    let mut scanner = yara_x::Scanner::new(&rules);
    let results = scanner.scan(&file).unwrap();
    let mut found = Vec::new();
    for rule in results.matching_rules() {
        let length = rule.patterns().next().unwrap().matches().next().unwrap().range().len();
        found.push((rule.identifier().to_owned(), length as u64));
    }
    found.sort();
    found
}

fn scan(parts: &[rules::Units], mode: PrefilterMode) -> Vec<(String, u64)> {
    let part = |units: &rules::Units| ProgramPart { name: "rules".to_owned(), units: Arc::new(units.clone()) };
    let program = Program::lazy(parts.iter().map(part).collect(), mode).unwrap();
    program_hits(&program, &file()).into_iter().map(|hit| (hit.rule, hit.matches[0].length)).collect()
}

#[test]
fn method_changes_where_that_of_yara_x_does() {
    let versions = [
        with_atoms(TEDDY_ATOMS),
        with_atoms(TEDDY_ATOMS + 1),
        version(r#""~" xor(1-12)"#),
        version(r#""~" xor(1-13)"#),
    ];
    for (version, length) in versions.iter().zip([4, 3, 4, 3]) {
        assert_eq!(reference(version)[0], ("either".to_owned(), length));
        let expected = if length == 4 { SearchMethod::Teddy } else { SearchMethod::AhoCorasick };
        assert_eq!(plan(version, None).units.search_method(), Some(expected));
    }
}

#[test]
fn each_ruleset_of_a_program_gets_its_own_lengths() {
    let versions = [with_atoms(TEDDY_ATOMS), with_atoms(TEDDY_ATOMS + 1), with_atoms(TEDDY_ATOMS - 1)];
    let expected: Vec<_> = versions.iter().flat_map(reference).collect();
    // Scanners derive the method of a whole ruleset if it is not recorded.
    let parts = versions.map(|version| rules::program(&version, None).units);
    for mode in [PrefilterMode::Off, PrefilterMode::Strict, PrefilterMode::On { check_every: 1 }] {
        assert_eq!(scan(&parts, mode), expected, "{mode:?}");
    }
}

#[test]
fn dependent_units_run_again_only_if_the_method_changes() {
    let (small, large) = (with_atoms(TEDDY_ATOMS), with_atoms(TEDDY_ATOMS + 1));
    for (from, to) in [(&small, &large), (&large, &small)] {
        let rescan = plan(to, Some(from));
        assert_eq!(rescan.carried, []);
        assert_eq!(scan(&[rescan.units], PrefilterMode::Strict), reference(to));
    }
    assert_eq!(plan(&with_atoms(TEDDY_ATOMS + 2), Some(&large)).carried.len(), 3);
}

#[test]
fn added_units_get_the_lengths_of_the_whole_ruleset() {
    let to = with_atoms(TEDDY_ATOMS + 1);
    let rescan = plan(&to, Some(&rules::split_for(Engine::YaraX, to.sources[..1].to_vec())));
    assert_eq!((rescan.units.len(), rescan.carried.len()), (3, 1));
    for mode in [PrefilterMode::Off, PrefilterMode::Strict] {
        assert_eq!(scan(std::slice::from_ref(&rescan.units), mode), reference(&to), "{mode:?}");
    }
}
