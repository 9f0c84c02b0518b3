//! Encodes a state as MessagePack with field names, so that old snapshots stay readable when a field is added.
//!
//! A tenant's state is encoded the same way for a move. These functions are not generic, so that the serializers of
//! the types that both contain are compiled only in this crate.

use crate::State;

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
