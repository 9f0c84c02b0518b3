//! Decrypts strings and streams: reads the encryption dictionary, and selects the cipher and key of each object.

use std::{borrow::Cow, collections::HashMap};

use md5::{Digest as _, Md5};

use super::{
    document::{Document, Object},
    output::CHUNK_BYTES,
    password::Verifier,
    roles::Role,
    strings,
    syntax::{Name, Value},
};
use crate::{
    cipher::{Rc4, decrypt_aes_cbc},
    error::{Fault, Result},
    walker::Walker,
};

const AES_BLOCK_BYTES: usize = 16;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Method {
    #[default]
    Identity,
    Rc4,
    Aes128,
    Aes256,
}

/// The encryption of a document. The default is none.
#[derive(Default)]
pub(super) struct Security {
    /// The file key, if a password fits.
    key: Option<Vec<u8>>,
    strings: Method,
    streams: Method,
    attachments: Method,
    crypt_filters: HashMap<Name, Method>,
    pub(super) has_plain_metadata: bool,
}

/// The error for data that is encrypted with an unknown key.
pub(super) struct Locked;

impl Security {
    /// Reads the encryption dictionary and searches for the password. Reports a document that cannot be decrypted.
    pub(super) fn new<'a>(document: &Document<'a>, trailers: &[Value<'a>], walker: &mut Walker<'_>) -> Result<Self> {
        let Some((dictionary, id)) = find_dictionary(document, trailers) else { return Ok(Self::default()) };
        let (mut security, is_supported) = Self::read_methods(document, dictionary);
        if is_supported && let Some(verifier) = Verifier::new(document, dictionary, id, security.has_plain_metadata) {
            security.key = match verifier.file_key(b"") {
                None => walker.try_passwords(|_, password| Ok(verifier.file_key(password)))?,
                key => key,
            };
        }
        if security.key.is_none() {
            walker.problem(Fault::encrypted());
        }
        Ok(security)
    }

    /// Returns the methods without a key, and whether all of them are known.
    fn read_methods<'a>(document: &Document<'a>, dictionary: Value<'a>) -> (Self, bool) {
        let keys = ["Filter", "V", "CF", "StrF", "StmF", "EFF", "EncryptMetadata"];
        let [handler, version, filters, strings, streams, attachments, metadata] = document.settings(dictionary, keys);
        let mut is_supported = handler.name().is("Standard");
        if version.integer() < Some(4) {
            let rc4 = Method::Rc4;
            return (Self { strings: rc4, streams: rc4, attachments: rc4, ..Self::default() }, is_supported);
        }
        let mut read = |filter| match document.settings(filter, ["CFM"])[0].name().bytes() {
            b"" | b"None" => Method::Identity,
            b"AESV2" => Method::Aes128,
            b"AESV3" => Method::Aes256,
            name => {
                is_supported &= name == b"V2";
                Method::Rc4
            }
        };
        let crypt_filters: HashMap<_, _> = filters.entries().map(|(name, filter)| (name, read(filter))).collect();
        let [strings, streams, attachments] = [strings, streams, attachments.or(streams)]
            .map(|name| crypt_filters.get(&name.name()).copied().unwrap_or_default());
        let has_plain_metadata = metadata.0 == b"false";
        (Self { key: None, strings, streams, attachments, crypt_filters, has_plain_metadata }, is_supported)
    }

    /// Returns whether strings are encrypted.
    pub(super) fn is_encrypted(&self) -> bool {
        self.strings != Method::Identity
    }

    /// Returns the text of a string, borrowed if it is visible in its source. It is empty if the key is unknown.
    pub(super) fn text<'a>(&self, string: Object<'a>) -> Cow<'a, [u8]> {
        let bytes = strings::unescape(string.value);
        let method = if string.is_packed { Method::Identity } else { self.strings };
        strings::to_utf8(match self.cipher(method, string) {
            Ok(None) => bytes,
            Ok(Some(cipher)) => {
                let mut plain = Vec::new();
                _ = cipher.decrypt(&bytes, |chunk| {
                    plain.extend_from_slice(chunk);
                    Ok(())
                });
                plain.into()
            }
            Err(Locked) => Cow::default(),
        })
    }

    /// Returns the cipher of a stream, or `None` if it is not encrypted.
    pub(super) fn stream_cipher(
        &self,
        stream: Object<'_>,
        crypt_filter: Option<Name>,
        role: Option<Role>,
    ) -> Result<Option<Cipher>, Locked> {
        let method = match crypt_filter.filter(|_| !self.crypt_filters.is_empty()) {
            Some(name) => self.crypt_filters.get(&name).copied().unwrap_or_default(),
            None if role == Some(Role::Attachment) => self.attachments,
            None => self.streams,
        };
        self.cipher(method, stream)
    }

    fn cipher(&self, method: Method, object: Object<'_>) -> Result<Option<Cipher>, Locked> {
        if method == Method::Identity {
            return Ok(None);
        }
        let (file_key, is_aes) = (self.key.as_ref().ok_or(Locked)?, method != Method::Rc4);
        if method == Method::Aes256 {
            return Ok(Some(Cipher { key: file_key.clone(), is_aes }));
        }
        let hash = Md5::new()
            .chain_update(file_key)
            .chain_update(&object.number.to_le_bytes()[..3])
            .chain_update(&object.generation.to_le_bytes()[..2])
            .chain_update(if is_aes { "sAlT" } else { "" })
            .finalize();
        Ok(Some(Cipher { key: hash[..hash.len().min(file_key.len() + 5)].to_vec(), is_aes }))
    }
}

