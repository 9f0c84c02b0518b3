//! Signs webhooks as [Standard Webhooks](https://www.standardwebhooks.com) specifies.

use std::ops::RangeInclusive;

use aws_lc_rs::hmac;
use base64::{Engine as _, prelude::BASE64_STANDARD};

use crate::{Secret, random};

const PREFIX: &str = "whsec_";
const KEY_BYTES: RangeInclusive<usize> = 24..=64;

/// The error for a webhook signing secret with an invalid format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a signing secret must be whsec_ followed by 24 to 64 bytes in base64; omit it to have one generated")]
pub struct SigningKeyError;

/// An HMAC-SHA256 key.
#[derive(Clone)]
pub struct SigningKey(hmac::Key);

impl SigningKey {
    /// Decodes a secret. The prefix `whsec_` is optional, as in the libraries that verify signatures.
    pub fn new(secret: &Secret) -> Result<Self, SigningKeyError> {
        let encoded = secret.expose().strip_prefix(PREFIX).unwrap_or(secret.expose());
        let bytes = BASE64_STANDARD.decode(encoded).ok().filter(|bytes| KEY_BYTES.contains(&bytes.len()));
        Ok(Self(hmac::Key::new(hmac::HMAC_SHA256, &bytes.ok_or(SigningKeyError)?)))
    }

    /// Returns the `v1,` signature of a message. `timestamp` is in seconds since the Unix epoch.
    pub fn sign(&self, id: &str, timestamp: u64, body: &[u8]) -> String {
        let mut context = hmac::Context::with_key(&self.0);
        context.update(format!("{id}.{timestamp}.").as_bytes());
        context.update(body);
        format!("v1,{}", BASE64_STANDARD.encode(context.sign()))
    }
}

/// Returns the value of the `webhook-signature` header, with one signature for each key.
pub fn signature_header(keys: &[SigningKey], id: &str, timestamp: u64, body: &[u8]) -> String {
    keys.iter().map(|key| key.sign(id, timestamp, body)).collect::<Vec<_>>().join(" ")
}

/// Returns a new signing secret with 32 random bytes.
pub fn generate_signing_secret() -> Secret {
    Secret::new(format!("{PREFIX}{}", BASE64_STANDARD.encode(random::<32>())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_matches_the_reference_libraries() {
        let key = SigningKey::new(&Secret::new("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")).unwrap();
        let (id, body) = ("msg_p5jXN8AQM9LWM0D4loKWxJek", br#"{"test": 2432232314}"#);
        let expected = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
        assert_eq!(key.sign(id, 1_614_265_330, body), expected);
        assert_eq!(signature_header(&[key.clone(), key], id, 1_614_265_330, body), format!("{expected} {expected}"));
    }

    #[test]
    fn secrets_must_be_base64_of_24_to_64_bytes() {
        let is_valid = |bytes| SigningKey::new(&Secret::new(BASE64_STANDARD.encode(vec![7_u8; bytes]))).is_ok();
        assert_eq!([23, 24, 64, 65].map(is_valid), [false, true, true, false]);
        assert!(SigningKey::new(&Secret::new("whsec_correct horse battery staple and more")).is_err());
        assert!(SigningKey::new(&generate_signing_secret()).is_ok());
    }
}
