//! Fuzzes the RESP reply framer and the parser of `GET` and `MGET` replies. For every input:
//!
//! - They do not panic.
//! - The framer finds the same boundaries whether bytes arrive at once or one at a time.
//! - If the parser accepts the input, the framer finds exactly one reply, and the values round-trip.

use resp::{FrameEnd, FrameError, Framer, Protocol, Reply, parse_values};

pub(crate) fn check(input: &[u8]) {
    let at_once = frame(input, input.len().max(1));
    assert_eq!(at_once, frame(input, 1), "the result depends on the chunk size");

    let Some(values) = parse_values(input) else { return };
    assert_eq!(at_once, (vec![(input.len(), false)], None), "the framer disagrees with the parser");
    let mut encoded = Vec::new();
    let mut reply = Reply::new(&mut encoded, Protocol::Resp3);
    reply.array(values.len());
    for value in &values {
        match value {
            Some(value) => reply.bulk(value),
            None => reply.null(),
        }
    }
    assert_eq!(parse_values(&encoded), Some(values), "the values do not round-trip");
}

/// Feeds `input` to the framer in chunks of `step` bytes. Returns an `(end offset, is_push)` pair for each reply, and
/// the framing error, if any.
fn frame(input: &[u8], step: usize) -> (Vec<(usize, bool)>, Option<FrameError>) {
    let (mut framer, mut ends, mut offset) = (Framer::default(), Vec::new(), 0);
    for mut chunk in input.chunks(step) {
        loop {
            match framer.advance(chunk) {
                Ok(Some(FrameEnd { consumed, is_push })) => {
                    assert!(consumed > 0 && framer.is_between_replies());
                    (offset, chunk) = (offset + consumed, &chunk[consumed..]);
                    ends.push((offset, is_push));
                }
                Ok(None) => break,
                Err(error) => return (ends, Some(error)),
            }
        }
        offset += chunk.len();
    }
    (ends, None)
}
