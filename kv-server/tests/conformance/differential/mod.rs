//! Differential test: sends the same bytes to Redis and to kv-server and requires identical replies, except for those
//! listed in `differential/intended.rs` and, for releases after Redis 7.0, in `differential/releases.rs`.
//!
//! ```text
//! seed ──► conversations (random, pipelined, also malformed) ──► redis-server (a replica without master: it refuses writes too)
//!                          │                                └──► kv-server
//!                          └── shrunk to the fewest requests that still differ ◄── replies compared one by one
//! ```
//!
//! Set `DIFFERENTIAL_SEED` and `DIFFERENTIAL_REQUESTS` to test other conversations than CI does.

mod exchange;
mod generate;
mod intended;
mod releases;

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::fs;
use std::time::{Duration, SystemTime};

use exchange::{Difference, Servers, exchange};
use generate::{Conversation, Generator, Request};
use releases::Release;
use testkit::Rng;

use crate::kv_server::{Datasets, KvServer};
use crate::process::skip_without;
use crate::redis_server::Redis;
use crate::scenario::Data;
use crate::wire::{Connection, Reply};

/// Default seed, as used in CI.
const SEED: u64 = 20_240_229;

/// Number of differing conversations after which the test stops.
const MAX_FAILURES: usize = 30;

/// Time limit for shrinking a failure. If the failure is a timeout, every attempt is slow.
const SHRINK_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn replies_match_redis_byte_for_byte() {
    let data = Data::new();
    let Some(redis) = Redis::with_data(&data, None) else { return skip_without("redis-server") };
    let ours = Datasets::new(&data).serve(&[]);
    let seed = number("DIFFERENTIAL_SEED", SEED);
    let requests = number("DIFFERENTIAL_REQUESTS", testkit::budget(10_000, 120_000));

    let release = Release::of(redis.port);
    let servers = Servers { redis: redis.port, release, ours: ours.port };
    let generator = Generator::new(&data);
    let (mut sent, mut intended, mut failed) = (0, 0, 0);
    // Group failures by command, so that one common bug does not hide the others.
    let mut failures = BTreeMap::new();
    for conversation_number in 0.. {
        if sent >= requests || failed >= MAX_FAILURES {
            break;
        }
        // Each conversation has its own seed, so that a failure can be reproduced alone.
        let conversation_seed = seed.wrapping_add(conversation_number);
        let mut conversation = generator.conversation(&mut Rng::at_step(conversation_seed));
        release.restrict(&mut conversation);
        sent += (conversation.requests.len() + conversation.unpredictable.len()) as u64;
        match exchange(&conversation, servers) {
            Ok(differences) => intended += differences,
            Err(difference) => {
                failed += 1;
                let (smallest, difference) = shrink(conversation, difference, servers);
                let report = format!("{smallest}{difference}");
                failures.insert(difference.command(&smallest), (conversation_seed, report));
            }
        }
    }
    let reports = failures
        .into_values()
        .map(|(seed, report)| format!("DIFFERENTIAL_SEED={seed} DIFFERENTIAL_REQUESTS=1\n{report}"));
    let reports: Vec<String> = reports.collect();
    assert!(reports.is_empty(), "{release:?}, after {sent} requests:\n\n{}", reports.join("\n"));
    println!("{sent} requests, {intended} intended differences");
    assert!(intended < sent / 2, "most replies should be identical");
}

#[test]
fn every_redis_write_command_is_refused_and_counted() {
    let data = Data::new();
    let Some(redis) = Redis::with_data(&data, None) else { return skip_without("redis-server") };
    let ours = Datasets::new(&data).serve(&[]);
    let mut theirs = Connection::open(redis.port).unwrap();
    let writes = theirs.call(&["COMMAND", "LIST", "FILTERBY", "ACLCAT", "write"]).unwrap();
    let described = described(redis.port);
    let mut client = Connection::open(ours.port).unwrap();
    let is_checked = Release::of(redis.port).is_checked();
    let mut refused = 0_u64;
    for write in writes.items().iter().map(|name| name.text().to_lowercase()) {
        let mut request: Vec<&str> = write.split('|').collect();
        let arity = described[&write].arity;
        request.resize(usize::try_from(arity.unsigned_abs()).unwrap(), "1");
        let reply = client.call(&request).unwrap();
        // kv-server cannot know the commands of later releases, or of modules, whose names have a dot.
        if (!is_checked || write.contains('.')) && reply.is_error() && !reply.text().starts_with("READONLY") {
            continue;
        }
        assert!(reply.is_error() && reply.text().starts_with("READONLY"), "{write}: {reply}");
        refused += 1;
    }
    assert!(refused > 100, "Redis lists only {refused} write commands");
    assert_eq!(ours.refused(), refused, "every refusal is counted");
}

