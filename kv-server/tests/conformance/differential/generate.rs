//! Generates conversations: sequences of valid and invalid requests for one connection.

use std::fmt;

use testkit::Rng;

use crate::scenario::Data;
use crate::wire::request;

#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) bytes: Vec<u8>,
    /// The arguments of a well-formed request, with the command name in uppercase.
    pub(crate) parts: Vec<Vec<u8>>,
    pub(crate) expects_reply: bool,
}

impl Request {
    /// Returns whether the first arguments are the space-separated `words`, in any case.
    pub(crate) fn starts_with(&self, words: &str) -> bool {
        let mut parts = self.parts.iter();
        words.split(' ').all(|word| parts.next().is_some_and(|part| part.eq_ignore_ascii_case(word.as_bytes())))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Conversation {
    /// Requests that get one reply each, unless `expects_reply` is false.
    pub(crate) requests: Vec<Request>,
    /// Requests with an unpredictable number of replies. They are sent after all earlier replies have arrived, because
    /// Redis may drop unsent replies when a connection breaks.
    pub(crate) unpredictable: Vec<Request>,
    /// Offsets at which the bytes are split into separate writes.
    pub(crate) cuts: Vec<usize>,
}

impl fmt::Display for Conversation {
    /// Formats the requests with escapes that `printf` and Rust accept.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, request) in self.requests.iter().chain(&self.unpredictable).enumerate() {
            let shown = request.bytes.escape_ascii().to_string();
            let end = shown.len().min(2_000);
            writeln!(f, "  {number}: {}{}", &shown[..end], if end < shown.len() { "..." } else { "" })?;
        }
        Ok(())
    }
}

/// Templates of read commands: `k` is a key, `n` a number, `p` a pattern, `w` any word, and `+` repeats the last.
const READS: &[&str] = &[
    "GET k",
    "GET k",
    "GET k",
    "GET k",
    "MGET k+",
    "MGET k+",
    "EXISTS k+",
    "STRLEN k",
    "GETRANGE k n n",
    "SUBSTR k n n",
    "TYPE k",
    "TTL k",
    "PTTL k",
    "EXPIRETIME k",
    "PEXPIRETIME k",
    "TOUCH k+",
    "DBSIZE",
    "KEYS p",
    "RANDOMKEY",
    "SCAN n",
    "SCAN 0 COUNT n",
    "SCAN 0 MATCH p COUNT n",
    "SCAN 0 TYPE w",
    "SCAN 0 TYPE string COUNT 5000",
    "SCAN w",
    "OBJECT ENCODING k",
    "OBJECT REFCOUNT k",
    "OBJECT w k",
    "MEMORY USAGE k",
    "MEMORY USAGE k SAMPLES n",
    "MEMORY w",
];

/// Templates of connection and server commands.
const CONNECTION_COMMANDS: &[&str] = &[
    "PING",
    "PING w",
    "ECHO w",
    "SELECT n",
    "SELECT 0",
    "SELECT 1",
    "SELECT 0",
    "SELECT w",
    "HELLO",
    "HELLO 2",
    "HELLO 3",
    "HELLO n",
    "HELLO 3 SETNAME w",
    "HELLO 2 AUTH w w",
    "HELLO 3 w",
    "HELLO w",
    "AUTH w",
    "AUTH w w",
    "AUTH default w",
    "RESET",
    "CLIENT ID",
    "CLIENT GETNAME",
    "CLIENT SETNAME w",
    "CLIENT SETNAME name",
    "CLIENT INFO",
    "CLIENT LIST",
    "CLIENT NO-EVICT ON",
    "CLIENT w",
    "CLIENT TRACKINGINFO",
    "CLIENT TRACKINGINFO",
    "CLIENT TRACKING ON",
    "CLIENT TRACKING ON OPTIN",
    "CLIENT TRACKING ON OPTIN",
    "CLIENT TRACKING ON OPTOUT",
    "CLIENT TRACKING ON OPTIN OPTOUT",
    "CLIENT TRACKING ON REDIRECT 0",
    "CLIENT TRACKING ON BCAST",
    "CLIENT TRACKING ON BCAST PREFIX a PREFIX ab",
    "CLIENT TRACKING ON BCAST PREFIX w PREFIX w",
    "CLIENT TRACKING ON w",
    "CLIENT TRACKING OFF",
    "CLIENT CACHING YES",
    "CLIENT CACHING YES",
    "CLIENT CACHING NO",
    "CLIENT CACHING w",
    "CLIENT UNBLOCK n",
    "CLIENT UNBLOCK 99999 TIMEOUT",
    "CLIENT UNBLOCK 99999 w",
    "CLIENT GETREDIR",
    "CLIENT REPLY x",
    "CLIENT REPLY ON",
    "COMMAND COUNT",
    "COMMAND INFO get",
    "COMMAND INFO nosuchcommand",
    "COMMAND DOCS get",
    "COMMAND GETKEYS MGET k k",
    "COMMAND GETKEYS w w",
    "COMMAND w",
    "CONFIG GET w",
    "CONFIG GET maxmemory",
    "CONFIG GET p",
    "CONFIG w",
    "CONFIG SET w w",
    "INFO",
    "INFO server",
    "INFO w",
    "TIME",
    "READONLY",
    "READWRITE",
    "ASKING",
    "CLUSTER INFO",
    "CLUSTER KEYSLOT k",
    "CLUSTER w",
    "MODULE LIST",
    "FUNCTION LIST",
    "FUNCTION LIST other",
    "FUNCTION LIST LIBRARYNAME w WITHCODE",
    "SCRIPT EXISTS w+",
    "LOLWUT w",
    "ROLE",
];

