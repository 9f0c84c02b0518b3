//! Tokenizes the common forms of a statement exactly as `yara-x-parser` does.

use yara_x_parser::cst::SyntaxKind::{self, *};

use super::Word;
use crate::lexer::{MAX_TEXT_BYTES, end_of_block_comment, end_of_line, end_of_quoted, is_word};

/// Returns a statement's tokens without whitespace and comments, or `None` if it has an invalid or unusual token.
pub(super) fn tokenize(text: &str) -> Option<Vec<Word<'_>>> {
    let mut tokenizer = Tokenizer { text, at: 0, words: Vec::with_capacity(text.len() / 4) };
    while let Some(first) = tokenizer.skip_trivia()? {
        let follows_equal = tokenizer.words.last().is_some_and(|word| word.kind == EQUAL);
        tokenizer.token(first)?;
        if first == b'{' && follows_equal {
            tokenizer.hex_pattern()?;
        }
    }
    Some(tokenizer.words)
}

struct Tokenizer<'a> {
    text: &'a str,
    at: usize,
    words: Vec<Word<'a>>,
}

impl<'a> Tokenizer<'a> {
    fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.at..]
    }

    fn push(&mut self, kind: SyntaxKind, length: usize) {
        self.words.push(Word { kind, text: &self.text[self.at..self.at + length] });
        self.at += length;
    }

    /// Skips whitespace and comments, and returns the next byte if there is one. Fails on an unclosed comment.
    #[inline]
    fn skip_trivia(&mut self) -> Option<Option<u8>> {
        loop {
            match self.rest() {
                [b' ' | b'\t' | b'\r' | b'\n', ..] => self.at += 1,
                [b'/', b'/', ..] => self.at = end_of_line(self.text.as_bytes(), self.at),
                [b'/', b'*', ..] => self.at = end_of_block_comment(self.text.as_bytes(), self.at)?,
                rest => return Some(rest.first().copied()),
            }
        }
    }

    fn token(&mut self, first: u8) -> Option<()> {
        let rest = self.rest();
        let (kind, length) = match first {
            b'"' if rest.starts_with(b"\"\"\"") => return None,
            b'"' => (STRING_LIT, quoted_length(rest)?),
            b'/' => {
                let length = quoted_length(rest)?;
                let flags = &rest[length..][..word_length(&rest[length..])];
                matches!(flags, b"" | b"i" | b"s" | b"is" | b"si").then_some((REGEXP, length + flags.len()))?
            }
            b'$' => (PATTERN_IDENT, 1 + word_length(&rest[1..])),
            b'#' => (PATTERN_COUNT, 1 + word_length(&rest[1..])),
            b'@' => (PATTERN_OFFSET, 1 + word_length(&rest[1..])),
            b'!' if !rest.starts_with(b"!=") => (PATTERN_LENGTH, 1 + word_length(&rest[1..])),
            b'0'..=b'9' => number(rest)?,
            _ if is_word(first) => {
                let length = word_length(rest);
                (keyword(&rest[..length]).unwrap_or(IDENT), length)
            }
            _ => [2, 1].into_iter().find_map(|length| Some((symbol(rest.get(..length)?)?, length)))?,
        };
        self.push(kind, length);
        Some(())
    }

    /// Reads a hex pattern after its opening brace.
    fn hex_pattern(&mut self) -> Option<()> {
        let is_nibble = |byte: &u8| byte.is_ascii_hexdigit() || *byte == b'?';
        loop {
            self.skip_trivia()?;
            match self.rest() {
                [high, low, ..] if is_nibble(high) && is_nibble(low) => self.push(HEX_BYTE, 2),
                [b'~', high, low, ..] if is_nibble(high) && is_nibble(low) => self.push(HEX_BYTE, 3),
                [single @ (b'(' | b'|' | b')'), ..] => self.push(symbol(&[*single])?, 1),
                [b'[', ..] => self.jump()?,
                [b'}', ..] => return Some(()),
                _ => return None,
            }
        }
    }

    fn jump(&mut self) -> Option<()> {
        self.push(L_BRACKET, 1);
        loop {
            // Comments are not allowed here.
            match self.rest().first()? {
                b' ' | b'\t' => self.at += 1,
                b'-' => self.push(HYPHEN, 1),
                b'0'..=b'9' => self.push(INTEGER_LIT, digits_length(self.rest())),
                b']' => break,
                _ => return None,
            }
        }
        self.push(R_BRACKET, 1);
        Some(())
    }
}

