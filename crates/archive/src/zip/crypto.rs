//! Decrypts ZIP entries with the traditional cipher (ZipCrypto) and with WinZip's AES.

use std::io::{self, Read};

use aes::{
    Aes128Enc, Aes192Enc, Aes256Enc, Block,
    cipher::{BlockCipherEncrypt as _, KeyInit as _},
};
use pbkdf2::hmac::{Hmac, Mac as _};
use sha1::Sha1;

use super::entry::Entry;
use crate::{
    error::Fault,
    long_pass::{self, Poll},
    source::le16,
};

const AES_METHOD: u16 = 99;
const AES_FIELD: u16 = 0x9901;
const AES_ROUNDS: u32 = 1000;
const AES_MAC_BYTES: usize = 10;
const STRONG_ENCRYPTION_FLAG: u16 = 1 << 6;

/// The parts of an encrypted entry.
pub(super) struct Encrypted<'a> {
    /// The compression method of the plaintext.
    pub(super) method: u16,
    scheme: Scheme<'a>,
    ciphertext: &'a [u8],
}

enum Scheme<'a> {
    ZipCrypto { header: &'a [u8; 12], check: u8 },
    Aes { salt: &'a [u8], verifier: &'a [u8; 2], mac: &'a [u8] },
}

impl<'a> Encrypted<'a> {
    pub(super) fn parse(entry: &Entry<'_>, data: &'a [u8]) -> Result<Self, Fault> {
        if entry.flags & STRONG_ENCRYPTION_FLAG != 0 {
            return Err(Fault::unsupported("PKWARE strong encryption"));
        }
        if entry.method == AES_METHOD {
            return Self::parse_aes(entry, data).ok_or_else(|| Fault::damaged("invalid AES header"));
        }
        let (header, ciphertext) = data.split_first_chunk().ok_or_else(Fault::truncated)?;
        let check = if entry.has_descriptor() { entry.time.to_be_bytes()[0] } else { entry.crc.to_be_bytes()[0] };
        Ok(Self { method: entry.method, scheme: Scheme::ZipCrypto { header, check }, ciphertext })
    }

    fn parse_aes(entry: &Entry<'_>, data: &'a [u8]) -> Option<Self> {
        let field = entry.field(AES_FIELD)?;
        let strength = field.get(4).filter(|strength| (1..=3).contains(*strength))?;
        let (salt, rest) = data.split_at_checked(4 + 4 * usize::from(*strength))?;
        let (verifier, rest) = rest.split_first_chunk()?;
        let is_truncated = (data.len() as u64) < entry.compressed_size;
        let (ciphertext, mac) = rest.split_at(rest.len().checked_sub(if is_truncated { 0 } else { AES_MAC_BYTES })?);
        Some(Self { method: le16(field, 5)?, scheme: Scheme::Aes { salt, verifier, mac }, ciphertext })
    }

    /// Returns a reader of the plaintext, unless a quick test shows that the password is wrong.
    ///
    /// The test passes for 1 in 256 wrong passwords with ZipCrypto, and for 1 in 65,536 with AES.
    pub(super) fn open(&self, password: &[u8], poll: Poll<'_>) -> Option<Plaintext<'a>> {
        let cipher = match self.scheme {
            Scheme::ZipCrypto { header, check } => {
                let (mut keys, mut header) = (ZipCrypto::new(password), *header);
                keys.decrypt(&mut header);
                (header[11] == check).then_some(Cipher::ZipCrypto(keys))?
            }
            Scheme::Aes { salt, verifier, mac } => {
                let key_bytes = 2 * salt.len();
                let derived = &mut [0; 2 * 32 + 2][..2 * key_bytes + 2];
                pbkdf2::pbkdf2_hmac::<Sha1>(password, salt, AES_ROUNDS, derived);
                let (key, mac_key) = derived.strip_suffix(verifier)?.split_at(key_bytes);
                let hmac = Hmac::<Sha1>::new_from_slice(mac_key).ok()?;
                let hmac =
                    long_pass::steps(self.ciphertext, 0, poll).fold(hmac, |hmac, (_, step)| hmac.chain_update(step));
                Cipher::Aes { stream: Box::new(Aes::new(key)?), is_authentic: hmac.verify_truncated_left(mac).is_ok() }
            }
        };
        Some(Plaintext { cipher, ciphertext: self.ciphertext })
    }
}

pub(super) struct Plaintext<'a> {
    cipher: Cipher,
    ciphertext: &'a [u8],
}

enum Cipher {
    ZipCrypto(ZipCrypto),
    Aes { stream: Box<Aes>, is_authentic: bool },
}

impl Plaintext<'_> {
    /// Returns whether the authentication code is correct, or `None` if the entry has a CRC instead.
    pub(super) fn is_authentic(&self) -> Option<bool> {
        match self.cipher {
            Cipher::ZipCrypto(_) => None,
            Cipher::Aes { is_authentic, .. } => Some(is_authentic),
        }
    }
}

