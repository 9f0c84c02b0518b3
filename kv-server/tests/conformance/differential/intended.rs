//! The intended differences from Redis 7.0, with their reasons.

use super::generate::Request;
use crate::wire::{Reply, request};

/// The extent to which two replies must still agree.
enum Agree {
    /// Both are of the same type, and neither is an error.
    Kind,
    /// Both are lists, and kv-server's is shorter.
    Fewer,
    /// Both have the same elements, in any order.
    AnyOrder,
    /// kv-server succeeds whenever Redis does.
    NoError,
    /// Redis has the command, and kv-server reports it as unknown.
    Unknown,
    /// Redis reports that cluster support is disabled, whereas kv-server emulates the command.
    Emulated,
    /// Like `Emulated`, and kv-server replies OK.
    EmulatedOk,
    /// kv-server rejects a cursor that Redis accepts.
    NoSuchCursor,
    /// kv-server refuses the command as a write.
    Refused,
}

struct Intended {
    /// The leading words of the request.
    request: &'static str,
    agree: Agree,
    why: &'static str,
}

impl Intended {
    const fn new(request: &'static str, agree: Agree, why: &'static str) -> Self {
        Self { request, agree, why }
    }
}

const FEWER_COMMANDS: &str = "kv-server has fewer commands";

const SINGLE_NODE_CLUSTER: &str = "a standalone server acts as a cluster node that owns all slots";

const NO_CLUSTER: &str = "ERR This instance has cluster support disabled";

const OWN_HELP: &str = "lists only the supported subcommands";

const OTHER_TYPES: &str = "all values are strings, so commands for other types are unsupported";

const BYTES_ONLY: &str = "values are returned as bytes, without computation";

const INTENDED: &[Intended] = &[
    Intended::new("SCAN", Agree::Kind, "key order and cursors are implementation-defined"),
    Intended::new("SCAN", Agree::NoSuchCursor, "cursors that the server did not issue are rejected"),
    Intended::new("KEYS", Agree::AnyOrder, "key order is implementation-defined"),
    Intended::new("RANDOMKEY", Agree::Kind, "random"),
    Intended::new("MEMORY USAGE", Agree::Kind, "the data structures differ"),
    Intended::new("MEMORY", Agree::NoError, "allocator statistics"),
    Intended::new("TIME", Agree::Kind, "the time changes"),
    Intended::new("INFO", Agree::Kind, "the fields differ"),
    Intended::new("CLIENT ID", Agree::Kind, "each server assigns its own IDs"),
    Intended::new("CLIENT INFO", Agree::Kind, "ports, ages, sizes"),
    Intended::new("CLIENT LIST", Agree::Kind, "ports, ages, sizes"),
    Intended::new("HELLO", Agree::Kind, "includes the version and the connection ID"),
    Intended::new("CONFIG SET", Agree::Refused, "settings are fixed at startup"),
    Intended::new("COMMAND", Agree::Fewer, FEWER_COMMANDS),
    Intended::new("COMMAND COUNT", Agree::Kind, FEWER_COMMANDS),
    Intended::new("COMMAND DOCS", Agree::Kind, "shorter texts"),
    Intended::new("READONLY", Agree::EmulatedOk, SINGLE_NODE_CLUSTER),
    Intended::new("READWRITE", Agree::EmulatedOk, SINGLE_NODE_CLUSTER),
    Intended::new("ASKING", Agree::EmulatedOk, SINGLE_NODE_CLUSTER),
    Intended::new("CLUSTER", Agree::Emulated, SINGLE_NODE_CLUSTER),
    Intended::new("ROLE", Agree::Kind, "Redis runs as a replica in this test, so that it refuses writes"),
    Intended::new("LOLWUT", Agree::Unknown, "an Easter egg"),
    Intended::new("CLIENT HELP", Agree::Kind, OWN_HELP),
    Intended::new("CONFIG HELP", Agree::Kind, OWN_HELP),
    Intended::new("OBJECT", Agree::Unknown, "Redis internals"),
    Intended::new("CONFIG GET", Agree::Kind, "the settings differ"),
    Intended::new("HGET", Agree::Unknown, OTHER_TYPES),
    Intended::new("HGETALL", Agree::Unknown, OTHER_TYPES),
    Intended::new("HLEN", Agree::Unknown, OTHER_TYPES),
    Intended::new("LLEN", Agree::Unknown, OTHER_TYPES),
    Intended::new("LRANGE", Agree::Unknown, OTHER_TYPES),
    Intended::new("SCARD", Agree::Unknown, OTHER_TYPES),
    Intended::new("SISMEMBER", Agree::Unknown, OTHER_TYPES),
    Intended::new("SMEMBERS", Agree::Unknown, OTHER_TYPES),
    Intended::new("ZCARD", Agree::Unknown, OTHER_TYPES),
    Intended::new("ZRANGE", Agree::Unknown, OTHER_TYPES),
    Intended::new("ZSCORE", Agree::Unknown, OTHER_TYPES),
    Intended::new("XLEN", Agree::Unknown, OTHER_TYPES),
    Intended::new("XRANGE", Agree::Unknown, OTHER_TYPES),
    Intended::new("GEOPOS", Agree::Unknown, OTHER_TYPES),
    Intended::new("GETBIT", Agree::Unknown, BYTES_ONLY),
    Intended::new("BITCOUNT", Agree::Unknown, BYTES_ONLY),
    Intended::new("BITPOS", Agree::Unknown, BYTES_ONLY),
    Intended::new("LCS", Agree::Unknown, BYTES_ONLY),
    Intended::new("DUMP", Agree::Unknown, BYTES_ONLY),
];

