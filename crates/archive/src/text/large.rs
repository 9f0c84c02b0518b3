//! Detects encoded files in a text of any size, with bounded memory.

use super::{HEAD_BYTES, finders_for_part, has_payload, head, markup, narrow, runs, split_encoding};
use crate::long_pass::{self, Poll};

/// Number of bytes that consecutive steps share, so that one of them has a payload's header and its first data.
const OVERLAP_BYTES: usize = 128 << 10;

/// Like [`super::detect`], but converts and searches one step at a time, and polls between the steps.
pub(crate) fn detect_large(bytes: &[u8], poll: Poll<'_>) -> bool {
    let Some((units, decode)) = split_encoding(bytes) else { return false };
    let steps = || long_pass::steps(units, OVERLAP_BYTES, poll).map(move |(_, step)| narrow(step, decode));
    let start = narrow(&units[..units.len().min(2 * HEAD_BYTES)], decode);
    let has_run = steps().any(|text| runs::sample(&text, 0).is_some());
    let is_markup = markup::starts_with_tag(&start)
        || if has_run { steps().any(|text| markup::has_tag(&text)) } else { markup::has_tag(head(&start)) };
    steps().any(|text| has_payload(&text, finders_for_part(&start, &text, has_run, is_markup)))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::long_pass::STEP_BYTES;

    #[test]
    fn payload_across_two_steps_is_found_in_utf_16_with_bare_cr() {
        let encode = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
        let mut bytes = [vec![0xff, 0xfe], encode("a log.\r\n").repeat(STEP_BYTES / 16 - 1)].concat();
        bytes.extend(encode("\rbegin 644 a\r#86)C\r`\rend\r"));
        assert!(detect_large(&bytes, &|| false));

        // Without its first letter, the header is ordinary text.
        bytes[STEP_BYTES - 12] = b' ';
        let polls = Cell::new(0);
        assert!(!detect_large(&bytes, &|| polls.replace(polls.get() + 1) > 0));
        assert_eq!(polls.get(), 2);
    }
}
