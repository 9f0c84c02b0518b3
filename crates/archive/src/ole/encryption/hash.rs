//! The hash functions from which Office derives keys.

use md5::Md5;
use sha1::Sha1;
use sha2::{Digest as _, Sha256, Sha384, Sha512};

use crate::{error::Result, walker::Walker};

const ROUNDS_PER_DEADLINE_CHECK: u32 = 4096;

#[derive(Clone, Copy)]
pub(super) enum Hash {
    Md5,
    Sha1,
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    pub(super) fn from_name(name: &str) -> Option<Self> {
        match name {
            "MD5" => Some(Self::Md5),
            "SHA1" | "SHA-1" => Some(Self::Sha1),
            "SHA256" => Some(Self::Sha256),
            "SHA384" => Some(Self::Sha384),
            "SHA512" => Some(Self::Sha512),
            _ => None,
        }
    }

    /// Hashes the concatenation of `first` and `second`.
    pub(super) fn digest(self, first: &[u8], second: &[u8]) -> Vec<u8> {
        match self {
            Self::Md5 => Md5::new().chain_update(first).chain_update(second).finalize().to_vec(),
            Self::Sha1 => Sha1::new().chain_update(first).chain_update(second).finalize().to_vec(),
            Self::Sha256 => Sha256::new().chain_update(first).chain_update(second).finalize().to_vec(),
            Self::Sha384 => Sha384::new().chain_update(first).chain_update(second).finalize().to_vec(),
            Self::Sha512 => Sha512::new().chain_update(first).chain_update(second).finalize().to_vec(),
        }
    }

    /// Hashes a salted password, and then rehashes the result `rounds` times.
    pub(super) fn stretch(self, salt: &[u8], password: &[u8], rounds: u32, walker: &mut Walker<'_>) -> Result<Vec<u8>> {
        let mut digest = self.digest(salt, password);
        for round in 0..rounds {
            if round % ROUNDS_PER_DEADLINE_CHECK == 0 {
                walker.check_deadline()?;
            }
            digest = self.digest(&round.to_le_bytes(), &digest);
        }
        Ok(digest)
    }
}