/// Templates of commands that must be refused.
const WRITES: &[&str] = &[
    "SET k w",
    "SET k w EX n",
    "SET k w NX GET",
    "SETNX k w",
    "SETEX k n w",
    "PSETEX k n w",
    "GETSET k w",
    "GETDEL k",
    "GETEX k",
    "MSET k w",
    "MSETNX k w",
    "APPEND k w",
    "SETRANGE k n w",
    "INCR k",
    "INCRBY k n",
    "INCRBYFLOAT k n",
    "DECR k",
    "DECRBY k n",
    "DEL k+",
    "UNLINK k+",
    "EXPIRE k n",
    "PEXPIRE k n",
    "EXPIREAT k n",
    "PERSIST k",
    "RENAME k k",
    "RENAMENX k k",
    "COPY k k",
    "MOVE k n",
    "RESTORE k n w",
    "LPUSH k w+",
    "RPUSH k w",
    "LPOP k",
    "SADD k w+",
    "SREM k w",
    "ZADD k n w",
    "HSET k w w",
    "HINCRBY k w n",
    "SETBIT k n 1",
    "PFADD k w",
    "XADD k n w w",
    "FLUSHALL",
    "FLUSHDB",
    "FLUSHALL ASYNC",
    "SWAPDB 0 1",
    "SORT k STORE k",
    "BITOP AND k k k",
    "GEOADD k n n w",
    "RPOPLPUSH k k",
];

/// Templates of commands that read other data types, or use strings as more than plain bytes.
const OTHER_TYPE_READS: &[&str] = &[
    "HGET k w",
    "HGETALL k",
    "HLEN k",
    "LLEN k",
    "LRANGE k n n",
    "SCARD k",
    "SISMEMBER k w",
    "SMEMBERS k",
    "ZCARD k",
    "ZRANGE k n n",
    "ZSCORE k w",
    "XLEN k",
    "XRANGE k n n",
    "GEOPOS k w",
    "GETBIT k n",
    "BITCOUNT k",
    "BITPOS k n",
    "LCS k k",
    "DUMP k",
];

const IN_TRANSACTIONS: &[&str] =
    &["GET k", "MGET k+", "STRLEN k", "EXISTS k+", "GETRANGE k n n", "TTL k", "PING", "ECHO w"];

