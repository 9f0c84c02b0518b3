//! The commands that modify data. An integration test compares the list with the command table of a real Redis.

/// The keys that a write may modify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The keys given as arguments, in the selected database.
    Arguments,
    /// The keys that the command's arguments name, in any database.
    ArgumentsInAnyDatabase,
    /// Any key in the selected database.
    Database,
    /// Any key in any database.
    Server,
}

/// Returns which keys the command `name` may modify, or `None` if the command is not a known write. `name` must be in
/// lower case.
///
/// Scripts count as writes unless they are declared read-only, as with `EVAL_RO`.
#[rustfmt::skip]
pub(crate) fn scope(name: &[u8]) -> Option<Scope> {
    Some(match name {
        b"flushall" | b"swapdb" => Scope::Server,
        b"flushdb" | b"eval" | b"evalsha" | b"fcall" => Scope::Database,
        b"copy" | b"move" => Scope::ArgumentsInAnyDatabase,
        // keys
        b"del" | b"delex" | b"delifeq" | b"expire" | b"expireat" | b"migrate" | b"persist" | b"pexpire" | b"pexpireat"
        | b"rename" | b"renamenx" | b"restore" | b"restore-asking" | b"sort" | b"unlink"
        // strings, bitmaps and HyperLogLogs
        | b"append" | b"bitfield" | b"bitop" | b"decr" | b"decrby" | b"getdel" | b"getex" | b"getset" | b"incr"
        | b"incrby" | b"incrbyfloat" | b"mset" | b"msetex" | b"msetnx" | b"pfadd" | b"pfdebug" | b"pfmerge" | b"psetex"
        | b"set" | b"setbit" | b"setex" | b"setnx" | b"setrange"
        // hashes
        | b"hdel" | b"hexpire" | b"hexpireat" | b"hgetdel" | b"hgetex" | b"hincrby" | b"hincrbyfloat" | b"hmset"
        | b"hpersist" | b"hpexpire" | b"hpexpireat" | b"hset" | b"hsetex" | b"hsetnx"
        // lists
        | b"blmove" | b"blmpop" | b"blpop" | b"brpop" | b"brpoplpush" | b"linsert" | b"lmove" | b"lmpop" | b"lpop"
        | b"lpush" | b"lpushx" | b"lrem" | b"lset" | b"ltrim" | b"rpop" | b"rpoplpush" | b"rpush" | b"rpushx"
        // sets
        | b"sadd" | b"sdiffstore" | b"sinterstore" | b"smove" | b"spop" | b"srem" | b"sunionstore"
        // sorted sets and geospatial indexes
        | b"bzmpop" | b"bzpopmax" | b"bzpopmin" | b"geoadd" | b"georadius" | b"georadiusbymember" | b"geosearchstore"
        | b"zadd" | b"zdiffstore" | b"zincrby" | b"zinterstore" | b"zmpop" | b"zpopmax" | b"zpopmin" | b"zrangestore"
        | b"zrem" | b"zremrangebylex" | b"zremrangebyrank" | b"zremrangebyscore" | b"zunionstore"
        // streams
        | b"xack" | b"xackdel" | b"xadd" | b"xautoclaim" | b"xclaim" | b"xdel" | b"xdelex" | b"xgroup" | b"xreadgroup"
        | b"xsetid" | b"xtrim" => Scope::Arguments,
        _ => return None,
    })
}
