//! Removes the tests of a file's name from one condition.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Bound, Range},
};

use crate::{
    InternalVariable, MAX_NESTING, RuleOutline,
    conventions::Comparison,
    lexer::{Kind, Lexeme, Lexer},
    variables::uses,
};

/// The earlier rules that depend on the name. Each has its number among them, and its [`Reduced::is_misled`].
pub(super) type DependentRules = BTreeMap<String, (usize, bool)>;

/// Returns the name of the private rule that holds if `rule` may match.
///
/// It depends on no other rule, because guided scans look up the rules of one unit in a program of many. The digest
/// keeps it within the length limit of identifiers.
pub(super) fn twin_name(rule: &str) -> String {
    format!("dragnet_possible_{}", types::Digest::of(rule.as_bytes()))
}

/// The question that a reduced expression answers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// Whether the original holds for all results of its tests of the name.
    Certain,
    /// Whether it holds for some.
    Possible,
}

impl Goal {
    fn negated(self) -> Self {
        match self {
            Self::Certain => Self::Possible,
            Self::Possible => Self::Certain,
        }
    }
}

/// A condition without its tests of the name.
#[derive(Default)]
pub(super) struct Reduced {
    pub(super) text: String,
    /// The numbers of the rules whose twins `text` refers to.
    pub(super) twins: BTreeSet<usize>,
    /// Whether an empty name can give a different result than `text`.
    pub(super) is_misled: bool,
}

/// The reason why a token depends on the name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Input {
    /// `filename` or `extension`.
    Name,
    Path,
    Rule {
        number: usize,
        is_misled: bool,
    },
    /// The prefix in a rule set such as `any of (prefix*)`.
    Wildcard,
}

/// A condition that depends on the name. All ranges are positions in `tokens`.
pub(super) struct Condition<'a> {
    text: &'a str,
    tokens: Vec<Lexeme>,
    /// For each bracket, the position of its counterpart. Other tokens have their own position.
    partners: Vec<usize>,
    inputs: BTreeMap<usize, Input>,
}

impl<'a> Condition<'a> {
    /// Reads the condition of a rule in `source`. Returns `None` if it uses none of `variables` and `earlier`.
    pub(super) fn read(
        source: &'a str,
        rule: &RuleOutline,
        variables: &[&str],
        earlier: &DependentRules,
    ) -> Option<Self> {
        let text = &source[rule.condition.clone()];
        let tokens: Vec<Lexeme> = Lexer::new(text).collect();
        let names = uses(&source[rule.range.clone()], |word| variables.contains(&word) || earlier.contains_key(word));
        let starts: BTreeSet<usize> = names.iter().map(|span| rule.range.start + span.start).collect();
        let mut inputs = BTreeMap::new();
        for (position, token) in tokens.iter().enumerate() {
            let word = &text[token.range.clone()];
            if starts.contains(&(rule.condition.start + token.range.start)) {
                let input = match earlier.get(word) {
                    Some(&(number, is_misled)) => Input::Rule { number, is_misled },
                    None if word == "filepath" => Input::Path,
                    None => Input::Name,
                };
                inputs.insert(position, input);
            } else if is_wildcard(&tokens[position..]) {
                let mut following = earlier.range::<str, _>((Bound::Included(word), Bound::Unbounded));
                if following.next().is_some_and(|(name, _)| name.starts_with(word)) {
                    inputs.insert(position, Input::Wildcard);
                }
            }
        }
        if inputs.is_empty() {
            return None;
        }
        Some(Self { text, partners: partners(&tokens), tokens, inputs })
    }

    pub(super) fn reduce(&self, goal: Goal) -> Reduced {
        let mut reduced = Reduced::default();
        self.list(0..self.tokens.len(), goal, 0, &mut reduced);
        reduced.is_misled &= !self.fails_if_empty();
        reduced
    }

    /// Returns whether the condition is a conjunction with an operand such as `filename == "a"`.
    fn fails_if_empty(&self) -> bool {
        let fails = |operand: Range<usize>| self.result_if_empty(operand) == Some(false);
        let (mut start, mut position, mut has_failure) = (0, 0, false);
        while position < self.tokens.len() {
            match self.word(position) {
                "or" => return false,
                "and" => {
                    has_failure |= fails(start..position);
                    start = position + 1;
                }
                _ => {}
            }
            position = self.partners[position].max(position) + 1;
        }
        has_failure || fails(start..self.tokens.len())
    }

    /// Reduces operands that are joined by `and`, `or` or commas. Each can only help the whole to hold.
    fn list(&self, range: Range<usize>, goal: Goal, depth: usize, out: &mut Reduced) {
        let mut start = range.start;
        let mut position = range.start;
        while position < range.end {
            let word = self.word(position);
            if matches!(word, "and" | "or" | ",") && !self.is_in_header(start..position) {
                self.operand(start..position, goal, depth, out);
                out.text.extend([" ", word, " "]);
                start = position + 1;
            }
            position = self.partners[position].max(position) + 1;
        }
        self.operand(start..range.end, goal, depth, out);
    }

    /// Returns whether an operand so far is the part of a loop or a `with` statement before its body.
    fn is_in_header(&self, so_far: Range<usize>) -> bool {
        let is_word = |position: &usize| self.tokens[*position].kind == Kind::Word;
        let is_prefix = |position: &usize| matches!(self.word(*position), "not" | "defined");
        let Some(first) = so_far.clone().find(|position| !is_prefix(position)) else { return false };
        // `with` is an ordinary identifier in libyara.
        let has_header = self.word(first) == "for"
            || (self.word(first) == "with" && first + 1 < so_far.end && is_word(&(first + 1)));
        let body = self.partners[so_far.end - 1];
        has_header && !(body > first && self.word(body - 1) == ":")
    }

