//! Tests THOR's conventions and undefined names on both engines, with and without the prefilter.

use std::{collections::BTreeSet, sync::Arc};

use engine::{FileVars, PrefilterMode, Program, ProgramPart};
use rules::NameDependence;
use types::{Conventions, DisabledRules, Engine, RulesetArtifact};

use crate::{TIMEOUT, source};

const PATH_RULES: &str = r#"
rule stray { strings: $a = "hive" condition: $a and not filepath contains "\\System32\\config" }
rule in_app_data { strings: $a = "user" condition: $a and filepath contains "\\App_Data\\" }
rule in_temp { condition: filepath == "C:\\temp" and filepath matches /\\temp$/ }
rule shell_log { condition: filepath == "/var/log" and filename matches /^sh\.log/ }
rule history { condition: filename == ".history" }
rule owned { condition: owner == "wiki" }
rule script { condition: filetype == "Python" }
rule plain { strings: $a = "plain" condition: $a }
"#;

const NAME_RULES: &str = r#"
rule renamed { strings: $a = "RAR" condition: $a and not filename matches /\.rar$/ // a comment
}
rule grouped { strings: $a = "RAR" condition: $a and not (filename == "a.rar" or extension == ".r01") }
rule unequal { strings: $a = "RAR" condition: $a and extension != ".rar" }
rule either { strings: $a = "RAR" condition: $a or filename == "x" }
rule twice { strings: $a = "RAR" condition: not (not $a and not filename == "x") }
rule looped { strings: $a = "RAR" condition: for any of them : ($ and not filename contains "rar") }
rule elsewhere { strings: $a = "RAR" condition: $a and not filepath contains "Recycle" }
private rule usual { strings: $a = "signed" condition: $a and filename == "a.rar" }
private rule indirect { condition: usual }
rule unusual { strings: $a = "RAR" condition: $a and not indirect }
rule in_no_set { strings: $a = "RAR" condition: $a and none of (usual, indirect) }
rule other_name { condition: filename == "b.rar" and not filepath contains "Recycle" }
rule follows { condition: renamed }
"#;

fn artifact(engine: Engine, conventions: Conventions, text: &str) -> RulesetArtifact {
    rules::with_conventions(rules::split_for(engine, vec![source("n", text)]), conventions)
}

/// Checks the rules that match each file under THOR's conventions. A case is a path, a content and the sorted names.
fn assert_matches(text: &str, cases: &[(&str, &str, &str)]) {
    for engine in Engine::ALL {
        let units = Arc::new(rules::program(&artifact(engine, Conventions::Thor, text), None).units);
        for mode in [PrefilterMode::Strict, PrefilterMode::Off] {
            let part = ProgramPart { name: "rules".to_owned(), units: Arc::clone(&units) };
            let program = Program::new(vec![part], mode).unwrap();
            let mut scanner = program.scanner();
            for (path, content, expected) in cases {
                let owner = path.ends_with("!/owned").then_some("wiki");
                let vars = FileVars::new(path.as_bytes(), content.len() as u64).with_recorded_owner(owner);
                let hits = scanner.scan_mem(content.as_bytes(), &vars, TIMEOUT).unwrap();
                let names: Vec<&str> = hits.iter().map(|hit| hit.rule.as_str()).collect();
                assert_eq!(names.join(" "), *expected, "{path:?} with {content:?}, {engine}, {mode:?}");
            }
        }
    }
}

#[test]
fn variables_describe_the_file_on_its_host() {
    assert_matches(
        PATH_RULES,
        &[
            ("/in/a.zip!/C/Windows/System32/config/SAM", "hive", ""),
            ("/in/a.zip!/C/Users/Public/SAM", "hive", "stray"),
            ("/in/a.zip!/C/Helpdesk/App_Data/users.xml", "user", "in_app_data"),
            ("/in/a.zip!/uploads/auto/C%3A/temp/%2Ehistory", "-", "history in_temp"),
            ("/in/a.tar!/[root]/var/log/sh.log", "import os", "script shell_log"),
            ("/in/a.tar!/owned", "plain", "owned plain"),
        ],
    );
}

#[test]
fn nameless_file_matches_only_rules_that_hold_under_any_name() {
    let all = "either elsewhere follows grouped in_no_set looped renamed twice unequal unusual";
    assert_matches(
        NAME_RULES,
        &[
            ("/in/a.jpg", "RAR signed", all),
            ("/in/a.rar", "RAR signed", "either elsewhere twice"),
            ("", "RAR signed", "either twice"),
            ("", "RAR", "either in_no_set twice unusual"),
            ("", "other", ""),
            ("!/a.jpg", "RAR signed", all),
            ("!/[unnamed]", "RAR signed", "either twice"),
            ("/in/setup.exe!/[offset 4096]", "RAR signed", "either elsewhere twice"),
        ],
    );
}

#[test]
fn only_rules_with_affected_variables_are_rescanned() {
    let [plain, thor] = Conventions::ALL.map(|conventions| artifact(Engine::Libyara, conventions, PATH_RULES));
    assert_eq!((thor.validate(), thor.format, &thor.sources), (Ok(()), 3, &plain.sources));
    assert_ne!(thor.digest(), plain.digest());
    assert_eq!(rules::recompute_units(thor.clone()), thor);
    assert_eq!(rules::with_conventions(thor.clone(), Conventions::Dragnet), plain);

    let program = rules::program(&thor, Some(&plain));
    let rescanned: BTreeSet<&str> = program.owners.iter().map(|(_, rule, _)| rule).collect();
    assert_eq!((rescanned.len(), rescanned.contains("plain"), program.carried.len()), (7, false, 1));
}

#[test]
fn affected_rules_are_named() {
    let unaffected = r#"
        rule url { condition: filepath == "s3://in/a.exe" and filename == "a.exe" }
        rule either_separator { condition: filepath matches /[\\\/]tmp/ and filetype == "EXE" }
        rule text { meta: filepath = "C:\\" strings: $a = "filepath == \\" condition: $a }"#;
    let needing = rules::rules_needing_thor(&[source("n", PATH_RULES), source("m", unaffected)]);
    assert_eq!(needing, ["stray", "in_app_data", "in_temp", "shell_log", "script"]);
    assert_eq!(rules::thor_warning(&artifact(Engine::Libyara, Conventions::Thor, PATH_RULES)), None);

    let misled = NameDependence::of(&[source("n", NAME_RULES)], &DisabledRules::default()).misled;
    assert_eq!(misled, ["renamed", "grouped", "unequal", "looped", "elsewhere", "unusual", "in_no_set", "follows"]);
}
