//! Parses the `Content-Encoding` of an object in a bucket. The `archive` crate decodes the content.

use serde::{Deserialize, Serialize};

/// Maximum number of codings that are decoded.
const MAX_CODINGS: usize = 5;

/// An HTTP content coding.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Coding {
    Gzip,
    /// A zlib stream, or a raw Deflate stream.
    Deflate,
    Brotli,
    Zstd,
    Unsupported,
}

/// The codings that clients remove from an object when they download it. The default has none.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct ContentEncoding([Option<Coding>; MAX_CODINGS]);

impl ContentEncoding {
    /// The start of the name of the member that has the decoded content. The object's own name follows.
    pub const MEMBER_PREFIX: &'static str = "content-encoding/";

    /// Parses the header's value, and ignores tokens that are not codings, such as `aws-chunked` and `utf-8`.
    ///
    /// A single `gzip` or `zstd` gives the default, because such content is recognized by its signature.
    pub fn parse(header: &str) -> Self {
        let mut codings: Vec<_> = header.rsplit(',').filter_map(Coding::parse).collect();
        if matches!(codings[..], [Coding::Gzip | Coding::Zstd]) {
            return Self::default();
        }
        if codings.len() > MAX_CODINGS {
            codings = vec![Coding::Unsupported];
        }
        Self(std::array::from_fn(|index| codings.get(index).copied()))
    }

    /// Returns whether there is anything to decode.
    pub fn is_encoded(self) -> bool {
        self != Self::default()
    }

    /// Returns the codings in the order in which they must be removed.
    pub fn codings(self) -> impl Iterator<Item = Coding> {
        self.0.into_iter().flatten()
    }

    /// Returns the stored form, which has one byte per coding and is padded with zeros.
    pub fn to_bytes(self) -> [u8; MAX_CODINGS] {
        self.0.map(|coding| match coding {
            None => 0,
            Some(Coding::Gzip) => 1,
            Some(Coding::Deflate) => 2,
            Some(Coding::Brotli) => 3,
            Some(Coding::Zstd) => 4,
            Some(Coding::Unsupported) => 5,
        })
    }

    /// Reverses [`Self::to_bytes`]. A coding of a newer release is unsupported.
    pub fn from_bytes(bytes: [u8; MAX_CODINGS]) -> Self {
        Self(bytes.map(|byte| match byte {
            0 => None,
            1 => Some(Coding::Gzip),
            2 => Some(Coding::Deflate),
            3 => Some(Coding::Brotli),
            4 => Some(Coding::Zstd),
            _ => Some(Coding::Unsupported),
        }))
    }
}

impl Coding {
    fn parse(token: &str) -> Option<Self> {
        match token.trim().to_ascii_lowercase().as_str() {
            "gzip" | "x-gzip" => Some(Self::Gzip),
            "deflate" => Some(Self::Deflate),
            "br" => Some(Self::Brotli),
            "zstd" => Some(Self::Zstd),
            "compress" | "x-compress" | "dcb" | "dcz" => Some(Self::Unsupported),
            _ => None,
        }
    }
}