/// Returns the encryption dictionary and the first part of the file identifier.
fn find_dictionary<'a>(document: &Document<'a>, trailers: &[Value<'a>]) -> Option<(Value<'a>, Value<'a>)> {
    if trailers.is_empty() {
        let is_encryption = |value: &Value<'_>| !value.fields(["Filter", "O", "U"]).iter().any(|it| it.is_null());
        let objects = document.objects.iter().filter(|object| !object.is_nested);
        return objects.map(|object| object.value).rfind(is_encryption).map(|value| (value, Value::default()));
    }
    // The last trailer of a linearized file may repeat `/Encrypt` without `/ID`.
    let latest_id = trailers.iter().map(|trailer| trailer.fields(["ID"])[0]).rfind(|id| !id.is_null());
    let mut found = trailers.iter().rev().filter_map(|trailer| {
        let [dictionary, id] = trailer.fields(["Encrypt", "ID"]);
        let id = id.or(latest_id.unwrap_or_default());
        let id = || document.setting(document.setting(id).items().next().unwrap_or_default());
        (!dictionary.is_null()).then(|| (document.setting(dictionary), id()))
    });
    let latest = found.next()?;
    // The hashes depend on the identifier and the password, so they differ if the keys do.
    let hash = |dictionary| strings::unescape(document.settings(dictionary, ["U"])[0]);
    let latest_hash = hash(latest.0);
    // A false trailer must not turn the streams of a plain document into noise.
    let is_plain = |trailer: &Value<'_>| trailer.fields(["Root", "Encrypt"]).map(Value::is_null) == [false, true];
    if trailers.iter().any(is_plain) || found.any(|(dictionary, _)| hash(dictionary) != latest_hash) {
        document.is_ambiguous.set(true);
    }
    Some(latest)
}

/// The cipher and key of one object.
pub(super) struct Cipher {
    key: Vec<u8>,
    is_aes: bool,
}

impl Cipher {
    /// Decrypts `input` and passes it to `write` in chunks.
    pub(super) fn decrypt(&self, input: &[u8], mut write: impl FnMut(&[u8]) -> Result) -> Result {
        let mut buffer = Vec::new();
        if !self.is_aes {
            let mut rc4 = Rc4::new(&self.key);
            return input.chunks(CHUNK_BYTES).try_for_each(|chunk| {
                chunk.clone_into(&mut buffer);
                rc4.apply(&mut buffer);
                write(&buffer)
            });
        }
        // The first block is the initialization vector.
        let input = &input[..input.len() - input.len() % AES_BLOCK_BYTES];
        for start in (AES_BLOCK_BYTES..input.len()).step_by(CHUNK_BYTES) {
            let end = input.len().min(start + CHUNK_BYTES);
            input[start..end].clone_into(&mut buffer);
            decrypt_aes_cbc(&self.key, &input[start - AES_BLOCK_BYTES..start], &mut buffer)
                .ok_or_else(|| Fault::damaged("invalid key length"))?;
            write(if end == input.len() { without_padding(&buffer) } else { &buffer })?;
        }
        Ok(())
    }
}

/// Removes PKCS #7 padding, if it is valid.
fn without_padding(bytes: &[u8]) -> &[u8] {
    let Some(&count @ 1..=16) = bytes.last() else { return bytes };
    bytes.strip_suffix(&[count; AES_BLOCK_BYTES][..count.into()]).unwrap_or(bytes)
}
