//! Encodes a state as MessagePack with field names, so that old snapshots stay readable when a field is added.
//!
//! A tenant's state is encoded the same way for a move. So are the commands in the Raft log. The public functions
//! are not generic, so that their serializers are compiled only in this crate.

use std::io;

use serde::Serialize;

use crate::{Command, State};

impl State {
    /// Encodes the state. Equal states have equal encodings.
    pub fn encode(&self) -> Vec<u8> {
        rmp_serde::to_vec_named(self).expect("a state can be encoded in memory")
    }

    /// Decodes a state that this release or an earlier one has encoded.
    pub fn decode(bytes: &[u8]) -> Result<Self, rmp_serde::decode::Error> {
        rmp_serde::from_slice(bytes)
    }
}

impl Command {
    /// Returns the number of bytes that the command takes in a log entry.
    ///
    /// This takes one pass over the command. A new release may encode the same command in more bytes, so
    /// [`State::apply`] must not depend on the result.
    pub fn encoded_size(&self) -> usize {
        encoded_size(self)
    }
}

/// Returns the size of a value's encoding in bytes, without keeping the encoding in memory.
pub(crate) fn encoded_size(value: &impl Serialize) -> usize {
    let mut counter = ByteCounter(0);
    rmp_serde::encode::write_named(&mut counter, value).expect("counting bytes cannot fail");
    counter.0
}

/// A writer that only counts its input.
struct ByteCounter(usize);

impl io::Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
