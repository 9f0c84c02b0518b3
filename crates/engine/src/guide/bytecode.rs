//! Derives the first bytes that libyara's bytecode for a regular expression or hex pattern can accept.
//!
//! The analysis follows all threads of the expression at once, and unites the bytes that they accept at each position.
//! It assumes that assertions such as `\b` hold, and stops where a thread can match. The result may accept more than the
//! expression does, but never less.

use std::sync::LazyLock;

use prefilter::ByteSet;

/// Maximum number of threads to follow, including those that accept no byte themselves.
const MAX_THREADS: usize = 128;
/// Maximum depth of nested counted repetitions to follow.
const MAX_NESTING: usize = 4;

const ANY: u8 = 0xa0;
const LITERAL: u8 = 0xa2;
const MASKED_LITERAL: u8 = 0xa4;
const CLASS: u8 = 0xa5;
const WORD_CHAR: u8 = 0xa7;
const NON_DIGIT: u8 = 0xac;
const NOT_LITERAL: u8 = 0xae;
const MASKED_NOT_LITERAL: u8 = 0xaf;
const MATCH_AT_END: u8 = 0xb0;
const NON_WORD_BOUNDARY: u8 = 0xb3;
const REPEAT_ANY_GREEDY: u8 = 0xb4;
const REPEAT_ANY_UNGREEDY: u8 = 0xb5;
const SPLIT_A: u8 = 0xc0;
const SPLIT_B: u8 = 0xc1;
const JUMP: u8 = 0xc2;
const REPEAT_START_GREEDY: u8 = 0xc3;
const REPEAT_END_GREEDY: u8 = 0xc4;
const REPEAT_START_UNGREEDY: u8 = 0xc5;
const REPEAT_END_UNGREEDY: u8 = 0xc6;

