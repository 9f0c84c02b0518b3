//! Limits the size of wildcard rule sets such as `any of (prefix*)`.
//!
//! libyara writes every member of every set into the compiled rules. Thousands of sets over thousands of rules take
//! hundreds of megabytes and quadratic time.

use std::collections::BTreeMap;

use crate::{SyntaxProblem, lexer::rule_name_spans, split::members, syntax::wildcard_prefixes};

/// Maximum total number of rules that wildcard sets, such as `any of (foo*)`, may expand to in one source.
pub const MAX_SET_MEMBERS: usize = 250_000;

/// Counts the rules that the wildcard sets in `text` expand to. Reports the set that takes the total above
/// [`MAX_SET_MEMBERS`], and every set after it.
pub fn oversized_sets(text: &str) -> Vec<SyntaxProblem> {
    let mut rules = rule_name_spans(text).peekable();
    let mut earlier = BTreeMap::new();
    let mut total = 0;
    let mut problems = Vec::new();
    for span in wildcard_prefixes(text) {
        while let Some(name) = rules.next_if(|name| name.start < span.start) {
            earlier.insert(&text[name], 0);
        }
        if total <= MAX_SET_MEMBERS {
            total += members(&text[span.clone()], &earlier).count();
        }
        if total > MAX_SET_MEMBERS {
            let message =
                format!("the wildcard rule sets of this file have more than {MAX_SET_MEMBERS} members in total");
            let hint = "evaluate a large set once in a private rule, and reference that rule in the others".to_owned();
            problems.push(SyntaxProblem { message, span, hint: Some(hint) });
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_sets_beyond_the_member_limit() {
        let source = |sets: usize| {
            let members = (0..1000).map(|index| format!("rule a{index} {{ condition: true }}\n"));
            let sets = (0..sets).map(|index| format!("rule b{index} {{ condition: any of (a*) }}\n"));
            members.chain(sets).collect::<String>()
        };
        let allowed = MAX_SET_MEMBERS / 1000;
        assert_eq!(oversized_sets(&source(allowed)), []);
        let problems = oversized_sets(&source(allowed + 2));
        assert_eq!(problems.len(), 2);
        assert!(problems[0].span.start > source(allowed).len());
    }
}
