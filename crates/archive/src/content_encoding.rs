//! Decodes an object as its `Content-Encoding` declares. Nothing is probed, because clients trust the header too.

use types::{Coding, ContentEncoding};

use crate::{
    MAX_NAME_BYTES,
    compression::Codec,
    error::{Fault, Result},
    format::{BROTLI, COMPRESSED, Format},
    walker::Walker,
};

/// Returns whether unpacking `bytes` as `format` already gives the decoded content.
pub(crate) fn is_decoded_by(format: &Format, encoding: ContentEncoding, bytes: &[u8]) -> bool {
    let mut codings = encoding.codings();
    match (codings.next(), codings.next()) {
        (Some(Coding::Brotli), None) => format.is(&BROTLI),
        (Some(Coding::Deflate), None) => format.is(&COMPRESSED) && Codec::detect(bytes) == Some(Codec::Zlib),
        _ => false,
    }
}

/// Passes the decoded content to the walker. It keeps the object's name, which rules may test.
pub(crate) fn unpack(encoding: ContentEncoding, bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    let codings: Vec<_> = encoding.codings().collect();
    decode(&codings, bytes, walker)
}

fn decode(codings: &[Coding], bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    let Some((outer, inner)) = codings.split_first() else { return Ok(()) };
    let codec = match outer {
        Coding::Gzip => Codec::Gzip,
        Coding::Deflate => Codec::of_deflate(bytes),
        Coding::Brotli => Codec::Brotli,
        Coding::Zstd => Codec::Zstd,
        Coding::Unsupported => return Err(Fault::unsupported("the object's Content-Encoding").into()),
    };
    let mut decoder = codec.decoder(bytes, walker.deadline());
    let mut content = walker.read_member(&mut decoder)?;
    let trailing = decoder.trailing();
    drop(decoder); // frees its window
    if inner.is_empty() || content.bytes().is_empty() {
        let name = member_name(walker.archive_name());
        walker.emit(&name, content)?;
    } else {
        if let Some(fault) = content.fault.take() {
            walker.problem(fault);
        }
        decode(inner, content.bytes(), walker)?;
        walker.recycle(content);
    }
    walker.trailing(trailing)
}

/// Returns a name that is short enough to keep its prefix.
fn member_name(object: &str) -> String {
    let object = object.replace('\0', "\u{fffd}");
    let excess = (ContentEncoding::MEMBER_PREFIX.len() + object.len()).saturating_sub(MAX_NAME_BYTES);
    [ContentEncoding::MEMBER_PREFIX, &object[object.ceil_char_boundary(excess)..]].concat()
}
