//! Classifies Redis requests by how the proxy must handle them.

use resp::{Request, parse_integer};

use crate::writes::{self, Scope};

/// Length of the longest command name that the proxy recognizes.
const MAX_NAME: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    Get,
    Mget,
    Write(Scope),
    /// `AUTH`. `is_named_user` is `false` for the user `default`.
    Auth {
        is_named_user: bool,
    },
    /// `HELLO`, which may also authenticate.
    Hello {
        has_login: bool,
        is_named_user: bool,
    },
    Multi,
    Exec,
    Discard,
    Change(Change),
    /// A command such as `SUBSCRIBE`, after which the server no longer sends exactly one reply per request.
    Unpaired,
    Other,
}

/// A change to the connection's state, requested by a command. It takes effect only if the upstream Redis server
/// accepts the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// `SELECT`. The number is `None` if it is invalid.
    Database(Option<i64>),
    /// `HELLO`. Its reply shows the new protocol version.
    Protocol,
    /// `CLIENT TRACKING`.
    Tracking {
        enabled: bool,
    },
    Reset,
}

impl Command {
    pub(crate) fn of(request: &Request) -> Self {
        let is = |index, word| request.get(index).is_some_and(|argument| is_keyword(argument, word));
        let has_option = |word| (2..request.len()).any(|index| is(index, word));
        let is_named_user = |index| request.get(index).is_some_and(|user| user != b"default");
        match lower_case(request.name(), &mut [0; MAX_NAME]) {
            b"get" if request.len() == 2 => Self::Get,
            b"mget" if request.len() >= 2 => Self::Mget,
            b"auth" => Self::Auth { is_named_user: request.len() > 2 && is_named_user(1) },
            b"hello" => Self::Hello {
                has_login: has_option("auth"),
                is_named_user: (2..request.len()).any(|at| is(at, "auth") && is_named_user(at + 1)),
            },
            b"multi" => Self::Multi,
            b"exec" => Self::Exec,
            b"discard" => Self::Discard,
            b"select" => Self::Change(Change::Database(request.get(1).and_then(parse_integer))),
            b"reset" => Self::Change(Change::Reset),
            b"client" if is(1, "tracking") => Self::Change(Change::Tracking { enabled: !is(2, "off") }),
            b"client" if is(1, "reply") && !is(2, "on") => Self::Unpaired,
            b"script" if is(1, "debug") => Self::Unpaired,
            // These are writes only with certain options.
            b"getex" if request.len() == 2 => Self::Other,
            b"bitfield" if !has_option("set") && !has_option("incrby") => Self::Other,
            b"sort" | b"georadius" | b"georadiusbymember" if !has_option("store") && !has_option("storedist") => {
                Self::Other
            }
            name => Self::of_name(name),
        }
    }

    /// Classifies a request by its command name alone. Used when the request is too large to inspect.
    pub(crate) fn of_oversized(name: &[u8]) -> Self {
        match lower_case(name, &mut [0; MAX_NAME]) {
            b"get" => Self::Get,
            b"mget" => Self::Mget,
            // The effect of these commands depends on their arguments, so assume that replies can no longer be matched
            // to requests.
            b"" | b"auth" | b"hello" | b"client" => Self::Unpaired,
            name => Self::of_name(name),
        }
    }

    fn of_name(name: &[u8]) -> Self {
        match name {
            b"subscribe" | b"psubscribe" | b"ssubscribe" | b"unsubscribe" | b"punsubscribe" | b"sunsubscribe"
            | b"monitor" | b"sync" | b"psync" | b"replconf" | b"quit" => Self::Unpaired,
            name => writes::scope(name).map_or(Self::Other, Self::Write),
        }
    }
}

/// Returns whether `argument` is the option name `keyword`. Like Redis, ignores case and anything after a NUL byte.
fn is_keyword(argument: &[u8], keyword: &str) -> bool {
    argument.split(|byte| *byte == 0).next().is_some_and(|text| text.eq_ignore_ascii_case(keyword.as_bytes()))
}

/// Returns `name` in lower case, or unchanged if it is longer than any known name.
fn lower_case<'a>(name: &'a [u8], buffer: &'a mut [u8; MAX_NAME]) -> &'a [u8] {
    let Some(lower) = buffer.get_mut(..name.len()) else { return name };
    lower.copy_from_slice(name);
    lower.make_ascii_lowercase();
    lower
}