#[test]
fn enforces_limits_that_redis_does_not_have() {
    let data = Data::new();
    let Some(redis) = Redis::with_data(&data, None) else { return skip_without("redis-server") };
    let ours = Datasets::new(&data).serve(&["--output-limit", "1MiB"]);
    intended::LIMITS.iter().for_each(|limit| assert_limit(limit, redis.port, ours.port));
}

#[test]
fn keys_is_limited_to_a_million_keys() {
    let Some(redis) = Redis::with_data(&Data::new(), None) else { return skip_without("redis-server") };
    let keys: Vec<String> = (0..1_000_001).map(|number| format!("{number:07}")).collect();
    let mut theirs = Connection::open(redis.port).unwrap();
    theirs.call(&["REPLICAOF", "NO", "ONE"]).unwrap();
    for keys in keys.chunks(10_000) {
        let words: Vec<&str> = ["MSET"].into_iter().chain(keys.iter().flat_map(|key| [key.as_str(), ""])).collect();
        assert_eq!(theirs.call(&words).unwrap().text(), "OK");
    }
    let dir = tempfile::tempdir().unwrap();
    let options = shard::WriteOptions::default();
    let mut writer = shard::Writer::create(dir.path(), &options).unwrap();
    keys.iter().for_each(|key| writer.put(key.as_bytes(), b"").unwrap());
    writer.finish().unwrap();
    let ours = KvServer::for_directory(dir.path());
    assert_limit(&intended::KEYS_LIMIT, redis.port, ours.port);
}

/// Checks that Redis accepts requests beyond `limit`, while kv-server returns an error or closes the connection.
fn assert_limit(limit: &intended::Limit, redis: u16, ours: u16) {
    let last_reply = |port| {
        let mut connection = Connection::open(port).unwrap();
        let requests = (limit.requests)();
        let replies = requests.iter().map(|request| {
            connection.send(request).ok(); // the server may close before reading the whole request
            connection.reply()
        });
        replies.last().unwrap()
    };
    let redis = last_reply(redis).unwrap();
    assert!(!redis.is_error(), "{}: redis: {redis}", limit.name);
    let ours = last_reply(ours).ok().map(|reply| (reply.is_error(), reply.text()));
    assert_eq!(ours, limit.ours.map(|text| (true, text.to_owned())), "{}", limit.name);
}

#[test]
fn docs_list_every_limit() {
    let docs = fs::read_to_string(testkit::package_path("../docs/key-value/redis-compatibility.md")).unwrap();
    for limit in intended::LIMITS.iter().chain([&intended::KEYS_LIMIT]) {
        assert!(docs.contains(&format!("\n| {} |", limit.name)), "{}", limit.name);
    }
}

#[test]
fn command_metadata_matches_redis() {
    let Some(redis) = Redis::with_data(&Data::new(), None) else {
        return skip_without("redis-server");
    };
    let ours = Datasets::new(&Data::new()).serve(&[]);
    let (theirs, ours) = (described(redis.port), described(ours.port));
    assert!(ours.len() > 200, "{} commands and subcommands", ours.len());
    let release = Release::of(redis.port);
    let added: BTreeSet<&str> = intended::ADDED.iter().flat_map(|(names, _why)| names.split(' ')).collect();
    let mut differ = BTreeMap::new();
    for (name, metadata) in &ours {
        let agrees = match theirs.get(name) {
            Some(other) if release.is_reference() => metadata == other,
            Some(other) => metadata.is_compatible_with(other),
            None => added.contains(name.as_str()) || !release.is_checked(),
        };
        if !agrees {
            differ.insert(name, format!("{release:?} {:?}, ours {metadata:?}", theirs.get(name)));
        }
    }
    assert!(differ.is_empty(), "not listed in intended.rs: {differ:#?}");
    if release.is_reference() {
        let stale: Vec<_> =
            added.iter().filter(|name| theirs.contains_key(**name) || !ours.contains_key(**name)).collect();
        assert!(stale.is_empty(), "listed as added in intended.rs, but known to Redis or not implemented: {stale:?}");
        assert_missing_commands_are_listed(&theirs, &ours);
    }
}

