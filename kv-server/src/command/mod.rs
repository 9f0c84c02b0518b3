//! Looks up, validates and executes commands. Each command family has its own file.
//!
//! ```text
//! Request ─► table: known? arity? authenticated? ─► refuse writes ─► slot on this node? ─► run
//! ```

mod acl;
mod changes;
mod client;
mod cluster;
mod config;
mod connection;
mod data;
mod docs;
mod executor;
mod get_batch;
mod hello;
mod help;
mod info;
mod introspection;
mod keyspace;
mod kv;
mod read;
mod scripting;
mod session;
mod table;
mod tracking;
mod transaction;

use std::sync::LazyLock;

use resp::Request;

pub use executor::{CoarseClock, Executor, Outcome, Stop};
pub use session::{Session, Tracking};

use executor::Context;

/// Maximum length of a glob pattern in bytes. Redis has no such limit. This server needs one because a pattern may be
/// matched against 1 million keys, at a cost of O(pattern × key) each.
const MAX_PATTERN_BYTES: usize = 1024;

/// Maximum number of arguments for a request that runs on an event loop. At up to 1 µs per key, such a request delays
/// the loop's other connections by at most about 1 ms.
const MAX_EVENT_LOOP_ARGUMENTS: usize = 1024;
/// Maximum number of arguments for a request on the read pool. At 0.1 ms per key read from disk, a larger request can
/// take more than 1 s, so it runs on the scan pool.
const MAX_READ_POOL_ARGUMENTS: usize = 16 * 1024;

/// The kind of thread that a request runs on, ordered by how long the thread may block. A request that needs one lane
/// can also run on any later lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// An event loop, which must not block.
    EventLoop,
    /// A pool thread whose reads may block on the disk.
    ReadPool,
    /// A pool thread that may spend 1 s or more on a request, such as a scan of 1 million keys.
    ScanPool,
}

impl Lane {
    /// Returns the minimum lane for a request with `count` arguments. Some commands need a slower lane regardless of
    /// their argument count.
    fn for_argument_count(count: usize) -> Self {
        match count {
            _ if count <= MAX_EVENT_LOOP_ARGUMENTS => Self::EventLoop,
            _ if count <= MAX_READ_POOL_ARGUMENTS => Self::ReadPool,
            _more => Self::ScanPool,
        }
    }
}

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    /// The reply was written.
    Done,
    /// Nothing was written. Retry on a thread that may block on the disk.
    NeedsDisk,
    /// Nothing was written. Retry on the scan pool, where a slow request delays neither event loops nor reads.
    NeedsScan,
    /// The reply was written, and the connection must close.
    Close,
    /// The reply would exceed the output limit.
    OutputLimit,
}

/// Positions of the keys in a command's arguments: first, last (negative counts from the end) and step. `(0, 0, 0)`
/// means no keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Keys(i8, i8, i8);

#[derive(Clone, Copy)]
enum Run {
    Handler(fn(&mut Context<'_>, Request<'_>) -> Flow),
    /// The command would modify data or the server.
    Refuse,
    /// The command only groups subcommands.
    Container,
}

/// An entry of the command table. Lists are stored as space-separated words.
pub(crate) struct Command {
    /// Lowercase name. A subcommand is written `container|name`.
    name: &'static str,
    arity: i8,
    flags: &'static str,
    keys: Keys,
    categories: &'static str,
    tips: &'static str,
    key_flags: &'static str,
    subcommands: &'static [Command],
    run: Run,
    no_auth: bool,
}

impl Command {
    const fn new(
        name: &'static str,
        arity: i8,
        flags: &'static str,
        keys: Keys,
        categories: &'static str,
        run: Run,
    ) -> Self {
        Self { name, arity, flags, keys, categories, tips: "", key_flags: "", subcommands: &[], run, no_auth: false }
    }

    const fn served(
        name: &'static str,
        arity: i8,
        flags: &'static str,
        keys: Keys,
        categories: &'static str,
        run: fn(&mut Context<'_>, Request<'_>) -> Flow,
    ) -> Self {
        Self::new(name, arity, flags, keys, categories, Run::Handler(run))
    }

    const fn refused(name: &'static str, arity: i8, flags: &'static str, keys: Keys, categories: &'static str) -> Self {
        Self::new(name, arity, flags, keys, categories, Run::Refuse)
    }

    const fn container(
        name: &'static str,
        arity: i8,
        flags: &'static str,
        keys: Keys,
        categories: &'static str,
        subcommands: &'static [Command],
    ) -> Self {
        Self { subcommands, ..Self::new(name, arity, flags, keys, categories, Run::Container) }
    }

    const fn tips(self, tips: &'static str) -> Self {
        Self { tips, ..self }
    }

    const fn key_flags(self, key_flags: &'static str) -> Self {
        Self { key_flags, ..self }
    }

    const fn with_subcommands(self, subcommands: &'static [Command]) -> Self {
        Self { subcommands, ..self }
    }

    /// Allows the command before authentication.
    const fn allow_unauthenticated(self) -> Self {
        Self { no_auth: true, ..self }
    }

