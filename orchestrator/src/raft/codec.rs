//! Encodes log records and messages as MessagePack with field names, so that old records stay readable when a field is
//! added.

use std::io::{self, Read};

use serde::{Serialize, de::DeserializeOwned};

/// Maximum size of a record in bytes. Larger ones are rejected as corrupt.
const MAX_RECORD_BYTES: u64 = 1 << 30;

pub(crate) fn encode<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    rmp_serde::to_vec_named(value).map_err(io::Error::other)
}

/// Like `encode`, but writes to `out` without buffering.
pub(crate) fn encode_to<T: Serialize>(mut out: &mut dyn io::Write, value: &T) -> io::Result<()> {
    rmp_serde::encode::write_named(&mut out, value).map_err(io::Error::other)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    rmp_serde::from_slice(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// A value in the write-ahead log, encoded as length-prefixed MessagePack.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Packed<T>(pub(crate) T);

impl<T: Serialize> codeq::Encode for Packed<T> {
    fn encode<W: io::Write>(&self, writer: W) -> Result<usize, io::Error> {
        write_record(writer, &encode(&self.0)?)
    }
}

impl<T: DeserializeOwned> codeq::Decode for Packed<T> {
    fn decode<R: io::Read>(reader: R) -> Result<Self, io::Error> {
        decode(&read_record(reader)?).map(Self)
    }
}

/// Writes an encoded value after its length, and returns the number of bytes written.
pub(super) fn write_record(mut writer: impl io::Write, bytes: &[u8]) -> io::Result<usize> {
    writer.write_all(&(bytes.len() as u64).to_be_bytes())?;
    writer.write_all(bytes)?;
    Ok(8 + bytes.len())
}

/// Reads the encoded value that [`write_record`] wrote.
pub(super) fn read_record(mut reader: impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 8];
    reader.read_exact(&mut length)?;
    let length = u64::from_be_bytes(length);
    if length > MAX_RECORD_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("invalid record length of {length} bytes")));
    }
    let mut bytes = Vec::new();
    if reader.take(length).read_to_end(&mut bytes)? as u64 != length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes)
}
