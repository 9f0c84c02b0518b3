//! Readers that decompress one stream, or several concatenated ones.

use std::{
    io::{self, BufRead, Read},
    rc::Rc,
};

use types::ArchiveProblem;

use super::{Codec, engines::Engine};
use crate::{error::Fault, position::Position};

/// Maximum number of input bytes per call to the decompressor. This limits the time between two checks of the deadline.
const STEP_BYTES: usize = 1 << 20;
/// Number of concatenated bzip2 or LZMA streams that is always allowed. One more is allowed per [`MIN_SLOW_BYTES`] of
/// output.
///
/// Each stream takes 70 µs or more to start, so without a limit a file of tiny streams would be very slow to unpack.
const BASE_SLOW_STREAMS: usize = 1_000;
const MIN_SLOW_BYTES: usize = 4 << 10;

/// A reader that decompresses one stream. If decompression fails, the reader first returns all output up to the error.
/// Every later read returns the error.
pub(crate) struct Decoder<'a, R> {
    input: R,
    state: State<'a>,
    is_expired: &'a dyn Fn() -> bool,
}

enum State<'a> {
    Running(Box<dyn Engine + 'a>),
    Ended { unused_bytes: usize },
    Failed(Fault),
}

impl<'a, R: BufRead> Decoder<'a, R> {
    pub(crate) fn new(engine: Result<Box<dyn Engine + 'a>, Fault>, input: R, is_expired: &'a dyn Fn() -> bool) -> Self {
        Self { input, state: engine.map_or_else(State::Failed, State::Running), is_expired }
    }
}

impl<R: BufRead> Read for Decoder<'_, R> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        while !output.is_empty() {
            let engine = match &mut self.state {
                State::Running(engine) => engine,
                State::Ended { .. } => break,
                State::Failed(fault) => return Err(fault.clone().into()),
            };
            let input = self.input.fill_buf()?;
            let step = engine.step(&input[..input.len().min(STEP_BYTES)], output);
            self.input.consume(step.consumed);
            match step.has_ended {
                Err(fault) => self.state = State::Failed(fault),
                // The walker checks the deadline only between reads. Check it here too, because one read can consume a
                // lot of input without producing output.
                Ok(_) if step.produced == 0 && (self.is_expired)() => {
                    self.state = State::Failed(Fault::new(ArchiveProblem::TimeLimit, ""));
                }
                Ok(true) => self.state = State::Ended { unused_bytes: engine.unused_bytes() },
                Ok(false) if step.consumed + step.produced == 0 => self.state = State::Failed(Fault::truncated()),
                Ok(false) => {}
            }
            if step.produced > 0 {
                return Ok(step.produced);
            }
        }
        Ok(0)
    }
}

/// A reader that decompresses concatenated streams of the same codec. Null bytes between the streams are skipped.
pub(crate) struct MultiDecoder<'a> {
    codec: Codec,
    input: &'a [u8],
    current: Decoder<'a, &'a [u8]>,
    streams: usize,
    produced: usize,
    /// The position to advance as input is consumed.
    pub(super) position: Option<Rc<Position>>,
}

impl<'a> MultiDecoder<'a> {
    pub(crate) fn new(codec: Codec, input: &'a [u8], is_expired: &'a dyn Fn() -> bool) -> Self {
        let (engine, rest) = codec.start(input);
        Self { codec, input, current: Decoder::new(engine, rest, is_expired), streams: 1, produced: 0, position: None }
    }

    /// Returns the input that follows the last stream. Returns an empty slice until that stream has ended.
    pub(crate) fn trailing(&self) -> &'a [u8] {
        let State::Ended { unused_bytes } = self.current.state else { return &[] };
        &self.input[self.input.len() - self.current.input.len() - unused_bytes..]
    }
}

impl Read for MultiDecoder<'_> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.current.read(output)?;
            self.produced += count;
            if let Some(position) = &self.position {
                position.reach(&self.current.input[..0]);
            }
            if count > 0 || output.is_empty() {
                return Ok(count);
            }
            let rest = self.trailing();
            let rest = &rest[rest.iter().take_while(|byte| **byte == 0).count()..];
            if !self.codec.starts_stream(rest) {
                return Ok(0);
            }
            self.streams += 1;
            let is_bomb = matches!(self.codec, Codec::Bzip2 | Codec::Lzma)
                && self.streams > BASE_SLOW_STREAMS + self.produced / MIN_SLOW_BYTES;
            let (engine, rest) =
                if is_bomb { (Err(Fault::damaged("too many short streams")), rest) } else { self.codec.start(rest) };
            self.current = Decoder::new(engine, rest, self.current.is_expired);
        }
    }
}