/// Invalid commands and protocol violations. Requests that only kv-server refuses belong in `LIMITS`. None of these may
/// have side effects, because Redis executes whatever it can parse.
const MALFORMED: &[&[u8]] = &[
    b"*abc\r\n",
    b"*1 \r\n",
    b"*+1\r\n$4\r\nPING\r\n",
    b"*01\r\n$4\r\nPING\r\n",
    b"*2147483648\r\n",
    b"*99999999999999999999\r\n",
    b"*-2\r\n",
    b"*\r\n",
    b"*1\r\n\r\n",
    b"*1\r\n:4\r\nPING\r\n",
    b"*1\r\n+PING\r\n",
    b"*1\r\n*1\r\n$4\r\nPING\r\n",
    b"*1\r\n$abc\r\n",
    b"*1\r\n$-1\r\n",
    b"*1\r\n$-5\r\n",
    b"*1\r\n$536870913\r\n",
    b"*1\r\n$1073741824\r\nx",
    b"*1\r\n$99999999999999999999\r\n",
    b"*1\r\n$+4\r\nPING\r\n",
    b"*1\r\n$04\r\nPING\r\n",
    b"*1\r\n$ 4\r\nPING\r\n",
    b"*1\r\n$4 \r\nPING\r\n",
    b"*2\r\n$3\r\nGET\r\n",
    b"*2\r\n$3\r\nGET\r\n$5\r\npla",
    b"*2\r\n$3\r\nGE",
    b"*1048576\r\n",
    b"*1\r\n$4\r\nPINGxx",
    b"*1\r\n$5\r\nPING\r\n",
    b"*1\n$4\nPING\n",
    b"*1\rx$4\rxPING\rx",
    b"GET \"plain\r\n",
    b"GET 'plain\r\n",
    b"GET \"plain\"x\r\n",
    b"GET \"\\x41\\x4\"\r\n",
    b"\x00\x01\x02\r\n",
    b"\xff\xfe\r\n",
    b"$4\r\nPING\r\n",
    b"+OK\r\n",
    b"-ERR\r\n",
    b":1\r\n",
    b"%1\r\n$1\r\na\r\n$1\r\nb\r\n",
    b"PING",
    b"PING\r",
    b"GET plain\rPING\r\n",
    b"POST / HTTP/1.1\r\n",
    b"Host: there\r\n",
    b"*1\r\n$4\r\nPOST\r\n",
    b"*2\r\n$4\r\nPING\r\n$0\r\n\r\n",
    b"*1\r\n$0\r\n\r\n",
    b"*3\r\n$3\r\nGET\r\n$-1\r\n$1\r\nx\r\n",
];

const NUMBERS: &[&str] = &[
    "0",
    "1",
    "2",
    "3",
    "5",
    "10",
    "100",
    "1000",
    "-1",
    "-2",
    "-3",
    "-100",
    "15",
    "16",
    "17",
    "9223372036854775807",
    "-9223372036854775808",
    "9223372036854775808",
    "-9223372036854775809",
    "18446744073709551615",
    "18446744073709551616",
    "2147483647",
    "2147483648",
    "4294967296",
    "+1",
    "01",
    " 1",
    "1 ",
    "1.0",
    "1e3",
    "0x10",
    "",
    "abc",
    "-0",
    "--1",
];

const PATTERNS: &[&str] = &[
    "filler:0000*",
    "filler:0001?",
    "filler:001[0-5]?",
    "filler:00[^0]00",
    "{tag}:*",
    "[a-",
    "\\",
    "plain\\*",
    "pl?in",
    "p*n",
    "***n",
    "",
    "[^]x",
    "[z-a]*",
    "nothing*",
    "*:00[1-",
    "f*r:*[\\]9]",
];

const WORDS: &[&str] = &[
    "plain",
    "x",
    "",
    "ON",
    "OFF",
    "string",
    "hash",
    "STRING",
    "default",
    "maxmemory",
    "help",
    "HELP",
    "count",
    "two words",
    "line\r\nend",
    "\u{0}\u{1}",
    "ünï",
    "'quoted'",
    "\"double\"",
    "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
];

pub(crate) struct Generator {
    keys: Vec<Vec<u8>>,
    /// Keys with large values. One per conversation is enough.
    large: Vec<Vec<u8>>,
}

impl Generator {
    pub(crate) fn new(data: &Data) -> Self {
        let (large, mut keys): (Vec<_>, Vec<_>) = data.all().cloned().partition(|pair| pair.value.0.len() > 65_536);
        keys.push(data.other_db.pair.clone());
        Self {
            keys: keys.into_iter().map(|pair| pair.key.0).chain(data.misses.iter().map(|key| key.0.clone())).collect(),
            large: large.into_iter().map(|pair| pair.key.0).collect(),
        }
    }

