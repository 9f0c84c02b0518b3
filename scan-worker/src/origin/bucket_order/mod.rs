//! Reads a key range of a bucket without listing the whole bucket, and checks the server's listing order.
//!
//! Key ranges are defined in byte order, which most servers list in. Azure's hierarchical namespaces list in *tree
//! order* instead, in which `/` sorts before every other character:
//!
//! ```text
//! byte order:  a-old/1  a.zip  a/1  a/2  b
//! tree order:  a/1  a/2  a-old/1  a.zip  b
//! ```
//!
//! A listing may reveal the difference only after millions of keys, so every range is read in a way that suits both
//! orders. In tree order, a range consists of a few separate runs of keys, whose starts follow from the range's bounds.
//! Each run that the main listing did not pass costs one more request.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use corpus::KeySpan;
use futures::{FutureExt as _, TryStreamExt as _, future::BoxFuture, stream::BoxStream};
use store::{Entry, Error, Store, offset_before, valid_offset};

/// Number of keys to read past the end of a range to check the server's order.
pub(super) const LOOKAHEAD: usize = 100;

/// The requests that reading a range needs.
pub(super) trait Server: Sync {
    /// Lists the objects that follow `offset` in the server's order.
    fn list_after(&self, offset: &str) -> BoxStream<'static, Result<Entry, Error>>;

    fn exists<'a>(&'a self, key: &'a str) -> BoxFuture<'a, Result<bool, Error>>;
}

impl Server for Store {
    fn list_after(&self, offset: &str) -> BoxStream<'static, Result<Entry, Error>> {
        self.entries_after(offset)
    }

    fn exists<'a>(&'a self, key: &'a str) -> BoxFuture<'a, Result<bool, Error>> {
        async move { Ok(self.entry(key).await?.is_some()) }.boxed()
    }
}

/// The first objects of a range, in byte order.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FirstEntries {
    pub(super) entries: Vec<Entry>,
    /// The range's next key, if the range has more objects.
    pub(super) next: Option<String>,
    /// A lower bound on the number of objects from `next` on.
    pub(super) remaining: usize,
}

/// Reads the first `limit` objects of `span`. Returns `None` if the server uses neither byte order nor tree order.
pub(super) async fn read(server: &dyn Server, span: &KeySpan, limit: usize) -> Result<Option<FirstEntries>, Error> {
    let (entries, passed) = Default::default();
    let mut reader =
        Reader { server, whole: span, span: span.clone(), limit, entries, next: None, remaining: 0, passed };
    if !reader.read_main().await? {
        return Ok(None);
    }
    while let Some(run) = runs(&reader.span).filter(|run| !reader.has_passed(&run.start)).min() {
        reader.read_run(run).await?;
    }
    if reader.is_end_skipped().await? {
        return Ok(None);
    }
    let entries = reader.entries.into_iter().map(|(key, entry)| Entry { key, ..entry }).collect();
    let next = reader.next.filter(|next| span.contains(next.as_bytes()));
    Ok(Some(FirstEntries { entries, next, remaining: reader.remaining }))
}

/// A key's position in tree order.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Position(Vec<u8>);

impl Position {
    fn of(key: impl AsRef<[u8]>) -> Self {
        let rank = |byte: &u8| match *byte {
            b'/' => 0,
            lower @ ..b'/' => lower + 1,
            higher => higher,
        };
        Self(key.as_ref().iter().map(rank).collect())
    }
}

/// Keys of a range that are adjacent in tree order.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Run {
    start: Position,
    /// A name just before `start` in tree order.
    after: Vec<u8>,
}

/// Returns every run of `span`, and possibly some that continue another.
///
/// The two orders disagree only where one key has `/` and another has a lower character after the same prefix. A run
/// therefore starts only at the span's start, or next to a directory whose name a bound continues with such a byte.
fn runs(span: &KeySpan) -> impl Iterator<Item = Run> {
    /// Splits a bound at each byte on which the orders can disagree.
    fn forks(bound: &[u8]) -> impl DoubleEndedIterator<Item = (&[u8], u8)> {
        bound.iter().enumerate().filter(|(_, byte)| **byte <= b'/').map(|(at, byte)| (&bound[..at], *byte))
    }
    let join = |name: &[u8], suffix: &str| [name, suffix.as_bytes()].concat();
    let after_directory = move |name: &[u8]| join(name, "/\u{10ffff}");
    let first = forks(&span.start).next_back().map(|(name, byte)| match byte {
        b'/' => (span.start.clone(), name.to_vec()),
        _ => (span.start.clone(), after_directory(name)),
    });
    let by_start = forks(&span.start).map(move |(name, byte)| match byte {
        b'/' => (join(name, "0"), join(name, ".\u{10ffff}")),
        _ => (join(name, "/"), name.to_vec()),
    });
    let by_end =
        forks(span.end.as_deref().unwrap_or_default()).map(move |(it, _)| (join(it, "\0"), after_directory(it)));
    let starts = first.into_iter().chain(by_start).chain(by_end).filter(|(start, _)| span.contains(start));
    starts.map(|(start, after)| Run { start: Position::of(start), after })
}

