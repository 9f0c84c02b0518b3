//! The commands that modify data, and those that do not, as of Redis 8.8 and Valkey 9.1.
//!
//! A command in neither list may come from a later version or a module, so it might modify any key.
//! Integration tests compare both lists with the command table of a real server.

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
    /// The proxy does not know the command, so any key in any database.
    Unknown,
}

/// The prefixes of the commands of Redis 8's modules for data types. These commands modify only keys of their own type.
const DATA_TYPE_MODULES: [&[u8]; 7] = [b"bf.", b"cf.", b"cms.", b"json.", b"tdigest.", b"topk.", b"ts."];

/// Returns which keys the command `name` may modify, or `None` if it is known to modify none. `name` must be in
/// lower case.
///
/// Scripts count as writes unless they are declared read-only, as with `EVAL_RO`.
#[rustfmt::skip]
pub(crate) fn scope(name: &[u8]) -> Option<Scope> {
    Some(match name {
        b"debug" | b"flushall" | b"sflush" | b"swapdb" | b"trimslots" => Scope::Server,
        b"flushdb" | b"eval" | b"evalsha" | b"fcall" => Scope::Database,
        b"copy" | b"move" => Scope::ArgumentsInAnyDatabase,
        // keys
        b"del" | b"delex" | b"delifeq" | b"expire" | b"expireat" | b"migrate" | b"persist" | b"pexpire" | b"pexpireat"
        | b"rename" | b"renamenx" | b"restore" | b"restore-asking" | b"sort" | b"unlink"
        // strings, bitmaps and HyperLogLogs
        | b"append" | b"bitfield" | b"bitop" | b"decr" | b"decrby" | b"getdel" | b"getex" | b"getset" | b"incr"
        | b"incrby" | b"incrbyfloat" | b"increx" | b"mset" | b"msetex" | b"msetnx" | b"pfadd" | b"pfdebug" | b"pfmerge"
        | b"psetex" | b"set" | b"setbit" | b"setex" | b"setnx" | b"setrange"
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
        // arrays and vector sets
        | b"ardel" | b"ardelrange" | b"arinsert" | b"armset" | b"arring" | b"arseek" | b"arset" | b"vadd" | b"vrem"
        | b"vsetattr"
        // streams
        | b"xack" | b"xackdel" | b"xadd" | b"xautoclaim" | b"xcfgset" | b"xclaim" | b"xdel" | b"xdelex" | b"xgroup"
        | b"xidmprecord" | b"xnack" | b"xreadgroup" | b"xsetid" | b"xtrim" => Scope::Arguments,
        _ if modifies_no_keys(name) => return None,
        _ if DATA_TYPE_MODULES.iter().any(|prefix| name.starts_with(prefix)) => Scope::Arguments,
        _ => Scope::Unknown,
    })
}

#[rustfmt::skip]
fn modifies_no_keys(name: &[u8]) -> bool {
    matches!(
        name,
        // connections, transactions and Pub/Sub
        b"asking" | b"auth" | b"client" | b"discard" | b"echo" | b"exec" | b"hello" | b"multi" | b"ping" | b"publish"
        | b"pubsub" | b"readonly" | b"readwrite" | b"reset" | b"select" | b"spublish" | b"unwatch" | b"wait"
        | b"waitaof" | b"watch"
        // the server
        | b"acl" | b"bgrewriteaof" | b"bgsave" | b"cluster" | b"command" | b"commandlog" | b"config" | b"failover"
        | b"function" | b"hotkeys" | b"info" | b"kv.changes" | b"kv.datasets" | b"kv.version" | b"lastsave"
        | b"latency" | b"lolwut" | b"memory" | b"module" | b"pfselftest" | b"replicaof" | b"role" | b"save" | b"script"
        | b"shutdown" | b"slaveof" | b"slowlog" | b"time"
        // Redis must see these parts of an HTTP request, because it disconnects a browser that sends them
        | b"host:" | b"post"
        // read-only scripts
        | b"eval_ro" | b"evalsha_ro" | b"fcall_ro"
        // keys
        | b"clusterscan" | b"dbsize" | b"dump" | b"exists" | b"expiretime" | b"keys" | b"object" | b"pexpiretime"
        | b"pttl" | b"randomkey" | b"scan" | b"sort_ro" | b"touch" | b"ttl" | b"type"
        // strings, bitmaps and HyperLogLogs
        | b"bitcount" | b"bitfield_ro" | b"bitpos" | b"digest" | b"get" | b"getbit" | b"getrange" | b"lcs" | b"mget"
        | b"pfcount" | b"strlen" | b"substr"
        // hashes
        | b"hexists" | b"hexpiretime" | b"hget" | b"hgetall" | b"hkeys" | b"hlen" | b"hmget" | b"hpexpiretime"
        | b"hpttl" | b"hrandfield" | b"hscan" | b"hstrlen" | b"httl" | b"hvals"
        // lists and sets
        | b"lindex" | b"llen" | b"lpos" | b"lrange" | b"scard" | b"sdiff" | b"sinter" | b"sintercard" | b"sismember"
        | b"smembers" | b"smismember" | b"srandmember" | b"sscan" | b"sunion"
        // sorted sets and geospatial indexes
        | b"geodist" | b"geohash" | b"geopos" | b"georadius_ro" | b"georadiusbymember_ro" | b"geosearch" | b"zcard"
        | b"zcount" | b"zdiff" | b"zinter" | b"zintercard" | b"zlexcount" | b"zmscore" | b"zrandmember" | b"zrange"
        | b"zrangebylex" | b"zrangebyscore" | b"zrank" | b"zrevrange" | b"zrevrangebylex" | b"zrevrangebyscore"
        | b"zrevrank" | b"zscan" | b"zscore" | b"zunion"
        // arrays and vector sets
        | b"arcount" | b"arget" | b"argetrange" | b"argrep" | b"arinfo" | b"arlastitems" | b"arlen" | b"armget"
        | b"arnext" | b"arop" | b"arscan" | b"vcard" | b"vdim" | b"vemb" | b"vgetattr" | b"vinfo" | b"vismember"
        | b"vlinks" | b"vrandmember" | b"vrange" | b"vsim"
        // streams
        | b"xinfo" | b"xlen" | b"xpending" | b"xrange" | b"xread" | b"xrevrange"
        // the common reads of Redis 8's modules
        | b"bf.exists" | b"bf.mexists" | b"cf.exists" | b"cf.mexists" | b"cms.query" | b"ft.aggregate" | b"ft.cursor"
        | b"ft.info" | b"ft.search" | b"json.get" | b"json.mget" | b"json.type" | b"tdigest.quantile" | b"topk.list"
        | b"topk.query" | b"ts.get" | b"ts.mget" | b"ts.mrange" | b"ts.mrevrange" | b"ts.range" | b"ts.revrange"
    )
}
