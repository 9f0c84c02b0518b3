//! Finds the conditions of a query that compare a well-known column with strings, to explain an empty result.

use std::collections::HashSet;

use client::{hints::Term, triage::TriageState};
use types::Severity;

#[derive(Debug, PartialEq, Eq)]
enum Token {
    /// A name or a keyword, in lowercase.
    Word(String),
    Text(String),
    Symbol(char),
}

/// Returns a term for each string in a condition of the form `COLUMN = 'TEXT'` or `COLUMN IN ('TEXT', ...)`.
pub(super) fn of(query: &str) -> Vec<Term> {
    use Token::{Symbol, Text, Word};

    let tokens = tokenize(query);
    let mut terms = Vec::new();
    // Collations change which values are equal.
    if tokens.contains(&Word("collate".to_owned())) {
        return terms;
    }
    let aliases = aliases(&tokens);
    for start in 0..tokens.len() {
        match &tokens[start..] {
            [Word(column), ..] if aliases.contains(column.as_str()) => {}
            [Word(column), Symbol('='), Text(value), rest @ ..]
            | [Word(column), Symbol('='), Symbol('='), Text(value), rest @ ..]
                if rest.first() != Some(&Symbol('|')) =>
            {
                terms.extend(term(column, value));
            }
            [Word(column), Word(keyword), Symbol('('), list @ ..] if keyword == "in" => {
                for item in list.chunks(2) {
                    let [Text(value), Symbol(next @ (',' | ')'))] = item else { break };
                    terms.extend(term(column, value));
                    if *next == ')' {
                        break;
                    }
                }
            }
            _ => {}
        }
    }
    terms
}

/// Returns the names that a query defines with `AS`. Such a column can have any values.
fn aliases(tokens: &[Token]) -> HashSet<&str> {
    let mut names = HashSet::new();
    for pair in tokens.windows(2) {
        if let [Token::Word(keyword), Token::Word(name)] = pair
            && keyword == "as"
        {
            names.insert(name.as_str());
        }
    }
    names
}

/// Splits a query, and drops its comments, its white space and the quotes around names.
fn tokenize(query: &str) -> Vec<Token> {
    let is_word = |character: char| character.is_alphanumeric() || character == '_';
    let mut tokens = Vec::new();
    let mut rest = query;
    while let Some(first) = rest.chars().next() {
        if let Some(comment) = rest.strip_prefix("--") {
            rest = comment.split_once('\n').map_or("", |(_, after)| after);
        } else if let Some(comment) = rest.strip_prefix("/*") {
            rest = comment.split_once("*/").map_or("", |(_, after)| after);
        } else if first == '\'' {
            // A doubled quote stands for one.
            let mut parts = Vec::new();
            while let Some(quoted) = rest.strip_prefix('\'') {
                let (part, after) = quoted.split_once('\'').unwrap_or((quoted, ""));
                parts.push(part);
                rest = after;
            }
            tokens.push(Token::Text(parts.join("'")));
        } else if is_word(first) {
            let (word, after) = rest.split_at(rest.find(|character| !is_word(character)).unwrap_or(rest.len()));
            tokens.push(Token::Word(word.to_ascii_lowercase()));
            rest = after;
        } else {
            if !first.is_whitespace() && first != '"' {
                tokens.push(Token::Symbol(first));
            }
            rest = &rest[first.len_utf8()..];
        }
    }
    tokens
}

fn term(column: &str, value: &str) -> Option<Term> {
    let text = value.to_owned();
    Some(match column {
        "sha256" | "member_sha256" => Term::Sha256(text),
        "finding_id" | "item_id" | "alert_id" | "latest_id" => Term::FindingId(text),
        "triage_state" => Term::OneOf { text, values: TriageState::ALL.map(|state| state.to_string()).to_vec() },
        "severity_level" => Term::OneOf { text, values: Severity::ALL.map(|level| level.to_string()).to_vec() },
        "rule" if value.contains(['*', '%']) => Term::Exact(text),
        "rule" => Term::Rule(value.parse().ok()?),
        "ruleset" => Term::Ruleset(text),
        "corpus" => Term::Corpus(text),
        "triage_assignee" => Term::Assignee(text),
        "host" | "path" | "full_path" | "member_path" => Term::Exact(text),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_comparisons_for_equality_count() {
        let query = "select * from findings f where f.SHA256='ab' and corpus != 'a' and lower(rule) = 'b' \
            and path like '%c' and ruleset == 'd' and corpus = 'e' || 'f'";
        assert_eq!(of(query), [Term::Sha256("ab".into()), Term::Ruleset("d".into())]);
        assert!(of("select * from findings where corpus = 'A' collate nocase").is_empty());
    }

    #[test]
    fn each_string_in_a_list_counts() {
        let query = "select corpus IN ('a', 'b'), 'c', ruleset not in ('d') from findings";
        assert_eq!(of(query), [Term::Corpus("a".into()), Term::Corpus("b".into())]);
    }

    #[test]
    fn column_that_the_query_defines_does_not_count() {
        let query = "select substr(sha256, 1, 2) AS sha256 from findings where sha256 = 'ab' and item_id = 'c'";
        assert_eq!(of(query), [Term::FindingId("c".into())]);
    }

    #[test]
    fn column_with_fixed_values_has_them_all() {
        let values = ["new", "in_progress", "resolved", "false_positive"].map(String::from).to_vec();
        assert_eq!(of("select 1 where triage_state = 'open'"), [Term::OneOf { text: "open".into(), values }]);
    }

    #[test]
    fn comments_and_doubled_quotes_are_understood() {
        let query = "select 1 -- it's corpus = 'a'\n where /* corpus = 'b' */ \"triage_assignee\" = 'O''Brien'";
        assert_eq!(of(query), [Term::Assignee("O'Brien".into())]);
    }
}
