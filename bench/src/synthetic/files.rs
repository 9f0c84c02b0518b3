//! Computes the name, content and hashes of a file from its number.
//!
//! A file is a common text followed by its number. The hashers' state after that text is reused, so hashing a file
//! takes only its last block. Every fifth file is wrapped in a tar archive.

use corpus::{Contents, Identity, MemberIdentity};
use md5::{Digest as _, Md5};
use sha1::Sha1;
use sha2::Sha256;
use types::{ContentHashes, Digest, Timestamp};

/// Size of a plain file or a member. A multiple of [`TAR_BLOCK_BYTES`], so that members need no padding.
const FILE_BYTES: usize = 4096;
/// Size of the number at the end of a file.
const NUMBER_BYTES: usize = 16;
const ARCHIVE_EVERY: u32 = 5;
const FILES_PER_DIR: u32 = 1000;
const NAME_PREFIX: &str = "sample-";
const MEMBER: &str = "member";
const TAR_BLOCK_BYTES: usize = 512;
const TAR_TRAILER: &[u8] = &[0; 2 * TAR_BLOCK_BYTES];
const FIRST_SEEN: Timestamp = Timestamp(1_700_000_000_000);

pub(crate) fn is_archive(number: u32) -> bool {
    number.is_multiple_of(ARCHIVE_EVERY)
}

/// Returns the name of a file without its directory, or that of its member.
pub(crate) fn name(number: u32, is_member: bool) -> String {
    let file = format!("{NAME_PREFIX}{number:010}");
    if is_member { [file.as_str(), MEMBER].join(types::MEMBER_SEPARATOR) } else { file }
}

/// Returns the number of the file with this [`name`].
pub(crate) fn number_of(name: &str) -> Option<u32> {
    name.strip_prefix(NAME_PREFIX)?.parse().ok()
}

/// Returns the path of a file within the corpus.
pub(crate) fn key(number: u32) -> String {
    format!("batch-{:07}/{}", number / FILES_PER_DIR, name(number, false))
}

/// Returns a file's ETag. As in S3, it has 32 hex digits that do not compress well.
pub(crate) fn etag(hashes: &ContentHashes) -> String {
    format!("\"{:.32}\"", hashes.sha256.to_string())
}

/// The generator of all files.
pub(crate) struct Files {
    plain: Template,
    archive: Template,
}

impl Files {
    pub(crate) fn new() -> Self {
        let text: Vec<u8> = b"Nothing to see.\n".iter().copied().cycle().take(FILE_BYTES - NUMBER_BYTES).collect();
        let archive = Template::new([tar_header().as_slice(), text.as_slice()].concat(), TAR_TRAILER);
        Self { plain: Template::new(text, &[]), archive }
    }

    /// Returns the number of archive members in the first `total` files.
    pub(crate) fn members(total: u32) -> u32 {
        total.div_ceil(ARCHIVE_EVERY)
    }

    pub(crate) fn content(&self, number: u32) -> Vec<u8> {
        let Template { start, end, .. } = self.template(number);
        [start.as_slice(), digits(number).as_bytes(), *end].concat()
    }

    pub(super) fn size(&self, number: u32) -> u64 {
        let Template { start, end, .. } = self.template(number);
        (start.len() + NUMBER_BYTES + end.len()) as u64
    }

    /// Returns all three hashes of a file, or of its member.
    pub(crate) fn hashes(&self, number: u32, is_member: bool) -> ContentHashes {
        let template = if is_member { &self.plain } else { self.template(number) };
        template.hashes(number)
    }

    /// Returns the identity that a scan with these [`corpus::unpack_settings`] would record.
    pub(super) fn identity(&self, number: u32, settings: u64) -> Identity {
        let contents = if is_archive(number) {
            let size = FILE_BYTES as u64;
            let member = MemberIdentity {
                path: vec![MEMBER.to_owned()],
                size,
                hashes: self.hashes(number, true),
                modified_at: None,
            };
            Contents::Archive { settings, is_complete: true, expanded_bytes: size, members: vec![member] }
        } else {
            Contents::NOT_ARCHIVE
        };
        Identity { hashes: self.hashes(number, false), first_seen: Some(FIRST_SEEN), modified_at: None, contents }
    }

    fn template(&self, number: u32) -> &Template {
        if is_archive(number) { &self.archive } else { &self.plain }
    }
}

/// The bytes before and after a file's number.
struct Template {
    start: Vec<u8>,
    end: &'static [u8],
    /// Hashers that have consumed `start`.
    hashers: (Md5, Sha1, Sha256),
}

impl Template {
    fn new(start: Vec<u8>, end: &'static [u8]) -> Self {
        let hashers = (Md5::new_with_prefix(&start), Sha1::new_with_prefix(&start), Sha256::new_with_prefix(&start));
        Self { start, end, hashers }
    }

    fn hashes(&self, number: u32) -> ContentHashes {
        let (mut md5, mut sha1, mut sha256) = self.hashers.clone();
        let digits = digits(number);
        for part in [digits.as_bytes(), self.end] {
            md5.update(part);
            sha1.update(part);
            sha256.update(part);
        }
        let sha256 = Digest::from_bytes(sha256.finalize().into());
        ContentHashes { sha256, md5: Some(md5.finalize().into()), sha1: Some(sha1.finalize().into()) }
    }
}

fn digits(number: u32) -> String {
    format!("{number:0NUMBER_BYTES$}")
}

/// Returns the ustar header of a regular file named [`MEMBER`] with [`FILE_BYTES`] bytes.
fn tar_header() -> [u8; TAR_BLOCK_BYTES] {
    const CHECKSUM_OFFSET: usize = 148;
    let size = format!("{FILE_BYTES:011o}");
    // The name, mode, size, blank checksum, type, and magic with version.
    let fields = [
        (0, MEMBER),
        (100, "0000644"),
        (124, size.as_str()),
        (CHECKSUM_OFFSET, "        "),
        (156, "0"),
        (257, "ustar\x0000"),
    ];
    let mut header = [0; TAR_BLOCK_BYTES];
    for (offset, text) in fields {
        header[offset..][..text.len()].copy_from_slice(text.as_bytes());
    }
    let checksum = format!("{:06o}\0", header.iter().copied().map(u32::from).sum::<u32>());
    header[CHECKSUM_OFFSET..][..checksum.len()].copy_from_slice(checksum.as_bytes());
    header
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hashes_of(content: &[u8]) -> ContentHashes {
        let (md5, sha1) = (Md5::digest(content).into(), Sha1::digest(content).into());
        ContentHashes { sha256: Digest::of(content), md5: Some(md5), sha1: Some(sha1) }
    }

    #[test]
    fn hashes_and_sizes_describe_the_content() {
        let files = Files::new();
        let (plain, archive) = (files.content(1234), files.content(1235));
        assert_eq!((plain.len(), files.size(1234), archive.len(), files.size(1235)), (4096, 4096, 5632, 5632));
        assert_eq!(files.hashes(1234, false), hashes_of(&plain));
        assert_eq!(files.hashes(1235, false), hashes_of(&archive));
        assert_eq!(files.hashes(1235, true), hashes_of(&archive[512..4608]));
        assert_eq!(key(1234), "batch-0000001/sample-0000001234");
        assert_eq!(number_of("sample-0000001234"), Some(1234));
    }
}
