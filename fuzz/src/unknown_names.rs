//! Fuzzes the rewriting of conditions for files without a name, with rules that are generated from the input.
//!
//! A file with a name must match the same rules as before. A file without one must match exactly the rules that are
//! true in Kleene's three-valued logic.

use std::{collections::BTreeMap, slice};

use rules::InternalVariable;
use types::{Conventions, RulesetSource};

use crate::conventions::to_compile;

const RULES: u8 = 4;
const MAX_DEPTH: u32 = 4;

/// A truth value. `and` is the minimum, and `or` the maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Truth {
    False,
    Unknown,
    True,
}

impl From<bool> for Truth {
    fn from(holds: bool) -> Self {
        if holds { Self::True } else { Self::False }
    }
}

pub(crate) fn check(data: &[u8]) {
    let mut bytes = data.iter();
    let mut text = String::new();
    for number in 0..RULES {
        text.push_str(&format!("rule r{number} {{ condition: {} }}\n", condition(&mut bytes, number, MAX_DEPTH)));
    }
    let artifact = rules::split(vec![RulesetSource { namespace: "n".to_owned(), text: text.clone() }]);
    let rewritten = to_compile(rules::with_conventions(artifact, Conventions::Thor)).remove(0).text;

    for name in [Some("a"), Some("b"), Some("c"), None] {
        let expected = evaluate(&text, name.map(|name| ("filename", name)).as_slice());
        let known = if name.is_some() { InternalVariable::NAME_IS_KNOWN } else { "" };
        let variables =
            [(InternalVariable::HostName.name(), name.unwrap_or("")), (InternalVariable::Known.name(), known)];
        let actual = evaluate(&rewritten, &variables);
        for (rule, truth) in expected {
            assert_eq!(actual[&rule], Truth::from(truth == Truth::True), "{rule} for {name:?} in {rewritten}");
        }
    }
}

/// Generates a condition that may refer to the rules before `rule`.
fn condition(bytes: &mut slice::Iter<'_, u8>, rule: u8, depth: u32) -> String {
    let byte = bytes.next().copied().unwrap_or(0);
    let (kind, variant) = (byte % 8, byte / 8);
    let mut operand = || condition(bytes, rule, depth - 1);
    match kind {
        0 => (variant % 2 == 0).to_string(),
        1 if rule > 0 => format!("r{}", variant % rule),
        2 if depth > 0 => format!("not {}", operand()),
        3 if depth > 0 => format!("({})", operand()),
        4 if depth > 0 => format!("{} and {}", operand(), operand()),
        5 if depth > 0 => format!("{} or {}", operand(), operand()),
        6 => "filename != \"b\"".to_owned(),
        _ => "filename == \"a\"".to_owned(),
    }
}

/// Returns the result of each rule of `text`. Variables that are not listed are unknown.
fn evaluate(text: &str, variables: &[(&str, &str)]) -> BTreeMap<String, Truth> {
    let mut results = BTreeMap::new();
    for rule in rules::outline(text) {
        let spaced = text[rule.condition].replace('(', " ( ").replace(')', " ) ");
        let tokens = spaced.split_whitespace().rev().collect();
        let mut interpreter = Interpreter { tokens, variables, earlier: &results };
        let truth = interpreter.disjunction();
        assert_eq!(interpreter.tokens, [""; 0], "invalid syntax in {spaced}");
        results.insert(rule.name, truth);
    }
    results
}

struct Interpreter<'a> {
    /// The remaining tokens, last first.
    tokens: Vec<&'a str>,
    variables: &'a [(&'a str, &'a str)],
    earlier: &'a BTreeMap<String, Truth>,
}

impl<'a> Interpreter<'a> {
    fn disjunction(&mut self) -> Truth {
        let mut truth = self.conjunction();
        while self.skip("or") {
            truth = truth.max(self.conjunction());
        }
        truth
    }

    fn conjunction(&mut self) -> Truth {
        let mut truth = self.operand();
        while self.skip("and") {
            truth = truth.min(self.operand());
        }
        truth
    }

    fn operand(&mut self) -> Truth {
        match self.token() {
            "true" => Truth::True,
            "false" => Truth::False,
            "not" => match self.operand() {
                Truth::Unknown => Truth::Unknown,
                truth => Truth::from(truth == Truth::False),
            },
            "(" => {
                let truth = self.disjunction();
                assert_eq!(self.token(), ")");
                truth
            }
            variable if matches!(self.tokens.last(), Some(&("==" | "!="))) => {
                let (wants_equal, literal) = (self.token() == "==", self.token().trim_matches('"'));
                let value = self.variables.iter().find(|(name, _)| *name == variable);
                value.map_or(Truth::Unknown, |(_, value)| Truth::from((*value == literal) == wants_equal))
            }
            rule => self.earlier[rule],
        }
    }

    fn token(&mut self) -> &'a str {
        self.tokens.pop().expect("the condition is complete")
    }

    fn skip(&mut self, word: &str) -> bool {
        self.tokens.pop_if(|token| *token == word).is_some()
    }
}
