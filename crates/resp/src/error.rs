//! Protocol errors, which end a connection.

/// An error that makes the request stream unreadable. The messages match Redis's. The server sends the message and
/// closes the connection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("Protocol error: too big mbulk count string")]
    ArrayHeaderTooLong,
    #[error("Protocol error: invalid multibulk length")]
    ArrayLength,
    #[error("Protocol error: unauthenticated multibulk length")]
    UnauthenticatedArrayLength,
    #[error("Protocol error: too big bulk count string")]
    BulkHeaderTooLong,
    #[error("Protocol error: expected '$', got '{}'", char::from(*.0))]
    NotABulk(u8),
    #[error("Protocol error: invalid bulk length")]
    BulkLength,
    #[error("Protocol error: unauthenticated bulk length")]
    UnauthenticatedBulkLength,
    #[error("Protocol error: too big inline request")]
    InlineTooLong,
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
}

impl Error {
    /// Returns the Redis error reply, starting with the error code. Unlike the `Display` text, the reply contains the
    /// offending byte verbatim.
    pub fn reply(&self) -> Vec<u8> {
        match self {
            Self::NotABulk(byte) => [b"ERR Protocol error: expected '$', got '", &[*byte][..], b"'"].concat(),
            other => format!("ERR {other}").into_bytes(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reply_contains_the_offending_byte_verbatim() {
        assert_eq!(Error::NotABulk(0xff).reply(), b"ERR Protocol error: expected '$', got '\xff'");
        assert_eq!(Error::BulkLength.reply(), b"ERR Protocol error: invalid bulk length");
    }
}
