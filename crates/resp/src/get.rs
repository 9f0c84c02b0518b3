//! A fast parser for GET requests in the form that client libraries send. Used to look ahead in a pipeline.
//!
//! This is a second parser of untrusted input, so it accepts only one form of request. It must parse that form exactly
//! as [`Decoder`](crate::Decoder) does. A property test and the fuzz target check that the two parsers agree.

use std::ops::Range;

/// Maximum number of digits in a key length.
const MAX_DIGITS: usize = 5;

/// Parses `*2 $3 GET $n key` at the start of `input`. Returns the key's range and the offset just past the request, or
/// `None` for any other or incomplete input.
#[inline]
pub fn parse_get(input: &[u8]) -> Option<(Range<usize>, usize)> {
    const HEAD: &[u8] = b"*2\r\n$3\r\n";
    let rest = input.strip_prefix(HEAD)?;
    let (name, rest) = rest.split_at_checked(3)?;
    let rest = rest.strip_prefix(b"\r\n$")?;
    if !name.eq_ignore_ascii_case(b"get") {
        return None;
    }
    let (mut length, mut digits) = (0usize, 0);
    while let Some(digit) = rest.get(digits).map(|byte| byte.wrapping_sub(b'0')).filter(|digit| *digit <= 9) {
        length = length * 10 + usize::from(digit);
        digits += 1;
        if digits > MAX_DIGITS {
            return None; // longer than any key
        }
    }
    if digits == 0 || (rest[0] == b'0' && digits > 1) || rest.get(digits..digits + 2)? != b"\r\n" {
        return None;
    }
    let start = HEAD.len() + 3 + 3 + digits + 2;
    let end = start + length;
    // Like the decoder, skip the final CRLF without checking it.
    (input.len() >= end + 2).then_some((start..end, end + 2))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Decoded, Decoder, Limits, write_request};

    const AUTHENTICATED: Limits = Limits { authenticated: true, arguments: 1024 * 1024, bulk: 512 * 1024 * 1024 };

    fn get(input: &str) -> Option<&str> {
        parse_get(input.as_bytes()).map(|(key, _)| &input[key])
    }

    #[test]
    fn parses_only_complete_gets_in_any_case() {
        assert_eq!(get("*2\r\n$3\r\nGET\r\n$1\r\na\r\n"), Some("a"));
        assert_eq!(get("*2\r\n$3\r\nget\r\n$0\r\n\r\n"), Some(""));
        let complete = "*2\r\n$3\r\nGeT\r\n$12\r\nabcdefghijkl\r\n";
        assert_eq!(get(&format!("{complete}PING\r\n")), Some("abcdefghijkl"));
        for length in 0..complete.len() {
            assert_eq!(get(&complete[..length]), None, "{length}");
        }
        for other in ["*2\r\n$3\r\nSET\r\n$1\r\na\r\n", "*3\r\n$3\r\nGET\r\n$1\r\na\r\n$1\r\nb\r\n", "GET a\r\n"] {
            assert_eq!(get(other), None, "{other:?}");
        }
    }

    #[test]
    fn invalid_lengths_fall_back_to_the_decoder() {
        for length in ["", "-1", "+1", "01", "1 ", "999999", "99999999999999999999"] {
            assert_eq!(get(&format!("*2\r\n$3\r\nGET\r\n${length}\r\na\r\n")), None, "{length:?}");
        }
    }

    /// Generates a GET request with up to 2 bytes changed and up to 3 cut off, so that most inputs are almost valid.
    fn mutated_get() -> impl Strategy<Value = Vec<u8>> {
        let key = prop::collection::vec(any::<u8>(), 0..120);
        let changes = prop::collection::vec(
            (any::<prop::sample::Index>(), prop::sample::select(b"*$0123-+\r\n GETget\0".to_vec())),
            0..3,
        );
        (key, changes, 0usize..4).prop_map(|(key, changes, cut)| {
            let mut bytes = Vec::new();
            write_request([b"GET".as_slice(), &key].into_iter(), &mut bytes);
            for (at, byte) in changes {
                let at = at.index(bytes.len().min(24));
                bytes[at] = byte;
            }
            bytes.truncate(bytes.len() - cut.min(bytes.len()));
            bytes
        })
    }

    proptest! {
        #[test]
        fn fast_path_agrees_with_the_decoder(input in mutated_get()) {
            if let Some((key, end)) = parse_get(&input) {
                let mut decoder = Decoder::default();
                let decoded = decoder.decode(&input, &AUTHENTICATED).expect("the decoder accepts every input that the fast path does");
                let Decoded::Request { request, consumed } = decoded else { panic!("{decoded:?}") };
                let arguments: Vec<&[u8]> = request.iter().collect();
                prop_assert_eq!(arguments.len(), 2);
                prop_assert!(arguments[0].eq_ignore_ascii_case(b"get"));
                prop_assert_eq!((arguments[1], consumed), (&input[key], end));
            }
        }

        #[test]
        fn parses_every_get_that_clients_encode(key in prop::collection::vec(any::<u8>(), 0..2000)) {
            let mut bytes = Vec::new();
            write_request([b"GET".as_slice(), &key].into_iter(), &mut bytes);
            let end = bytes.len();
            prop_assert_eq!(parse_get(&bytes).map(|(found, end)| (bytes[found].to_vec(), end)), Some((key, end)));
        }
    }
}
