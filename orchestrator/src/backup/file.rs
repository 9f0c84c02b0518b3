//! The backup file format.
//!
//! ```text
//! magic "DRAGBAK1" | header length u32 | header (JSON) | state (zstd of MessagePack) | SHA-256 of preceding bytes
//! ```

use std::io;

use bytes::Bytes;
use scheduling::State;
use serde::{Deserialize, Serialize};
use types::Digest;

use crate::raft::snapshot;

const MAGIC: &[u8; 8] = b"DRAGBAK1";
const FORMAT: u32 = 1;
const DIGEST_BYTES: usize = 32;

/// Human-readable metadata of a backup, including the log position needed to restore it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) format: u32,
    pub(crate) cluster_id: String,
    /// The member that wrote the backup.
    pub(crate) node_id: u64,
    /// That member's advertised address. Empty before release 0.7.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) address: String,
    /// Index of the last log entry in the state.
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) taken_at: String,
    pub(crate) program_version: String,
    pub(crate) storage_url: String,
    /// Whether the member's release records revocations in the storage. False before release 0.4.
    #[serde(default)]
    pub(crate) records_revocations: bool,
    /// The member's `--home-tenant`, which may be empty. `None` before release 0.7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) home_tenant: Option<String>,
}

impl Header {
    pub(crate) fn format() -> u32 {
        FORMAT
    }
}

pub(crate) fn pack(header: &Header, state: &State) -> io::Result<Bytes> {
    let header = serde_json::to_vec(header).map_err(io::Error::other)?;
    let header_length = u32::try_from(header.len()).map_err(io::Error::other)?;
    let body = snapshot::pack(state)?;
    let mut bytes = Vec::with_capacity(MAGIC.len() + 4 + header.len() + body.len() + DIGEST_BYTES);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&header_length.to_be_bytes());
    bytes.extend_from_slice(&header);
    bytes.extend_from_slice(&body);
    let digest = Digest::of(&bytes);
    bytes.extend_from_slice(digest.as_bytes());
    Ok(bytes.into())
}

/// Decodes the header from the start of a backup, without verifying the checksum.
pub(super) fn peek_header(start: &[u8]) -> Option<Header> {
    let (length, rest) = start.strip_prefix(MAGIC)?.split_first_chunk::<4>()?;
    serde_json::from_slice(rest.get(..u32::from_be_bytes(*length) as usize)?).ok()
}

/// Verifies and decodes a backup. The error is a human-readable description of the defect.
pub(super) fn unpack(bytes: &[u8]) -> Result<(Header, State), String> {
    if bytes.get(..MAGIC.len()) != Some(MAGIC) {
        return Err("not a Dragnet backup: invalid magic number".to_owned());
    }
    let (content, digest) = bytes.split_last_chunk::<DIGEST_BYTES>().ok_or("the file is truncated")?;
    if Digest::of(content).as_bytes() != digest {
        return Err("checksum mismatch; the file is truncated or modified".to_owned());
    }
    let (length, rest) = content[MAGIC.len()..].split_first_chunk::<4>().ok_or("the file is truncated")?;
    let (header, body) = rest.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or("the file is truncated")?;
    let header: Header = serde_json::from_slice(header).map_err(|error| format!("invalid header: {error}"))?;
    if header.format != FORMAT {
        return Err(format!("unsupported format {}; this release reads format {FORMAT}", header.format));
    }
    let state = snapshot::unpack(body).map_err(|error| format!("invalid state: {error}"))?;
    Ok((header, state))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> Header {
        Header {
            format: FORMAT,
            cluster_id: "blue".to_owned(),
            node_id: 1,
            address: "a:7601".to_owned(),
            index: 7,
            term: 3,
            taken_at: "2026-11-22T20:15:00Z".to_owned(),
            program_version: "0.1.0".to_owned(),
            storage_url: "file:///objects".to_owned(),
            records_revocations: true,
            home_tenant: Some("red".to_owned()),
        }
    }

    #[test]
    fn pack_and_unpack_round_trip() {
        let bytes = pack(&header(), &State::default()).unwrap();
        assert_eq!(unpack(&bytes).unwrap(), (header(), State::default()));
    }

    #[test]
    fn detects_every_bit_flip_and_truncation() {
        let bytes = pack(&header(), &State::default()).unwrap().to_vec();
        for offset in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[offset] ^= 1;
            assert!(unpack(&damaged).is_err(), "bit {offset}");
            assert!(unpack(&bytes[..offset]).is_err(), "cut at {offset}");
        }
    }

    #[test]
    fn error_names_an_unsupported_format() {
        let bytes = pack(&Header { format: 2, ..header() }, &State::default()).unwrap();
        assert!(unpack(&bytes).unwrap_err().contains("format 2"));
    }
}
