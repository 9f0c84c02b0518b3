//! Reads ranges from simulated servers with various listing orders.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use futures::{StreamExt as _, stream};

use super::*;

type Order = fn(&str) -> String;

const BYTES: Order = str::to_owned;
const TREE: Order = |key| key.replace('/', "\0");

struct Simulated {
    /// The keys in listing order.
    keys: Arc<[String]>,
    /// The order in which keys are compared with an offset.
    offsets: Order,
    listed: Arc<AtomicUsize>,
}

impl Simulated {
    fn new(keys: &[String], order: Order) -> Self {
        let mut keys = keys.to_vec();
        keys.sort_by_cached_key(|key| order(key));
        Self { keys: keys.into(), offsets: order, listed: Arc::default() }
    }

    /// Reads `span` in parts of `limit` keys, as consecutive jobs do.
    async fn read_all(&self, mut span: KeySpan, limit: usize) -> Option<Vec<String>> {
        let mut keys = Vec::new();
        loop {
            let FirstEntries { entries, next, .. } = read(self, &span, limit).await.unwrap()?;
            assert!(entries.len() <= limit);
            keys.extend(entries.into_iter().map(|entry| entry.key));
            let Some(next) = next else { return Some(keys) };
            span.start = next.into_bytes();
        }
    }
}

impl Server for Simulated {
    fn list_after(&self, offset: &str) -> BoxStream<'static, Result<Entry, Error>> {
        let (keys, order, listed) = (Arc::clone(&self.keys), self.offsets, Arc::clone(&self.listed));
        let offset = order(offset);
        let keys = (0..keys.len()).map(move |at| keys[at].clone()).filter(move |key| order(key) > offset);
        let entry = move |key| {
            listed.fetch_add(1, Ordering::Relaxed);
            Ok(Entry { key, bytes: 1, etag: String::new(), modified_secs: 0 })
        };
        stream::iter(keys.map(entry)).boxed()
    }

    fn exists<'a>(&'a self, key: &'a str) -> BoxFuture<'a, Result<bool, Error>> {
        std::future::ready(Ok(self.keys.iter().any(|other| other == key))).boxed()
    }
}

/// Returns `files` keys in each of the directories, and the other keys, in byte order.
fn keys(directories: &[&str], files: usize, others: &[&str]) -> Vec<String> {
    let below = directories.iter().flat_map(|directory| (0..files).map(move |file| format!("{directory}/{file:04}")));
    let mut keys: Vec<_> = below.chain(others.iter().map(|key| (*key).to_owned())).collect();
    keys.sort();
    keys
}

#[tokio::test]
async fn every_range_is_complete_in_byte_order_and_in_tree_order() {
    let directories = ["a", "a b", "a-b", "a/c", "a/c.d", "a0"];
    let keys = keys(&directories, LOOKAHEAD + 1, &["a\u{1}", "a ", "a.zip", "a/.hidden", "a/c-", "b"]);
    let bounds =
        ["", "a", "a ", "a b/0050", "a-", "a-b/", "a.zip", "a/", "a/0050", "a/c.d/0050", "a/c/", "a/c/0050", "a0"];
    for order in [BYTES, TREE] {
        let server = Simulated::new(&keys, order);
        for (at, start) in bounds.iter().enumerate() {
            for end in bounds[at + 1..].iter().map(Some).chain([None]) {
                let span = KeySpan { start: start.as_bytes().to_vec(), end: end.map(|end| end.as_bytes().to_vec()) };
                let expected = keys.iter().filter(|key| span.contains(key.as_bytes())).cloned().collect();
                assert_eq!(server.read_all(span, 250).await, Some(expected), "from {start:?} to {end:?}");
            }
        }
    }
}

#[tokio::test]
async fn listing_cost_is_linear_in_either_order() {
    let keys = keys(&["case1", "case1-old", "case2"], 4_000, &["case1.zip"]);
    for order in [BYTES, TREE] {
        let server = Simulated::new(&keys, order);
        assert_eq!(server.read_all(KeySpan::default(), 500).await.as_ref(), Some(&keys));
        let listed = server.listed.load(Ordering::Relaxed);
        assert!(listed < 2 * keys.len(), "listed {listed} keys");
    }
}

#[tokio::test]
async fn other_orders_are_detected() {
    let late_disorder = Simulated::new(&keys(&["a", "B"], 1_000, &[]), str::to_lowercase);
    assert_eq!(late_disorder.read_all(KeySpan::default(), 300).await, None);

    // The keys are in byte order, but the offset for `a` sorts after them.
    let misplaced_offset = Simulated::new(&keys(&["0", "a"], 300, &[]), str::to_uppercase);
    let span = KeySpan { start: Vec::new(), end: Some(b"a".to_vec()) };
    assert_eq!(misplaced_offset.read_all(span, 500).await, None);

    let mixed = Simulated { offsets: BYTES, ..Simulated::new(&keys(&["a", "a-b"], 2, &[]), TREE) };
    assert_eq!(mixed.read_all(KeySpan::default(), 300).await, None);
}
