//! Encrypts secrets before they enter the Raft log, which also protects them in snapshots and backups.
//!
//! A sealed (encrypted) value is `version (1) | key ID (8) | nonce (12) | AES-256-GCM ciphertext and tag`. The
//! plaintext is JSON. The tenant's name is the associated data, so a value cannot be copied to another tenant.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Read as _, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde::{Serialize, de::DeserializeOwned};
use types::{Digest, Sealed, Tenant};

use crate::random;

/// Name of the file whose key encrypts new secrets.
pub const CURRENT_KEY_FILE: &str = "current.key";
const VERSION: u8 = 1;
const KEY_ID_BYTES: usize = 8;
const MIN_KEY_BYTES: usize = 32;
const MAX_KEY_BYTES: usize = 4096;

/// The error for a secret that cannot be encrypted or decrypted.
#[derive(Debug, thiserror::Error)]
pub enum KeyringError {
    #[error("the orchestrator has no keyring to encrypt secrets with; start it with --keyring DIR")]
    NotConfigured,
    #[error("failed to read {}: {error}; check the orchestrator's --keyring", path.display())]
    Read { path: PathBuf, error: io::Error },
    #[error("failed to create {}: {error}", path.display())]
    Create { path: PathBuf, error: io::Error },
    #[error(
        "{} must contain {MIN_KEY_BYTES} to {MAX_KEY_BYTES} random bytes; create it with `openssl rand -base64 32`",
        path.display()
    )]
    InvalidKey { path: PathBuf },
    #[error("the keyring lacks the key that encrypted the secret; restore the key, or set the URL and secret again")]
    UnknownKey,
    #[error("the stored secret cannot be decrypted; set the URL and secret again")]
    Corrupt,
}

/// A directory of `*.key` files. New values are encrypted with [`CURRENT_KEY_FILE`]. A stored value is decrypted with
/// whichever key encrypted it.
///
/// The files are read on every use, so keys can be added and rotated without a restart.
#[derive(Clone, Debug, Default)]
pub struct Keyring {
    dir: Option<PathBuf>,
}

/// Generates a random key, and returns it as the contents of a key file.
pub fn generate_key() -> String {
    BASE64_STANDARD.encode(random::<32>()) + "\n"
}

impl Keyring {
    /// Returns the keyring in `dir`, without reading any keys. If `dir` is `None`, every operation fails, and the error
    /// explains how to configure a keyring.
    pub fn new(dir: Option<PathBuf>) -> Self {
        Self { dir }
    }

    /// Creates `dir` and the current key file if they are missing. Both are created readable only by the owner.
    pub fn create(dir: &Path) -> Result<Self, KeyringError> {
        let path = dir.join(CURRENT_KEY_FILE);
        if !path.exists() {
            create_key(dir, &path).map_err(|error| KeyringError::Create { path, error })?;
        }
        Ok(Self::new(Some(dir.to_owned())))
    }

