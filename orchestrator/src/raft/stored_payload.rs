//! The payload of a log entry, as the write-ahead log stores and caches it.

use std::{io, sync::OnceLock};

use openraft::EntryPayload;
use scheduling::Command;

use super::{Payload, codec};

/// A payload that remembers the size of its encoding. It is stored like a [`codec::Packed`] payload.
///
/// The log needs the size whenever it caches, reads or evicts an entry. It first writes the entry or reads it from
/// disk, which yields the size without another pass over the commands.
#[derive(Clone, Debug)]
pub(crate) struct StoredPayload {
    pub(super) payload: Payload,
    encoded_size: OnceLock<usize>,
}

impl StoredPayload {
    pub(super) fn new(payload: Payload) -> Self {
        Self { payload, encoded_size: OnceLock::new() }
    }

    /// Returns the approximate size in memory, in bytes. It is never less than the encoded size, so a limit on it also
    /// bounds a replication message.
    pub(super) fn memory_size(&self) -> usize {
        let commands = match &self.payload {
            EntryPayload::Normal(entry) => entry.commands.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => 0,
        };
        // The encoding stands for the lists and strings. Most commands are far smaller encoded than in memory, so it
        // alone would let the cache grow to several times its limit.
        size_of::<Self>() + commands * size_of::<Command>() + self.encoded_size()
    }

    fn encoded_size(&self) -> usize {
        // A payload that cannot be encoded is never appended, so its size does not matter.
        *self.encoded_size.get_or_init(|| codec::encode(&self.payload).map_or(0, |bytes| bytes.len()))
    }
}

impl codeq::Encode for StoredPayload {
    fn encode<W: io::Write>(&self, writer: W) -> Result<usize, io::Error> {
        let bytes = codec::encode(&self.payload)?;
        self.encoded_size.get_or_init(|| bytes.len());
        codec::write_record(writer, &bytes)
    }
}

impl codeq::Decode for StoredPayload {
    fn decode<R: io::Read>(reader: R) -> Result<Self, io::Error> {
        let bytes = codec::read_record(reader)?;
        Ok(Self { payload: codec::decode(&bytes)?, encoded_size: OnceLock::from(bytes.len()) })
    }
}

#[cfg(test)]
mod tests {
    use codeq::{Decode as _, Encode as _};
    use types::Timestamp;

    use super::*;
    use crate::raft::LogEntry;

    #[test]
    fn writing_and_reading_record_the_encoded_size() {
        let commands = vec![Command::OpenSession { worker: "w".repeat(200) }, Command::AllocateNode];
        let payload = EntryPayload::Normal(LogEntry { at: Timestamp(1), commands, actions: Vec::new() });
        let size = codec::encode(&payload).unwrap().len();

        let written = StoredPayload::new(payload);
        let mut record = Vec::new();
        written.encode(&mut record).unwrap();
        let read = StoredPayload::decode(record.as_slice()).unwrap();

        assert_eq!(written.encoded_size.get(), Some(&size));
        assert_eq!(read.encoded_size.get(), Some(&size));
        assert!(read.memory_size() > size + 2 * size_of::<Command>());
    }
}
