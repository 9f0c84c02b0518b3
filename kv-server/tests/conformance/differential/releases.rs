//! The known differences between Redis 7.0, which kv-server follows, and later releases of Redis and Valkey.
//! `docs/key-value/redis-compatibility.md` summarizes them.

use super::generate::{Conversation, Request, is_write};
use crate::wire::{Connection, Reply};

/// The major and minor version.
type Version = [u32; 2];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Release {
    Redis(Version),
    Valkey(Version),
}

/// The way in which a comparison allows for a difference.
enum Allow {
    /// Requests that start with these words are not sent.
    Omit(&'static str),
    /// The same, inside a transaction only.
    OmitInTransaction(&'static str),
    /// Requests are not sent if the function returns `true`.
    OmitIf(fn(&Request) -> bool),
    /// Malformed and mutated requests are not sent.
    OmitMalformed,
    /// Errors that start with this text may continue differently.
    Wording(&'static str),
}

use Allow::{Omit, OmitIf, OmitInTransaction, OmitMalformed, Wording};
use Release::{Redis, Valkey};

/// The latest releases that have been compared with kv-server.
const LATEST_CHECKED: [Release; 2] = [Redis([8, 8]), Valkey([9, 1])];

/// Valkey's first release.
const VALKEY: Release = Valkey([7, 2]);

/// Each difference, with the earliest releases that may have it.
const DIFFERENCES: &[(&[Release], Allow)] = &[
    // A failed login gets no reply if an earlier reply has not been sent yet.
    (&[Redis([7, 2]), VALKEY], Omit("AUTH")),
    (&[Redis([7, 2]), VALKEY], Omit("HELLO 2 AUTH")),
    // A connection's name is checked only up to a NUL byte.
    (&[Redis([7, 2]), VALKEY], OmitIf(|request| follows(request, "SETNAME", |name| name.contains(&0)))),
    // The text has changed.
    (&[Redis([7, 2]), VALKEY], Omit("COMMAND HELP")),
    // Empty and negative cursors are rejected.
    (&[Redis([7, 4]), VALKEY], OmitIf(|request| follows(request, "SCAN", |cursor| matches!(cursor, [] | [b'-', ..])))),
    // Vector sets, or Lua, are a built-in module.
    (&[Redis([8, 0]), VALKEY], Omit("MODULE LIST")),
    // Without arguments, the message ends after the name.
    (&[Redis([8, 2])], Wording("ERR unknown command")),
    // An overlong length ends the connection without an error.
    (&[Redis([8, 2])], OmitIf(|request| request.bytes.starts_with(b"*1\r\n$") && request.bytes.len() > 65_536)),
    // Text may follow a closing quote, and line ends are checked.
    (&[VALKEY], OmitMalformed),
    // After a line of spaces, 8.1 reads the next request as inline commands.
    (&[VALKEY], OmitIf(|request| request.bytes == b"  \r\n")),
    // These abort the transaction.
    (&[VALKEY], OmitInTransaction("MULTI")),
    (&[VALKEY], OmitInTransaction("WATCH")),
    // Unknown types are rejected.
    (&[VALKEY], Omit("SCAN 0 TYPE")),
    // Extra arguments are ignored.
    (&[VALKEY], OmitIf(|request| request.starts_with("CLIENT UNBLOCK") && request.parts.len() > 4)),
];

/// The commands, besides writes, that are compared with releases after [`LATEST_CHECKED`]. Their replies hold the
/// stored data, and cannot change without breaking clients.
const STABLE: [&str; 11] =
    ["GET", "MGET", "GETRANGE", "STRLEN", "EXISTS", "TYPE", "TTL", "DBSIZE", "ECHO", "SELECT 0", "SELECT 1"];

impl Release {
    /// Asks the server on `port` for its release.
    pub(crate) fn of(port: u16) -> Self {
        let info = Connection::open(port).unwrap().call(&["INFO", "server"]).unwrap().text();
        let version = |field: &str| {
            let mut numbers = info.lines().find_map(|line| line.strip_prefix(field))?.split('.');
            Some([numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?])
        };
        // Valkey reports a `redis_version` too.
        match version("valkey_version:") {
            Some(version) => Valkey(version),
            None => Redis(version("redis_version:").expect("INFO has the version")),
        }
    }

    /// Returns whether this is the release that kv-server follows.
    pub(crate) fn is_reference(self) -> bool {
        self == Redis([7, 0])
    }

    /// Returns whether the differences of this release are known. Later ones may have new commands, options, fields and
    /// wording.
    pub(crate) fn is_checked(self) -> bool {
        LATEST_CHECKED.iter().any(|latest| latest.is_at_least(self))
    }

    fn is_at_least(self, other: Self) -> bool {
        match (self, other) {
            (Redis(version), Redis(other)) | (Valkey(version), Valkey(other)) => version >= other,
            (Redis(_), Valkey(_)) | (Valkey(_), Redis(_)) => false,
        }
    }

    fn differences(self) -> impl Iterator<Item = &'static Allow> {
        let applies = move |since: &[Self]| since.iter().any(|since| self.is_at_least(*since));
        DIFFERENCES.iter().filter(move |(since, _)| applies(since)).map(|(_, allow)| allow)
    }

    /// Removes the requests that this release is known to treat differently.
    pub(crate) fn restrict(self, conversation: &mut Conversation) {
        let mut is_in_transaction = false;
        conversation.requests.retain(|request| {
            let is_omitted = self.omits(request, is_in_transaction);
            // Each generated transaction ends with RESET.
            is_in_transaction = (is_in_transaction || request.starts_with("MULTI")) && !request.starts_with("RESET");
            !is_omitted
        });
        if !self.is_checked() || self.differences().any(|allow| matches!(allow, OmitMalformed)) {
            conversation.unpredictable.clear();
        }
        conversation.unpredictable.retain(|request| !self.omits(request, false));
    }

    fn omits(self, request: &Request, is_in_transaction: bool) -> bool {
        let is_stable = STABLE.iter().any(|words| request.starts_with(words)) || is_write(request);
        if !self.is_checked() && !is_stable {
            return true;
        }
        self.differences().any(|allow| match allow {
            Omit(words) => request.starts_with(words),
            OmitInTransaction(words) => is_in_transaction && request.starts_with(words),
            OmitIf(is_omitted) => is_omitted(request),
            OmitMalformed | Wording(_) => false,
        })
    }

    /// Returns whether this release explains why its reply differs from ours.
    pub(crate) fn explains(self, theirs: &Reply, ours: &Reply) -> bool {
        let is_error = |reply: &Reply, start: &str| reply.is_error() && reply.text().starts_with(start);
        if !self.is_checked() {
            // An extra argument may have become an option.
            return (theirs.is_error() && ours.is_error()) || is_error(ours, "ERR wrong number of arguments");
        }
        self.differences()
            .any(|allow| matches!(allow, Wording(start) if is_error(theirs, start) && is_error(ours, start)))
    }
}

/// Returns whether `request` has the word `keyword`, followed by an argument that `matches` accepts.
fn follows(request: &Request, keyword: &str, matches: fn(&[u8]) -> bool) -> bool {
    request.parts.windows(2).any(|pair| pair[0] == keyword.as_bytes() && matches(&pair[1]))
}

#[test]
fn later_releases_may_change_wording_but_not_values() {
    let error = |text: &str| Reply::Line(b'-', text.into());
    let value = |text: &str| Reply::Blob(b'$', Some(text.into()));
    for later in [Redis([99, 0]), Valkey([99, 0])] {
        assert!(later.explains(&error("ERR new words"), &error("ERR old words")));
        assert!(!later.explains(&value("a"), &value("b")));
        assert!(!later.explains(&value("a"), &error("ERR failed")));
        assert!(!later.explains(&error("READONLY replica"), &Reply::Line(b'+', b"OK".to_vec())));
    }
    assert!(!Redis([8, 0]).explains(&error("ERR new words"), &error("ERR old words")));
    assert_eq!(Redis([7, 0]).differences().count(), 0);
}
