//! Fuzzes the rewriting of rules for THOR's conventions. It must not panic, must keep valid rules valid, and must leave
//! no variable with Dragnet's meaning.

use rules::{NameDependence, Units};
use types::{Conventions, DisabledRules, Engine, RulesetArtifact, RulesetSource};

const VARIABLES: [&str; 5] = ["filepath", "filename", "extension", "filetype", "owner"];

pub(crate) fn check(text: &str) {
    // Random input rarely forms a rule, so also try it as a part of a condition, and after a rule that tests the name.
    let in_rules = [
        format!("rule a {{ condition: filepath {text} }}"),
        format!("rule a {{ condition: filename == \"a\" }} rule b {{ condition: {text} }}"),
    ];
    for text in in_rules.into_iter().chain([text.to_owned()]) {
        let sources = vec![RulesetSource { namespace: "n".to_owned(), text }];
        rules::rules_needing_thor(&sources);
        NameDependence::of(&sources, &DisabledRules::default());
        for engine in Engine::ALL {
            check_artifact(rules::split_for(engine, sources.clone()));
        }
    }
}

fn check_artifact(plain: RulesetArtifact) {
    let thor = rules::with_conventions(plain.clone(), Conventions::Thor);
    assert_eq!(thor.sources, plain.sources);
    assert_eq!(rules::with_conventions(thor.clone(), Conventions::Dragnet), plain);
    // Only a source with valid syntax is split.
    if plain.units.iter().all(|unit| unit.ranges.is_empty()) {
        return;
    }
    for (before, after) in to_compile(plain).into_iter().zip(to_compile(thor)) {
        assert!(rules::mentions(&before.text, &VARIABLES) || after == before, "an unaffected source was changed");
        assert_eq!(reported_rules(&after.text), reported_rules(&before.text));
        // The rewritten conditions have a few more levels of parentheses.
        if rules::unsafe_syntax(&after.text).is_empty() {
            assert_eq!(rules::syntax_problems(&after.text), [], "{}", after.text);
        }
        let shadows_variable = rules::rule_names(&before.text).iter().any(|name| VARIABLES.contains(&name.as_str()));
        assert!(shadows_variable || rules::rules_needing_thor(&[after]).is_empty(), "a variable was not renamed");
    }
}

/// Returns the sources that a scanner compiles for an artifact.
pub(crate) fn to_compile(artifact: RulesetArtifact) -> Vec<RulesetSource> {
    let units = Units::unanalyzed(artifact);
    units.sources_for(units.iter())
}

fn reported_rules(text: &str) -> Vec<&str> {
    rules::public_rule_names(text).map(|name| &text[name]).collect()
}