/// Returns the reason that the replies may differ in this way, or `None` if they may not.
pub(crate) fn reason(request: &Request, redis: &Reply, ours: &Reply) -> Option<&'static str> {
    let candidates = INTENDED.iter().filter(|intended| request.starts_with(intended.request));
    let agrees = |intended: &&Intended| match intended.agree {
        Agree::Kind => !redis.is_error() && !ours.is_error() && redis.kind() == ours.kind(),
        Agree::Fewer => redis.kind() == ours.kind() && ours.items().len() < redis.items().len(),
        Agree::AnyOrder => sorted(redis) == sorted(ours) && redis.kind() == ours.kind(),
        Agree::NoError => !ours.is_error() || redis.is_error(),
        Agree::Emulated => redis.text() == NO_CLUSTER,
        Agree::EmulatedOk => redis.text() == NO_CLUSTER && *ours == Reply::Line(b'+', b"OK".to_vec()),
        Agree::NoSuchCursor => !redis.is_error() && ours.text() == "ERR invalid cursor",
        Agree::Refused => ours.text().starts_with("READONLY"),
        Agree::Unknown => ours.text().starts_with("ERR unknown"),
    };
    candidates.into_iter().find(agrees).map(|intended| intended.why)
}

fn sorted(reply: &Reply) -> Vec<String> {
    let mut items: Vec<String> = reply.items().iter().map(Reply::text).collect();
    items.sort();
    items
}

/// A size limit that kv-server has and Redis does not. The parent module tests each on both servers, and
/// `docs/key-value/redis-compatibility.md` lists each by name.
pub(crate) struct Limit {
    pub(crate) name: &'static str,
    /// Requests to send in order. The last one exceeds the limit.
    pub(crate) requests: fn() -> Vec<Vec<u8>>,
    /// Expected reply to the last request. `None` means that the connection closes without one.
    pub(crate) ours: Option<&'static str>,
}

