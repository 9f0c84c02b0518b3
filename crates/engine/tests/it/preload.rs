//! Tests YARA-X programs that are prepared before the first file, and saved for later runs.

use engine::{PrefilterMode, Preload, Program, ProgramPart};
use types::Engine;

use crate::{program_hits, source};

const FILE: &[u8] = b"a needle and a thread";

/// Returns a program whose first rule has the given tag.
fn program(tag: &str) -> Program {
    let text = format!(
        r#"rule a : {tag} {{ strings: $a = "needle" condition: $a }}
        rule b {{ strings: $a = "absent" condition: $a }}
        rule c {{ condition: md5 matches /^[0-9a-f]{{32}}$/ }}
        rule d {{ strings: $a = /thre.d/ condition: $a }}
        rule e {{ strings: $a = "absent" condition: for all i in (0..filesize) : (i >= 0) and $a }}"#
    );
    let units = rules::program(&rules::split_for(Engine::YaraX, vec![source("n", &text)]), None).units.into();
    Program::lazy(vec![ProgramPart { name: "rules".to_owned(), units }], PrefilterMode::Strict).unwrap()
}

#[test]
fn compiled_and_loaded_programs_give_the_same_hits() {
    let expected = program_hits(&program("old"), FILE);
    assert_eq!(Vec::from_iter(expected.iter().map(|hit| &hit.rule)), ["a", "c", "d"]);
    let mut preload = Preload { units: vec![0, 1, 2, 99], programs: Vec::new() };
    let compiling = program("old");
    preload.programs = compiling.preload(&preload);
    assert_eq!((preload.programs.len(), program_hits(&compiling, FILE)), (2, expected.clone()));

    // The old tag shows that the saved program ran.
    let loading = program("new");
    assert_eq!((loading.preload(&preload).len(), program_hits(&loading, FILE)), (0, expected));

    let for_other_units = program("new");
    for_other_units.preload(&Preload { units: vec![0, 3], ..preload });
    assert_eq!(program_hits(&for_other_units, FILE), program_hits(&program("new"), FILE));
}

#[test]
fn unit_with_a_loop_is_not_preloaded() {
    let saved = |unit| program("old").preload(&Preload { units: vec![unit], programs: Vec::new() }).len();
    assert_eq!([1, 4].map(saved), [1, 0]);
}
