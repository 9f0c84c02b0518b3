//! The server's key, which seals (encrypts and authenticates) the values that the server hands to browsers.
//!
//! To seal a value, its expiry time and JSON form are encrypted with AES-256-GCM. The random nonce and the ciphertext
//! are then encoded as base64url.

use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    error::Unspecified,
    hmac,
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jiff::Timestamp;
use serde::{Serialize, de::DeserializeOwned};

use crate::ApiError;

const MIN_KEY_BYTES: usize = 32;
/// Maximum number of bytes to read from a key file. Any further bytes are ignored.
const MAX_KEY_BYTES: u64 = 4096;

/// A failure to load or use the key.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("failed to read the key file {}", .path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("failed to create the key file {}", .path.display())]
    Create { path: PathBuf, source: io::Error },
    #[error("the key file {} has fewer than 32 bytes; create one with `openssl rand -hex 32`", .path.display())]
    Short { path: PathBuf },
    #[error("failed to encode a cookie or login link")]
    Encode(#[from] serde_json::Error),
    #[error("a cryptographic operation failed")]
    Crypto(#[from] Unspecified),
}

impl From<KeyError> for ApiError {
    fn from(error: KeyError) -> Self {
        Self::internal(&error)
    }
}

/// A type whose values can be sealed (encrypted and authenticated) with the server's key.
pub(super) trait Seal: Serialize + DeserializeOwned {
    /// A label that selects the subkey for this type. Separate subkeys prevent a value of one type from being decrypted
    /// as another type.
    const PURPOSE: &str;
}

/// The unique ID of an encrypted (sealed) value, such as a session cookie or a login link.
pub(super) type SealId = [u8; NONCE_LEN];

pub(super) struct Opened<T> {
    pub(super) value: T,
    pub(super) id: SealId,
    pub(super) expires_at: Timestamp,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum OpenError {
    /// The ciphertext was modified, or was encrypted with another key or for another type of value.
    Invalid,
    Expired,
}

#[derive(Clone)]
pub(crate) struct Key(hmac::Key);

impl Key {
    /// Reads a key file. Surrounding whitespace is not part of the key.
    pub(crate) fn read(path: &Path) -> Result<Self, KeyError> {
        let mut bytes = Vec::new();
        let read = File::open(path).and_then(|file| file.take(MAX_KEY_BYTES).read_to_end(&mut bytes));
        read.map_err(|source| KeyError::Read { path: path.to_owned(), source })?;
        let secret = bytes.trim_ascii();
        // Allow trimming to remove up to 4 bytes, because a random binary key may happen to start or end with
        // whitespace.
        if bytes.len() < MIN_KEY_BYTES || secret.len() < MIN_KEY_BYTES - 4 {
            return Err(KeyError::Short { path: path.to_owned() });
        }
        Ok(Self(hmac::Key::new(hmac::HMAC_SHA256, secret)))
    }

    pub(super) fn read_or_create(path: &Path) -> Result<Self, KeyError> {
        if !path.exists() {
            let secret = hex::encode(random_bytes::<MIN_KEY_BYTES>()?);
            write_private(path, &secret).map_err(|source| KeyError::Create { path: path.to_owned(), source })?;
        }
        Self::read(path)
    }

    pub(super) fn seal<T: Seal>(&self, value: &T, lifetime: Duration) -> Result<String, KeyError> {
        let expires_at = Timestamp::now().checked_add(lifetime).unwrap_or(Timestamp::MAX);
        let mut bytes = serde_json::to_vec(&(expires_at.as_millisecond(), value))?;
        let id: SealId = random_bytes()?;
        self.cipher::<T>()?.seal_in_place_append_tag(Nonce::assume_unique_for_key(id), Aad::empty(), &mut bytes)?;
        Ok(URL_SAFE_NO_PAD.encode([&id[..], &bytes].concat()))
    }

    pub(super) fn open<T: Seal>(&self, text: &str, now: Timestamp) -> Result<Opened<T>, OpenError> {
        let opened = self.decrypt(text).ok_or(OpenError::Invalid)?;
        if now < opened.expires_at { Ok(opened) } else { Err(OpenError::Expired) }
    }

    fn decrypt<T: Seal>(&self, text: &str) -> Option<Opened<T>> {
        let mut bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (&mut id, ciphertext) = bytes.split_first_chunk_mut()?;
        let cipher = self.cipher::<T>().ok()?;
        let json = cipher.open_in_place(Nonce::assume_unique_for_key(id), Aad::empty(), ciphertext).ok()?;
        let (expires_at, value) = serde_json::from_slice(json).ok()?;
        Some(Opened { value, id, expires_at: Timestamp::from_millisecond(expires_at).unwrap_or(Timestamp::MAX) })
    }

    fn cipher<T: Seal>(&self) -> Result<LessSafeKey, Unspecified> {
        UnboundKey::new(&AES_256_GCM, hmac::sign(&self.0, T::PURPOSE.as_bytes()).as_ref()).map(LessSafeKey::new)
    }
}

/// Returns bytes from a cryptographically secure generator.
pub(crate) fn random_bytes<const N: usize>() -> Result<[u8; N], KeyError> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes)?;
    Ok(bytes)
}

/// Atomically writes a file that only the current user can read.
fn write_private(path: &Path, line: &str) -> io::Result<()> {
    let temp = service::fs::temp_path(path);
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&temp)?;
    writeln!(file, "{line}")?;
    file.sync_all()?;
    fs::rename(temp, path)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    impl Seal for u32 {
        const PURPOSE: &str = "one";
    }

    impl Seal for u64 {
        const PURPOSE: &str = "another";
    }

    #[test]
    fn value_opens_only_unchanged_in_time_with_its_key_and_purpose() {
        let dir = tempfile::tempdir().unwrap();
        let key = |name| Key::read_or_create(&dir.path().join(name)).unwrap();
        let (text, now) = (key("a").seal(&7_u32, HOUR).unwrap(), Timestamp::now());
        let (own, other) = (key("a"), key("b"));
        let open = |key: &Key, text: &str, now| key.open::<u32>(text, now).map(|opened| opened.value);
        assert_eq!(open(&own, &text, now), Ok(7));
        assert_eq!(open(&own, &text, now + HOUR), Err(OpenError::Expired));
        assert_eq!(open(&other, &text, now), Err(OpenError::Invalid));
        assert_eq!(own.open::<u64>(&text, now).err(), Some(OpenError::Invalid));
        for index in 0..text.len() {
            let replacement = if text[index..].starts_with('A') { 'B' } else { 'A' };
            let changed = format!("{}{replacement}{}", &text[..index], &text[index + 1..]);
            assert_eq!(open(&own, &changed, now), Err(OpenError::Invalid));
            assert_eq!(open(&own, &text[..index], now), Err(OpenError::Invalid));
        }
    }

    #[test]
    fn created_key_is_private_and_short_key_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        Key::read_or_create(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        for short in ["secret", &"\n".repeat(40)] {
            fs::write(&path, short).unwrap();
            assert!(matches!(Key::read_or_create(&path), Err(KeyError::Short { .. })));
        }
    }
}
