//! Fuzzes rule parsing and analysis. Neither may panic. A source may be split into rules only if its syntax is valid.

use types::{Engine, RulesetSource};

pub(crate) fn check(text: &str) {
    // Random input rarely forms a rule, so also try it as a condition and as a pattern.
    let in_rule =
        [format!("rule a {{ condition: {text} }}"), format!("rule a {{ strings: $a = {text} condition: $a }}")];
    for text in in_rule.into_iter().chain([text.to_owned()]) {
        rules::lints(&text);
        for engine in Engine::ALL {
            let source = RulesetSource { namespace: "n".to_owned(), text: text.clone() };
            let artifact = rules::split_for(engine, vec![source]);
            if artifact.units.iter().any(|unit| !unit.ranges.is_empty()) {
                assert_eq!(rules::syntax_problems(&text), [], "yara-x-parser rejects a source that was split");
                rules::program(&artifact, None);
            }
        }
    }
}