/// Limits of a server with `--output-limit 1MiB`.
pub(crate) const LIMITS: &[Limit] = &[
    Limit {
        name: "arguments of a request",
        requests: || vec![request(&[&["EXISTS"][..], &vec!["k"; 1_048_576]].concat())],
        ours: Some("ERR Protocol error: invalid multibulk length"),
    },
    Limit { name: "bytes of a request", requests: || vec![request(&["ECHO", &"x".repeat(70 << 20)])], ours: None },
    Limit {
        name: "bytes of a reply",
        requests: || vec![request(&["MGET", "large", "large"])],
        ours: Some("ERR reply larger than --output-limit"),
    },
    Limit {
        name: "bytes between MULTI and EXEC",
        requests: || vec![request(&["MULTI"]), request(&["ECHO", &"x".repeat(16 << 20)])],
        ours: Some("ERR too many bytes wait for EXEC"),
    },
    Limit {
        name: "bytes of a pattern",
        requests: || vec![request(&["KEYS", &"x".repeat(1025)])],
        ours: Some("ERR the pattern is longer than 1024 bytes"),
    },
    Limit {
        name: "patterns of CONFIG GET",
        requests: || vec![request(&[&["CONFIG", "GET"][..], &["x"; 65]].concat())],
        ours: Some("ERR at most 64 patterns of 1024 bytes"),
    },
    Limit {
        name: "bytes of a connection's name",
        requests: || vec![request(&["CLIENT", "SETNAME", &"x".repeat(1025)])],
        ours: Some("ERR Client names cannot be longer than 1024 bytes."),
    },
    Limit {
        name: "prefixes of CLIENT TRACKING",
        requests: || {
            let prefixes: Vec<String> = (0..65).map(|number| format!("{number:02}")).collect();
            let mut words = vec!["CLIENT", "TRACKING", "ON", "BCAST"];
            words.extend(prefixes.iter().flat_map(|prefix| ["PREFIX", prefix.as_str()]));
            vec![request(&["HELLO", "3"]), request(&words)]
        },
        ours: Some("ERR too many prefixes"),
    },
];

/// The limit on `KEYS`, which is tested separately because both servers need 1,000,001 keys.
pub(crate) const KEYS_LIMIT: Limit = Limit {
    name: "keys that KEYS looks at",
    requests: || vec![request(&["KEYS", "*nothing"])],
    ours: Some("ERR KEYS would look at more than 1000000 keys, use SCAN instead"),
};

/// Commands that Redis 7.0 lacks, with the reasons.
pub(crate) const ADDED: &[(&str, &str)] = &[
    ("client|no-touch client|setinfo", "added in Redis 7.2; clients use them"),
    (
        "ardel ardelrange arinsert armset arring arseek arset cluster|flushslot delex delifeq hexpire hexpireat \
         hgetdel hgetex hpersist hpexpire hpexpireat hsetex increx msetex trimslots vadd vrem vsetattr xackdel \
         xcfgset xdelex xidmprecord xnack",
        "added in later releases of Redis or Valkey; they must be refused as writes",
    ),
    ("kv.changes kv.datasets kv.version", "specific to kv-server: they report on versions"),
];

/// Redis 7.0 commands that kv-server lacks, including their subcommands, with the reasons.
pub(crate) const UNSUPPORTED: &[(&str, &str)] = &[
    (
        "geodist geohash geopos georadius_ro georadiusbymember_ro geosearch hexists hget hgetall hkeys hlen hmget hrandfield hscan \
         hstrlen hvals lindex llen lpos lrange pfcount scard sdiff sinter sintercard sismember smembers smismember sort_ro \
         srandmember sscan sunion xinfo xlen xpending xrange xread xrevrange zcard zcount zdiff zinter zintercard zlexcount zmscore \
         zrandmember zrange zrangebylex zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion",
        OTHER_TYPES,
    ),
    ("bitcount bitfield_ro bitpos dump getbit lcs", BYTES_ONLY),
    ("eval_ro evalsha_ro fcall_ro function|dump function|stats", "scripting is unsupported"),
    ("psubscribe pubsub punsubscribe ssubscribe subscribe sunsubscribe unsubscribe", "Pub/Sub is unsupported"),
    ("psync replconf sync", "versions come from object storage"),
    ("cluster|count-failure-reports cluster|links cluster|replicas cluster|slaves", "nodes do not talk to each other"),
    ("latency monitor slowlog", "latency is reported as metrics"),
    (
        "acl|cat acl|dryrun acl|genpass acl|getuser acl|list acl|log command|getkeysandflags",
        "all users have the same permissions",
    ),
    ("memory|doctor memory|malloc-stats memory|purge memory|stats object pfselftest", "Redis internals"),
    ("lolwut", "an Easter egg"),
];