    fn operand(&self, mut range: Range<usize>, mut goal: Goal, depth: usize, out: &mut Reduced) {
        if self.inputs_in(range.clone()).next().is_none() {
            out.text.push_str(self.source(range));
            return;
        }
        while self.word(range.start) == "not" {
            out.text.push_str("not ");
            goal = goal.negated();
            range.start += 1;
        }
        if let (1, Some(&Input::Rule { number, is_misled })) = (range.len(), self.inputs.get(&range.start)) {
            if goal == Goal::Certain {
                out.text.push_str(self.word(range.start));
                out.is_misled |= is_misled;
            } else {
                out.text.push_str(&twin_name(self.word(range.start)));
                out.twins.insert(number);
                out.is_misled = true;
            }
        } else if let Some(open) = self.reducible_group(range.clone()).filter(|_| depth < MAX_NESTING) {
            let head = range.start..open;
            out.text.extend([self.source(head.clone()), " ("]);
            let goal = if self.requires_none(head) { goal.negated() } else { goal };
            self.list(open + 1..range.end - 1, goal, depth + 1, out);
            out.text.push(')');
        } else {
            self.test(range, goal, out);
        }
    }

    /// Returns the position of the opening parenthesis if an operand is a group, a set or a loop, and depends on the name
    /// only inside its last parentheses.
    fn reducible_group(&self, range: Range<usize>) -> Option<usize> {
        let open = self.partners[range.end - 1];
        if self.word(range.end - 1) != ")" || open < range.start || open == range.end - 1 {
            return None;
        }
        if open == range.start {
            return Some(open);
        }
        let is_reducible = match self.word(open - 1) {
            ":" => true,
            "of" => self.inputs_in(open..range.end).all(|input| input != Input::Wildcard),
            _ => false,
        };
        (is_reducible && self.inputs_in(range.start..open).next().is_none()).then_some(open)
    }

    /// Returns whether the start of a set or a loop has the quantifier `none` or 0.
    fn requires_none(&self, head: Range<usize>) -> bool {
        let mut words = head.map(|position| self.word(position)).skip_while(|word| *word == "for");
        matches!(words.next(), Some("none" | "0"))
    }

    /// Replaces a test of the name with `false` if the goal is certainty, and with `true` otherwise.
    fn test(&self, range: Range<usize>, goal: Goal, out: &mut Reduced) {
        let is_variable = |position: usize| matches!(self.inputs.get(&position), Some(Input::Name | Input::Path));
        let is_defined_test = self.word(range.start) == "defined" && is_variable(range.start + 1);
        let value = goal == Goal::Possible && !is_defined_test;
        out.is_misled |= self.result_if_empty(range.clone()) != Some(value);
        if !self.inputs_in(range.clone()).all(|input| input == Input::Path) {
            out.text.push_str(if value { "true" } else { "false" });
            return;
        }
        // A nameless part of a file, such as an embedded archive, still has that file's directory.
        let (known, directory) = (InternalVariable::Known.name(), InternalVariable::DIRECTORY_IS_KNOWN);
        let (comparison, operator) = if value { ("!=", "or") } else { ("==", "and") };
        out.text.push_str(&format!("({known} {comparison} \"{directory}\" {operator} ({}))", self.source(range)));
    }

    /// Returns the result of a simple comparison for an empty name, or `None` for other expressions.
    fn result_if_empty(&self, range: Range<usize>) -> Option<bool> {
        self.inputs.get(&range.start)?;
        let Comparison { operator, operand } = Comparison::read(self.source(range.start + 1..range.end))?;
        match operator {
            "matches" => Some(["/^$/", "/.*/", "/^.*$/"].contains(&operand)),
            _ if !operand.starts_with('"') => None,
            "!=" => Some(operand != "\"\""),
            _ => Some(operand == "\"\""),
        }
    }

    fn inputs_in(&self, range: Range<usize>) -> impl Iterator<Item = Input> {
        self.inputs.range(range).map(|(_, input)| *input)
    }

    fn word(&self, position: usize) -> &'a str {
        &self.text[self.tokens[position].range.clone()]
    }

    fn source(&self, range: Range<usize>) -> &'a str {
        if range.is_empty() {
            return "";
        }
        &self.text[self.tokens[range.start].range.start..self.tokens[range.end - 1].range.end]
    }
}

/// Returns whether `tokens` start with a member of a rule set such as `prefix*`.
fn is_wildcard(tokens: &[Lexeme]) -> bool {
    matches!(tokens, [prefix, star, next, ..]
        if prefix.kind == Kind::Word && star.kind == Kind::Punct(b'*') && matches!(next.kind, Kind::Punct(b',' | b')')))
}

fn partners(tokens: &[Lexeme]) -> Vec<usize> {
    let mut partners: Vec<usize> = (0..tokens.len()).collect();
    let mut open = Vec::new();
    for (position, token) in tokens.iter().enumerate() {
        if matches!(token.kind, Kind::Punct(b'(' | b'[')) {
            open.push(position);
        } else if matches!(token.kind, Kind::Punct(b')' | b']'))
            && let Some(opening) = open.pop()
        {
            partners.swap(opening, position);
        }
    }
    partners
}