    pub(crate) fn conversation(&self, rng: &mut Rng) -> Conversation {
        let mut requests = Vec::new();
        for _ in 0..rng.index(80) {
            match rng.index(100) {
                0..53 => requests.push(self.command(rng, READS)),
                53..56 => self.gets(rng, &mut requests),
                56..60 => requests.push(self.command(rng, OTHER_TYPE_READS)),
                60..78 => requests.push(self.command(rng, CONNECTION_COMMANDS)),
                78..91 => requests.push(self.command(rng, WRITES)),
                91..94 => requests.push(self.inline(rng)),
                94 | 95 => self.transaction(rng, &mut requests),
                96 => requests.push(self.without_replies(rng)),
                97 | 98 => requests.push(unknown(rng)),
                _ => requests.push(empty_request(rng)),
            }
            if rng.one_in(400) {
                requests.push(well_formed(vec![b"GET".to_vec(), rng.pick(&self.large)]));
            }
        }
        let kind = rng.index(6);
        let is_endless = kind == 1;
        let mut unpredictable = match kind {
            0 => vec![raw_request(rng.pick(MALFORMED).to_vec())],
            1 => vec![raw_request(endless_line(rng))],
            2 => vec![raw_request((0..rng.index(300)).map(|_| rng.byte()).collect())],
            3 => vec![well_formed(vec![b"QUIT".to_vec()])],
            4 => (0..1 + rng.index(3)).map(|_| self.mutated(rng)).collect(),
            _ => Vec::new(),
        };
        if !is_endless && rng.one_in(2) {
            // Depending on the preceding bytes, the server reads this PING as an argument, executes it, or has already
            // closed the connection.
            unpredictable.push(well_formed(vec![b"PING".to_vec(), b"after".to_vec()]));
        }
        let length: usize = requests.iter().map(|request| request.bytes.len()).sum();
        let mut cuts: Vec<usize> = (0..rng.index(6)).map(|_| rng.index(length + 1)).collect();
        cuts.sort_unstable();
        Conversation { requests, unpredictable, cuts }
    }

    /// Appends consecutive GETs, encoded as client libraries pipeline them. This exercises the server's GET batching,
    /// including when the last GET is split across reads.
    fn gets(&self, rng: &mut Rng, requests: &mut Vec<Request>) {
        for _ in 0..4 + rng.index(37) {
            let key = if rng.one_in(200) { rng.pick(&self.large) } else { rng.pick(&self.keys) };
            requests.push(well_formed(vec![rng.pick(&[b"GET", b"get", b"Get"]).to_vec(), key]));
        }
        if rng.one_in(4) {
            // Interrupt the batch with another command or a malformed GET.
            requests.push(self.command(rng, &["GET", "GETRANGE k n n", "STRLEN k", "SET k w"]));
            requests.push(well_formed(vec![b"GET".to_vec(), rng.pick(&self.keys)]));
        }
    }

    fn command(&self, rng: &mut Rng, from: &[&str]) -> Request {
        let mut parts = self.fill_template(rng, from);
        if rng.one_in(25) {
            // Too few or too many arguments.
            if rng.one_in(2) { parts.truncate(1 + rng.index(parts.len())) } else { parts.push(b"extra".to_vec()) }
        }
        let mut request = well_formed(parts);
        if rng.one_in(3) {
            // Command names are case-insensitive. `parts` keeps the template's spelling.
            let mut spelled = request.parts.clone();
            for letter in &mut spelled[0] {
                if rng.one_in(2) {
                    letter.make_ascii_lowercase();
                }
            }
            request.bytes = wire(&spelled);
        }
        request
    }

    /// Fills in a random template.
    fn fill_template(&self, rng: &mut Rng, templates: &[&str]) -> Vec<Vec<u8>> {
        let template = rng.pick(templates);
        let mut parts: Vec<Vec<u8>> = Vec::new();
        for word in template.split(' ') {
            let (kind, repeated) = word.strip_suffix('+').map_or((word, false), |kind| (kind, true));
            for _ in 0..if repeated { 1 + rng.index(12) } else { 1 } {
                parts.push(match kind {
                    "k" => rng.pick(&self.keys),
                    "n" => rng.pick(NUMBERS).as_bytes().to_vec(),
                    "p" => rng.pick(PATTERNS).as_bytes().to_vec(),
                    "w" => rng.pick(WORDS).as_bytes().to_vec(),
                    literal => literal.as_bytes().to_vec(),
                });
            }
        }
        parts
    }

    /// Generates a read command in inline form.
    fn inline(&self, rng: &mut Rng) -> Request {
        let parts = self.fill_template(rng, READS);
        let mut bytes = Vec::new();
        for part in &parts {
            bytes.extend(b" ".repeat(rng.index(3).max(usize::from(!bytes.is_empty()))));
            let is_plain = part.iter().all(|byte| byte.is_ascii_alphanumeric() || b":*{}".contains(byte));
            match rng.index(3) {
                0 if is_plain && !part.is_empty() => bytes.extend(part),
                1 if is_plain => bytes.extend([b"'", part.as_slice(), b"'"].concat()),
                _ => {
                    bytes.push(b'"');
                    bytes.extend(part.iter().flat_map(|byte| format!("\\x{byte:02x}").into_bytes()));
                    bytes.push(b'"');
                }
            }
        }
        bytes.extend(if rng.one_in(3) { b"\n".as_slice() } else { b"\r\n" });
        Request { bytes, parts, expects_reply: true }
    }

