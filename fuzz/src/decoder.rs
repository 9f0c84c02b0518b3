//! Fuzzes the RESP request decoder. For every input:
//!
//! - It does not panic, and memory use is proportional to the input size.
//! - No request exceeds the limits.
//! - The result is the same whether bytes arrive at once or one at a time.
//! - Decoded requests survive encoding and decoding again.
//! - The GET lookahead agrees with the decoder.

use resp::{Decoded, Decoder, Error, Limits, parse_get, write_request};

/// A decoded request: whether it was an inline command, and its arguments.
type Request = (bool, Vec<Vec<u8>>);

/// The decoder's final state. It has either failed with a protocol error or is waiting for input. `Waiting` holds the
/// number of unconsumed bytes.
#[derive(Debug, PartialEq)]
enum End {
    Failed(Error),
    Waiting(usize),
}

pub(crate) fn check(data: &[u8]) {
    let Some((choice, input)) = data.split_first() else { return };
    // Use small limits so that short inputs reach them.
    let limits =
        Limits { authenticated: choice & 1 == 0, arguments: 12, bulk: if choice & 2 == 0 { 512 << 20 } else { 40 } };
    let at_once = read(input, &limits, input.len());
    let byte_by_byte = read(input, &limits, 1);
    assert_eq!(at_once, byte_by_byte, "the result depends on the chunk size");

    check_lookahead(input);

    for (is_inline, args) in &at_once.0 {
        assert!(!args.is_empty(), "a request without a name");
        // The argument limits do not apply to inline commands, which are limited by line length.
        let is_within = args.len() <= limits.arguments && args.iter().all(|arg| arg.len() <= limits.bulk);
        assert!(is_within || *is_inline, "a request exceeds the limits: {args:?}");
        let mut written = Vec::new();
        write_request(args.iter().map(Vec::as_slice), &mut written);
        let exact_limits = Limits { authenticated: true, arguments: args.len(), bulk: written.len() };
        let (decoded, end) = read(&written, &exact_limits, written.len());
        assert_eq!((decoded, end), (vec![(false, args.clone())], End::Waiting(0)), "a request does not round-trip");
        if let [name, key] = &args[..]
            && name.eq_ignore_ascii_case(b"get")
            && key.len() < 100_000
        {
            let found = parse_get(&written).map(|(found, end)| (&written[found], end));
            assert_eq!(found, Some((&key[..], written.len())), "the lookahead missed a GET");
        }
    }
}

/// Checks that the lookahead and the decoder agree on the leading GETs in `input`.
fn check_lookahead(mut input: &[u8]) {
    let limits = Limits { authenticated: true, arguments: 12, bulk: 512 << 20 };
    while let Some((key, end)) = parse_get(input) {
        let mut decoder = Decoder::default();
        let decoded = decoder.decode(input, &limits);
        let Ok(Decoded::Request { request, consumed }) = decoded else {
            panic!("the lookahead found a GET, but the decoder returned {decoded:?}")
        };
        let args: Vec<&[u8]> = request.iter().collect();
        assert!(args.len() == 2 && args[0].eq_ignore_ascii_case(b"get"), "{args:?}");
        assert_eq!((args[1], consumed), (&input[key], end));
        input = &input[end..];
    }
}

/// Decodes `input` in chunks of `step` bytes, discarding consumed bytes as a connection does.
fn read(input: &[u8], limits: &Limits, step: usize) -> (Vec<Request>, End) {
    let mut decoder = Decoder::default();
    let (mut requests, mut start, mut end) = (Vec::new(), 0, 0);
    loop {
        let consumed = match decoder.decode(&input[start..end], limits) {
            Err(error) => return (requests, End::Failed(error)),
            Ok(Decoded::Incomplete) if end == input.len() => return (requests, End::Waiting(end - start)),
            Ok(Decoded::Incomplete) => {
                end = (end + step.max(1)).min(input.len());
                continue;
            }
            Ok(Decoded::Empty { consumed }) => consumed,
            Ok(Decoded::Request { request, consumed }) => {
                let is_inline = input[start] != b'*';
                let args = request.iter().map(<[u8]>::to_vec).collect();
                requests.push((is_inline, args));
                consumed
            }
        };
        assert!(consumed > 0 && consumed <= end - start, "consumed {consumed} of {}", end - start);
        start += consumed;
        // Allow 32 bytes of memory per input byte. An argument takes at least 6 bytes of input ("$0\r\n\r\n"), or 2 in
        // an inline command. It takes 16 bytes in memory, and vector growth can double that.
        assert!(decoder.memory() <= 1_024 + 32 * input.len(), "{} bytes of memory", decoder.memory());
    }
}
