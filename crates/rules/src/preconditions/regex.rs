//! Derives the bytes that every match of a regular expression must contain.
//!
//! This is a small parser for libyara's own syntax, which differs from that of other engines. It is based on
//! `re_lexer.l` and `re_grammar.y` in libyara 4.5.5, and on `re.c` for wide matching, where a zero byte follows every
//! character.
//!
//! For YARA-X, only the syntax that has the same meaning there is recognised. Its `re/parser.rs` uses the crate
//! `regex-syntax`, and turns invalid escapes and repetitions into literal text.

use std::mem;

use types::Engine;

use super::{
    budget::{Analysis, MIN_KNOWN_BYTES},
    pattern::{hex_byte, mask_of},
    tree::{Literal, Piece, Precondition},
};

/// Maximum nesting depth of groups. Real rules use about 3.
const MAX_DEPTH: usize = 20;
/// Maximum length of a run of consecutive bytes. A longer run would not rule out noticeably more files.
const MAX_RUN: usize = 128;
/// Maximum number of alternative literals for one run of consecutive characters.
const MAX_ALTERNATIVES: usize = 24;

/// Maximum repetition bound, equal to libyara's `RE_MAX_RANGE`. libyara truncates a bound to 32 bits before checking
/// this limit. A larger bound may therefore compile, but with a different value from the one written.
const MAX_REPEAT: usize = 32_767;

/// Gap length above which libyara splits a regular expression at the gap. libyara then matches the two parts separately
/// and checks the distance between them. YARA-X has the same threshold.
const SPLIT_THRESHOLD: usize = 200;

/// Derives one precondition for each part of `/expression/flags`, or `None` if the expression is not recognised.
///
/// libyara splits an expression at long gaps and matches the parts separately. One part may thus match as wide text and
/// the next as ASCII, with any bytes between them. The split does not depend on `wide`, so callers can combine the
/// results for both encodings part by part.
pub(super) fn analyze(
    source_text: &str,
    nocase: bool,
    wide: bool,
    engine: Engine,
    analysis: &Analysis<'_>,
) -> Option<Vec<Precondition>> {
    let (expression, flags) = source_text.strip_prefix('/')?.rsplit_once('/')?;
    // YARA-X reads characters instead of bytes.
    if engine == Engine::YaraX && !expression.is_ascii() {
        return None;
    }
    let mut nocase = nocase;
    for flag in flags.chars() {
        match flag {
            'i' => nocase = true,
            's' => {} // affects only `.`
            _ => return None,
        }
    }
    let mut reader =
        Reader { rest: expression.as_bytes(), nocase, wide, engine, depth: 0, parts: Vec::new(), analysis };
    let (last, _) = reader.alternatives()?;
    reader.parts.push(last);
    reader.rest.is_empty().then_some(reader.parts)
}

struct Reader<'r> {
    rest: &'r [u8],
    nocase: bool,
    wide: bool,
    engine: Engine,
    depth: usize,
    /// The preconditions of the expression's completed parts. A part ends at a long gap, where libyara splits the
    /// expression.
    parts: Vec<Precondition>,
    analysis: &'r Analysis<'r>,
}

/// The bounds of a repetition.
struct Repetition {
    low: usize,
    high: usize,
    /// Whether libyara splits the expression here if the repeated element is `.`.
    splits: bool,
}

enum Atom {
    /// One character, as a byte and mask.
    Byte(u8, u8),
    /// A zero-width assertion.
    Assertion,
    /// A group's precondition. If the group can match only a few literals, they are listed too.
    Group(Precondition, Option<Vec<Literal>>),
}

/// Maximum number of bytes by which a gap in a `Chain` may vary in length. A gap that varies more ends the chain.
const MAX_GAP: usize = 64;
/// Maximum number of literals in a `Chain`. More literals would rule out few additional files, and matching recurses
/// once per literal.
pub(super) const MAX_PIECES: usize = 64;
/// Number of non-wildcard bytes that a `Chain` must have in addition to its longest literal. With fewer, it rules out
/// too few extra files to be worth checking.
const MIN_EXTRA_BYTES: usize = 2;

/// A sequence of literals separated by bounded gaps. For example, `ab.?cd` becomes `ab`, a gap of 0 or 1 bytes, and
/// `cd`.
#[derive(Default)]
struct Chain {
    pieces: Vec<Piece>,
    run: Literal,
    /// Minimum and maximum gap before the current run.
    gap: (usize, usize),
    /// Completed chains.
    ended: Vec<Vec<Piece>>,
}

impl Chain {
    fn push(&mut self, literal: &Literal) {
        if self.run.len() >= MAX_RUN {
            self.skip(0, 0);
        }
        self.run.bytes.extend(&literal.bytes);
        self.run.mask.extend(&literal.mask);
    }

