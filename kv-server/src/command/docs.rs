//! Summaries for `COMMAND DOCS`, which redis-cli uses for its hints.

pub(super) struct Docs {
    pub(super) summary: &'static str,
    pub(super) since: &'static str,
    pub(super) group: &'static str,
}

impl Docs {
    /// Returns the docs of a command, or of its parent if it is a subcommand. Commands that this read-only server
    /// refuses get a generic summary.
    pub(super) fn for_command(name: &str) -> Self {
        let name = name.split('|').next().unwrap_or(name);
        match DOCS.iter().find(|(known, ..)| *known == name) {
            Some((_, since, group, summary)) => Self { summary, since, group },
            None => Self { summary: "Refused: this server is read-only", since: "1.0.0", group: "generic" },
        }
    }
}

/// Name, Redis version that introduced the command, group and summary.
const DOCS: &[(&str, &str, &str, &str)] = &[
    ("acl", "6.0.0", "server", "Commands that inspect users"),
    ("asking", "3.0.0", "cluster", "Signal that the next request follows an ASK redirect"),
    ("auth", "1.0.0", "connection", "Authenticate the connection"),
    ("client", "2.4.0", "connection", "Commands that inspect and configure connections"),
    ("cluster", "3.0.0", "cluster", "Commands that inspect the cluster"),
    ("command", "2.8.13", "server", "Commands that describe other commands"),
    ("config", "2.0.0", "server", "Commands that read the configuration"),
    ("dbsize", "1.0.0", "server", "Return the number of keys"),
    ("discard", "2.0.0", "transactions", "Discard a transaction"),
    ("echo", "1.0.0", "connection", "Return the given message"),
    ("exec", "1.2.0", "transactions", "Execute a transaction"),
    ("exists", "1.0.0", "generic", "Count how many of the keys exist"),
    ("expiretime", "7.0.0", "generic", "Return a key's expiry time in seconds"),
    ("function", "7.0.0", "scripting", "Commands that list functions; this server has none"),
    ("get", "1.0.0", "string", "Return the value of a key"),
    ("getrange", "2.4.0", "string", "Return a substring of a value"),
    ("hello", "6.0.0", "connection", "Select the protocol version and authenticate"),
    ("info", "1.0.0", "server", "Return server information and statistics"),
    ("keys", "1.0.0", "generic", "Return all keys that match a pattern"),
    ("kv.changes", "1.0.0", "generic", "Return the keys that differ between two versions"),
    ("kv.datasets", "1.0.0", "generic", "Return the state of every dataset"),
    ("kv.version", "1.0.0", "generic", "Return the served version"),
    ("lastsave", "1.0.0", "server", "Return the server's start time"),
    ("memory", "4.0.0", "server", "Commands that report memory usage"),
    ("mget", "1.0.0", "string", "Return the values of several keys"),
    ("module", "4.0.0", "server", "Commands that list modules; this server has none"),
    ("multi", "1.2.0", "transactions", "Start a transaction"),
    ("pexpiretime", "7.0.0", "generic", "Return a key's expiry time in milliseconds"),
    ("ping", "1.0.0", "connection", "Test the connection"),
    ("pttl", "2.6.0", "generic", "Return a key's time to live in milliseconds"),
    ("quit", "1.0.0", "connection", "Close the connection"),
    ("randomkey", "1.0.0", "generic", "Return a random key"),
    ("readonly", "3.0.0", "cluster", "Allow reads from a replica"),
    ("readwrite", "3.0.0", "cluster", "Allow reads only from primaries"),
    ("reset", "6.2.0", "connection", "Reset the connection's state"),
    ("role", "2.8.12", "server", "Return the replication role"),
    ("scan", "2.8.0", "generic", "Iterate over keys"),
    ("script", "2.6.0", "scripting", "Commands that look up scripts; this server has none"),
    ("select", "1.0.0", "connection", "Select a database"),
    ("strlen", "2.2.0", "string", "Return the length of a value"),
    ("substr", "1.0.0", "string", "Return a substring of a value"),
    ("time", "2.6.0", "server", "Return the server's time"),
    ("touch", "3.2.1", "generic", "Count how many of the keys exist"),
    ("ttl", "1.0.0", "generic", "Return a key's time to live in seconds"),
    ("type", "1.0.0", "generic", "Return the type of a value"),
    ("unwatch", "2.2.0", "transactions", "Stop watching all keys"),
    ("wait", "3.0.0", "generic", "Wait for replicas; this server has none"),
    ("watch", "2.2.0", "transactions", "Watch keys; they never change on this server"),
];
