//! Lists a key range of a bucket, and looks up single objects.

use std::{collections::BTreeSet, sync::atomic::Ordering};

use corpus::{KeySpan, ListedFile, ListingSummary, Presence, Selection, Smallest, SpanListing};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use store::{Entry, Error};

use super::{
    bucket::{Bucket, CONCURRENT_HEADS, classify, upload_time},
    bucket_order::{self, FirstEntries, LOOKAHEAD},
};

/// Number of keys that [`Bucket::is_sorted`] checks. Listing this many keys takes 2 requests.
const ORDER_SAMPLE: usize = 2_000;
/// Maximum number of requests used to find split points in the unlisted part of a range.
const MAX_PROBES: usize = 32;

impl Bucket {
    /// Returns whether the server lists the first keys in byte order.
    pub(super) async fn is_sorted(&self) -> Result<bool, Error> {
        let entries: Vec<_> = self.store.entries().take(ORDER_SAMPLE).try_collect().await?;
        Ok(entries.is_sorted_by(|a, b| a.key < b.key))
    }

    /// Returns whether the server is known to list keys in an order that does not allow listing only a key range.
    pub(crate) fn is_unordered(&self) -> bool {
        self.is_unordered.load(Ordering::Relaxed)
    }

    pub(crate) fn set_unordered(&self) {
        self.is_unordered.store(true, Ordering::Relaxed);
    }

    /// Lists the first `limit` objects of `span`.
    pub(super) async fn list_span(&self, span: &KeySpan, limit: usize) -> Result<SpanListing, Error> {
        let sorted = if self.is_unordered() { None } else { self.list_sorted(span, limit).await? };
        let (entries, rest) = match sorted {
            Some(listed) => listed,
            None => {
                self.set_unordered();
                self.list_unsorted(span, limit).await?
            }
        };
        let mut listing = SpanListing { rest, ..SpanListing::default() };
        let file = |entry: Entry| {
            let ctime = self.tracks_uploads_since.map(|started| upload_time(Some(entry.modified_secs), started));
            Some(ListedFile { entry: classify(entry, &self.own_objects, &mut listing.summary)?, ctime })
        };
        listing.files = entries.into_iter().filter_map(file).collect();
        Ok(listing)
    }

    /// Lists up to `limit` objects in `span`, and returns them with split points for the remainder (see
    /// [`SpanListing::rest`]). Returns `None` if the server lists keys in an unknown order.
    async fn list_sorted(&self, span: &KeySpan, limit: usize) -> Result<Option<(Vec<Entry>, Vec<Vec<u8>>)>, Error> {
        let Some(first) = bucket_order::read(&self.store, span, limit).await? else { return Ok(None) };
        let FirstEntries { entries, next, remaining } = first;
        let mut rest: Vec<Vec<u8>> = next.iter().map(|next| next.clone().into()).collect();
        if let Some(next) = next.filter(|_| remaining >= LOOKAHEAD.min(limit)) {
            rest.extend(self.probe_cuts(span, &entries, &next).await?);
        }
        Ok(Some((entries, rest)))
    }

    /// Lists the first `limit` objects in `span` on a server that does not sort its keys. This requires listing the
    /// whole bucket.
    async fn list_unsorted(&self, span: &KeySpan, limit: usize) -> Result<(Vec<Entry>, Vec<Vec<u8>>), Error> {
        tracing::warn!(
            url = self.store.url(),
            "the bucket is not listed in key order, so each range job must list the whole bucket"
        );
        let (mut stream, mut smallest) = (self.store.entries(), Smallest::new(limit + 1));
        while let Some(entry) = stream.try_next().await? {
            if span.contains(entry.key.as_bytes()) {
                smallest.push(entry);
            }
        }
        let Selection { mut items, .. } = smallest.finish();
        let rest = items.drain(limit.min(items.len())..).map(|entry| entry.key.into_bytes()).collect();
        items.dedup_by(|a, b| a.key == b.key);
        Ok((items, rest))
    }