    /// Adds a gap of `min` to `max` arbitrary bytes.
    fn skip(&mut self, min: usize, max: usize) {
        if !self.run.is_empty() {
            let (min, max) = mem::take(&mut self.gap);
            self.pieces.push(Piece { min_gap: min, max_gap: max, literal: mem::take(&mut self.run) });
        }
        self.gap = (self.gap.0.saturating_add(min), self.gap.1.saturating_add(max));
        if self.gap.1.saturating_sub(self.gap.0) > MAX_GAP || self.pieces.len() >= MAX_PIECES {
            self.ended.push(mem::take(&mut self.pieces));
            self.gap = (0, 0);
        }
    }

    fn into_preconditions(mut self, analysis: &Analysis<'_>) -> Vec<Precondition> {
        self.skip(0, 0);
        self.ended.push(self.pieces);
        let is_selective = |pieces: &Vec<Piece>| {
            let known = || pieces.iter().map(|piece| piece.literal.longest_known_run());
            let longest = known().max().unwrap_or(0);
            longest >= MIN_KNOWN_BYTES && known().sum::<usize>() >= longest + MIN_EXTRA_BYTES
        };
        let chains = self.ended.into_iter().filter(is_selective);
        chains.filter(|pieces| analysis.spend_nodes(pieces.len()).is_some()).map(Precondition::Pieces).collect()
    }
}

/// State for analysing a concatenation.
struct Sequence<'p> {
    analysis: &'p Analysis<'p>,
    preconditions: Vec<Precondition>,
    /// The literals that the current run of consecutive characters can match.
    alternatives: Vec<Literal>,
    /// Whether `alternatives` describes the whole sequence.
    is_whole: bool,
}

impl Sequence<'_> {
    fn end_run(&mut self) {
        let alternatives = std::mem::replace(&mut self.alternatives, vec![Literal::default()]);
        self.preconditions
            .push(Precondition::one_of(alternatives.iter().map(|alternative| self.analysis.contains(alternative))));
        self.is_whole = false;
    }

    fn push(&mut self, (byte, mask): (u8, u8), wide: bool) -> Option<()> {
        if self.alternatives[0].len() >= MAX_RUN {
            self.end_run();
        }
        self.analysis.spend(self.alternatives.len())?;
        for alternative in &mut self.alternatives {
            alternative.push(byte, mask);
            if wide {
                alternative.push(0, 0xff);
            }
        }
        Some(())
    }

    /// Replaces `alternatives` with every concatenation of a current alternative and a literal from `ends`.
    fn join(&mut self, ends: &[Literal]) -> Option<()> {
        let mut joined = Vec::with_capacity(self.alternatives.len() * ends.len());
        for (alternative, end) in
            self.alternatives.iter().flat_map(|alternative| ends.iter().map(move |end| (alternative, end)))
        {
            self.analysis.spend(alternative.len() + end.len() + 1)?;
            let bytes = [&alternative.bytes[..], &end.bytes].concat();
            joined.push(Literal { bytes, mask: [&alternative.mask[..], &end.mask].concat() });
        }
        self.alternatives = joined;
        if self.alternatives.iter().any(|alternative| alternative.len() >= MAX_RUN) {
            self.end_run();
        }
        Some(())
    }
}