struct Reader<'a> {
    server: &'a dyn Server,
    whole: &'a KeySpan,
    /// The part of `whole` that is being read. Its end moves down to keep the number of entries within `limit`.
    span: KeySpan,
    limit: usize,
    /// The size and ETag of each object found in `span`.
    entries: BTreeMap<String, Entry>,
    /// The smallest key seen past the end of `span`.
    next: Option<String>,
    /// Number of keys seen in `whole` past the end of `span`.
    remaining: usize,
    /// The first and last position that each listing has passed. `None` stands for the end of the bucket.
    passed: Vec<(Position, Option<Position>)>,
}

impl Reader<'_> {
    /// Lists from the start of the span until well past its end. Returns whether the keys came in a known order.
    async fn read_main(&mut self) -> Result<bool, Error> {
        let offset = offset_before(&self.span.start);
        let mut stream = self.server.list_after(&offset);
        let (mut previous, mut furthest, mut past_end) = (String::new(), Position::default(), 0);
        let (mut is_tree_order, mut inversion) = (true, None);
        let last = loop {
            let Some(entry) = stream.try_next().await? else { break None };
            let position = Position::of(&entry.key);
            is_tree_order &= furthest <= position;
            furthest = furthest.max(position);
            if entry.key < previous {
                inversion.get_or_insert_with(|| (previous.clone(), entry.key.clone()));
            }
            if inversion.is_some() && !is_tree_order {
                return Ok(false);
            }
            previous.clone_from(&entry.key);
            self.add(entry);
            past_end += usize::from(!self.span.ends_after(previous.as_bytes()));
            if past_end == LOOKAHEAD {
                break Some(furthest);
            }
        };
        self.passed.push((Position::of(offset + "\0"), last));
        // Runs can be read only from a server that also applies offsets in tree order.
        let Some((first, second)) = inversion else { return Ok(true) };
        Ok(!self.skips(valid_offset(first.as_bytes()), b"", &second).await?)
    }

    async fn read_run(&mut self, Run { start, after }: Run) -> Result<(), Error> {
        let offset = valid_offset(&after);
        let mut stream = self.server.list_after(offset);
        let mut may_show_byte_order = offset.len() == after.len();
        let last = loop {
            let Some(entry) = stream.try_next().await? else { break None };
            let position = Position::of(&entry.key);
            // A server that uses byte order has no further runs, and may have many keys before this run's start.
            if std::mem::take(&mut may_show_byte_order) && *entry.key > *offset && position < Position::of(offset) {
                break Some(start.clone());
            }
            if position >= start && !self.add(entry) {
                break Some(position);
            }
        };
        self.passed.push((start, last));
        Ok(())
    }

    fn has_passed(&self, position: &Position) -> bool {
        self.passed.iter().any(|(first, last)| first <= position && last.as_ref().is_none_or(|last| position <= last))
    }

    /// Records a listed object. Returns whether it is new and within the span.
    fn add(&mut self, mut entry: Entry) -> bool {
        let key = std::mem::take(&mut entry.key);
        if !self.span.ends_after(key.as_bytes()) {
            self.add_past_end(key);
            return false;
        }
        let is_new = self.span.contains(key.as_bytes()) && self.entries.insert(key.clone(), entry).is_none();
        if self.entries.len() > self.limit
            && let Some((last, _)) = self.entries.pop_last()
        {
            self.span.end = Some(last.clone().into_bytes());
            self.add_past_end(last);
        }
        is_new && self.span.ends_after(key.as_bytes())
    }

    fn add_past_end(&mut self, key: String) {
        self.remaining += usize::from(self.whole.contains(key.as_bytes()));
        if self.next.as_ref().is_none_or(|next| key < *next) {
            self.next = Some(key);
        }
    }

    /// Returns whether the next range's listing would start too late. If no range's does, then the ranges' listings
    /// together pass every key, and one of them sees any key that is out of order.
    async fn is_end_skipped(&self) -> Result<bool, Error> {
        let (Some(end), Some(next)) = (&self.span.end, &self.next) else { return Ok(false) };
        let offset = offset_before(end);
        Ok(Position::of(&offset) < Position::of(next) && self.skips(&offset, end, next).await?)
    }

    /// Returns whether a listing after `offset` skips `key`, which follows the offset in tree order. Ignores the keys
    /// before `from`.
    async fn skips(&self, offset: &str, from: &[u8], key: &str) -> Result<bool, Error> {
        let is_reached = |first: &str| {
            Position::of(first) <= Position::of(key) || (offset < key && first <= key) // in either order
        };
        // Check twice, because the object may be deleted and created again in between.
        for _ in 0..2 {
            let is_early = |entry: &Entry| std::future::ready(Ok(entry.key.as_bytes() < from));
            let first = self.server.list_after(offset).try_skip_while(is_early).try_next().await?;
            if first.is_some_and(|first| is_reached(&first.key)) || !self.server.exists(key).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