    /// Encrypts a tenant's value with the current key. The result differs on every call.
    pub fn seal(&self, tenant: &Tenant, value: &impl Serialize) -> Result<Sealed, KeyringError> {
        let key = Key::read(&self.dir()?.join(CURRENT_KEY_FILE))?;
        let mut data = serde_json::to_vec(value).expect("secrets serialize as JSON");
        let nonce = random::<NONCE_LEN>();
        key.cipher
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(tenant.0.as_str()), &mut data)
            .expect("secrets are far below the size limit of AES-GCM");
        Ok(Sealed([&[VERSION][..], &key.id, &nonce, &data].concat()))
    }

    /// Decrypts a value that was sealed for `tenant`.
    pub fn open<T: DeserializeOwned>(&self, tenant: &Tenant, sealed: &Sealed) -> Result<T, KeyringError> {
        let (id, nonce, ciphertext) = split(&sealed.0).ok_or(KeyringError::Corrupt)?;
        let (key, mut data) = (self.find(id)?, ciphertext.to_vec());
        let plaintext = key
            .cipher
            .open_in_place(Nonce::assume_unique_for_key(nonce), Aad::from(tenant.0.as_str()), &mut data)
            .map_err(|_| KeyringError::Corrupt)?;
        serde_json::from_slice(plaintext).map_err(|_| KeyringError::Corrupt)
    }

    /// Returns whether a value was encrypted with the current key. Before an older key can be removed, all values that
    /// use it must be re-encrypted.
    pub fn is_current(&self, sealed: &Sealed) -> bool {
        let current = self.dir().and_then(|dir| Key::read(&dir.join(CURRENT_KEY_FILE)));
        current.is_ok_and(|key| split(&sealed.0).is_some_and(|(id, ..)| id == key.id))
    }

    fn dir(&self) -> Result<&Path, KeyringError> {
        self.dir.as_deref().ok_or(KeyringError::NotConfigured)
    }

    /// Finds a key by its ID. An unreadable key file is reported only if no other key matches.
    fn find(&self, id: [u8; KEY_ID_BYTES]) -> Result<Key, KeyringError> {
        let dir = self.dir()?;
        let entries = fs::read_dir(dir).map_err(|error| KeyringError::Read { path: dir.to_owned(), error })?;
        let mut failure = KeyringError::UnknownKey;
        for path in entries.flatten().map(|entry| entry.path()) {
            if path.extension().is_some_and(|extension| extension == "key") {
                match Key::read(&path) {
                    Ok(key) if key.id == id => return Ok(key),
                    Ok(_) => {}
                    Err(error) => failure = error,
                }
            }
        }
        Err(failure)
    }
}

struct Key {
    id: [u8; KEY_ID_BYTES],
    cipher: LessSafeKey,
}

impl Key {
    /// Derives a key from a file's contents, which can be text or binary. Surrounding whitespace is ignored.
    fn read(path: &Path) -> Result<Self, KeyringError> {
        let mut contents = Vec::new();
        File::open(path)
            .and_then(|file| file.take(MAX_KEY_BYTES as u64 + 1).read_to_end(&mut contents))
            .map_err(|error| KeyringError::Read { path: path.to_owned(), error })?;
        let material = contents.trim_ascii();
        // Allow trimming to remove 4 bytes, because a random binary key can start or end with whitespace bytes.
        if !(MIN_KEY_BYTES..=MAX_KEY_BYTES).contains(&contents.len()) || material.len() < MIN_KEY_BYTES - 4 {
            return Err(KeyringError::InvalidKey { path: path.to_owned() });
        }
        let derive = |purpose: &str| Digest::of_parts([purpose.as_bytes(), material]);
        let id = *derive("dragnet keyring id").as_bytes().first_chunk().expect("a digest has 32 bytes");
        let key = UnboundKey::new(&AES_256_GCM, derive("dragnet keyring key").as_bytes());
        Ok(Self { id, cipher: LessSafeKey::new(key.expect("a digest has 32 bytes")) })
    }
}

fn split(sealed: &[u8]) -> Option<([u8; KEY_ID_BYTES], [u8; NONCE_LEN], &[u8])> {
    let (id, rest) = sealed.strip_prefix(&[VERSION])?.split_first_chunk()?;
    let (nonce, ciphertext) = rest.split_first_chunk()?;
    Some((*id, *nonce, ciphertext))
}

/// Creates a key file durably.
///
/// The file is put in place with a hard link, which never replaces an existing file. If several processes race, they
/// all end up using the first key.
fn create_key(dir: &Path, path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let temp = dir.join(format!(".{:016x}.tmp", u64::from_le_bytes(random())));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temp)?;
    let written = file.write_all(generate_key().as_bytes()).and_then(|()| file.sync_all());
    let linked = written.and_then(|()| fs::hard_link(&temp, path));
    fs::remove_file(&temp)?;
    match linked {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => File::open(dir)?.sync_all(),
    }
}