impl Read for Plaintext<'_> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        let count = self.ciphertext.read(output)?;
        match &mut self.cipher {
            Cipher::ZipCrypto(keys) => keys.decrypt(&mut output[..count]),
            Cipher::Aes { stream, .. } => stream.decrypt(&mut output[..count]),
        }
        Ok(count)
    }
}

/// The cipher of section 6.1 of PKWARE's APPNOTE.
struct ZipCrypto([u32; 3]);

impl ZipCrypto {
    const CRC_TABLE: [u32; 256] = {
        let mut table = [0; 256];
        let mut byte = 0;
        while byte < 256 {
            let (mut crc, mut bit) = (byte, 0);
            while bit < 8 {
                crc = (crc >> 1) ^ ((crc & 1) * 0xedb8_8320);
                bit += 1;
            }
            table[byte as usize] = crc;
            byte += 1;
        }
        table
    };

    fn new(password: &[u8]) -> Self {
        let mut keys = Self([0x1234_5678, 0x2345_6789, 0x3456_7890]);
        password.iter().for_each(|byte| keys.update(*byte));
        keys
    }

    fn update(&mut self, byte: u8) {
        let crc = |key: u32, byte: u8| (key >> 8) ^ Self::CRC_TABLE[usize::from(key.to_le_bytes()[0] ^ byte)];
        let [first, second, third] = &mut self.0;
        *first = crc(*first, byte);
        *second = second.wrapping_add(*first & 0xff).wrapping_mul(134_775_813).wrapping_add(1);
        *third = crc(*third, second.to_be_bytes()[0]);
    }

    fn decrypt(&mut self, bytes: &mut [u8]) {
        for byte in bytes {
            let key = self.0[2] | 2;
            *byte ^= key.wrapping_mul(key ^ 1).to_le_bytes()[1];
            self.update(*byte);
        }
    }
}

/// AES in counter mode, with a little-endian counter that starts at 1.
struct Aes {
    encrypt: Box<EncryptBlocks>,
    counter: u128,
    keystream: [u8; 512],
    used: usize,
}

type EncryptBlocks = dyn Fn(&mut [Block]);

impl Aes {
    fn new(key: &[u8]) -> Option<Self> {
        let encrypt: Box<EncryptBlocks> = if let Ok(cipher) = Aes128Enc::new_from_slice(key) {
            Box::new(move |blocks| cipher.encrypt_blocks(blocks))
        } else if let Ok(cipher) = Aes192Enc::new_from_slice(key) {
            Box::new(move |blocks| cipher.encrypt_blocks(blocks))
        } else {
            let cipher = Aes256Enc::new_from_slice(key).ok()?;
            Box::new(move |blocks| cipher.encrypt_blocks(blocks))
        };
        Some(Self { encrypt, counter: 0, keystream: [0; 512], used: 512 })
    }

    fn decrypt(&mut self, mut bytes: &mut [u8]) {
        while !bytes.is_empty() {
            if self.used == self.keystream.len() {
                self.refill();
            }
            let chunk;
            (chunk, bytes) = bytes.split_at_mut(bytes.len().min(self.keystream.len() - self.used));
            chunk.iter_mut().zip(&self.keystream[self.used..]).for_each(|(byte, key)| *byte ^= key);
            self.used += chunk.len();
        }
    }

    fn refill(&mut self) {
        let blocks = Block::slice_as_chunks_mut(&mut self.keystream).0;
        for block in blocks.iter_mut() {
            self.counter += 1;
            *block = self.counter.to_le_bytes().into();
        }
        (self.encrypt)(blocks);
        self.used = 0;
    }
}
