//! The messages with which a supervisor caches results by content.
//!
//! A scanner recognizes a known content by its *fingerprint*, which is several times as fast as its SHA-256. It is the
//! content's GMAC (NIST SP 800-38D) under a secret key. Without the key, two different contents of n blocks collide
//! with a probability of at most (n + 1) / 2^128, however they were chosen. The nonce is fixed, so fingerprints reveal
//! the key: they must never be stored, logged or sent to another machine.
//!
//! A long content has one GMAC for each chunk, chained with SHA-256, so that it need not be in memory at once.

use std::{collections::BTreeSet, fmt, sync::LazyLock};

use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    digest::{SHA256, digest},
};
use serde::{Deserialize, Serialize};
use types::{CorpusId, Digest};

/// Size of the chunks of a fingerprint. Those of eight files fit in the CPU cache together.
pub const FINGERPRINT_CHUNK_BYTES: usize = 64 << 10;

/// The contents that a file may have, as far as the supervisor's cache knows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KnownContents {
    pub key: FingerprintKey,
    /// The scanner may skip a file with one of these contents.
    pub with_results: Vec<KnownContent>,
    /// Whether the scanner may leave out the file's own hashes. The supervisor then reads the file again to compute
    /// them, and confirms [`Cacheable::fingerprint`] in the same pass.
    pub defers_hashes: bool,
}

/// A content whose SHA-256 the scanner need not compute again.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct HashedContent {
    pub key: FingerprintKey,
    pub fingerprint: Fingerprint,
    pub sha256: Digest,
}

impl HashedContent {
    /// Returns the SHA-256 if `bytes` is this content.
    pub fn sha256_of(&self, bytes: &[u8]) -> Option<Digest> {
        (self.key.fingerprint(bytes) == self.fingerprint).then_some(self.sha256)
    }
}

/// A content for which the supervisor has a result.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KnownContent {
    pub fingerprint: Fingerprint,
    /// The numbers of the units that must run on each copy, in ascending order. The result holds if none matches.
    pub per_copy_units: Vec<usize>,
}

/// The facts that the supervisor needs to cache a result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cacheable {
    pub fingerprint: Fingerprint,
    /// The numbers of the units that passed the prefilter for the file or a member.
    pub candidates: BTreeSet<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint([u64; 2]);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct FingerprintKey(Digest);

impl FingerprintKey {
    /// Returns this process's key for `corpus`. A compromised scanner thus learns no other tenant's key.
    pub fn of(corpus: CorpusId) -> Self {
        static SECRET: LazyLock<[u8; 32]> = LazyLock::new(|| {
            let mut secret = [0; 32];
            aws_lc_rs::rand::fill(&mut secret).expect("the system has a random number generator");
            secret
        });
        Self(Digest::of_parts([&SECRET[..], &corpus.0.to_le_bytes()[..]]))
    }

    pub fn fingerprint(&self, content: &[u8]) -> Fingerprint {
        let mut fingerprinter = self.fingerprinter();
        content.chunks(FINGERPRINT_CHUNK_BYTES).for_each(|chunk| fingerprinter.update(chunk));
        fingerprinter.finish()
    }

    pub fn fingerprinter(&self) -> Fingerprinter {
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, self.0.as_bytes()).expect("a digest has 256 bits"));
        Fingerprinter { key, chained: None }
    }
}

/// Computes a fingerprint chunk by chunk.
pub struct Fingerprinter {
    key: LessSafeKey,
    /// The fingerprint of the chunks so far.
    chained: Option<[u8; 16]>,
}

impl Fingerprinter {
    /// Adds the next chunk. All but the last must have [`FINGERPRINT_CHUNK_BYTES`].
    pub fn update(&mut self, chunk: &[u8]) {
        let tag = self.tag(chunk);
        self.chained = Some(match self.chained {
            None => tag,
            // A GMAC of the tags would be linear in the chunks, so that changes in two of them could cancel out.
            Some(earlier) => first_128_bits(digest(&SHA256, [earlier, tag].as_flattened()).as_ref()),
        });
    }

    pub fn finish(self) -> Fingerprint {
        let bytes = self.chained.unwrap_or_else(|| self.tag(&[]));
        Fingerprint(std::array::from_fn(|at| u64::from_le_bytes(bytes.as_chunks().0[at])))
    }

    fn tag(&self, chunk: &[u8]) -> [u8; 16] {
        let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(chunk), &mut []).expect("GMAC takes 2^61 bytes");
        first_128_bits(tag.as_ref())
    }
}

impl fmt::Debug for Fingerprinter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fingerprinter").finish_non_exhaustive()
    }
}

fn first_128_bits(bytes: &[u8]) -> [u8; 16] {
    *bytes.first_chunk().expect("tags and digests have at least 128 bits")
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Fingerprint").finish_non_exhaustive()
    }
}

impl fmt::Debug for FingerprintKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("FingerprintKey").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprint_depends_on_every_byte_the_length_and_the_corpus() {
        let of = |corpus, content: &[u8]| FingerprintKey::of(CorpusId(corpus)).fingerprint(content).0;
        let mut seen = BTreeSet::from([of(1, &[0; 1000]), of(1, &[0; 1000]), of(2, &[0; 1000])]);
        for at in 0..1000 {
            let mut content = [0; 1000];
            content[at] = 1;
            seen.extend([of(1, &content), of(1, &content[..at])]);
        }
        assert_eq!(seen.len(), 2002);
    }

    #[test]
    fn fingerprint_depends_on_every_chunk_and_on_their_order() {
        let key = FingerprintKey::of(CorpusId(1));
        let orders: [&[u8]; 7] = [&[1], &[1, 1], &[1, 2], &[2, 1], &[2, 2], &[1, 2, 3], &[2, 1, 3]];
        let content = |order: &[u8]| order.iter().map(|byte| vec![*byte; FINGERPRINT_CHUNK_BYTES]).collect::<Vec<_>>();
        let seen = BTreeSet::from(orders.map(|order| key.fingerprint(&content(order).concat()).0));
        assert_eq!(seen.len(), orders.len());
    }

    #[test]
    fn only_equal_content_gets_the_known_hash() {
        let key = FingerprintKey::of(CorpusId(1));
        let sha256 = Digest::of(b"abc");
        let content = HashedContent { key, fingerprint: key.fingerprint(b"abc"), sha256 };
        assert_eq!([b"abc", b"abd"].map(|bytes| content.sha256_of(bytes)), [Some(sha256), None]);
    }
}