/// Checks that `intended::UNSUPPORTED` lists exactly the commands of Redis 7.0 that kv-server lacks.
fn assert_missing_commands_are_listed(theirs: &Described, ours: &Described) {
    // If a container command is refused or unsupported as a whole, its subcommands need no entries of their own.
    let has_subcommands = |name: &str| ours.keys().any(|it| it.split_once('|').is_some_and(|(it, _)| it == name));
    let is_ours = |name: &str| match name.split_once('|') {
        Some((container, _)) if ours.contains_key(container) && !has_subcommands(container) => true,
        _ => ours.contains_key(name),
    };
    let unsupported: BTreeSet<&str> = intended::UNSUPPORTED.iter().flat_map(|(names, _why)| names.split(' ')).collect();
    let is_listed =
        |name: &str| unsupported.contains(name) || name.split_once('|').is_some_and(|(it, _)| unsupported.contains(it));
    let unaccounted: Vec<_> = theirs.keys().filter(|name| !is_ours(name) && !is_listed(name)).collect();
    assert!(
        unaccounted.is_empty(),
        "Redis commands that are neither implemented nor listed in intended.rs: {unaccounted:?}"
    );
    let stale: Vec<_> = unsupported.iter().filter(|name| is_ours(name) || !theirs.contains_key(**name)).collect();
    assert!(stale.is_empty(), "listed as unsupported in intended.rs, but implemented or unknown to Redis: {stale:?}");
}

#[test]
fn wait_replies_like_a_primary() {
    let Some(redis) = Redis::with_data(&Data::new(), None) else { return skip_without("redis-server") };
    let server = Datasets::new(&Data::new()).serve(&[]);
    let (mut theirs, mut ours) = (Connection::open(redis.port).unwrap(), Connection::open(server.port).unwrap());
    theirs.call(&["REPLICAOF", "NO", "ONE"]).unwrap();
    let release = Release::of(redis.port);
    for [replicas, timeout] in [["0", "0"], ["0", "10"], ["0", "-1"], ["0", "x"], ["x", "-1"], ["-1", "10"]] {
        let request = ["WAIT", replicas, timeout];
        let (ours, theirs) = (ours.call(&request).unwrap(), theirs.call(&request).unwrap());
        assert!(ours == theirs || release.explains(&theirs, &ours), "{request:?}: {ours}, but Redis: {theirs}");
    }
}

/// The metadata of each command and subcommand.
type Described = BTreeMap<String, Metadata>;

#[derive(Debug, PartialEq, Eq)]
struct Metadata {
    /// The number of words, or the negated minimum.
    arity: i64,
    flags: BTreeSet<String>,
    key_positions: Vec<String>,
}

impl Metadata {
    /// Returns whether `later` is the same command in a later release, which may add options and most flags.
    fn is_compatible_with(&self, later: &Self) -> bool {
        let has_new_options = later.arity < 0 && later.arity.abs() <= self.arity.abs();
        let same_flag = |flag: &str| self.flags.contains(flag) == later.flags.contains(flag);
        (self.arity == later.arity || has_new_options)
            && self.key_positions == later.key_positions
            && same_flag("write")
            && same_flag("readonly")
    }
}

fn described(port: u16) -> Described {
    let commands = Connection::open(port).unwrap().call(&["COMMAND"]).unwrap();
    let mut described = Described::new();
    commands.items().iter().for_each(|command| describe(command, &mut described));
    described
}

fn describe(command: &Reply, into: &mut Described) {
    let parts = command.items();
    let flags = parts[2].items().iter().map(Reply::text).collect();
    let arity = parts[1].text().parse().unwrap();
    let key_positions = parts[3..6].iter().map(Reply::text).collect();
    // Modules name their commands in upper case.
    into.insert(parts[0].text().to_lowercase(), Metadata { arity, flags, key_positions });
    for subcommand in parts[9].items() {
        describe(subcommand, into);
    }
}

/// Shrinks a failing conversation by removing groups of requests and then single ones, as long as it still fails.
fn shrink(mut failing: Conversation, mut difference: Difference, servers: Servers) -> (Conversation, Difference) {
    failing.cuts.clear();
    let started = SystemTime::now();
    let lists: [fn(&mut Conversation) -> &mut Vec<Request>; 2] =
        [|all| &mut all.requests, |all| &mut all.unpredictable];
    for list in lists {
        let mut part = list(&mut failing).len().div_ceil(2);
        while part > 0 {
            let mut at = 0;
            while at < list(&mut failing).len() {
                if started.elapsed().unwrap_or_default() > SHRINK_TIMEOUT {
                    return (failing, difference);
                }
                let mut smaller = failing.clone();
                let requests = list(&mut smaller);
                requests.drain(at..(at + part).min(requests.len()));
                match exchange(&smaller, servers) {
                    Err(still) => (failing, difference) = (smaller, still),
                    Ok(_same) => at += part,
                }
            }
            part /= 2;
        }
    }
    (failing, difference)
}

fn number(variable: &str, default: u64) -> u64 {
    env::var(variable)
        .map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{variable} is not a number: {text}")))
}
