//! Selects the rules that scanners must trace for `console.log` and `--print-module-data`.

use std::collections::BTreeSet;

use scanner::wire::Trace;
use types::RulesetSource;

const CONSOLE: &[&str] = &["console"];

/// Returns the scanners' trace settings for printing `console` messages and module fields. Returns `None` if there is
/// nothing to trace.
pub fn needed(sources: &[RulesetSource], console: bool, module_fields: bool) -> Option<Trace> {
    let sources: Vec<_> = match (module_fields, console) {
        (true, _) => sources.to_vec(),
        (false, true) => sources.iter().filter_map(logging_rules).collect(),
        (false, false) => Vec::new(),
    };
    (!sources.is_empty()).then_some(Trace { sources, console, module_fields })
}

/// Extracts the rules that use the `console` module, and their dependencies.
///
/// These rules must run on every file, because a rule can log a message even if it does not match. All other rules
/// still use the prefilter.
fn logging_rules(source: &RulesetSource) -> Option<RulesetSource> {
    let RulesetSource { namespace, text } = source;
    if !rules::mentions(text, CONSOLE) {
        return None;
    }
    let all = rules::outline(text).into_iter();
    let logging: BTreeSet<_> =
        all.filter(|rule| rules::mentions(&text[rule.condition.clone()], CONSOLE)).map(|rule| rule.name).collect();
    let mut ranges = BTreeSet::new();
    for unit in rules::split(vec![source.clone()]).units {
        if !unit.rules.iter().any(|rule| logging.contains(rule)) {
            continue;
        }
        if unit.ranges.is_empty() {
            return Some(source.clone()); // it could not be split
        }
        ranges.extend(unit.ranges.iter().map(|(start, end)| (*start as usize, *end as usize)));
    }
    let (mut kept, mut done) = (String::new(), 0);
    for (start, end) in ranges {
        if end > done {
            kept.push_str(&text[start.max(done)..end]);
            kept.push('\n');
            done = end;
        }
    }
    (!kept.is_empty()).then(|| RulesetSource { namespace: namespace.clone(), text: kept })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn traced(console: bool, text: &str) -> Option<Vec<String>> {
        let trace = needed(&[RulesetSource { namespace: "n".to_owned(), text: text.to_owned() }], console, false)?;
        Some(rules::rule_names(&trace.sources[0].text))
    }

    #[test]
    fn only_logging_rules_and_their_dependencies_are_traced() {
        let text = r#"import "console"
            rule base { condition: true }
            private rule first { condition: base and console.log("1") }
            rule silent { condition: first }
            rule second { condition: base and console.hex(2) }"#;
        assert_eq!(traced(true, text).unwrap(), ["base", "first", "second"]);
        assert_eq!(traced(false, text), None);
        assert_eq!(traced(true, r#"import "console" rule silent { condition: true }"#), None);
    }
}
