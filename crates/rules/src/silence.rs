//! Rewrites a source so that its disabled rules report nothing, and run only if another rule needs them.

use std::collections::BTreeSet;

use crate::{
    RuleOutline,
    lexer::{Kind, Lexer},
    outline,
};

/// Returns `text` with its disabled rules made private, or `None` if it has none.
///
/// A private rule that no reporting rule depends on also loses its patterns and its condition.
pub(crate) fn silence(text: &str, is_disabled: impl Fn(&str) -> bool) -> Option<String> {
    let rules = outline(text);
    if !rules.iter().any(|rule| is_disabled(&rule.name)) {
        return None;
    }
    let is_silent = |rule: &RuleOutline| rule.is_private || is_disabled(&rule.name);
    let mut references = References::default();
    let mut is_needed = vec![false; rules.len()];
    // A rule can refer only to earlier rules.
    for (position, rule) in rules.iter().enumerate().rev() {
        if rule.is_global || !is_silent(rule) || references.contains(&rule.name) {
            is_needed[position] = true;
            references.add(&text[rule.condition.clone()]);
        }
    }
    let (mut result, mut done) = (String::with_capacity(text.len()), 0);
    for (rule, is_needed) in rules.iter().zip(is_needed).filter(|(rule, _)| is_silent(rule)) {
        result.push_str(&text[done..rule.range.start]);
        result.push_str(if rule.is_private { "" } else { "private " });
        if is_needed {
            result.push_str(&text[rule.range.clone()]);
        } else {
            result.extend(["rule ", rule.name.as_str(), " { condition: false }"]);
        }
        done = rule.range.end;
    }
    result.push_str(&text[done..]);
    Some(result)
}

/// The words in conditions that may refer to rules.
#[derive(Default)]
struct References<'a> {
    names: BTreeSet<&'a str>,
    /// The words before an asterisk, as in `any of (prefix*)`.
    prefixes: BTreeSet<&'a str>,
}

impl<'a> References<'a> {
    fn add(&mut self, condition: &'a str) {
        let mut previous = None;
        for lexeme in Lexer::new(condition) {
            self.prefixes.extend(previous.filter(|_| lexeme.kind == Kind::Punct(b'*')));
            previous = condition.get(lexeme.range).filter(|_| lexeme.kind == Kind::Word);
            self.names.extend(previous);
        }
    }

    fn contains(&self, rule: &str) -> bool {
        let mut prefixes = (1..=rule.len()).filter_map(|length| rule.get(..length));
        self.names.contains(rule) || prefixes.any(|prefix| self.prefixes.contains(prefix))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disabled_rules_keep_their_text_only_if_they_are_needed() {
        let rules = [
            ("global rule off_global { condition: true }", "global private rule off_global { condition: true }"),
            ("private rule helper { condition: true }", "private rule helper { condition: false }"),
            ("rule off_unused : tag { condition: helper }", "private rule off_unused { condition: false }"),
            ("rule off_indirect { condition: true }", "private rule off_indirect { condition: true }"),
            ("rule off_named { condition: off_indirect }", "private rule off_named { condition: off_indirect }"),
            ("rule off_set_1 { condition: true }", "private rule off_set_1 { condition: true }"),
            ("rule on { condition: off_named and any of (off_set*) } // off_unused", ""),
        ];
        let text = rules.map(|(before, _)| before).join("\n");
        let expected = rules.map(|(before, after)| if after.is_empty() { before } else { after }).join("\n");
        assert_eq!(silence(&text, |rule| rule.starts_with("off")), Some(expected));
        assert_eq!(silence(&text, |_| false), None);
    }
}
