//! Reads the text around a hit. The leader decides which bytes the caller's role may read.

use client::{Cluster, locate};
use protocol::v1;
use serde::{Deserialize, Serialize};
use types::Digest;
use utoipa::ToSchema;

use crate::{
    HitLocation, ReportPlace,
    readable::{self, Edge, Encoding, GAP},
};

/// The hit whose surrounding text to read. The fields are those of a place and of its `context`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct HitContextRequest {
    pub corpus: String,
    pub path: String,
    /// The place's `sha256`, if it is an archive member.
    #[schema(value_type = Option<String>)]
    pub member_sha256: Option<Digest>,
    #[schema(value_type = String)]
    pub file_sha256: Digest,
    pub segment: u32,
    pub offset: u64,
    pub length: u64,
}

/// A hit with the text around it. Characters that cannot be printed are replaced with `·`. In binary data, one
/// `·` replaces everything between two readable strings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct HitContext {
    pub before: String,
    pub text: String,
    pub after: String,
}

impl ReportPlace {
    /// Returns the request for the text around the hit, if it is in the contents of an existing file.
    pub fn context_request(&self) -> Option<HitContextRequest> {
        let HitLocation { file_sha256, segment, offset, length } = self.context?;
        let (corpus, path) = (self.corpus.clone(), self.path.clone());
        let member_sha256 = self.sha256.filter(|_| !self.member.is_empty());
        Some(HitContextRequest { corpus, path, member_sha256, file_sha256, segment, offset, length })
    }
}

/// Has a worker read the text around a hit. The read is recorded in the audit log.
pub async fn context(cluster: &Cluster, request: &HitContextRequest) -> Result<HitContext, client::Error> {
    let file = locate::stored_file(&request.corpus, &request.path, request.file_sha256);
    let window = v1::ByteRange::around_match(request.offset, request.length);
    let inspection = v1::Inspection {
        member_sha256: request.member_sha256.map(|it| it.as_bytes().to_vec()).unwrap_or_default(),
        windows: vec![window],
        ..Default::default()
    };
    let response = cluster.inspect_file(v1::StoredFile { segment: Some(request.segment), ..file }, inspection).await?;
    let bytes = response.windows.first().map(Vec::as_slice).unwrap_or_default();
    Ok(decode(bytes, request.offset - window.offset, request.length))
}

/// Splits `bytes` around the match at `offset`, and decodes them in the match's encoding.
fn decode(bytes: &[u8], offset: u64, length: u64) -> HitContext {
    let clamp = |at: u64| usize::try_from(at).unwrap_or(usize::MAX).min(bytes.len());
    let (start, end) = (clamp(offset), clamp(offset.saturating_add(length)));
    // A token's match includes its boundaries, so it may start or end within a character.
    let is_utf16 = |pair: &[u8]| matches!(pair, [b'!'..=b'~', 0, 1..=255, 0..=8]);
    let (encoding, parts) = if let Some(at) = bytes[start..end].windows(4).rposition(is_utf16) {
        let start = start + at % 2;
        let mut end = end - (end - start) % 2;
        // A boundary in binary data often decodes as an East Asian letter.
        if matches!(bytes[start..end], [.., 0, _, 1..=255]) {
            end -= 2;
        }
        (Encoding::Utf16, [&bytes[start % 2..start], &bytes[start..end], &bytes[end..]])
    } else {
        let align = |at: usize| at + bytes[at..].iter().take_while(|byte| (0x80..0xc0).contains(*byte)).count();
        let (start, end) = (align(start), align(end));
        (Encoding::Utf8, [&bytes[..start], &bytes[start..end], &bytes[end..]])
    };
    let decoded = parts.map(|part| encoding.decode(part));
    let is_binary = decoded.iter().any(|part| part.contains(|it: char| it < '\t' || it == '\u{ffff}'));
    let [before, matched, after] = decoded.map(|part| part.chars().map(readable::printable).collect::<String>());
    let (left, rest) = matched.split_at(matched.find(char::is_alphanumeric).unwrap_or_default());
    let (text, right) = rest.split_at(rest.trim_end_matches(|it: char| !it.is_alphanumeric()).len());
    if !is_binary {
        return HitContext { before: before + left, text: text.to_owned(), after: format!("{right}{after}") };
    }
    let before = readable::strings(parts[0], (!left.contains(GAP)).then_some((Edge::End, encoding)));
    let after = readable::strings(parts[2], (!right.contains(GAP)).then_some((Edge::Start, encoding)));
    let [before, text, after] =
        [before + left, text.to_owned(), format!("{right}{after}")].map(|part| readable::join_gaps(&part));
    HitContext { before, text, after }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(bytes: &[u8], offset: u64, length: u64) -> String {
        let HitContext { before, text, after } = decode(bytes, offset, length);
        format!("{before}[{text}]{after}")
    }

    #[test]
    fn utf16_is_decoded_at_the_alignment_of_the_match() {
        let text: Vec<u8> = "to a.example:443".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let shifted = [&[7][..], &text[..]].concat();
        for (offset, length) in [(6, 18), (5, 20), (4, 22)] {
            assert_eq!(shown(&text, offset, length), "to [a.example]:443");
            assert_eq!(shown(&shifted, offset + 1, length), "to [a.example]:443");
        }
    }

    #[test]
    fn binary_data_shows_only_its_strings() {
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        let cell = b"\xd8\xff\xff\xffvk\x09\0\x38\x5e\x21\0\x01\0ImagePath\0\xc0\xff\xff\xff".to_vec();
        let hive = [cell, utf16(r"C:\moth.sys"), b"\x90\x4e\0\0\0".to_vec(), utf16("Служба")].concat();
        for (offset, length) in [(34, 16), (32, 20)] {
            assert_eq!(shown(&hive, offset, length), r"·ImagePath·C:\[moth.sys]·Служба");
        }
        assert_eq!(shown(b"\x01x\0a.example:80\0\0q", 2, 11), "·[a.example]:80·");
        assert_eq!(shown(&utf16("接続 a.example失敗"), 4, 22), "接続 [a.example]失敗");
    }

    #[test]
    fn context_is_printable_for_any_bytes_and_range() {
        assert_eq!(shown("\x1b«a.example»\u{202e}\n".as_bytes(), 2, 11), "·«[a.example]»··");
        assert_eq!(shown(b"ab\xff", 9, u64::MAX), "ab·[]");
    }
}
