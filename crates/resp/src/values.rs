//! Parses the replies to `GET` and `MGET`.

use crate::parse_integer;

/// Returns the values in a complete reply to `GET` or `MGET`, with `None` for a missing key.
///
/// Accepts a bulk string, a null of either protocol version, or an array of those. Returns `None` for any other reply,
/// such as an error or `QUEUED`.
pub fn parse_values(reply: &[u8]) -> Option<Vec<Option<&[u8]>>> {
    let (count, mut rest) = match reply.strip_prefix(b"*") {
        Some(array) => length(array)?,
        None => (1, reply),
    };
    let mut values = Vec::new();
    for _ in 0..count {
        if let Some(tail) = rest.strip_prefix(b"$-1\r\n").or_else(|| rest.strip_prefix(b"_\r\n")) {
            values.push(None);
            rest = tail;
        } else {
            let (length, tail) = length(rest.strip_prefix(b"$")?)?;
            let (value, tail) = tail.split_at_checked(length)?;
            values.push(Some(value));
            rest = tail.strip_prefix(b"\r\n")?;
        }
    }
    rest.is_empty().then_some(values)
}

/// Parses a non-negative length and its line terminator, and returns the remaining input.
fn length(input: &[u8]) -> Option<(usize, &[u8])> {
    let (digits, rest) = input.split_at(input.iter().position(|byte| *byte == b'\r')?);
    Some((parse_integer(digits)?.try_into().ok()?, rest.strip_prefix(b"\r\n")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_values_and_both_kinds_of_null() {
        assert_eq!(parse_values(b"$2\r\n\r\n\r\n"), Some(vec![Some(&b"\r\n"[..])]));
        assert_eq!(parse_values(b"*3\r\n$-1\r\n$0\r\n\r\n_\r\n"), Some(vec![None, Some(&b""[..]), None]));
    }

    #[test]
    fn other_replies_have_no_values() {
        for reply in ["+QUEUED\r\n", "-ERR\r\n", "*-1\r\n", "*1\r\n:1\r\n", "*9999999999\r\n", "$2\r\na", "_\r\n_\r\n"]
        {
            assert_eq!(parse_values(reply.as_bytes()), None, "{reply:?}");
        }
    }
}