    /// Finds keys at which to split the unlisted part of `span`, which starts at `next`.
    ///
    /// Samples the keys instead of listing them: each probe skips ahead by about half the spread of the `listed` keys,
    /// and requests a single key. For example, after listing `a0` to `a3`, it probes from `a4` to `a6`, then `a8`. Once
    /// the keys that start with `a` run out, it advances the first character instead, by 1 per probe.
    async fn probe_cuts(&self, span: &KeySpan, listed: &[Entry], next: &str) -> Result<Vec<Vec<u8>>, Error> {
        let mut level = listed.first().map_or(0, |first| common_prefix(&first.key, next));
        let covered: BTreeSet<_> = listed.iter().filter_map(|entry| entry.key.get(level..)?.chars().next()).collect();
        let mut step = u32::try_from(covered.len() / 2).unwrap_or(1).max(1);
        let (mut cuts, mut current) = (Vec::new(), next.to_owned());
        while cuts.len() < MAX_PROBES
            && let Some(probe) = skip(&current, level, step)
            && let Some(found) = self.store.first_entry_from(probe.as_bytes()).await?
            && span.contains(found.key.as_bytes())
        {
            let common = common_prefix(&current, &found.key);
            if common < level {
                (level, step) = (common, 1);
            }
            current = found.key;
            cuts.push(current.as_bytes()[..=level].to_vec());
        }
        Ok(cuts)
    }

    pub(super) async fn look_up(&self, keys: Vec<Vec<u8>>) -> Result<Vec<Presence>, Error> {
        let found = stream::iter(keys).map(|key| self.look_up_one(key)).buffered(CONCURRENT_HEADS);
        let found: Vec<_> = found.try_collect().await?;
        if found.contains(&Presence::Absent) {
            // A missing bucket gives the same response as a missing object. Send a list request, which fails if the
            // bucket is missing.
            self.store.first_entry_from(b"").await?;
        }
        Ok(found)
    }

    async fn look_up_one(&self, key: Vec<u8>) -> Result<Presence, Error> {
        let file = |entry| classify(entry, &self.own_objects, &mut ListingSummary::default());
        // Never request a key that listings would skip. A key with `..` could address an object outside the corpus.
        let key = String::from_utf8(key).ok();
        let key = key.filter(|key| file(Entry { key: key.clone(), bytes: 1, ..Entry::default() }).is_some());
        let Some(key) = key else { return Ok(Presence::Skipped) };
        let found = match self.store.entry(&key).await {
            Ok(found) => found.and_then(file),
            Err(error) if !error.is_bad_request() => return Err(error),
            // The server may reject only this key, which must not fail the others.
            Err(_) => return Box::pin(self.store.first_entry_from(b"")).await.map(|_| Presence::Unknown),
        };
        // Some servers answer a request for `a//b` with the object `a/b`.
        if found.is_some() && key.split('/').any(str::is_empty) {
            let listed = Box::pin(self.store.first_entry_from(key.as_bytes())).await;
            if listed.ok().flatten().is_none_or(|first| first.key != key) {
                return Ok(Presence::Unknown);
            }
        }
        let ctime = self.tracks_uploads_since.map(|started| upload_time(None, started));
        Ok(found.map_or(Presence::Absent, |entry| Presence::Present(ListedFile { entry, ctime })))
    }
}

/// Returns the length in bytes of the keys' common prefix, ending at a character boundary.
fn common_prefix(a: &str, b: &str) -> usize {
    a.chars().zip(b.chars()).take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum()
}

/// Returns the first `level` bytes of `key`, followed by its next character incremented by `step`. For example,
/// `skip("abc", 1, 2)` gives `"ad"`.
fn skip(key: &str, level: usize, step: u32) -> Option<String> {
    let (prefix, rest) = key.split_at_checked(level)?;
    let next = char::from_u32(u32::from(rest.chars().next()?) + step)?;
    Some(format!("{prefix}{next}"))
}

#[cfg(test)]
mod tests {
    use object_store::{aws::AmazonS3Builder, memory::InMemory};
    use store::Store;
    use testbucket::s3;
    use testkit::server::{Reply, Server};

    use super::*;

    async fn bucket(keys: impl IntoIterator<Item = String>) -> Bucket {
        let store = Store::with_backend("s3://bucket", Box::new(InMemory::new()));
        for key in keys {
            store.put(&key, "x".into()).await.unwrap();
        }
        Bucket::new(download::Downloader::new(store)).exclude("s3://bucket/own")
    }