fn word_length(bytes: &[u8]) -> usize {
    bytes.iter().take_while(|byte| is_word(**byte)).count()
}

fn digits_length(bytes: &[u8]) -> usize {
    bytes.iter().take_while(|byte| byte.is_ascii_digit()).count()
}

/// Returns the length of the string or regular expression at the start of `bytes`. Returns `None` if it is unclosed or
/// might exceed libyara's buffer.
fn quoted_length(bytes: &[u8]) -> Option<usize> {
    end_of_quoted(bytes, 0).ok().filter(|length| *length <= MAX_TEXT_BYTES)
}

fn number(bytes: &[u8]) -> Option<(SyntaxKind, usize)> {
    let (word, after) = bytes.split_at(word_length(bytes));
    let is_hex = |digits: &[u8]| !digits.is_empty() && digits.iter().all(u8::is_ascii_hexdigit);
    match (&word[digits_length(word)..], after) {
        (b"", [b'.', fraction @ ..]) if word_length(fraction) > 0 => {
            let length = word_length(fraction);
            (digits_length(fraction) == length).then_some((FLOAT_LIT, word.len() + 1 + length))
        }
        (b"" | b"KB" | b"MB", _) => Some((INTEGER_LIT, word.len())),
        _ => word.strip_prefix(b"0x").is_some_and(is_hex).then_some((INTEGER_LIT, word.len())),
    }
}

/// Returns the kind of an operator or punctuation mark.
pub(super) fn symbol(text: &[u8]) -> Option<SyntaxKind> {
    Some(match text {
        b"==" => EQ,
        b"!=" => NE,
        b"<=" => LE,
        b">=" => GE,
        b"<<" => SHL,
        b">>" => SHR,
        b"<" => LT,
        b">" => GT,
        b"=" => EQUAL,
        b"+" => PLUS,
        b"-" => HYPHEN,
        b"*" => ASTERISK,
        b"\\" => BACKSLASH,
        b"%" => PERCENT,
        b"&" => AMPERSAND,
        b"|" => PIPE,
        b"^" => CARET,
        b"~" => TILDE,
        b"." => DOT,
        b"," => COMMA,
        b":" => COLON,
        b"(" => L_PAREN,
        b")" => R_PAREN,
        b"[" => L_BRACKET,
        b"]" => R_BRACKET,
        b"{" => L_BRACE,
        b"}" => R_BRACE,
        _ => return None,
    })
}

fn keyword(word: &[u8]) -> Option<SyntaxKind> {
    Some(match word {
        b"rule" => RULE_KW,
        b"private" => PRIVATE_KW,
        b"global" => GLOBAL_KW,
        b"import" => IMPORT_KW,
        b"include" => INCLUDE_KW,
        b"meta" => META_KW,
        b"strings" => STRINGS_KW,
        b"condition" => CONDITION_KW,
        b"ascii" => ASCII_KW,
        b"wide" => WIDE_KW,
        b"nocase" => NOCASE_KW,
        b"fullword" => FULLWORD_KW,
        b"xor" => XOR_KW,
        b"base64" => BASE64_KW,
        b"base64wide" => BASE64WIDE_KW,
        b"and" => AND_KW,
        b"or" => OR_KW,
        b"not" => NOT_KW,
        b"defined" => DEFINED_KW,
        b"true" => TRUE_KW,
        b"false" => FALSE_KW,
        b"for" => FOR_KW,
        b"with" => WITH_KW,
        b"all" => ALL_KW,
        b"any" => ANY_KW,
        b"none" => NONE_KW,
        b"of" => OF_KW,
        b"them" => THEM_KW,
        b"at" => AT_KW,
        b"in" => IN_KW,
        b"filesize" => FILESIZE_KW,
        b"entrypoint" => ENTRYPOINT_KW,
        b"contains" => CONTAINS_KW,
        b"icontains" => ICONTAINS_KW,
        b"startswith" => STARTSWITH_KW,
        b"istartswith" => ISTARTSWITH_KW,
        b"endswith" => ENDSWITH_KW,
        b"iendswith" => IENDSWITH_KW,
        b"iequals" => IEQUALS_KW,
        b"matches" => MATCHES_KW,
        _ => return None,
    })
}
