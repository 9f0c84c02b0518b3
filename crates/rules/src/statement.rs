//! Divides a source into top-level statements without parsing it, so that an invalid rule can be separated from its
//! neighbours.
//!
//! A rule starts at its header (`private rule name {`) and ends at the first `}` after `condition:`. An unclosed rule
//! ends where the next header or import starts. Every token belongs to exactly one statement.

use std::{collections::BTreeSet, ops::Range};

use crate::{
    lexer::{Kind, Lexeme, Lexer, strip_quotes, unclosed},
    syntax::wildcard_prefixes,
    variables::uses,
};

/// A rule, an import, or other text at the top level of a source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Statement<'a> {
    /// The statement's byte range, from the start of its first token to the end of its last token.
    pub range: Range<usize>,
    pub text: &'a str,
    pub kind: StatementKind<'a>,
    /// Whether the statement follows a `/*` that is never closed. A `/*` inside a rule does not count.
    pub is_commented_out: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StatementKind<'a> {
    Import {
        module: &'a str,
    },
    /// A rule, or invalid text that looks like a rule. In the latter case, `name` may not be a valid identifier.
    Rule {
        name: &'a str,
        is_global: bool,
    },
    /// An `include` that was not resolved.
    Include,
    Other,
}

impl<'a> Statement<'a> {
    /// Returns the name of the rule, if the statement is one.
    pub fn rule(&self) -> Option<&'a str> {
        match self.kind {
            StatementKind::Rule { name, .. } => Some(name),
            StatementKind::Import { .. } | StatementKind::Include | StatementKind::Other => None,
        }
    }

    /// Returns the names of rules, modules and variables that the condition uses.
    pub fn names(&self) -> BTreeSet<&'a str> {
        uses(self.text, |_| true).into_iter().map(|span| &self.text[span]).collect()
    }

    /// Returns the prefixes of the wildcard rule sets that the condition uses: `a` for `any of (a*)`.
    pub fn wildcards(&self) -> Vec<&'a str> {
        wildcard_prefixes(self.text).into_iter().map(|span| &self.text[span]).collect()
    }

    /// Returns whether two rules differ only in names, tags, metadata, comments and white space.
    pub fn has_same_body(&self, other: &Statement<'_>) -> bool {
        fn body(text: &str) -> impl Iterator<Item = &str> {
            let tokens = Lexer::new(text).map(move |lexeme| &text[lexeme.range]);
            tokens.skip_while(|token| !matches!(*token, "strings" | "condition"))
        }
        body(self.text).eq(body(other.text))
    }
}

/// Splits `text` into statements, in source order. The text need not be valid YARA. Runs in linear time.
pub fn statements(text: &str) -> Vec<Statement<'_>> {
    let comment = unclosed(text).filter(|open| &text[open.clone()] == "/*").map(|open| open.start);
    let mut lexer = Lexer::without_comments_from(text, comment.unwrap_or(usize::MAX));
    let mut splitter = Splitter { text, ranges: Vec::new(), open: None };
    while let Some(lexeme) = lexer.next() {
        let (start, token) = (lexeme.range.start, &text[lexeme.range.clone()]);
        let mut ahead = lexer.clone();
        if token == "import"
            && let Some(Lexeme { kind: Kind::Quoted, range }) = ahead.next()
        {
            splitter.close();
            splitter.ranges.push(start..range.end);
            lexer = ahead;
        } else if let Some((end, after)) = header(text, token, &lexer) {
            splitter.start_rule(start..end);
            lexer = after;
        } else {
            splitter.add(lexeme);
        }
    }
    splitter.close();
    let comment = comment.filter(|at| splitter.ranges.iter().any(|range| range.start == *at));
    let statement = |range: Range<usize>| {
        let is_commented_out = comment.is_some_and(|at| range.start >= at);
        let text = &text[range.clone()];
        Statement { range, text, kind: kind_of(text), is_commented_out }
    };
    splitter.ranges.into_iter().map(statement).collect()
}

/// Reads a rule header whose first token is `first`. Returns the end offset of the rule's name, and a lexer positioned
/// after the name. Returns `None` if no header starts here.
fn header<'a>(text: &'a str, first: &'a str, lexer: &Lexer<'a>) -> Option<(usize, Lexer<'a>)> {
    let (mut token, mut lexer) = (first, lexer.clone());
    for _ in 0..2 {
        if matches!(token, "private" | "global") {
            token = &text[lexer.next()?.range];
        }
    }
    if token != "rule" {
        return None;
    }
    let name = lexer.next().filter(|name| name.kind == Kind::Word)?;
    let is_header = matches!(lexer.clone().next()?.kind, Kind::Punct(b'{' | b':'));
    is_header.then_some((name.range.end, lexer))
}

/// The statements that were found so far.
struct Splitter<'a> {
    text: &'a str,
    ranges: Vec<Range<usize>>,
    open: Option<PartialStatement<'a>>,
}

/// The statement that is being read.
#[derive(Default)]
struct PartialStatement<'a> {
    range: Range<usize>,
    previous: &'a str,
    /// Whether a header or a `{` has been seen.
    has_body: bool,
    has_closing_brace: bool,
    has_modifier: bool,
    is_in_condition: bool,
}

impl<'a> Splitter<'a> {
    fn start_rule(&mut self, header: Range<usize>) {
        // Keep a misspelled or misplaced modifier with its rule. If only the modifier were dropped, the rule would
        // compile with a different meaning.
        let modifier = self.open.take_if(|open| open.has_modifier && !open.has_body);
        self.close();
        let start = modifier.map_or(header.start, |open| open.range.start);
        self.open = Some(PartialStatement { range: start..header.end, has_body: true, ..PartialStatement::default() });
    }