    /// Returns the name without the `container|` prefix of a subcommand.
    fn short_name(&self) -> &'static str {
        self.name.split_once('|').map_or(self.name, |(_, name)| name)
    }

    fn accepts(&self, arguments: usize) -> bool {
        let wanted = usize::from(self.arity.unsigned_abs());
        if self.arity >= 0 { arguments == wanted } else { arguments >= wanted }
    }

    /// Returns whether the command may run for a long time regardless of its argument count, for example to scan many
    /// keys.
    fn may_scan(&self) -> bool {
        let scans =
            ["cluster|countkeysinslot", "cluster|getkeysinslot", "dbsize", "info", "keys", "kv.datasets", "scan"];
        scans.contains(&self.name)
    }

    fn subcommand(&self, name: &[u8]) -> Option<&'static Command> {
        self.subcommands.iter().find(|command| name.eq_ignore_ascii_case(command.short_name().as_bytes()))
    }
}

impl Keys {
    pub(crate) const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the request's key arguments.
    pub(crate) fn extract<'a>(self, request: Request<'a>) -> impl Iterator<Item = &'a [u8]> + Clone {
        let Self(first, last, step) = self;
        let length = request.len();
        let last = match last {
            0.. => usize::from(last.unsigned_abs()),
            _from_end => length.saturating_sub(usize::from(last.unsigned_abs())),
        };
        let first = usize::from(first.unsigned_abs());
        let count = if first == 0 { 0 } else { (last + 1).min(length).saturating_sub(first) };
        request.from(first).iter().take(count).step_by(usize::from(step.unsigned_abs()).max(1))
    }
}

/// Returns the request's command and the command's index in `names()`. For an unknown command, returns the text of the
/// error reply.
pub(crate) fn lookup(request: Request<'_>) -> Result<(&'static Command, usize), Vec<u8>> {
    let Some((command, number)) = indexed(request.name()) else { return Err(unknown_command(request)) };
    if command.subcommands.is_empty() || request.len() < 2 {
        return Ok((command, number));
    }
    let name = request.get(1).unwrap_or_default();
    let index = command.subcommands.iter().position(|it| name.eq_ignore_ascii_case(it.short_name().as_bytes()));
    match index {
        Some(index) => Ok((&command.subcommands[index], number + 1 + index)),
        None => {
            let (container, name) = (command.name.to_uppercase(), c_string(name, 128));
            Err([b"ERR unknown subcommand '", name, b"'. Try ", container.as_bytes(), b" HELP."].concat())
        }
    }
}

/// Returns a placeholder for a command that has not been looked up yet.
fn placeholder_command() -> &'static Command {
    &table::TABLE[0]
}

pub(crate) fn all() -> &'static [Command] {
    table::TABLE
}

/// Returns the command names, indexed by the numbers that [`lookup`] returns. Subcommands follow their parent command.
pub(crate) fn names() -> &'static [&'static str] {
    static NAMES: LazyLock<Vec<&'static str>> = LazyLock::new(|| flattened().map(|command| command.name).collect());
    &NAMES
}

fn flattened() -> impl Iterator<Item = &'static Command> {
    table::TABLE.iter().flat_map(|command| std::iter::once(command).chain(command.subcommands))
}

/// Hash table of commands by name. With open addressing and a load factor of at most 25%, most lookups need 1
/// comparison.
static INDEX: LazyLock<Vec<Option<(&'static Command, usize)>>> = LazyLock::new(|| {
    let mut index = vec![None; (table::TABLE.len() * 4).next_power_of_two()];
    let mut number = 0;
    for command in table::TABLE {
        let mut at = hash(command.name.as_bytes()) & (index.len() - 1);
        while index[at].is_some() {
            at = (at + 1) & (index.len() - 1);
        }
        index[at] = Some((command, number));
        number += 1 + command.subcommands.len();
    }
    index
});

fn by_name(name: &[u8]) -> Option<&'static Command> {
    indexed(name).map(|(command, _)| command)
}

fn indexed(name: &[u8]) -> Option<(&'static Command, usize)> {
    let index = &*INDEX;
    let mut at = hash(name) & (index.len() - 1);
    while let Some((command, number)) = index[at] {
        if name.eq_ignore_ascii_case(command.name.as_bytes()) {
            return Some((command, number));
        }
        at = (at + 1) & (index.len() - 1);
    }
    None
}

/// Computes the FNV-1a hash of the lowercased name.
fn hash(name: &[u8]) -> usize {
    name.iter().fold(0x811c_9dc5, |hash: usize, byte| {
        (hash ^ usize::from(byte.to_ascii_lowercase())).wrapping_mul(0x0100_0193)
    })
}

fn unknown_command(request: Request<'_>) -> Vec<u8> {
    let mut preview = Vec::new();
    for argument in request.from(1).iter() {
        if preview.len() >= 128 {
            break;
        }
        let remaining = 128 - preview.len();
        preview.push(b'\'');
        preview.extend_from_slice(c_string(argument, remaining));
        preview.extend_from_slice(b"' ");
    }
    let name = c_string(request.name(), 128);
    [b"ERR unknown command '", name, b"', with args beginning with: ", &preview].concat()
}

/// Truncates `bytes` at the first NUL or after `max` bytes, like the `%.*s` that Redis uses in its error messages.
fn c_string(bytes: &[u8], max: usize) -> &[u8] {
    let end = bytes.iter().take(max).position(|byte| *byte == 0).unwrap_or(bytes.len().min(max));
    &bytes[..end]
}

#[cfg(test)]
mod tests;
