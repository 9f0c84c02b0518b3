//! Computes the hashes of a container in one pass, without a deadline.

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use hashing::{Hashes, Stitched};
use md5::{Digest as _, Md5};
use types::{ContentHashes, Digest};

/// Number of bytes that are hashed at a time. They fit in the CPU cache.
pub const CHUNK_BYTES: usize = 256 << 10;

/// The state of SHA-256, and optionally of MD5 and SHA-1.
pub struct OnePass {
    sha256: Context,
    others: Option<(Md5, Context)>,
}

impl OnePass {
    pub(crate) fn new(all: bool) -> Self {
        Self {
            sha256: Context::new(&SHA256),
            others: all.then(|| (Md5::new(), Context::new(&SHA1_FOR_LEGACY_USE_ONLY))),
        }
    }

    /// Hashes `content`, and calls `heartbeat` for each chunk.
    pub fn hash(content: &[u8], all: bool, heartbeat: &dyn Fn()) -> ContentHashes {
        let is_cancelled = || {
            heartbeat();
            false
        };
        if all && let Some(hashes) = Stitched::detect().and_then(|stitched| stitched.hash(content, &is_cancelled)) {
            return content_hashes(hashes);
        }
        let mut pass = Self::new(all);
        for chunk in content.chunks(CHUNK_BYTES) {
            heartbeat();
            pass.update(chunk);
        }
        pass.finish()
    }

    pub(crate) fn update(&mut self, chunk: &[u8]) {
        self.sha256.update(chunk);
        if let Some((md5, sha1)) = &mut self.others {
            md5.update(chunk);
            sha1.update(chunk);
        }
    }

    pub(crate) fn finish(self) -> ContentHashes {
        let (md5, sha1) = self.others.unzip();
        let sha256 = Digest::from_bytes(finish(self.sha256));
        ContentHashes { sha256, md5: md5.map(|md5| md5.finalize().into()), sha1: sha1.map(finish) }
    }
}

/// Converts the three hashes to their stored form.
pub fn content_hashes(Hashes { md5, sha1, sha256 }: Hashes) -> ContentHashes {
    ContentHashes { sha256: Digest::from_bytes(sha256), md5: Some(md5), sha1: Some(sha1) }
}

/// Returns the hash as an array, whose length must be that of the algorithm's output.
pub fn finish<const BYTES: usize>(context: Context) -> [u8; BYTES] {
    context.finish().as_ref().try_into().expect("the array has the algorithm's output length")
}
