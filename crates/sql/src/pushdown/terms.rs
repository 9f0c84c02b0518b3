//! Extracts from a valid query the terms that a row of `findings` must satisfy to affect the result.
//!
//! The query must name the table once, first in a FROM clause without a right or full join. The terms are then the
//! operands of AND in its WHERE clause. Leaving out a term is always correct, so any doubtful one is left out.

use crate::{
    findings_table::COLUMNS,
    lexer::{Token, tokens},
};

/// The tokens that end a FROM or WHERE clause. None of them can be a name.
const CLAUSE_ENDS: &[&str] = &["where", "group", "having", "order", "limit", "union", "intersect", "except", ";", ")"];
const JOIN_STARTS: &[&str] = &[",", "join", "inner", "left", "cross", "natural"];
/// Names whose values depend on which rows are loaded.
const LOAD_DEPENDENT: &[&str] = &["rowid", "oid", "_rowid_", "changes", "total_changes", "last_insert_rowid"];
/// Names that can have another value in a probe than in the query. An alias can redefine `true` and `false`.
const UNSTABLE: &[&str] = &["matches", "select", "random", "randomblob", "true", "false"];
/// SQLite's functions whose first argument is a time.
const TIME_FIRST: &[&str] = &["date", "time", "datetime", "julianday", "unixepoch"];
/// Its other functions that can read the clock.
const OTHER_CLOCKS: &[&str] = &["strftime", "timediff", "current_date", "current_time", "current_timestamp"];

/// The terms of a query.
pub(super) struct Terms<'a> {
    /// The table's name in the terms.
    pub(super) alias: &'a str,
    pub(super) terms: Vec<Term<'a>>,
}

/// An expression. It may still refer to other tables or to aliases.
pub(super) struct Term<'a> {
    pub(super) text: &'a str,
    /// The columns of `findings` that it names.
    pub(super) columns: Vec<&'static str>,
}

pub(super) fn extract(query: &str) -> Option<Terms<'_>> {
    let tokens = tokens(query);
    // After a dot, SQLite reads a string as a name.
    let has_string_name = tokens.windows(2).any(|pair| pair[0].is(&["."]) && pair[1].text.starts_with('\''));
    if has_string_name || tokens.iter().any(|token| token.names(LOAD_DEPENDENT)) {
        return None;
    }
    let rest = after_only_reference(&tokens)?;
    let (from, rest) = rest.split_at(clause_length(rest));
    let (keyword, rest) = rest.split_first()?;
    if !keyword.is(&["where"]) || from.iter().any(|token| token.is(&["right", "full"])) {
        return None;
    }
    let alias = match from {
        [first, alias, ..] if first.is(&["as"]) => alias.text,
        [alias, ..] if !alias.is(JOIN_STARTS) => alias.text,
        _ => "findings",
    };
    let operands = split_at_and(&rest[..clause_length(rest)]);
    Some(Terms { alias, terms: operands.into_iter().filter_map(|operand| term(query, operand)).collect() })
}

/// Returns the tokens after `from findings`, if nothing else can refer to the table.
fn after_only_reference<'t, 'a>(tokens: &'t [Token<'a>]) -> Option<&'t [Token<'a>]> {
    let mut references = (1..tokens.len()).filter(|&at| {
        let is_qualifier = tokens.get(at + 1).is_some_and(|next| next.is(&["."]));
        // SQLite accepts a string as the name of a table.
        let is_name = tokens[at].names(&["findings", "'findings'"]);
        is_name && !is_qualifier && !tokens[at - 1].is(&["as", "by"])
    });
    let at = references.next()?;
    (references.next().is_none() && tokens[at - 1].is(&["from"])).then(|| &tokens[at + 1..])
}