impl Reader<'_> {
    fn next(&mut self) -> Option<u8> {
        let (first, rest) = self.rest.split_first()?;
        self.rest = rest;
        Some(*first)
    }

    fn skip(&mut self, byte: u8) -> bool {
        let is_present = self.rest.first() == Some(&byte);
        if is_present {
            self.rest = &self.rest[1..];
        }
        is_present
    }

    /// Parses an alternation up to a closing parenthesis or the end. Returns the alternation's precondition. If the
    /// alternation can match only a few literals, also returns those literals.
    fn alternatives(&mut self) -> Option<(Precondition, Option<Vec<Literal>>)> {
        let mut preconditions = Vec::new();
        let mut whole = Some(Vec::new());
        loop {
            let (precondition, alternatives) = self.sequence()?;
            preconditions.push(precondition);
            whole = whole.zip(alternatives).map(|(mut whole, alternatives)| {
                whole.extend(alternatives);
                whole
            });
            whole = whole.filter(|whole| whole.len() <= MAX_ALTERNATIVES);
            if !self.skip(b'|') {
                // libyara does not split a top-level alternation, so the recorded parts would be wrong.
                let is_split = self.depth == 0 && preconditions.len() > 1 && !self.parts.is_empty();
                return (!is_split).then(|| (Precondition::one_of(preconditions), whole));
            }
        }
    }

    fn sequence(&mut self) -> Option<(Precondition, Option<Vec<Literal>>)> {
        let alternatives = vec![Literal::default()];
        let mut sequence =
            Sequence { analysis: self.analysis, preconditions: Vec::new(), alternatives, is_whole: true };
        let mut chain = Chain::default();
        while !matches!(self.rest.first(), None | Some(b'|' | b')')) {
            let is_dot = self.rest.first() == Some(&b'.');
            let atom = self.atom()?;
            let Repetition { low, high, splits } = self.repetition()?;
            if self.engine == Engine::YaraX && matches!(atom, Atom::Byte(_, 0)) && high > SPLIT_THRESHOLD {
                // YARA-X may split the expression here. It then counts the gap in bytes even in wide text, and drops
                // a gap at the end. All parts have the same width.
                sequence.end_run();
                chain.skip(0, usize::MAX);
                continue;
            }
            if is_dot && splits && self.depth == 0 {
                // The next part may match in a different width.
                sequence.end_run();
                sequence.preconditions.extend(mem::take(&mut chain).into_preconditions(self.analysis));
                self.parts.push(Precondition::all(mem::take(&mut sequence.preconditions)));
                continue;
            }
            self.add(&mut chain, &atom, (low, high))?;
            match atom {
                Atom::Assertion if (low, high) == (1, 1) => {}
                Atom::Assertion => return None,
                Atom::Byte(byte, mask) => {
                    let times = low.min(MAX_RUN);
                    (0..times).try_for_each(|_| sequence.push((byte, mask), self.wide))?;
                    if low != high || low == 0 || low > MAX_RUN {
                        sequence.end_run();
                        // The last repetitions are adjacent to whatever follows.
                        (0..times).try_for_each(|_| sequence.push((byte, mask), self.wide))?;
                    }
                }
                Atom::Group(_, Some(alternatives))
                    if (low, high) == (1, 1)
                        && alternatives.len() * sequence.alternatives.len() <= MAX_ALTERNATIVES =>
                {
                    sequence.join(&alternatives)?;
                }
                Atom::Group(precondition, alternatives) => {
                    sequence.end_run();
                    if low > 0 {
                        sequence.preconditions.push(precondition);
                        if let Some(alternatives) = alternatives {
                            sequence.join(&alternatives)?;
                        }
                    }
                }
            }
        }
        let whole = sequence.is_whole.then(|| sequence.alternatives.clone());
        sequence.end_run();
        sequence.preconditions.extend(chain.into_preconditions(self.analysis));
        Some((Precondition::all(sequence.preconditions), whole))
    }

    fn add(&self, chain: &mut Chain, atom: &Atom, (low, high): (usize, usize)) -> Option<()> {
        match atom {
            Atom::Assertion => {}
            Atom::Byte(byte, mask) => {
                let mut one = Literal::default();
                one.push(*byte, *mask);
                if self.wide {
                    one.push(0, 0xff);
                }
                let times = low.min(MAX_RUN);
                self.analysis.spend(times)?;
                (0..times).for_each(|_| chain.push(&one));
                if high > times {
                    chain.skip((low - times).saturating_mul(one.len()), (high - times).saturating_mul(one.len()));
                }
            }
            Atom::Group(_, Some(alternatives)) => match (&alternatives[..], low, high) {
                ([one], 1, 1) => {
                    self.analysis.spend(one.len())?;
                    chain.push(one);
                }
                _ => {
                    let lengths = || alternatives.iter().map(Literal::len);
                    let (min, max) = (lengths().min().unwrap_or(0), lengths().max().unwrap_or(0));
                    chain.skip(min.saturating_mul(low), max.saturating_mul(high));
                }
            },
            Atom::Group(_, None) => chain.skip(0, usize::MAX),
        }
        Some(())
    }

    fn byte_atom(&self, byte: u8) -> Atom {
        let mask = mask_of(byte, self.nocase);
        Atom::Byte(byte & mask, mask)
    }

    fn atom(&mut self) -> Option<Atom> {
        Some(match self.next()? {
            b'(' => {
                self.depth += 1;
                // Lookaround and non-capturing groups are not supported.
                if self.depth > MAX_DEPTH || self.rest.first() == Some(&b'?') {
                    return None;
                }
                let (precondition, alternatives) = self.alternatives()?;
                if !self.skip(b')') {
                    return None;
                }
                self.depth -= 1;
                Atom::Group(precondition, alternatives)
            }
            b'[' => self.class()?,
            b'.' => Atom::Byte(0, 0),
            b'^' | b'$' => Atom::Assertion,
            b'\\' => match self.next()? {
                b'b' | b'B' => Atom::Assertion,
                b'd' => Atom::Byte(0x30, 0xf0),
                b'w' | b'W' | b's' | b'S' | b'D' => Atom::Byte(0, 0),
                c => {
                    let value = self.escaped(c)?;
                    self.byte_atom(value)
                }
            },
            // A quantifier without an operand, or a brace that libyara treats as a literal.
            b'*' | b'+' | b'?' | b'{' => return None,
            byte => self.byte_atom(byte),
        })
    }

    /// Parses the escape after a backslash.
    fn escaped(&mut self, c: u8) -> Option<u8> {
        Some(match c {
            b'n' => b'\n',
            b't' => b'\t',
            b'r' => b'\r',
            b'f' => 0x0c,
            b'a' => 0x07,
            b'x' => hex_byte([self.next()?, self.next()?])?,
            byte if byte.is_ascii_punctuation() || byte == b' ' => byte,
            _ => return None,
        })
    }

    /// Parses a character class after its opening bracket. Returns the class as a masked byte, which keeps only the
    /// bits that are the same in all of the class's characters.
    fn class(&mut self) -> Option<Atom> {
        let mut members = [false; 256];
        // Whether the class has members that are not in `members`.
        let mut has_others = self.skip(b'^');
        let mut is_first = true;
        loop {
            // In YARA-X, these start a nested class or a set operation.
            let is_special = matches!(self.rest, [b'[', ..] | [b'&', b'&', ..] | [b'-', b'-', ..] | [b'~', b'~', ..]);
            if self.engine == Engine::YaraX && is_special {
                return None;
            }
            let start = match self.next()? {
                b']' if !is_first => break,
                b'\\' => match self.next()? {
                    // Before a hyphen, libyara treats this letter as the start of a range.
                    b'd' if self.rest.first() != Some(&b'-') => {
                        members[usize::from(b'0')..=usize::from(b'9')].fill(true);
                        None
                    }
                    b'w' | b'W' | b's' | b'S' | b'd' | b'D' => {
                        has_others = true;
                        None
                    }
                    c => Some(self.escaped(c)?),
                },
                // A leading `]` cannot start a range.
                b']' => {
                    members[usize::from(b']')] = true;
                    None
                }
                byte => Some(byte),
            };
            is_first = false;
            let Some(start) = start else { continue };
            let end = match self.rest {
                [b'-', b']', ..] => start,
                [b'-', b'-', ..] if self.engine == Engine::YaraX => return None,
                [b'-', _, ..] => {
                    self.next();
                    match self.next()? {
                        b'\\' => {
                            let c = self.next()?;
                            self.escaped(c)?
                        }
                        byte => byte,
                    }
                }
                _ => start,
            };
            members.get_mut(usize::from(start)..=usize::from(end))?.fill(true);
        }
        if self.nocase {
            for byte in (b'a'..=b'z').chain(b'A'..=b'Z') {
                members[usize::from(byte)] |= members[usize::from(byte ^ 0x20)];
            }
            // Case folding of non-ASCII bytes depends on the locale.
            has_others |= members[128..].contains(&true);
        }
        let mut all = (0_u8..=255).filter(|byte| members[usize::from(*byte)]);
        let (false, Some(one)) = (has_others, all.next()) else { return Some(Atom::Byte(0, 0)) };
        let differ = all.fold(0, |differ, byte| differ | (byte ^ one));
        Some(Atom::Byte(one & !differ, !differ))
    }

    /// Parses an optional quantifier, such as `*`, `{3}`, `{3,}`, `{3,8}` or `{,8}`. Spaces are allowed only around the
    /// comma.
    fn repetition(&mut self) -> Option<Repetition> {
        let is_range = self.rest.first() == Some(&b'{');
        let (low, high) = match self.rest.first() {
            Some(b'*') => (0, usize::MAX),
            Some(b'?') => (0, 1),
            Some(b'+') => (1, usize::MAX),
            Some(b'{') => {
                let end = self.rest.iter().position(|byte| *byte == b'}')?;
                let inside = std::str::from_utf8(&self.rest[1..end]).ok()?;
                self.rest = &self.rest[end..];
                // YARA-X reads some of these as literal text.
                if self.engine == Engine::YaraX && (inside == "," || inside.contains(' ')) {
                    return None;
                }
                let number = |text: &str, missing| match text {
                    "" => Some(missing),
                    text if text.bytes().all(|digit| digit.is_ascii_digit()) => {
                        text.parse().ok().filter(|bound| *bound <= MAX_REPEAT)
                    }
                    _ => None,
                };
                match inside.split_once(',') {
                    Some((low, high)) => {
                        (number(low.trim_end_matches(' '), 0)?, number(high.trim_start_matches(' '), usize::MAX)?)
                    }
                    None if inside.is_empty() => return None,
                    None => (number(inside, 0)?, number(inside, 0)?),
                }
            }
            _ => return Some(Repetition { low: 1, high: 1, splits: false }),
        };
        // YARA-X reads `{3,2}` as literal text.
        if self.engine == Engine::YaraX && low > high {
            return None;
        }
        self.next();
        let is_lazy = self.skip(b'?');
        Some(Repetition { low, high, splits: is_range && is_lazy && high > SPLIT_THRESHOLD })
    }
}