    /// Appends a transaction. It omits commands with intended differences, because their replies would be nested in the
    /// reply to EXEC.
    fn transaction(&self, rng: &mut Rng, requests: &mut Vec<Request>) {
        let words = |text: &str| well_formed(text.split(' ').map(|word| word.as_bytes().to_vec()).collect());
        if rng.one_in(3) {
            requests.push(words("WATCH plain"));
        }
        requests.push(words("MULTI"));
        for _ in 0..rng.index(6) {
            requests.push(well_formed(self.fill_template(rng, IN_TRANSACTIONS)));
        }
        match rng.index(12) {
            0 => requests.push(words("MULTI")),
            1 => requests.push(words("GET")),
            2 => requests.push(words("SET plain x")),
            3 => requests.push(unknown(rng)),
            4 => requests.push(words("WATCH plain")),
            _ => {}
        }
        requests.push(words(rng.pick(&["EXEC", "EXEC", "EXEC", "EXEC", "DISCARD", "EXEC extra"])));
        requests.push(words(rng.pick(&["EXEC", "DISCARD", "UNWATCH", "PING"])));
        requests.push(words("RESET")); // clear any remaining state
    }

    /// Generates a `CLIENT REPLY OFF` or `SKIP` command and the requests that follow it. They form a single `Request`,
    /// because the first command determines which of the others get a reply.
    fn without_replies(&self, rng: &mut Rng) -> Request {
        let is_all = rng.one_in(2);
        let begin = request(&["CLIENT", "REPLY", if is_all { "OFF" } else { "SKIP" }]);
        let mut bytes = begin.repeat(1 + rng.index(3));
        for _ in 0..if is_all { rng.index(4) } else { 0 } {
            bytes.extend(self.command(rng, READS).bytes);
        }
        let on = request(&["CLIENT", "REPLY", "ON"]);
        let (end, expects_reply) = match rng.index(6) {
            0 => (request(&["RESET"]), is_all),
            1 if !is_all => (empty_request(rng).bytes, false),
            2..5 if !is_all => (self.command(rng, READS).bytes, false),
            _ => (on, true),
        };
        bytes.extend(end);
        Request { bytes, parts: Vec::new(), expects_reply }
    }

    /// Generates a valid request and changes, removes or inserts bytes.
    fn mutated(&self, rng: &mut Rng) -> Request {
        let mut request = self.command(rng, &READS[..6]);
        for _ in 0..1 + rng.index(2) {
            let at = rng.index(request.bytes.len());
            match rng.index(3) {
                0 => request.bytes[at] = rng.byte(),
                1 => request.bytes.insert(at, rng.byte()),
                _ => _ = request.bytes.remove(at),
            }
        }
        request
    }
}

/// Returns whether `request` is one of the generated writes.
pub(crate) fn is_write(request: &Request) -> bool {
    WRITES.iter().filter_map(|template| template.split(' ').next()).any(|name| request.starts_with(name))
}

fn well_formed(parts: Vec<Vec<u8>>) -> Request {
    Request { bytes: wire(&parts), parts, expects_reply: true }
}

fn wire(parts: &[Vec<u8>]) -> Vec<u8> {
    request(parts)
}

fn raw_request(bytes: Vec<u8>) -> Request {
    Request { bytes, parts: Vec::new(), expects_reply: false }
}

fn unknown(rng: &mut Rng) -> Request {
    let name = rng.pick(&["FROBNICATE", "GETT", "GE", "get plain", "ÄÖ", "\u{0}", "x\r\ny", ""]);
    let arguments = (0..rng.index(20)).map(|_| rng.pick(WORDS).as_bytes().to_vec());
    well_formed([name.as_bytes().to_vec()].into_iter().chain(arguments).collect())
}

fn empty_request(rng: &mut Rng) -> Request {
    let bytes = rng.pick(&["\r\n", "*0\r\n", "*-1\r\n", "\n", "  \r\n"]).as_bytes().to_vec();
    Request { bytes, parts: Vec::new(), expects_reply: false }
}

/// Generates a line that exceeds every length limit. It is unterminated, because the reply would otherwise depend on
/// read boundaries.
fn endless_line(rng: &mut Rng) -> Vec<u8> {
    let begin = rng.pick(&["*", "*1\r\n$", "GET ", ""]).as_bytes();
    let middle = rng.pick(&["1", "x", " "]).as_bytes().repeat(70_000 + rng.index(70_000));
    [begin, &middle].concat()
}
