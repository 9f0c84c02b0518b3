//! Finds the rule whose match prevents another rule from matching.

use crate::{
    lexer::{Kind, Lexer},
    outline,
};

/// Returns `other` if the whole condition of `rule` in `text` has the form `not other and (...)`.
pub fn negated_rule<'t>(text: &'t str, rule: &str) -> Option<&'t str> {
    let found = outline(text).into_iter().find(|found| found.name == rule)?;
    let condition = text.get(found.condition)?;
    let mut lexemes = Lexer::new(condition);
    let mut next_word = || {
        let lexeme = lexemes.next()?;
        if lexeme.kind == Kind::Word { condition.get(lexeme.range) } else { None }
    };
    let [Some("not"), Some(other), Some("and")] = [next_word(), next_word(), next_word()] else { return None };
    // An `or` outside the parentheses would make the negation optional.
    let mut depth = 0_usize;
    for lexeme in lexemes {
        match lexeme.kind {
            Kind::Punct(b'(') => depth += 1,
            _ if depth == 0 => return None,
            Kind::Punct(b')') => depth -= 1,
            _ => {}
        }
    }
    Some(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negation_must_cover_the_whole_condition() {
        for (condition, expected) in [
            ("not a and (true or (false))", Some("a")),
            ("not a and (true) or (true)", None),
            ("not a or (true)", None),
            ("a and (true)", None),
        ] {
            let text = format!("rule a {{ condition: true }} rule b {{ condition: {condition} }}");
            assert_eq!(negated_rule(&text, "b"), expected, "{condition}");
        }
    }
}