    fn add(&mut self, Lexeme { kind, range }: Lexeme) {
        let token = &self.text[range.clone()];
        let open =
            self.open.get_or_insert_with(|| PartialStatement { range: range.clone(), ..PartialStatement::default() });
        open.range.end = range.end;
        open.has_body |= token == "{";
        open.has_closing_brace |= token == "}";
        open.has_modifier |= kind == Kind::Word && (resembles_global(token) || starts_with_ignore_case(token, "priv"));
        open.is_in_condition |= (open.previous, token) == ("condition", ":");
        open.previous = token;
        if open.is_in_condition && token == "}" {
            self.close();
        }
    }

    fn close(&mut self) {
        let Some(open) = self.open.take() else { return };
        match self.ranges.last_mut() {
            // A stray `}` ended the previous rule too early, so append this remainder to that rule.
            Some(last) if open.has_closing_brace && !open.has_body && self.text[last.clone()].ends_with('}') => {
                last.end = open.range.end;
            }
            _ => self.ranges.push(open.range),
        }
    }
}

fn kind_of(text: &str) -> StatementKind<'_> {
    let mut lexemes = Lexer::without_comments_from(text, unclosed(text).map_or(usize::MAX, |open| open.start));
    let mut head: Vec<Lexeme> = Vec::new();
    let mut has_body = false;
    for lexeme in lexemes.by_ref() {
        let previous = head.last().map(|previous| &text[previous.range.clone()]);
        match (previous, lexeme.kind) {
            (Some("import"), Kind::Quoted) => {
                return StatementKind::Import { module: strip_quotes(&text[lexeme.range]) };
            }
            (Some("include"), Kind::Quoted) => return StatementKind::Include,
            (_, Kind::Punct(b'{')) => {
                has_body = true;
                break;
            }
            _ => head.push(lexeme),
        }
    }
    let token = |lexeme: &Lexeme| &text[lexeme.range.clone()];
    let keyword = head.iter().rposition(|lexeme| token(lexeme) == "rule").filter(|at| at + 1 < head.len());
    // Without the keyword, the name is the last token before the tags.
    let before_tags = head.iter().take_while(|lexeme| token(lexeme) != ":").count();
    let is_rule = has_body || text.contains("condition") || head.last().is_some_and(|last| token(last) == ":");
    let Some(name) = keyword.map(|at| at + 1).or(before_tags.checked_sub(1)).filter(|_| is_rule) else {
        return StatementKind::Other;
    };
    let is_global = head[..name].iter().any(|lexeme| resembles_global(token(lexeme)));
    let rest = &text[head[name].range.start..];
    let end = rest.find(|c: char| c.is_whitespace() || matches!(c, '{' | ':' | '/'));
    StatementKind::Rule { name: &rest[..end.unwrap_or(rest.len())], is_global }
}

fn resembles_global(word: &str) -> bool {
    starts_with_ignore_case(word, "glo")
}

fn starts_with_ignore_case(word: &str, prefix: &str) -> bool {
    word.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(text: &str) -> Vec<&str> {
        statements(text).into_iter().map(|statement| statement.text).collect()
    }

    #[test]
    fn ignores_keywords_in_strings_and_comments() {
        let parts = [
            "import \"pe\"",
            "private global rule a : x y { meta: s = \"rule b { condition: true }\" condition: true }",
            "rule c { strings: $a = { 41 [2] 42 } $b = /}{2}/ condition: /* } rule d { */ all of them }",
        ];
        assert_eq!(texts(&parts.join(" // rule e {\n")), parts);
        let joined = parts.join(" ");
        let kinds: Vec<_> = statements(&joined).into_iter().map(|statement| statement.kind).collect();
        let rule = |name, is_global| StatementKind::Rule { name, is_global };
        assert_eq!(kinds, [StatementKind::Import { module: "pe" }, rule("a", true), rule("c", false)]);
    }

    #[test]
    fn an_invalid_rule_ends_before_the_next_one() {
        let (before, after) = ("rule before { condition: true }", "private rule behind { condition: true }");
        for (invalid, name, is_global) in [
            ("rule a { condition: true", "a", false),
            ("rule a { strings: $a = \"open }", "a", false),
            ("rule a { meta: rule = \"x\" import = \"y\" condition: true }", "a", false),
            ("rule a { condition: true /* open }", "a", false),
            ("rule a { condition: true } and false }", "a", false),
            ("rule a-b { condition: true }", "a-b", false),
            ("rule 1a : tag { condition: true }", "1a", false),
            ("rul a : tag { condition: true }", "a", false),
            ("Global rule a { condition: true }", "a", true),
            ("global rul a { condition: true }", "a", true),
            ("privat\nrule a { condition: true }", "a", false),
        ] {
            let text = [before, invalid, after].join("\n");
            assert_eq!(texts(&text), [before, invalid, after]);
            assert_eq!(statements(&text)[1].kind, StatementKind::Rule { name, is_global }, "{invalid}");
        }
    }

    #[test]
    fn unclosed_comment_disables_later_rules() {
        let splitter = statements("rule a { condition: true } /* off\nrule b { condition: true }");
        let splitter: Vec<_> =
            splitter.iter().map(|statement| (statement.rule(), statement.is_commented_out)).collect();
        assert_eq!(splitter, [(Some("a"), false), (None, true), (Some("b"), true)]);
    }
}
