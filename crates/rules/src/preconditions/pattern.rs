//! Derives the bytes that every match of a pattern must contain.
//!
//! Based on libyara 4.5.5:
//!
//! - `scan.c`: literals are compared byte by byte, including the zero bytes of wide ones. `fullword` only removes
//!   matches.
//! - `lexer.l`: string escapes.
//! - `hex_lexer.l`, `hex_grammar.y`: the syntax of hex patterns.
//! - `base64.c`: a string is searched for in each of its 3 possible alignments.

use types::Engine;
use yara_x_parser::cst::SyntaxKind;

use super::{
    budget::Analysis,
    regex,
    tree::{Literal, Piece, Precondition},
};
use crate::{lexer::strip_quotes, syntax::Word};

#[derive(Clone, Debug)]
pub(super) struct Pattern<'a> {
    /// The identifier including `$`, or just `$` for an anonymous pattern.
    pub(super) name: &'a str,
    pub(super) precondition: Precondition,
    /// The literals that a match can start with. This is `None` if the complete list is unknown or too long.
    pub(super) prefixes: Option<Vec<u32>>,
    pub(super) exact_matches: Option<ExactMatches>,
}

/// A complete list of the literals that a pattern can match.
#[derive(Clone, Debug)]
pub(super) struct ExactMatches {
    pub(super) literals: Vec<u32>,
    /// Whether every occurrence of these literals is also a match.
    pub(super) all_match: bool,
}

/// The result of analysing a pattern.
#[derive(Default)]
struct PatternInfo {
    precondition: Precondition,
    prefixes: Option<Vec<u32>>,
    exact_matches: Option<ExactMatches>,
}

/// Maximum length of a literal. Longer patterns are truncated, because even a much shorter prefix rules out most files.
const MAX_LITERAL: usize = 256;
/// Maximum length of a fixed jump that is expanded into wildcard bytes.
const MAX_EXPANDED_JUMP: usize = 32;
/// Maximum nesting depth of alternatives. Real rules use about 2.
const MAX_DEPTH: usize = 20;