/// The sets of `\w`, `\W`, `\s`, `\S`, `\d` and `\D`, in the order of their opcodes.
static ESCAPES: LazyLock<[ByteSet; 6]> = LazyLock::new(|| {
    let word = ByteSet::matching(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let (space, digit) = (b" \t\r\n\x0b\x0c".iter().copied().collect::<ByteSet>(), (b'0'..=b'9').collect::<ByteSet>());
    [word, !word, space, !space, digit, !digit]
});

/// An entry point into a program's bytecode.
#[derive(Clone, Copy)]
pub(super) struct Code<'r> {
    pub(super) bytes: &'r [u8],
    pub(super) start: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
struct Thread {
    at: usize,
    /// Number of bytes that the current `.{n,m}` has taken.
    skipped: u16,
    /// Completed iterations of the enclosing repetitions, outermost first. Unused items are zero.
    iterations: [u16; MAX_NESTING],
    depth: usize,
}

impl Thread {
    fn jump(self, distance: isize) -> Option<Self> {
        Some(Self { at: self.at.checked_add_signed(distance)?, skipped: 0, ..self })
    }
}

impl Code<'_> {
    /// Returns the allowed values of up to `limit` characters that every match starts with. Backward code reads them
    /// from right to left.
    pub(super) fn first_characters(self, ignore_case: bool, limit: usize) -> Vec<ByteSet> {
        let mut threads = vec![Thread { at: self.start, ..Thread::default() }];
        std::iter::from_fn(|| self.step(&mut threads, ignore_case)).take(limit).collect()
    }

    /// Advances all threads by one character, and returns the values that any of them accepts. Returns `None` if a
    /// thread may match without it, or if the code cannot be analysed.
    fn step(self, threads: &mut Vec<Thread>, ignore_case: bool) -> Option<ByteSet> {
        let (mut accepted, mut advanced) = (ByteSet::EMPTY, Vec::new());
        let mut index = 0;
        while let Some(&thread) = threads.get(index) {
            let Effect { consumes, branches } = self.execute(thread, ignore_case)?;
            if let Some((set, next)) = consumes {
                accepted = accepted | set;
                add(&mut advanced, next)?;
            }
            branches.into_iter().flatten().try_for_each(|branch| add(threads, branch))?;
            index += 1;
        }
        *threads = advanced;
        Some(accepted)
    }

    fn execute(self, thread: Thread, ignore_case: bool) -> Option<Effect> {
        let (&opcode, arguments) = self.bytes.get(thread.at..)?.split_first()?;
        let short = |at: usize| arguments.get(at..)?.first_chunk().copied().map(u16::from_ne_bytes);
        let folded = |set: ByteSet| if ignore_case { set.ignoring_case() } else { set };
        let masked = || short(0).map(u16::to_le_bytes).map(|[value, mask]| ByteSet::matching(|it| it & mask == value));
        let consume = |set, size| Some(Effect { consumes: Some((set, thread.jump(size)?)), branches: [None; 2] });
        let branch = |branches| Some(Effect { consumes: None, branches });
        match opcode {
            ANY => consume(ByteSet::ALL, 1),
            LITERAL => consume(folded(ByteSet::of(*arguments.first()?)), 2),
            NOT_LITERAL => consume(!ByteSet::of(*arguments.first()?), 2),
            MASKED_LITERAL => consume(masked()?, 3),
            MASKED_NOT_LITERAL => consume(!masked()?, 3),
            CLASS => {
                let (is_negated, bitmap) = arguments.split_first()?;
                let members = folded(ByteSet::from_bitmap(bitmap.first_chunk()?));
                consume(if *is_negated == 0 { members } else { !members }, 34)
            }
            WORD_CHAR..=NON_DIGIT => consume(ESCAPES[usize::from(opcode - WORD_CHAR)], 1),
            MATCH_AT_END..=NON_WORD_BOUNDARY => branch([Some(thread.jump(1)?), None]),
            JUMP => branch([Some(thread.jump(short(0)?.cast_signed().into())?), None]),
            SPLIT_A | SPLIT_B => branch([Some(thread.jump(4)?), Some(thread.jump(short(1)?.cast_signed().into())?)]),
            REPEAT_ANY_GREEDY | REPEAT_ANY_UNGREEDY => {
                let (min, max, skipped) = (short(0)?, short(2)?, thread.skipped);
                let next = Thread { skipped: skipped.saturating_add(1), ..thread };
                let consumes = (skipped < max.max(min)).then_some((ByteSet::ALL, next));
                Some(Effect { consumes, branches: [(skipped >= min).then_some(thread.jump(5)?), None] })
            }
            REPEAT_START_GREEDY | REPEAT_START_UNGREEDY | REPEAT_END_GREEDY | REPEAT_END_UNGREEDY => {
                let distance = isize::try_from(i32::from_ne_bytes(*arguments.get(4..)?.first_chunk()?)).ok()?;
                let is_start = matches!(opcode, REPEAT_START_GREEDY | REPEAT_START_UNGREEDY);
                branch(if is_start {
                    enter(thread, short(0)?, distance)?
                } else {
                    repeat(thread, short(0)?, short(2)?, distance)?
                })
            }
            // The expression matches here, or the instruction is unknown.
            _ => None,
        }
    }
}

/// The result of one instruction.
struct Effect {
    /// The values that the instruction accepts, and the thread after taking one of them.
    consumes: Option<(ByteSet, Thread)>,
    /// The threads that continue without taking a character.
    branches: [Option<Thread>; 2],
}

/// Size in bytes of the instructions that start and end a counted repetition.
const REPEAT_SIZE: isize = 9;

/// Starts a repetition, whose end is `distance` bytes away.
fn enter(thread: Thread, min: u16, distance: isize) -> Option<[Option<Thread>; 2]> {
    let inside = Thread { depth: thread.depth + 1, ..thread.jump(REPEAT_SIZE)? };
    (inside.depth <= MAX_NESTING).then_some([Some(inside), (min == 0).then_some(thread.jump(distance)?)])
}

/// Ends one iteration of a repetition, whose body is `distance` bytes away.
fn repeat(thread: Thread, min: u16, max: u16, distance: isize) -> Option<[Option<Thread>; 2]> {
    let level = thread.depth.checked_sub(1)?;
    let done = thread.iterations[level].checked_add(1)?;
    let (mut again, mut after) = (thread.jump(distance)?, Thread { depth: level, ..thread.jump(REPEAT_SIZE)? });
    (again.iterations[level], after.iterations[level]) = (done, 0);
    Some([(done < max.max(min)).then_some(again), (done >= min).then_some(after)])
}

/// Adds a thread unless it is already there. Returns `None` if there are too many.
fn add(threads: &mut Vec<Thread>, thread: Thread) -> Option<()> {
    if !threads.contains(&thread) {
        threads.push(thread);
    }
    (threads.len() <= MAX_THREADS).then_some(())
}
