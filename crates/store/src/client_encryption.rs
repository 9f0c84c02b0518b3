//! Recognizes objects that were encrypted before upload, of which a scan would see only ciphertext.

use object_store::{Attribute, Attributes};

pub(crate) const REASON: &str = "the object's metadata says that the client encrypted it; scan a decrypted copy";

/// User metadata that marks such an object: formats 1, 2 and 3 of the Amazon S3 Encryption Client, and Azure's SDKs.
const MARKERS: [&str; 4] = ["x-amz-key", "x-amz-key-v2", "x-amz-d", "encryptiondata"];

pub(crate) fn is_encrypted(attributes: &Attributes) -> bool {
    MARKERS.into_iter().any(|name| attributes.get(&Attribute::Metadata(name.into())).is_some())
}