impl<'a> Pattern<'a> {
    /// Analyses a rule's patterns, given the tokens after `strings:`. Returns `None` if the syntax is not recognised.
    pub(super) fn read(mut words: &[Word<'a>], engine: Engine, analysis: &Analysis<'_>) -> Option<Vec<Self>> {
        let mut patterns = Vec::new();
        while let [name, equal, first, rest @ ..] = words {
            if name.kind != SyntaxKind::PATTERN_IDENT || equal.kind != SyntaxKind::EQUAL {
                return None;
            }
            let inside = match first.kind {
                SyntaxKind::L_BRACE => rest.iter().position(|word| word.kind == SyntaxKind::R_BRACE)? + 1,
                SyntaxKind::STRING_LIT | SyntaxKind::REGEXP => 0,
                _ => return None,
            };
            let (body, rest) = rest.split_at(inside);
            let modifiers = rest.iter().position(|word| word.kind == SyntaxKind::PATTERN_IDENT).unwrap_or(rest.len());
            let (modifiers, rest) = rest.split_at(modifiers);
            analysis.spend_nodes(1)?;
            let PatternInfo { precondition, prefixes, exact_matches } =
                analyze_pattern(first, body, modifiers, engine, analysis).unwrap_or_default();
            patterns.push(Self { name: name.text, precondition, prefixes, exact_matches });
            words = rest;
        }
        words.is_empty().then_some(patterns)
    }
}

/// Analyses one pattern. Returns `None` if nothing can be derived.
fn analyze_pattern(
    first: &Word<'_>,
    body: &[Word<'_>],
    modifiers: &[Word<'_>],
    engine: Engine,
    analysis: &Analysis<'_>,
) -> Option<PatternInfo> {
    let modifiers = Modifiers::read(modifiers)?;
    // YARA-X ignores `=` anywhere in wide Base64 text, so the encoded string need not occur in one piece.
    if engine == Engine::YaraX && modifiers.base64.as_ref().is_some_and(|base64| base64.wide) {
        return None;
    }
    analysis.spend(first.text.len() + body.len())?;
    match first.kind {
        SyntaxKind::STRING_LIT => analyze_text(&unescaped(strip_quotes(first.text))?, &modifiers, analysis),
        SyntaxKind::REGEXP => {
            if modifiers.xor.is_some() || modifiers.base64.is_some() {
                return None;
            }
            let widths = [(modifiers.ascii, false), (modifiers.wide, true)].into_iter().filter(|(wanted, _)| *wanted);
            let preconditions =
                widths.map(|(_, wide)| regex::analyze(first.text, modifiers.nocase, wide, engine, analysis));
            let mut preconditions: Vec<_> =
                preconditions.map(|parts| parts.map(Vec::into_iter)).collect::<Option<_>>()?;
            let parts = preconditions.first()?.len();
            let part = |_| Precondition::one_of(preconditions.iter_mut().filter_map(Iterator::next));
            Some(PatternInfo { precondition: Precondition::all((0..parts).map(part)), ..PatternInfo::default() })
        }
        SyntaxKind::L_BRACE => {
            let (_brace, inside) = body.split_last()?;
            let (precondition, whole) = hex(inside, 0, analysis)?;
            let prefixes = whole.map(|whole| vec![analysis.intern(whole)]);
            Some(PatternInfo { precondition, prefixes, exact_matches: None })
        }
        _ => None,
    }
}

fn analyze_text(bytes: &[u8], modifiers: &Modifiers, analysis: &Analysis<'_>) -> Option<PatternInfo> {
    let Modifiers { nocase, ascii, wide, fullword, xor, base64 } = modifiers;
    let mut plain = Vec::new();
    if *ascii {
        plain.push(bytes.to_vec());
    }
    if *wide {
        plain.push(widened(bytes));
    }
    let one_of =
        |texts: Vec<Vec<u8>>| Precondition::one_of(texts.iter().map(|text| analysis.contains(&literal(text, false))));
    if let Some(Base64 { alphabet, ascii, wide }) = base64 {
        if *nocase || xor.is_some() {
            return None;
        }
        let mut encoded = Vec::new();
        for text in &plain {
            analysis.spend(text.len() * 8)?;
            for before in 0..3 {
                let inner = encode(text, before, alphabet);
                if *wide {
                    encoded.push(widened(&inner));
                }
                if *ascii {
                    encoded.push(inner);
                }
            }
        }
        return Some(PatternInfo { precondition: one_of(encoded), ..PatternInfo::default() });
    }
    let places = |literals: Vec<u32>| {
        let is_whole = plain.iter().all(|text| text.len() <= MAX_LITERAL);
        // An occurrence is not always a distinct match. With `nocase`, the literal masks out non-ASCII bytes, but
        // libyara still compares them. libyara also counts an ASCII and a wide match at the same offset only once.
        let is_exact = !nocase || bytes.is_ascii();
        let is_once = plain.len() == 1 || bytes.get(1).is_some_and(|byte| *byte != 0);
        is_whole.then_some(ExactMatches { literals, all_match: !fullword && xor.is_none() && is_exact && is_once })
    };
    if let Some(keys) = xor {
        if *nocase {
            return None;
        }
        let variants = xor_variants(bytes, *ascii, *wide, *keys, analysis)?;
        let literals = variants.iter().map(|text| analysis.intern(literal(text, false))).collect();
        return Some(PatternInfo { precondition: one_of(variants), prefixes: None, exact_matches: places(literals) });
    }
    let literals: Vec<_> = plain.iter().map(|text| literal(text, *nocase)).collect();
    let precondition = Precondition::one_of(literals.iter().map(|literal| analysis.contains(literal)));
    let literals: Vec<_> = literals.into_iter().map(|literal| analysis.intern(literal)).collect();
    Some(PatternInfo { precondition, exact_matches: places(literals.clone()), prefixes: Some(literals) })
}

/// Returns every byte sequence that an `xor` string can match, truncated to the maximum literal length.
///
/// This includes encodings and keys that the rule did not request. libyara honours the modifiers when it searches for a
/// 4-byte atom of the string. When it verifies a hit, however, it accepts whichever key fits the first byte, and tries
/// ASCII even for a wide-only string. For example, `"aaaa1234" xor wide` matches `aaaa12341\x002\x00`.
fn xor_variants(
    bytes: &[u8],
    ascii: bool,
    wide: bool,
    (low, high): (u8, u8),
    analysis: &Analysis<'_>,
) -> Option<Vec<Vec<u8>>> {
    let (narrow, widened) = (bytes, &widened(bytes)[..]);
    let length = bytes.len().min(4);
    let starts = || 0..=bytes.len() - length;
    // An atom from the wide form can trigger a match of the narrow form, or vice versa. This happens if the two forms
    // differ by the same XOR key at every byte of the atom.
    let overlaps = |found: &[u8], at: usize, other: &[u8]| {
        let mut keys = found.iter().zip(other).skip(at).take(4).map(|(found, other)| found ^ other);
        let first = keys.next();
        keys.all(|key| Some(key) == first)
    };
    analysis.spend(bytes.len() * 8)?;
    // A string of 2 characters fits entirely in its atom.
    let is_compared = wide && bytes.len() > 2;
    let any_key_narrow = is_compared && starts().any(|at| overlaps(widened, 2 * at, narrow));
    let any_key_wide = is_compared && ascii && starts().any(|at| overlaps(&narrow[..at + length], at, widened));
    let keys = |is_any: bool, is_requested: bool| match (is_any, is_requested) {
        (true, _) => Some(0..=255),
        (false, true) => Some(low..=high),
        (false, false) => None,
    };
    let mut variants = Vec::new();
    for (text, keys) in [(narrow, keys(any_key_narrow, ascii)), (widened, keys(any_key_wide, wide))] {
        let Some(keys) = keys else { continue };
        let begins = &text[..text.len().min(MAX_LITERAL)];
        analysis.spend(keys.len() * begins.len())?;
        variants.extend(keys.map(|key| begins.iter().map(|byte| byte ^ key).collect::<Vec<_>>()));
    }
    (!variants.is_empty()).then_some(variants)
}

fn widened(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().flat_map(|byte| [*byte, 0]).collect()
}

/// Converts a string to a literal, truncated to the maximum length.
fn literal(text: &[u8], nocase: bool) -> Literal {
    let text = &text[..text.len().min(MAX_LITERAL)];
    let mask: Vec<u8> = text.iter().map(|byte| mask_of(*byte, nocase)).collect();
    Literal { bytes: text.iter().zip(&mask).map(|(byte, mask)| byte & mask).collect(), mask }
}

pub(super) fn mask_of(byte: u8, nocase: bool) -> u8 {
    match byte {
        byte if nocase && byte.is_ascii_alphabetic() => 0xdf,
        // Case folding of non-ASCII bytes depends on the locale.
        byte if nocase && !byte.is_ascii() => 0,
        _ => 0xff,
    }
}

/// Returns the Base64 characters that `text` always produces when it starts at offset `before` (0 to 2) of a 3-byte
/// group. Characters that also depend on neighbouring bytes are omitted.
fn encode(text: &[u8], before: usize, alphabet: &[u8; 64]) -> Vec<u8> {
    let mut bytes = vec![0_u8; before];
    bytes.extend(text);
    let letters = bytes.chunks(3).flat_map(|group| {
        let byte = |index: usize| u32::from(group.get(index).copied().unwrap_or(0));
        let word = byte(0) << 16 | byte(1) << 8 | byte(2);
        (0..=group.len()).map(move |index| alphabet[(word >> (18 - 6 * index) & 63) as usize])
    });
    let letters: Vec<u8> = letters.collect();
    // Drop the leading and trailing characters that also encode bits of neighbouring bytes.
    let first = [0, 2, 3][before];
    let last = letters.len() - usize::from(!bytes.len().is_multiple_of(3));
    letters.get(first..last).unwrap_or_default().to_vec()
}

struct Base64 {
    alphabet: [u8; 64],
    ascii: bool,
    wide: bool,
}

#[derive(Default)]
struct Modifiers {
    nocase: bool,
    ascii: bool,
    wide: bool,
    fullword: bool,
    /// The lowest and the highest key of the `xor` modifier.
    xor: Option<(u8, u8)>,
    base64: Option<Base64>,
}

impl Modifiers {
    /// Parses a pattern's modifiers. Returns `None` if any is unknown.
    fn read(mut words: &[Word<'_>]) -> Option<Self> {
        let mut all = Self::default();
        while let Some((word, rest)) = words.split_first() {
            words = rest;
            // The modifier's parenthesised argument.
            let argument = match rest.first() {
                Some(open) if open.kind == SyntaxKind::L_PAREN => {
                    let end = rest.iter().position(|word| word.kind == SyntaxKind::R_PAREN)?;
                    words = &rest[end + 1..];
                    Some(&rest[1..end])
                }
                _ => None,
            };
            match word.kind {
                SyntaxKind::NOCASE_KW => all.nocase = true,
                SyntaxKind::ASCII_KW => all.ascii = true,
                SyntaxKind::WIDE_KW => all.wide = true,
                SyntaxKind::FULLWORD_KW => all.fullword = true,
                SyntaxKind::PRIVATE_KW => {}
                SyntaxKind::XOR_KW => {
                    let key = |word: &Word<'_>| u8::try_from(super::number(word.text)?).ok();
                    all.xor = Some(match argument {
                        None => (0, 255),
                        Some([one]) => (key(one)?, key(one)?),
                        Some([low, _hyphen, high]) => (key(low)?, key(high)?),
                        Some(_) => return None,
                    });
                }
                SyntaxKind::BASE64_KW | SyntaxKind::BASE64WIDE_KW => {
                    let alphabet = match argument {
                        None => *b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/",
                        Some([text]) => unescaped(strip_quotes(text.text))?.try_into().ok()?,
                        Some(_) => return None,
                    };
                    let known = all.base64.get_or_insert(Base64 { alphabet, ascii: false, wide: false });
                    if known.alphabet != alphabet {
                        return None;
                    }
                    known.ascii |= word.kind == SyntaxKind::BASE64_KW;
                    known.wide |= word.kind == SyntaxKind::BASE64WIDE_KW;
                }
                _ => return None,
            }
        }
        all.ascii |= !all.wide;
        Some(all)
    }
}

/// State for reading a hex pattern from left to right.
struct Hex<'p> {
    analysis: &'p Analysis<'p>,
    preconditions: Vec<Precondition>,
    run: Literal,
    /// Whether the pattern so far is a single run of consecutive bytes.
    is_whole: bool,
    /// The runs of consecutive bytes read so far, with the gaps between them. `None` if the size of any gap is unknown.
    pieces: Option<Vec<Piece>>,
    /// Minimum and maximum gap before the current run.
    gap: (usize, usize),
}

impl Hex<'_> {
    /// Ends the current run of consecutive bytes. `gap` is the minimum and maximum distance to the next run, if known.
    fn end_run(&mut self, gap: Option<(usize, usize)>) {
        let run = std::mem::take(&mut self.run);
        self.preconditions.push(self.analysis.contains(&run));
        let (min, max) = self.gap;
        if let Some(pieces) = &mut self.pieces
            && pieces.len() < regex::MAX_PIECES
        {
            pieces.push(Piece { min_gap: min, max_gap: max, literal: run });
        }
        match gap {
            Some(gap) => self.gap = gap,
            None => self.pieces = None,
        }
    }

    /// Adds an alternation. Every branch has a precondition. A branch of fixed length also has a literal.
    fn alternatives(&mut self, branches: Vec<(Precondition, Option<Literal>)>) {
        let (preconditions, literals): (Vec<_>, Vec<_>) = branches.into_iter().unzip();
        let literals: Option<Vec<_>> = literals.into_iter().collect();
        match literals.as_deref() {
            Some([first, others @ ..]) if others.iter().all(|other| other.len() == first.len()) => {
                for index in 0..first.len() {
                    let mask = others.iter().fold(first.mask[index], |mask, other| {
                        mask & other.mask[index] & !(other.bytes[index] ^ first.bytes[index])
                    });
                    self.run.push(first.bytes[index], mask);
                }
            }
            literals => {
                let lengths = literals.map(|literals| literals.iter().map(Literal::len));
                let gap = lengths.and_then(|lengths| lengths.clone().min().zip(lengths.max()));
                self.end_run(gap);
                self.is_whole = false;
                self.preconditions.push(Precondition::one_of(preconditions));
            }
        }
    }
}

/// Analyses a hex pattern. Returns the pattern's precondition, and also its literal if the pattern has a fixed length.
/// Returns `None` if the pattern is not recognised.
fn hex(words: &[Word<'_>], depth: usize, analysis: &Analysis<'_>) -> Option<(Precondition, Option<Literal>)> {
    if depth > MAX_DEPTH {
        return None;
    }
    analysis.spend(words.len())?;
    let pieces = Some(Vec::new());
    let mut hex =
        Hex { analysis, preconditions: Vec::new(), run: Literal::default(), is_whole: true, pieces, gap: (0, 0) };
    let mut rest = words;
    while let Some((word, after)) = rest.split_first() {
        rest = after;
        if hex.run.len() >= MAX_LITERAL {
            hex.end_run(Some((0, 0)));
            hex.is_whole = false;
        }
        match word.kind {
            SyntaxKind::HEX_BYTE => {
                let (byte, mask) = masked_byte(word.text)?;
                hex.run.push(byte, mask);
            }
            SyntaxKind::L_BRACKET => {
                let end = rest.iter().position(|word| word.kind == SyntaxKind::R_BRACKET)?;
                let gap = jump(&rest[..end]);
                rest = &rest[end + 1..];
                match gap {
                    Some((low, high)) if low == high && low <= MAX_EXPANDED_JUMP => {
                        (0..low).for_each(|_| hex.run.push(0, 0));
                    }
                    gap => {
                        hex.end_run(gap);
                        hex.is_whole = false;
                    }
                }
            }
            SyntaxKind::L_PAREN => {
                let (branches, after) = alternatives(rest)?;
                rest = after;
                let branches = branches.into_iter().map(|words| self::hex(words, depth + 1, analysis));
                hex.alternatives(branches.collect::<Option<_>>()?);
            }
            _ => return None,
        }
    }
    let whole = hex.is_whole.then(|| hex.run.clone());
    hex.end_run(Some((0, 0)));
    let Hex { mut preconditions, pieces, .. } = hex;
    let is_selective = |pieces: &Vec<Piece>| {
        pieces.len() > 1
            && pieces.iter().any(|piece| piece.literal.longest_known_run() >= super::budget::MIN_KNOWN_BYTES)
    };
    // `Pieces` implies the `Contains` of each run. Keep both, because `Contains` is cheaper to check.
    if let Some(pieces) = pieces.filter(is_selective) {
        analysis.spend_nodes(pieces.len())?;
        preconditions.push(Precondition::Pieces(pieces));
    }
    Some((Precondition::all(preconditions), whole))
}

/// Parses the bounds of a jump: `[4]`, `[4-6]`, `[4-]` or `[-]`, without the brackets.
fn jump(words: &[Word<'_>]) -> Option<(usize, usize)> {
    // libyara truncates a jump's bounds to 32 bits if it splits the pattern at the jump, and to 16 bits otherwise. A
    // bound that exceeds 16 bits is therefore treated as unknown.
    let exact = |word: &Word<'_>| u16::try_from(super::number(word.text)?).ok().map(usize::from);
    let min = |word| exact(word).unwrap_or(0);
    let max = |word| exact(word).unwrap_or(usize::MAX);
    match words {
        [one] if one.kind == SyntaxKind::INTEGER_LIT => Some((min(one), max(one))),
        [_hyphen] => Some((0, usize::MAX)),
        [low, _hyphen, high] => Some((min(low), max(high))),
        [low, _hyphen] if low.kind == SyntaxKind::INTEGER_LIT => Some((min(low), usize::MAX)),
        _ => None,
    }
}

/// Splits the tokens after an opening parenthesis into alternatives. Also returns the tokens after the closing
/// parenthesis.
fn alternatives<'o, 'a>(words: &'o [Word<'a>]) -> Option<(Vec<&'o [Word<'a>]>, &'o [Word<'a>])> {
    let mut depth = 0_usize;
    let mut start = 0;
    let mut branches = Vec::new();
    for (at, word) in words.iter().enumerate() {
        match word.kind {
            SyntaxKind::L_PAREN => depth += 1,
            SyntaxKind::R_PAREN if depth == 0 => {
                branches.push(&words[start..at]);
                return Some((branches, &words[at + 1..]));
            }
            SyntaxKind::R_PAREN => depth -= 1,
            SyntaxKind::PIPE if depth == 0 => {
                branches.push(&words[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    None
}

/// Parses `4D`, `4?`, `?D` or `??` into a byte and mask. `~4D` is treated as a wildcard.
fn masked_byte(text: &str) -> Option<(u8, u8)> {
    let [high, low] = text.as_bytes().first_chunk()?;
    if *high == b'~' {
        return Some((0, 0));
    }
    let digit = |digit: u8| match digit {
        b'?' => Some((0, 0)),
        digit => hex_digit(digit).map(|value| (value, 0xf)),
    };
    let ((high, high_mask), (low, low_mask)) = (digit(*high)?, digit(*low)?);
    Some((high << 4 | low, high_mask << 4 | low_mask))
}

fn hex_digit(digit: u8) -> Option<u8> {
    char::from(digit).to_digit(16).and_then(|value| u8::try_from(value).ok())
}

pub(super) fn hex_byte([high, low]: [u8; 2]) -> Option<u8> {
    Some(hex_digit(high)? << 4 | hex_digit(low)?)
}

/// Resolves a string's escapes. Returns `None` for an escape that libyara does not support.
pub(crate) fn unescaped(text: &str) -> Option<Vec<u8>> {
    let mut bytes = text.bytes();
    let mut value = Vec::with_capacity(text.len());
    while let Some(byte) = bytes.next() {
        value.push(match byte {
            b'\\' => match bytes.next()? {
                b'n' => b'\n',
                b't' => b'\t',
                b'r' => b'\r',
                same @ (b'"' | b'\\') => same,
                b'x' => hex_byte([bytes.next()?, bytes.next()?])?,
                _ => return None,
            },
            byte => byte,
        });
    }
    Some(value)
}
