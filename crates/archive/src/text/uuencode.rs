//! Finds the output of `uuencode`, in its traditional and its Base64 form.

use std::sync::LazyLock;

use memchr::memmem::Finder;

use super::Payload;
use crate::{
    mail::{lines, split_line, transfer},
    names,
};

const BEGIN: &[u8] = b"begin";
/// The first character of a line of 45 bytes. Encoders use this length for all lines but the last.
const FULL_LINE: u8 = b'M';

pub(super) fn find(text: &[u8]) -> Option<Payload> {
    static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(BEGIN));
    FINDER.find_iter(text).filter(|&at| at == 0 || text[at - 1] == b'\n').find_map(|at| block(text, at))
}

/// Returns the block at `start`, if a valid header and a line of data are there.
fn block(text: &[u8], start: usize) -> Option<Payload> {
    let (header, body) = split_line(&text[start..]);
    let (is_base64, name) = parse_header(header)?;
    let is_data = if is_base64 { transfer::is_base64_line } else { is_uuencoded_line };
    let end_line: &[u8] = if is_base64 { b"====" } else { b"end" };
    lines(body).find(|line| !line.trim_ascii().is_empty()).filter(|line| is_data(line))?;

    // Decoders do not validate lines, so everything up to the end line is data. Without that line, the block may be an
    // excerpt in a manual, and is damaged only if the text ends within it.
    let block = || lines(body).take_while(|line| parse_header(line).is_none());
    let end = block().position(|line| line.trim_ascii_end() == end_line);
    let count = end.unwrap_or_else(|| block().take_while(|line| is_data(line) || !line.ends_with(b"\n")).count());
    let length: usize = block().take(count).map(<[u8]>::len).sum();
    let body_start = start + header.len();
    let payload = if is_base64 {
        Payload::new(body_start..body_start + length, transfer::base64)
    } else {
        Payload::new(start..body_start + length, transfer::uuencode)
    };
    Some(Payload { name: Some(names::unix(name)), is_truncated: end.is_none() && length == body.len(), ..payload })
}

/// Parses `begin MODE NAME` or `begin-base64 MODE NAME`. Returns whether it is the latter, and the name.
pub(super) fn parse_header(line: &[u8]) -> Option<(bool, &[u8])> {
    let rest = line.strip_prefix(BEGIN)?;
    let base64 = rest.strip_prefix(b"-base64");
    let mode = base64.unwrap_or(rest).strip_prefix(b" ")?.trim_ascii();
    let digits = mode.iter().take_while(|byte| matches!(byte, b'0'..=b'7')).count();
    Some((base64.is_some(), mode[digits..].strip_prefix(b" ")?.trim_ascii_start()))
}

fn is_uuencoded_line(line: &[u8]) -> bool {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    let [length @ b' '..=b'`', symbols @ ..] = line.strip_suffix(b"\r").unwrap_or(line) else { return false };
    let needed = (usize::from((length - b' ') & 63) * 4).div_ceil(3);
    // Spaces at the end of a line may have been removed, and a checksum may follow the data.
    (*length == FULL_LINE || (needed..needed + 4).contains(&symbols.len()))
        && symbols.iter().take(needed).all(|symbol| matches!(symbol, b' '..=b'`'))
}
