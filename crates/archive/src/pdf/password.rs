//! Derives the file key from a user or owner password, for revisions 2 to 6 of the standard security handler.
//!
//! The algorithms are those of ISO 32000-2, section 7.6.4.

use aes::{
    Aes128, Block,
    cipher::{BlockModeEncrypt, KeyIvInit},
};
use md5::Md5;
use sha2::{Digest as _, Sha256, Sha384, Sha512};

use super::{document::Document, strings::unescape, syntax::Value};
use crate::cipher::{Rc4, decrypt_aes_cbc};

/// The bytes that extend a password to 32 bytes, up to revision 4.
const PADDING: &[u8; 32] =
    b"\x28\xbf\x4e\x5e\x4e\x75\x8a\x41\x64\x00\x4e\x56\xff\xfa\x01\x08\x2e\x2e\x00\xb6\xd0\x68\x3e\x80\x2f\x0c\xa9\xfe\x64\x53\x69\x7a";
/// Maximum length of a password from revision 5 on.
const MAX_PASSWORD_BYTES: usize = 127;

/// The entries of the encryption dictionary that a password is checked against.
pub(super) struct Verifier {
    revision: i64,
    key_bytes: usize,
    owner: Vec<u8>,
    user: Vec<u8>,
    /// The file key, encrypted with the owner password and the user password. Both are empty up to revision 4.
    owner_key: Vec<u8>,
    user_key: Vec<u8>,
    permissions: i64,
    id: Vec<u8>,
    has_plain_metadata: bool,
}

impl Verifier {
    /// Returns `None` for an unknown revision.
    pub(super) fn new<'a>(
        document: &Document<'a>,
        dictionary: Value<'a>,
        id: Value<'a>,
        has_plain_metadata: bool,
    ) -> Option<Self> {
        let [revision, version, length, permissions] = document.settings(dictionary, ["R", "V", "Length", "P"]);
        let [owner, user, owner_key, user_key] =
            document.settings(dictionary, ["O", "U", "OE", "UE"]).map(|string| unescape(string).into_owned());
        let revision = revision.integer().filter(|revision| (2..=6).contains(revision))?;
        let key_bytes = match (version.integer(), length.size()) {
            (Some(4..), _) => 16,
            // Some writers give the length in bytes.
            (Some(2..), Some(bytes @ 5..=16)) => bytes,
            (Some(2..), Some(bits)) => (bits / 8).clamp(5, 16),
            _ => 5,
        };
        let (permissions, id) = (permissions.integer()?, unescape(id).into_owned());
        Some(Self { revision, key_bytes, owner, user, owner_key, user_key, permissions, id, has_plain_metadata })
    }

    pub(super) fn file_key(&self, password: &[u8]) -> Option<Vec<u8>> {
        if self.revision >= 5 {
            let password = &password[..password.len().min(MAX_PASSWORD_BYTES)];
            let as_owner = || self.unwrap_key(password, &self.owner, self.user.get(..48)?, &self.owner_key);
            return self.unwrap_key(password, &self.user, &[], &self.user_key).or_else(as_owner);
        }
        let attempt =
            |password: &[u8]| self.legacy_key(password).or_else(|| self.legacy_key(&self.user_password(password)?));
        // These revisions use PDFDocEncoding, which has the letters of Latin-1.
        attempt(password).or_else(|| {
            let text = str::from_utf8(password).ok().filter(|text| !text.is_ascii())?;
            attempt(&text.chars().map(|letter| u8::try_from(letter).ok()).collect::<Option<Vec<_>>>()?)
        })
    }

    /// Returns the key for a user password, if it is correct. A file may have been encrypted without its identifier.
    fn legacy_key(&self, password: &[u8]) -> Option<Vec<u8>> {
        self.legacy_key_with(password, &self.id).or_else(|| self.legacy_key_with(password, b""))
    }

    /// Returns the key for a user password and a file identifier, if both are correct (algorithms 2 and 6).
    fn legacy_key_with(&self, password: &[u8], id: &[u8]) -> Option<Vec<u8>> {
        let metadata: &[u8] = if self.has_plain_metadata { &[0xff; 4] } else { &[] };
        let permissions = &self.permissions.to_le_bytes()[..4];
        let seed = [&pad(password), self.owner.get(..32)?, permissions, id, metadata].concat();
        let key = self.stretch(&seed, self.key_bytes);
        let mut expected = match self.revision {
            2 => PADDING.to_vec(),
            _ => Md5::new().chain_update(PADDING).chain_update(id).finalize().to_vec(),
        };
        self.apply_rc4(&key, &mut expected);
        self.user.starts_with(&expected).then_some(key)
    }

    /// Decrypts the user password with an owner password (algorithm 7).
    fn user_password(&self, password: &[u8]) -> Option<Vec<u8>> {
        let mut user_password = self.owner.get(..32)?.to_vec();
        self.apply_rc4(&self.stretch(&pad(password), 16), &mut user_password);
        Some(user_password)
    }

    /// Hashes `seed` to a key. From revision 3 on, the first `length` bytes of the hash are hashed again 50 times.
    fn stretch(&self, seed: &[u8], length: usize) -> Vec<u8> {
        let rounds = if self.revision == 2 { 0 } else { 50 };
        (0..rounds).fold(Md5::digest(seed), |hash, _| Md5::digest(&hash[..length]))[..self.key_bytes].to_vec()
    }

    /// Encrypts or decrypts `bytes`. The order of the rounds does not matter, because each is an exclusive or.
    fn apply_rc4(&self, key: &[u8], bytes: &mut [u8]) {
        for round in 0..if self.revision == 2 { 1 } else { 20 } {
            Rc4::new(&key.iter().map(|byte| byte ^ round).collect::<Vec<_>>()).apply(bytes);
        }
    }

    /// Checks a password against `entry`, which is a hash and two salts, and decrypts the file key (algorithm 2.A).
    fn unwrap_key(&self, password: &[u8], entry: &[u8], user: &[u8], wrapped: &[u8]) -> Option<Vec<u8>> {
        let (entry, mut key) = (entry.get(..48)?, wrapped.get(..32)?.to_vec());
        if self.hash(password, &entry[32..40], user)? != entry[..32] {
            return None;
        }
        decrypt_aes_cbc(&self.hash(password, &entry[40..], user)?, &[0; 16], &mut key)?;
        Some(key)
    }

    /// Hashes a password (algorithm 2.B). The loop ends after at most 287 rounds.
    fn hash(&self, password: &[u8], salt: &[u8], user: &[u8]) -> Option<Vec<u8>> {
        let mut hash = Sha256::digest([password, salt, user].concat()).to_vec();
        for round in (1..).take_while(|_| self.revision == 6) {
            let mut data = [password, &hash, user].concat().repeat(64);
            let mut cipher = cbc::Encryptor::<Aes128>::new_from_slices(&hash[..16], &hash[16..32]).ok()?;
            cipher.encrypt_blocks(Block::slice_as_chunks_mut(&mut data).0);
            hash = match u128::from_be_bytes(*data.first_chunk()?) % 3 {
                0 => Sha256::digest(&data).to_vec(),
                1 => Sha384::digest(&data).to_vec(),
                _ => Sha512::digest(&data).to_vec(),
            };
            if round >= 64 && u32::from(*data.last()?) + 32 <= round {
                break;
            }
        }
        hash.truncate(32);
        Some(hash)
    }
}

fn pad(password: &[u8]) -> Vec<u8> {
    password.iter().chain(PADDING).take(PADDING.len()).copied().collect()
}
