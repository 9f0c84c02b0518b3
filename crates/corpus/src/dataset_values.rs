//! Stores digests of the dataset values that a ruleset's rules saw in a segment's files.
//!
//! The payload has one row for each file with a value other than the default, in ascending order:
//!
//! ```text
//! file, 2 bytes | bit mask of the variables, 1 byte | digest of each of those variables, 8 bytes
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use types::{FileOrdinal, MAX_SEGMENT_FILES};

use crate::{
    Error,
    frame::{self, FieldReader, Kind},
};

const KIND: Kind = Kind { name: "a dataset values object", tag: b'V', format: 1 };
const VARIABLES: usize = 5;
const MAX_ROW_BYTES: usize = 3 + VARIABLES * size_of::<u64>();

/// For each dataset variable, a digest of its values in a file and in the file's archive members.
///
/// The order is `known_good`, `known_bad`, `package`, `package_version` and `prevalence`. A digest is 0 if the variable
/// has its default throughout.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ValueDigests(pub [u64; VARIABLES]);

impl ValueDigests {
    pub const DEFAULT: Self = Self([0; VARIABLES]);
    /// The digest of a variable whose values are not known, or were not the same for all rules.
    pub const UNKNOWN_DIGEST: u64 = u64::MAX;
    pub const UNKNOWN: Self = Self([Self::UNKNOWN_DIGEST; VARIABLES]);
}

/// The [`ValueDigests`] of each file of a segment. Files with only default values take no space.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DatasetValues(BTreeMap<FileOrdinal, ValueDigests>);

impl DatasetValues {
    pub fn get(&self, file: FileOrdinal) -> ValueDigests {
        self.0.get(&file).copied().unwrap_or(ValueDigests::DEFAULT)
    }

    /// Sets a file's digests. Panics if no segment can have that file.
    pub fn set(&mut self, file: FileOrdinal, digests: ValueDigests) {
        assert!((file.0 as usize) < MAX_SEGMENT_FILES, "file {} is beyond the end of any segment", file.0);
        if digests == ValueDigests::DEFAULT {
            self.0.remove(&file);
        } else {
            self.0.insert(file, digests);
        }
    }

    /// Returns whether every file has only default values.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn encode(&self) -> Bytes {
        let mut payload = Vec::new();
        for (file, ValueDigests(digests)) in &self.0 {
            let file = u16::try_from(file.0).expect("a file's ordinal fits in u16");
            let present = || digests.iter().enumerate().filter(|(_, digest)| **digest != 0);
            payload.extend(file.to_le_bytes());
            payload.push(present().fold(0, |mask, (variable, _)| mask | (1 << variable)));
            payload.extend(present().flat_map(|(_, digest)| digest.to_le_bytes()));
        }
        frame::pack(KIND, &payload).1
    }

    /// Decodes a stored object. Fails with [`Error::Format`] for another kind of object or a newer format, and with
    /// [`Error::Corrupt`] if the object is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let (_, payload) = frame::unpack(KIND, MAX_SEGMENT_FILES * MAX_ROW_BYTES, bytes)?;
        let mut reader = FieldReader(&payload);
        let mut values = Self::default();
        while !reader.is_empty() {
            let (file, digests) = read_row(&mut reader).ok_or(Error::Corrupt { reason: "invalid row of values" })?;
            if values.0.last_key_value().is_some_and(|(last, _)| *last >= file) {
                return Err(Error::Corrupt { reason: "the rows of values are not sorted" });
            }
            values.0.insert(file, digests);
        }
        Ok(values)
    }
}

impl FromIterator<(FileOrdinal, ValueDigests)> for DatasetValues {
    fn from_iter<I: IntoIterator<Item = (FileOrdinal, ValueDigests)>>(rows: I) -> Self {
        let mut values = Self::default();
        for (file, digests) in rows {
            values.set(file, digests);
        }
        values
    }
}

fn read_row(reader: &mut FieldReader<'_>) -> Option<(FileOrdinal, ValueDigests)> {
    let file = u16::from_le_bytes(reader.array()?);
    let [mask] = reader.array()?;
    let mut digests = ValueDigests::DEFAULT;
    for (variable, digest) in digests.0.iter_mut().enumerate() {
        if mask & (1 << variable) != 0 {
            *digest = u64::from_le_bytes(reader.array()?);
        }
    }
    let is_valid = usize::from(file) < MAX_SEGMENT_FILES && mask >> VARIABLES == 0 && digests != ValueDigests::DEFAULT;
    is_valid.then_some((FileOrdinal(file.into()), digests))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> DatasetValues {
        let rows = [(0, ValueDigests::DEFAULT), (1, ValueDigests([0, 7, 0, 0, 258])), (4095, ValueDigests::UNKNOWN)];
        rows.into_iter().map(|(file, digests)| (FileOrdinal(file), digests)).collect()
    }

    #[test]
    fn layout_is_stable_and_omits_defaults() {
        let first = [1, 0, 0b1_0010, 7, 0, 0, 0, 0, 0, 0, 0, 2, 1, 0, 0, 0, 0, 0, 0];
        let payload = [&first[..], &[255, 15, 0b1_1111], &[255; 40]].concat();
        let object = example().encode();
        assert!(object.starts_with(b"dragnetV\x01"));
        assert_eq!(frame::unpack(KIND, payload.len(), &object).unwrap().1, payload);
        assert_eq!(DatasetValues::decode(&object).unwrap(), example());
    }

    #[test]
    fn largest_object_can_be_read() {
        let values: DatasetValues =
            (0..).take(MAX_SEGMENT_FILES).map(|file| (FileOrdinal(file), ValueDigests::UNKNOWN)).collect();
        assert_eq!(DatasetValues::decode(&values.encode()).unwrap(), values);
    }

    #[test]
    fn damage_is_detected() {
        let object = example().encode();
        for length in 0..object.len() {
            assert!(DatasetValues::decode(&object[..length]).is_err(), "cut to {length} bytes");
        }
        let row = |start: [u8; 3]| [&start[..], &[9; 8]].concat();
        let truncated = vec![0, 0, 1, 9];
        let without_values = vec![0, 0, 0];
        let unknown_variable = row([0, 0, 0b10_0001]);
        let beyond_the_end = row([0, 16, 1]);
        let repeated = row([0, 0, 1]).repeat(2);
        for payload in [truncated, without_values, unknown_variable, beyond_the_end, repeated] {
            let decoded = DatasetValues::decode(&frame::pack(KIND, &payload).1);
            assert!(matches!(decoded, Err(Error::Corrupt { .. })), "{payload:?}");
        }
    }
}