/// Returns the positions of the tokens that are not enclosed in parentheses.
fn top_level(tokens: &[Token<'_>]) -> Vec<usize> {
    let (mut positions, mut depth) = (Vec::new(), 0);
    for (at, token) in tokens.iter().enumerate() {
        positions.extend((depth == 0).then_some(at));
        depth += i32::from(token.is(&["("])) - i32::from(token.is(&[")"]));
    }
    positions
}

fn clause_length(tokens: &[Token<'_>]) -> usize {
    top_level(tokens).into_iter().find(|&at| tokens[at].is(CLAUSE_ENDS)).unwrap_or(tokens.len())
}

fn split_at_and<'t, 'a>(clause: &'t [Token<'a>]) -> Vec<&'t [Token<'a>]> {
    let (mut operands, mut start, mut open_betweens) = (Vec::new(), 0, 0);
    for at in top_level(clause) {
        match clause[at].text.to_ascii_lowercase().as_str() {
            "or" | "case" => return vec![clause],
            "between" => open_betweens += 1,
            "and" if open_betweens > 0 => open_betweens -= 1,
            "and" => {
                operands.push(&clause[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    operands.push(&clause[start..]);
    operands
}

fn term<'a>(query: &'a str, tokens: &[Token<'_>]) -> Option<Term<'a>> {
    let columns: Vec<_> = tokens.iter().filter_map(column).collect();
    let is_unstable = tokens.iter().any(|token| token.names(UNSTABLE));
    if columns.is_empty() || is_unstable || (reads_clock(tokens) && !is_maximum_age(tokens)) {
        return None;
    }
    let (first, last) = (tokens.first()?, tokens.last()?);
    Some(Term { text: query.get(first.start..last.start + last.text.len())?, columns })
}

fn column(token: &Token<'_>) -> Option<&'static str> {
    COLUMNS.iter().map(|column| column.name).find(|name| token.names(&[*name]))
}

/// Returns whether a term may depend on the current time.
fn reads_clock(tokens: &[Token<'_>]) -> bool {
    (0..tokens.len()).any(|at| match &tokens[at..] {
        [function, _, _, comma, time @ ..] if function.names(&["strftime"]) && comma.is(&[","]) => !is_fixed_time(time),
        [function, _, time @ ..] if function.names(TIME_FIRST) => !is_fixed_time(time),
        [name, ..] => name.names(OTHER_CLOCKS),
        [] => false,
    })
}

/// Returns whether the first of `arguments` is a literal date, or arithmetic on numbers and integer columns. Any other
/// expression could evaluate to `'now'`, which is also the default.
fn is_fixed_time(arguments: &[Token<'_>]) -> bool {
    let length = arguments.iter().position(|token| token.is(&[",", ")"])).unwrap_or(0);
    let is_fixed = |pair: &[Token<'_>]| {
        let token = &pair[0];
        let is_qualifier = pair[1].is(&["."]) && token.text.contains(char::is_alphabetic);
        is_qualifier
            || token.is(&[".", "+", "-", "*", "/"])
            || token.text.trim_start_matches('\'').starts_with(|c: char| c.is_ascii_digit())
            || COLUMNS.iter().any(|column| column.is_integer() && token.names(&[column.name]))
    };
    length > 0 && arguments[..=length].windows(2).all(is_fixed)
}

/// Returns whether a token is `'now'` or a modifier that preserves the order of times. Months, years and time zones do
/// not: for SQLite, a month before March 31 is later than a month before April 1.
fn is_monotonic(token: &Token<'_>) -> bool {
    let Some(text) = token.text.strip_suffix('\'') else { return false };
    token.is(&["'now'", "'subsec'", "'subsecond'", "'start of month'", "'start of year'"])
        || [" second", " minute", " hour", " day"].into_iter().any(|unit| text.trim_end_matches('s').ends_with(unit))
}

/// Returns whether a term is a lower limit for `first_found_ms` that rises with the Unix time. Later, it selects no
/// further rows.
fn is_maximum_age(tokens: &[Token<'_>]) -> bool {
    let unqualified = if tokens.get(1).is_some_and(|token| token.is(&["."])) { &tokens[2..] } else { tokens };
    let [name, operator, limit @ ..] = unqualified else { return false };
    let is_number = |token: &Token<'_>| token.text.bytes().all(|byte| byte.is_ascii_digit());
    let is_inclusive = limit.first().is_some_and(|token| token.is(&["="]));
    let limit = &limit[usize::from(is_inclusive)..];
    let factors = limit.iter().take_while(|&token| is_number(token) || token.is(&["(", "*"])).count();
    let rest = match &limit[factors..] {
        [function, _, rest @ ..] if function.is(&["unixepoch"]) => rest,
        [function, _, format, rest @ ..] if function.is(&["strftime"]) && format.text == "'%s'" => rest,
        _ => return false,
    };
    let is_constant =
        |token: &Token<'_>| is_number(token) || is_monotonic(token) || token.is(&[",", ")", "*", "+", "-"]);
    name.names(&["first_found_ms"])
        && operator.is(&[">"])
        && rest.iter().all(is_constant)
        && rest.windows(2).all(|pair| !pair[0].is(&["*"]) || is_number(&pair[1]))
}
