use proptest::prelude::*;

use super::*;

const AUTHENTICATED: Limits = Limits { authenticated: true, arguments: 1024 * 1024, bulk: 512 * 1024 * 1024 };
const UNAUTHENTICATED: Limits = Limits { authenticated: false, ..AUTHENTICATED };

/// Requests, each as a list of arguments.
type Requests = Vec<Vec<Vec<u8>>>;

/// Returns all requests in `input` and the number of remaining bytes.
fn decode_all(input: &[u8]) -> Result<(Requests, usize), Error> {
    let mut decoder = Decoder::default();
    let (mut requests, mut at) = (Vec::new(), 0);
    loop {
        match decoder.decode(&input[at..], &AUTHENTICATED)? {
            Decoded::Incomplete => return Ok((requests, input.len() - at)),
            Decoded::Empty { consumed } => at += consumed,
            Decoded::Request { request, consumed } => {
                requests.push(request.iter().map(<[u8]>::to_vec).collect());
                at += consumed;
            }
        }
    }
}

fn decode_error(input: &[u8], limits: &Limits) -> Error {
    Decoder::default().decode(input, limits).expect_err("the input should be rejected")
}

#[test]
fn decodes_arrays_of_bulk_strings() {
    let (requests, rest) = decode_all(b"*2\r\n$3\r\nGET\r\n$3\r\na\r\n\r\n*1\r\n$4\r\nPING\r\n").unwrap();
    assert_eq!(requests, [vec![b"GET".to_vec(), b"a\r\n".to_vec()], vec![b"PING".to_vec()]]);
    assert_eq!(rest, 0);
}

#[test]
fn inline_commands_and_arrays_can_be_mixed() {
    let (requests, rest) = decode_all(b"PING\r\n\r\n*1\r\n$4\r\nPING\r\nGET a\n*0\r\n*-1\r\nGET").unwrap();
    let expected: [&[&[u8]]; 3] = [&[b"PING"], &[b"PING"], &[b"GET", b"a"]];
    assert_eq!(requests, expected);
    assert_eq!(rest, 3);
}

#[test]
fn protocol_errors_match_redis() {
    assert_eq!(decode_error(b"*x\r\n", &AUTHENTICATED), Error::ArrayLength);
    assert_eq!(decode_error(b"*10000000\r\n", &AUTHENTICATED), Error::ArrayLength);
    assert_eq!(decode_error(b"*1\r\n+3\r\n", &AUTHENTICATED), Error::NotABulk(b'+'));
    assert_eq!(decode_error(b"*1\r\n\r\n", &AUTHENTICATED), Error::NotABulk(b'\r'));
    assert_eq!(decode_error(b"*1\r\n$-1\r\n", &AUTHENTICATED), Error::BulkLength);
    assert_eq!(decode_error(b"*1\r\n$1073741824\r\n", &AUTHENTICATED), Error::BulkLength);
    assert_eq!(decode_error(&[b'*'; 70_000], &AUTHENTICATED), Error::ArrayHeaderTooLong);
    assert_eq!(decode_error(&[&b"*1\r\n"[..], &[b'$'; 70_000]].concat(), &AUTHENTICATED), Error::BulkHeaderTooLong);
    assert_eq!(decode_error(&[b'a'; 70_000], &AUTHENTICATED), Error::InlineTooLong);
    assert_eq!(decode_error(b"GET \"a\r\n", &AUTHENTICATED), Error::UnbalancedQuotes);
}

#[test]
fn unauthenticated_clients_have_lower_limits() {
    assert_eq!(decode_error(b"*11\r\n", &UNAUTHENTICATED), Error::UnauthenticatedArrayLength);
    assert_eq!(decode_error(b"*1\r\n$16385\r\n", &UNAUTHENTICATED), Error::UnauthenticatedBulkLength);
    assert!(matches!(Decoder::default().decode(b"*10\r\n$16384\r\n", &UNAUTHENTICATED), Ok(Decoded::Incomplete)));
}

#[test]
fn declared_lengths_allocate_no_memory() {
    let mut decoder = Decoder::default();
    assert!(matches!(decoder.decode(b"*1048576\r\n$536870912\r\n", &AUTHENTICATED), Ok(Decoded::Incomplete)));
    assert!(decoder.memory() < 1024, "{}", decoder.memory());
}

#[test]
fn from_skips_leading_arguments() {
    let mut decoder = Decoder::default();
    let Ok(Decoded::Request { request, .. }) = decoder.decode(b"CLIENT SETNAME me\r\n", &AUTHENTICATED) else {
        panic!()
    };
    assert_eq!(request.from(1).name(), b"SETNAME");
    assert_eq!(request.from(9).len(), 0);
}

fn requests() -> impl Strategy<Value = Vec<Vec<Vec<u8>>>> {
    let argument = prop::collection::vec(any::<u8>(), 0..40);
    prop::collection::vec(prop::collection::vec(argument, 1..6), 0..8)
}

fn encode(requests: &[Vec<Vec<u8>>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for request in requests {
        bytes.extend_from_slice(format!("*{}\r\n", request.len()).as_bytes());
        for argument in request {
            bytes.extend_from_slice(format!("${}\r\n", argument.len()).as_bytes());
            bytes.extend_from_slice(argument);
            bytes.extend_from_slice(b"\r\n");
        }
    }
    bytes
}

proptest! {
    #[test]
    fn requests_decode_with_any_chunk_size(requests in requests(), chunk_size in 1usize..50) {
        let bytes = encode(&requests);
        let (mut decoder, mut got, mut start) = (Decoder::default(), Vec::new(), 0);
        for end in (0..bytes.len()).step_by(chunk_size).chain([bytes.len()]) {
            while let Decoded::Request { request, consumed } = decoder.decode(&bytes[start..end], &AUTHENTICATED).unwrap() {
                got.push(request.iter().map(<[u8]>::to_vec).collect::<Vec<_>>());
                start += consumed;
            }
        }
        prop_assert_eq!(got, requests);
        prop_assert_eq!(start, bytes.len());
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let _ = decode_all(&bytes);
    }

    #[test]
    fn chunking_does_not_change_the_result_for_malformed_input(
        bytes in prop::collection::vec(prop::sample::select(b"*$123-\r\n\"' xPG\0".to_vec()), 0..60)
    ) {
        let unsplit = decode_all(&bytes);
        let (mut decoder, mut got, mut start) = (Decoder::default(), Vec::new(), 0);
        let mut failure = None;
        'pieces: for end in 0..=bytes.len() {
            loop {
                match decoder.decode(&bytes[start..end], &AUTHENTICATED) {
                    Ok(Decoded::Incomplete) => break,
                    Ok(Decoded::Empty { consumed }) => start += consumed,
                    Ok(Decoded::Request { request, consumed }) => {
                        got.push(request.iter().map(<[u8]>::to_vec).collect::<Vec<_>>());
                        start += consumed;
                    }
                    Err(error) => {
                        failure = Some(error);
                        break 'pieces;
                    }
                }
            }
        }
        match unsplit {
            Ok((requests, rest)) => prop_assert_eq!((requests, rest, None), (got, bytes.len() - start, failure)),
            Err(error) => prop_assert_eq!(Some(error), failure),
        }
    }
}
