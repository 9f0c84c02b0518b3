//! Compares `dragnet yara` and `dragnet scan` with `yara` while the cache of analyzed rules is in different states.

use std::{fs, path::PathBuf};

use super::{Fixture, RULES};
use crate::cluster::{dragnet, stdout};

impl Fixture {
    fn packs(&self) -> Vec<PathBuf> {
        fs::read_dir(self.path("cache/dragnet/rules"))
            .map_or(Vec::new(), |dir| dir.map(|it| it.unwrap().path()).collect())
    }

    /// Returns the sorted names of the rules that `dragnet scan` reports for one file.
    fn scan(&self, options: &[&str]) -> Vec<String> {
        let mut command = dragnet(&[&["scan", "--json", "--rules", "rules.yar", "files/text"], options].concat());
        let output = command.current_dir(self.path("")).env("XDG_CACHE_HOME", self.path("cache")).output().unwrap();
        let file: serde_json::Value = serde_json::from_str(stdout(&output).lines().next().unwrap()).unwrap();
        let mut rules: Vec<_> =
            file["rules"].as_array().unwrap().iter().map(|it| it["identifier"].as_str().unwrap().to_owned()).collect();
        rules.sort();
        rules
    }

    fn assert_correct_results(&self) {
        self.compare("-r -s rules.yar more.yar files");
        assert_eq!(self.scan(&[]), ["always", "one_letter", "words"]);
    }
}

#[test]
fn results_are_the_same_with_a_cold_warm_damaged_and_unusable_cache() {
    let fixture = Fixture::new();
    fixture.assert_correct_results();
    let packs = fixture.packs();
    assert!(!packs.is_empty());
    fixture.assert_correct_results();
    assert_eq!(fixture.packs(), packs, "a warm run must analyze nothing");

    let damages: [fn(&mut Vec<u8>); 3] = [
        |bytes| bytes.iter_mut().skip(20).step_by(97).for_each(|byte| *byte ^= 1),
        |bytes| bytes.truncate(bytes.len() * 2 / 3),
        |bytes| bytes.fill(0xff),
    ];
    for damage in damages {
        for pack in fixture.packs() {
            let mut bytes = fs::read(&pack).unwrap();
            damage(&mut bytes);
            fs::write(pack, bytes).unwrap();
        }
        fixture.assert_correct_results();
    }

    fs::remove_dir_all(fixture.path("cache")).unwrap();
    fixture.write("cache", "not a directory");
    fixture.assert_correct_results();
}

#[test]
fn edits_take_effect_with_a_warm_cache() {
    let fixture = Fixture::new();
    for edited in [
        RULES.to_owned(),
        RULES.replace("\"not there\"", "\"world\""),
        RULES.replace("rule hidden { condition: true }", "rule hidden { condition: false }"),
        format!("\n\nglobal rule small {{ condition: filesize < 5 }}\n{RULES}"),
        RULES.replace("import \"elf\"", ""),
        RULES.to_owned(),
    ] {
        fixture.write("rules.yar", edited);
        fixture.compare("-r rules.yar files");
    }
}

#[test]
fn no_cache_writes_nothing() {
    let fixture = Fixture::new();
    assert_eq!(fixture.scan(&["--no-cache"]), ["always", "one_letter", "words"]);
    assert!(fixture.ours(&["--no-cache", "rules.yar", "files/text"]).status.success());
    assert!(!fixture.path("cache").exists());
}

#[test]
fn compiled_rules_carry_their_analysis() {
    let fixture = Fixture::new();
    let yarac = dragnet(&["yarac", "rules.yar", "rules.bin"]).current_dir(fixture.path("")).output();
    assert!(yarac.unwrap().status.success());
    let expected = fixture.theirs(&["rules.yar", "files/text"]).stdout;
    assert_eq!(fixture.ours(&["-C", "rules.bin", "files/text"]).stdout, expected);
    assert!(!fixture.path("cache").exists());

    let compiled = fs::read(fixture.path("rules.bin")).unwrap();
    fixture.write("rules.bin", &compiled[..compiled.len() - 100]);
    assert_eq!(fixture.ours(&["-C", "rules.bin", "files/text"]).stdout, expected);
}
