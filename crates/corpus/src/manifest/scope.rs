//! Makes the digests of manifests differ between corpora.

use types::{CorpusKey, Digest, Timestamp};

use crate::Ctimes;

/// The identity of a corpus, from which the [discriminators](super::Manifest::discriminator) of its manifests derive.
///
/// Hashes, identities and content indexes are stored under their manifest's digest. An etag identifies content only
/// within one location, so equal listings of two corpora must have different digests.
#[derive(Clone, Copy, Debug)]
pub struct ManifestScope(Digest);

impl ManifestScope {
    /// Returns the scope of a corpus. It survives restores and moves between cells.
    ///
    /// `created_at` sets the corpus apart from a removed one with the same name and URL, which may have been read
    /// through another endpoint.
    pub fn new(key: &CorpusKey, url: &str, created_at: Timestamp) -> Self {
        let names = [key.tenant.0.as_str(), key.name.as_str(), url].map(str::as_bytes);
        Self(Digest::of_parts(names.into_iter().chain([&created_at.0.to_le_bytes()[..]])))
    }

    /// Returns a digest that no other corpus has.
    pub fn digest(self) -> Digest {
        self.0
    }

    /// Returns the discriminator for newly listed files. It covers their change times, because a file that was
    /// rewritten with the same etag would otherwise inherit a stale hash.
    pub fn discriminator(self, ctimes: Option<&Ctimes>) -> u32 {
        self.salted(&ctimes.map_or(0, Ctimes::fingerprint).to_le_bytes())
    }

    /// Returns the discriminator for the copy that replaces a shared manifest. It differs from that of a listing, because
    /// a worker with a cached list of digests would not know that the copy's is taken.
    pub fn copy_discriminator(self) -> u32 {
        self.salted(b"copy of a shared manifest")
    }

    /// Returns a discriminator that depends on `salt`. It is never 0, which older releases use in every corpus.
    pub fn salted(self, salt: &[u8]) -> u32 {
        let [a, b, c, d, ..] = *Digest::of_parts([&self.0.as_bytes()[..], salt]).as_bytes();
        u32::from_le_bytes([a, b, c, d]).max(1)
    }
}
