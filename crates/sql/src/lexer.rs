//! Finds the boundaries of queries and tokens in SQL text, without parsing them.

/// The opening and closing delimiters of strings, quoted identifiers and comments. A semicolon between such delimiters
/// does not end a query.
const DELIMITERS: [(&str, &str); 6] = [("'", "'"), ("\"", "\""), ("`", "`"), ("[", "]"), ("--", "\n"), ("/*", "*/")];

/// Returns the first token: a span delimited by one of [`DELIMITERS`], or one character. Returns `None` if the text is
/// empty or the span is unterminated.
fn first_token(text: &str) -> Option<&str> {
    let Some((open, close)) = DELIMITERS.iter().find(|(open, _)| text.starts_with(open)) else {
        return text.get(..text.chars().next()?.len_utf8());
    };
    let inner_len = text.get(open.len()..)?.find(close)?;
    text.get(..open.len() + inner_len + close.len())
}

/// Returns the offset after the semicolon that ends the first query.
pub fn query_end(text: &str) -> Option<usize> {
    let mut offset = 0;
    loop {
        let token = first_token(text.get(offset..)?)?;
        offset += token.len();
        if token == ";" {
            return Some(offset);
        }
    }
}

/// Returns whether the text has only whitespace, comments and semicolons.
pub fn is_blank(text: &str) -> bool {
    skip_blank(text).is_empty()
}

/// Strips leading whitespace, comments and semicolons.
pub fn skip_blank(mut text: &str) -> &str {
    let is_blank_token =
        |token: &str| token.trim().is_empty() || token == ";" || token.starts_with("--") || token.starts_with("/*");
    while let Some(token) = first_token(text).filter(|token| is_blank_token(token)) {
        text = text.strip_prefix(token).unwrap_or_default();
    }
    text
}

/// A word, a string, a quoted identifier or one other character.
pub(crate) struct Token<'a> {
    pub(crate) text: &'a str,
    /// The offset in the query, in bytes.
    pub(crate) start: usize,
}

impl Token<'_> {
    /// Returns whether this is one of `words`, in any case.
    pub(crate) fn is(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.text.eq_ignore_ascii_case(word))
    }

    /// Like [`Self::is`], but also accepts a quoted identifier.
    pub(crate) fn names(&self, names: &[&str]) -> bool {
        Token { text: self.text.trim_matches(['"', '`', '[', ']']), start: self.start }.is(names)
    }
}

/// Returns the tokens of a valid query, without whitespace and comments.
pub(crate) fn tokens(query: &str) -> Vec<Token<'_>> {
    let is_in_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '$') || !c.is_ascii();
    let (mut tokens, mut rest) = (Vec::new(), query);
    loop {
        // SQLite treats a byte order mark as whitespace.
        rest = rest.trim_start_matches(|c: char| c.is_ascii_whitespace() || c == '\u{feff}');
        let word = rest.split(|c: char| !is_in_word(c)).next().filter(|word| !word.is_empty());
        let Some(text) = word.or_else(|| first_token(rest)) else { return tokens };
        if !text.starts_with("--") && !text.starts_with("/*") {
            tokens.push(Token { text, start: query.len() - rest.len() });
        }
        rest = rest.strip_prefix(text).unwrap_or_default();
    }
}
