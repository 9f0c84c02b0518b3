use types::Engine;

use super::source;
use crate::{DATASET_VARIABLES, DatasetVariable, Precondition, dataset_variables, program, split_for};

fn used(text: &str) -> Vec<&'static str> {
    dataset_variables(&[source("n", text)]).into_iter().map(DatasetVariable::name).collect()
}

/// Returns the rules in `text` that require `known_bad`.
fn requiring(engine: Engine, text: &str) -> Vec<String> {
    let units = program(&split_for(engine, vec![source("n", text)]), None).units;
    units.iter().filter(|unit| unit.requires_known_bad).flat_map(|unit| unit.rules.clone()).collect()
}

#[test]
fn only_uses_in_conditions_count() {
    let all = r#"rule r { condition: known_bad or known_good or package == package_version or prevalence > 1 }"#;
    assert_eq!(used(all), DATASET_VARIABLES);
    assert_eq!(used("rule r { condition: not known_bad }"), [DatasetVariable::KnownBad.name()]);
    for text in [
        "rule known_bad { condition: true } rule r { condition: known_bad }",
        r#"rule r : known_bad { meta: known_bad = "known_bad" strings: $known_bad = "a" condition: $known_bad }"#,
        "rule known_bad_1 { condition: true } rule r { condition: any of (known_bad*) } // known_bad",
        "rule r { condition: for any known_bad in (1..2) : (known_bad == 1) or apk.package }",
    ] {
        assert_eq!(used(text), [""; 0], "{text}");
    }
}

#[test]
fn unit_requires_known_bad_if_it_cannot_match_without() {
    let text = r#"
        rule alone { condition: known_bad }
        rule both { strings: $a = "needle" condition: $a and (known_bad and not known_good) }
        rule dependent { condition: alone or both }
        rule either { strings: $a = "needle" condition: $a or known_bad }
        rule negated { condition: not known_bad }
        rule opposite { condition: not alone }
        rule never { condition: false }
        rule other { condition: known_good }"#;
    for engine in Engine::ALL {
        assert_eq!(requiring(engine, text), ["alone", "both", "dependent"]);
        let global = "global rule gate { condition: known_bad } rule r { condition: filesize > 1 }";
        assert_eq!(requiring(engine, global), ["gate", "r"]);
        assert_eq!(requiring(engine, "rule known_bad { condition: true } rule r { condition: known_bad }"), [""; 0]);
    }
    assert_eq!(requiring(Engine::Libyara, "rule r { condition: known_bad == 0 }"), [""; 0]);
}

#[test]
fn known_bad_is_no_part_of_the_precondition() {
    let artifact = split_for(Engine::Libyara, vec![source("n", "rule listed { condition: known_bad }")]);
    let units = program(&artifact, None).units;
    assert_eq!(units.get(0).precondition, Precondition::Always);
    assert!(!units.without_preconditions_for(&[units.get(0).digest].into()).get(0).requires_known_bad);
}
