//! Fuzzes the codec for a segment's identities. Decoding must not panic, and encoding must round-trip. A damaged object
//! must not decode to other identities, because a look-up would then report a stored file as never seen.

use corpus::{Contents, Identities, Identity, MemberIdentity, Predecessor, Summary};
use types::{ContentEncoding, ContentHashes, Digest, EvidenceBytes, FileOrdinal, MAX_SEGMENT_FILES, Timestamp};

pub(crate) fn check(data: &[u8]) {
    let manifest = Digest::from_bytes([1; 32]);
    let _ = Identities::decode(&manifest, data);

    let rows = || data.split(|byte| *byte == 0).take(MAX_SEGMENT_FILES);
    let ids = (0..).map(FileOrdinal).zip(rows()).filter(|(_, row)| (2..100).contains(&row.len()));
    let versions = ids.map(|(file, row)| (file, String::from_utf8_lossy(row).into_owned())).collect();
    let encoding = |(file, row): (FileOrdinal, &[u8])| Some((file, ContentEncoding::from_bytes(*row.first_chunk()?)));
    let encodings = (0..).map(FileOrdinal).zip(rows()).filter_map(encoding).collect();
    let replaced = (0..).map(FileOrdinal).zip(rows()).filter_map(|(file, row)| Some((file, predecessor(row)?)));
    let predecessors = replaced.collect();
    let evidence = |row: &[u8]| Some(EvidenceBytes { searched: (*row.get(2)?).into(), skipped: row.len() as u64 });
    let opaque = (0..).map(FileOrdinal).zip(rows()).filter_map(|(file, row)| Some((file, evidence(row)?))).collect();
    let identities = Identities { files: rows().map(identity).collect(), versions, encodings, opaque, predecessors };
    let (object, summary) = (identities.encode(&manifest).to_vec(), Summary::of(&identities));
    assert_eq!(Identities::decode(&manifest, &object).unwrap(), identities);
    assert_eq!(Summary::decode(&manifest, &object[..Summary::encoded_len(&object).unwrap()]).unwrap(), summary);
    assert!(Identities::decode(&Digest::from_bytes([2; 32]), &object).is_err());

    // Random input almost never passes the checksums, so also damage a valid object.
    let [low, high, mask, ..] = *data else { return };
    let position = usize::from(u16::from_le_bytes([low, high])) % object.len();
    let mut flipped = object.clone();
    flipped[position] ^= mask;
    // Damage to a frame after the rows only makes its contents unknown.
    let mut undated = identities.clone();
    undated.files.iter_mut().flatten().for_each(|file| file.modified_at = None);
    for damaged in [flipped, object[..position].to_vec(), [&object[..position], data].concat()] {
        if let Ok(decoded) = Identities::decode(&manifest, &damaged) {
            let Identities { files, versions, encodings, opaque, predecessors } = decoded;
            assert!(opaque == identities.opaque || opaque.is_empty());
            assert!(files == identities.files || files == undated.files);
            assert!(versions == identities.versions || versions.is_empty());
            assert!(encodings == identities.encodings || encodings.is_empty());
            assert!(predecessors == identities.predecessors || predecessors.is_empty());
        }
        assert!(Summary::decode(&manifest, &damaged).ok().is_none_or(|decoded| decoded == summary));
    }
}

/// Builds a file's identity from the first byte, and its members from the others.
fn identity(bytes: &[u8]) -> Option<Identity> {
    let (&flags, rest) = bytes.split_first()?;
    let contents = match flags >> 6 {
        0 => Contents::Unknown,
        1 => Contents::NotArchive { formats: flags.into() },
        kind => Contents::Archive {
            settings: flags.into(),
            is_complete: kind == 2,
            expanded_bytes: rest.len() as u64,
            members: rest.chunks(8).map(member).collect(),
        },
    };
    let [first_seen, modified_at] = [4, 8].map(|bit| (flags & bit != 0).then_some(Timestamp(flags.into())));
    Some(Identity { hashes: hashes(flags), first_seen, modified_at, contents })
}

fn predecessor(bytes: &[u8]) -> Option<Predecessor> {
    let byte = *bytes.get(1)?;
    Some(Predecessor { sha256: hashes(byte).sha256, first_seen: (byte & 1 != 0).then_some(Timestamp(byte.into())) })
}

fn member(bytes: &[u8]) -> MemberIdentity {
    let path = String::from_utf8_lossy(bytes).split('/').map(str::to_owned).collect();
    MemberIdentity { path, size: bytes.len() as u64, hashes: hashes(bytes[0]), modified_at: None }
}

fn hashes(byte: u8) -> ContentHashes {
    ContentHashes {
        sha256: Digest::from_bytes([byte; 32]),
        md5: (byte & 1 != 0).then_some([byte; 16]),
        sha1: (byte & 2 != 0).then_some([byte; 20]),
    }
}