    fn keys(listing: &SpanListing) -> Vec<String> {
        listing.files.iter().map(|file| corpus::display_key(&file.entry.key)).collect()
    }

    #[tokio::test]
    async fn rest_is_cut_at_prefixes_that_exist() {
        let names = (0..0x600).map(|number| format!("samples/{number:03x}")).chain(["z/é".to_owned()]);
        let listing = bucket(names).await.list_span(&KeySpan::default(), 0x200).await.unwrap();
        assert_eq!(listing.files.len(), 0x200);
        let rest: Vec<_> = listing.rest.iter().map(|key| corpus::display_key(key)).collect();
        assert_eq!(rest, ["samples/200", "samples/3", "samples/4", "samples/5", "z"]);
    }

    #[tokio::test]
    async fn backups_are_skipped_but_not_the_objects_beside_them() {
        let backup_in = |prefix: &str| format!("{prefix}20261122T201500Z-main-1c1f5c9d4e-8123.backup");
        let others = ["a/2026-11-22.backup".into(), backup_in("a/b/"), "a/sample".into(), backup_in("ab/")];
        let names = [&others[..], &[backup_in(""), backup_in("a/")]].concat();
        let locations = ["s3://bucket", "s3://bucket/a/", "s3://other/ab"].map(str::to_owned);
        let bucket = bucket(names).await.exclude_backups(&locations);
        let listing = bucket.list_span(&KeySpan::default(), 10).await.unwrap();
        assert_eq!(keys(&listing), others);
    }

    #[tokio::test]
    async fn span_includes_its_start_with_or_without_server_order() {
        let bucket = bucket(["a/1", "b", "b/1", "b0", "c", "own/state"].map(str::to_owned)).await;
        let span = KeySpan { start: b"b".to_vec(), end: Some(b"c".to_vec()) };
        let listing = bucket.list_span(&span, 3).await.unwrap();
        assert_eq!((keys(&listing), listing.rest.len()), (["b", "b/1", "b0"].map(str::to_owned).into(), 0));
        let sorted = bucket.list_sorted(&span, 2).await.unwrap().unwrap();
        assert_eq!(sorted.1, [b"b0"]);
        assert_eq!(bucket.list_unsorted(&span, 2).await.unwrap(), sorted);
    }

    #[tokio::test]
    async fn rejected_key_and_alias_are_unknown_and_fail_no_other_key() {
        let server = Server::start(|request| match request.method.as_str() {
            _ if request.target.contains("invalid") => Reply::error(400, "InvalidArgument"),
            "HEAD" => s3::object("x", "\"1\""),
            _ => s3::listing([("a/b", 1, "\"1\"".to_owned())], None),
        });
        let client = AmazonS3Builder::new().with_endpoint(format!("http://{}", server.address)).with_allow_http(true);
        let client = client.with_bucket_name("files").with_access_key_id("key").with_secret_access_key("secret");
        let store = Store::with_backend("s3://files", Box::new(client.build().unwrap()));
        let keys = ["a//b", "a/b", "invalid-key"].map(|key| key.as_bytes().to_vec());
        let found = Bucket::new(download::Downloader::new(store)).look_up(keys.into()).await.unwrap();
        assert!(matches!(found[..], [Presence::Unknown, Presence::Present(_), Presence::Unknown]), "{found:?}");
    }

    #[tokio::test]
    async fn look_up_agrees_with_a_listing() {
        let bucket = bucket(["a/1", "own/state"].map(str::to_owned)).await;
        let mut listing = bucket.list_span(&KeySpan::default(), 10).await.unwrap();
        assert_eq!((listing.files.len(), listing.summary.skipped.special), (1, 1));
        let keys = [&b"a/1"[..], b"a", b"", b"a/../a/1", b"own/state", b"\xff"].map(<[u8]>::to_vec);
        let found = bucket.look_up(keys.into()).await.unwrap();
        assert_eq!(found[0], Presence::Present(listing.files.remove(0)));
        assert_eq!(found[1], Presence::Absent);
        assert_eq!(found[2..], vec![Presence::Skipped; 4]);
    }
}
