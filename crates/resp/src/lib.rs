//! Decodes requests and encodes replies of the Redis protocol (RESP). Performs no I/O.
//!
//! ```text
//! bytes ─► Decoder ─► Request (slices of the bytes) ─► ... ─► Reply ─► bytes
//! ```
//!
//! The decoder treats all input, including malformed input, as Redis 7.0 does, because clients and their test suites
//! depend on that behaviour. For proxies, [`Framer`] finds the boundaries of replies. This crate does not implement
//! commands.

mod decode;
mod encode;
mod error;
mod frame;
mod get;
mod glob;
mod inline;
mod number;
mod slot;
mod values;

pub use decode::{Decoded, Decoder, Limits, Request};
pub use encode::{Protocol, Reply, write_request};
pub use error::Error;
pub use frame::{FrameEnd, FrameError, Framer};
pub use get::parse_get;
pub use glob::{glob_matches, literal_prefix};
pub use number::parse_integer;
pub use slot::{HASH_SLOTS, hash_slot};
pub use values::parse_values;
