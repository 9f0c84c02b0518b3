//! Fuzzes the parser for clamd's requests. A stream must stay within its limit, however its bytes arrive.

#[path = "../../crates/clamd/src/request.rs"]
#[expect(dead_code, reason = "only the server reads the cause of an error")]
mod request;

use std::io::BufReader;

const MAX_BYTES: u64 = 300;

pub(crate) fn check(data: &[u8]) {
    for is_session in [false, true] {
        let mut rest = data;
        while request::read_command(&mut rest, is_session).is_ok() {}
    }
    let [whole, bytewise] = [data.len().max(1), 1].map(|capacity| {
        let mut content = Vec::new();
        let size = request::read_stream(&mut BufReader::with_capacity(capacity, data), &mut content, MAX_BYTES).ok();
        assert!(content.len() as u64 <= MAX_BYTES && size.is_none_or(|size| size == content.len() as u64));
        (size, content)
    });
    assert_eq!(whole, bytewise);
}
