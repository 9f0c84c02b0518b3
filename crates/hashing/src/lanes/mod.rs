//! Hashes several messages at once, each in one lane of the CPU's vectors.

mod choice;
mod rounds;
#[cfg(target_arch = "x86_64")]
mod x86;

use self::choice::{FASTEST, WORTHWHILE};
use crate::{BLOCK_BYTES, Block, CompressOne, Hashes, INITIAL, State, Stitched};

/// Number of messages that are hashed at once.
pub const LANES: usize = 8;

/// Adds blocks to the states of 1 to [`LANES`] messages. All get the same number of blocks.
type CompressAll = fn(&mut [State], &[&[Block]]);

/// Computes the three hashes of several messages, piece by piece.
#[derive(Clone, Copy, Debug)]
pub struct Lanes {
    all: CompressAll,
    one: CompressOne,
    /// The number of messages from which `all` is faster than calling `one` for each.
    break_even: usize,
}

/// The hashes of the blocks that a message starts with.
#[derive(Clone, Copy, Debug)]
pub struct Partial {
    state: State,
    length: u64,
}

impl Default for Partial {
    fn default() -> Self {
        Self { state: INITIAL, length: 0 }
    }
}

impl Lanes {
    /// Returns the fastest implementation, or `None` if hashing one message at a time is about as fast on this CPU.
    ///
    /// The first call times each way, because the speed of the SHA instructions varies widely. That takes about 1 ms,
    /// or up to 0.4 s while lanes are too slow.
    pub fn detect() -> Option<Self> {
        *WORTHWHILE
    }

    /// Like [`Self::detect`], but even if lanes gain nothing. Without vector code, it hashes one message at a time.
    pub fn forced() -> Self {
        *FASTEST
    }

    /// Returns the number of messages from which hashing them together is faster than one after another.
    pub fn break_even(self) -> usize {
        self.break_even
    }

    /// Replaces the measured [`break_even`](Self::break_even), so that a test behaves the same on every CPU.
    #[must_use]
    pub fn with_break_even(self, break_even: usize) -> Self {
        Self { break_even, ..self }
    }

    /// Adds the same number of bytes to each message: the whole blocks of the shortest piece. Returns that number.
    ///
    /// # Panics
    ///
    /// Panics if there are more than [`LANES`] messages.
    pub fn update(self, messages: &mut [(&mut Partial, &[u8])]) -> usize {
        assert!(messages.len() <= LANES, "each message needs a lane");
        let count = messages.iter().map(|(_, piece)| piece.len() / BLOCK_BYTES).min().unwrap_or(0);
        let bytes = count * BLOCK_BYTES;
        if messages.len() < self.break_even {
            for (partial, piece) in messages.iter_mut() {
                let blocks = piece[..bytes].as_chunks().0;
                (self.one)(&mut partial.state, blocks, blocks);
            }
        } else {
            let mut states = [INITIAL; LANES];
            let mut blocks: [&[Block]; LANES] = [&[]; LANES];
            for (lane, (partial, piece)) in messages.iter().enumerate() {
                states[lane] = partial.state;
                blocks[lane] = piece[..bytes].as_chunks().0;
            }
            (self.all)(&mut states[..messages.len()], &blocks[..messages.len()]);
            for ((partial, _), state) in messages.iter_mut().zip(states) {
                partial.state = state;
            }
        }
        for (partial, _) in messages {
            partial.length += bytes as u64;
        }
        bytes
    }

    /// Returns the hashes of whole messages. The longest start first, and a lane that finishes takes the next.
    pub fn hash_each(self, messages: &[&[u8]]) -> Vec<Hashes> {
        let mut partials = vec![Partial::default(); messages.len()];
        let mut waiting: Vec<_> = partials.iter_mut().zip(messages.iter().copied()).collect();
        waiting.sort_unstable_by_key(|(_, message)| message.len());
        let mut busy = Vec::with_capacity(LANES);
        while !waiting.is_empty() || !busy.is_empty() {
            busy.extend(waiting.drain(waiting.len().saturating_sub(LANES - busy.len())..));
            let bytes = self.update(&mut busy);
            for (_, rest) in &mut busy {
                *rest = &rest[bytes..];
            }
            busy.retain(|(_, rest)| rest.len() >= BLOCK_BYTES);
        }
        let finish = |(partial, message): (Partial, &&[u8])| self.finish(partial, message.as_chunks::<BLOCK_BYTES>().1);
        partials.into_iter().zip(messages).map(finish).collect()
    }

    /// Returns the hashes of the message that ends with `rest`.
    pub fn finish(self, partial: Partial, rest: &[u8]) -> Hashes {
        let Partial { mut state, length } = partial;
        let (blocks, tail) = rest.as_chunks();
        (self.one)(&mut state, blocks, blocks);
        state.finish(self.one, tail, length + rest.len() as u64)
    }
}

/// Returns the implementations that this CPU supports, without those that are known to be slower than another.
fn vector_codes() -> Vec<CompressAll> {
    #[cfg(target_arch = "x86_64")]
    return [x86::avx512().or_else(x86::avx2), x86::avx2_with_sha()].into_iter().flatten().collect();
    #[cfg(not(target_arch = "x86_64"))]
    Vec::new()
}

fn single_code() -> CompressOne {
    Stitched::detect().map_or(rounds::compress_one, |stitched| stitched.compress)
}

fn compress_each(states: &mut [State], blocks: &[&[Block]]) {
    for (state, blocks) in states.iter_mut().zip(blocks) {
        rounds::compress_one(state, blocks, blocks);
    }
}

#[cfg(test)]
mod tests;
