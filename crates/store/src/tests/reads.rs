//! Tests that no object is missed or mistaken: truncated listings, altered keys and encrypted content.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering},
};

use futures::{StreamExt as _, TryStreamExt as _};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::{ETAG, Server, response};
use crate::{Entry, Read};

type Query = BTreeMap<String, String>;

const TRUNCATED: &str = "<IsTruncated>true</IsTruncated>";
const ENCODED: &str = "<EncodingType>url</EncodingType>";

/// Starts a server that answers each query with the elements of a listing page.
fn serve(list: impl Fn(&Query) -> String + Send + Sync + 'static) -> Server {
    Server::start(move |request| {
        response(200, format!("<ListBucketResult>{}</ListBucketResult>", list(&request.query)))
    })
}

fn contents(keys: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let rest = "<Size>1</Size><ETag>x</ETag><LastModified>2026-12-01T00:00:00Z</LastModified>";
    let objects = keys.into_iter().map(|key| format!("<Contents><Key>{}</Key>{rest}</Contents>", key.as_ref()));
    objects.collect::<Vec<_>>().concat()
}

fn token(token: &str) -> String {
    format!("{TRUNCATED}<NextContinuationToken>{token}</NextContinuationToken>")
}

/// Returns up to 2 keys after the value of the parameter `param`, and whether more follow.
fn page<'k>(keys: &[&'k str], query: &Query, param: &str) -> (Vec<&'k str>, bool) {
    let after = query.get(param).map_or("", String::as_str);
    let limit = query.get("max-keys").map_or(2, |limit| limit.parse().unwrap());
    let mut rest = keys.iter().copied().filter(|key| *key > after);
    (rest.by_ref().take(limit).collect(), rest.next().is_some())
}

fn lossy(key: &str) -> String {
    key.replace(['\u{1}', '\u{2}'], "\u{fffd}")
}

fn encode(key: &str) -> String {
    utf8_percent_encode(key, NON_ALPHANUMERIC).to_string()
}

async fn keys(server: &Server) -> Vec<String> {
    server.store.entries().map_ok(|entry| entry.key).try_collect().await.unwrap()
}

/// Returns the error that ends a listing within 100 entries.
async fn failure(server: &Server) -> String {
    server.store.entries().take(100).try_collect::<Vec<_>>().await.unwrap_err().summary()
}

#[tokio::test]
async fn truncated_listing_without_a_token_continues_after_the_last_key() {
    const KEYS: [&str; 5] = ["d/a", "d/b +%41", "d/c", "d/d", "d/e"];
    for (param, empty_token) in [
        ("marker", ""),
        ("start-after", "<NextContinuationToken/>"),
        ("start-after", "<NextContinuationToken></NextContinuationToken>"),
    ] {
        let server = serve(move |query| {
            assert!(!query.contains_key("continuation-token"));
            let (keys, more) = page(&KEYS, query, param);
            format!("<IsTruncated>{more}</IsTruncated>{empty_token}{}", contents(keys))
        });
        assert_eq!(keys(&server).await, KEYS);
        assert_eq!(server.store.list("d").await.unwrap().len(), KEYS.len());
    }
}

#[tokio::test]
async fn truncated_listing_fails_if_it_cannot_continue_safely() {
    let directory = "<CommonPrefixes><Prefix>d/</Prefix></CommonPrefixes>";
    for first in [String::new(), contents(["b", "a"]), contents(["a\u{fffd}"]), contents(["a"]) + directory] {
        let server = serve(
            move |query| if query.contains_key("marker") { String::new() } else { format!("{TRUNCATED}{first}") },
        );
        let failure = failure(&server).await;
        assert!(failure.contains("without a usable continuation token"), "{failure}");
    }
    let ignores_offsets = serve(|_| format!("{TRUNCATED}{}", contents(["a", "b"])));
    assert!(failure(&ignores_offsets).await.contains("without a usable continuation token"));
    assert!(ignores_offsets.store.list_root().await.is_err());
}

#[tokio::test]
async fn listing_that_repeats_a_page_fails() {
    let same_token = serve(|_| token("next") + contents(["a"]).as_str());
    let issued = AtomicUsize::new(0);
    let new_tokens =
        serve(move |_| token(&issued.fetch_add(1, Ordering::Relaxed).to_string()) + contents(["a"]).as_str());
    let cycle = serve(|query| {
        let number: u32 = query.get("continuation-token").map_or(0, |token| token.parse().unwrap());
        token(&(number % 3 + 1).to_string()) + contents([number.to_string()]).as_str()
    });
    let empty_pages = serve(|_| token("next"));
    for server in [same_token, new_tokens, cycle, empty_pages] {
        let failure = failure(&server).await;
        assert!(failure.contains("the server repeats a page"), "{failure}");
    }
}

#[tokio::test]
async fn listing_restores_control_characters_and_changes_no_other_key() {
    const KEYS: [&str; 7] = ["a\u{1} b", "a\u{1}+b", "a\u{2} b", "a b", "a%41", "a+b", "a\u{fffd} b"];
    for (from, to) in [("%20", "+"), ("%2B", "+"), ("%20", "%20")] {
        let server = serve(move |query| match query.contains_key("encoding-type") {
            true => contents(KEYS.map(|key| encode(key).replace(from, to))) + ENCODED,
            false => contents(KEYS.map(lossy)),
        });
        assert_eq!(keys(&server).await, KEYS, "{from} as {to}");
    }
}

#[tokio::test]
async fn keys_are_decoded_only_if_the_server_confirms_the_encoding() {
    let server = serve(|_| contents(["a%01", "a\u{fffd}"]));
    assert_eq!(keys(&server).await, ["a%01", "a\u{fffd}"]);
}

#[tokio::test]
async fn keys_are_probed_by_prefix_if_the_server_ignores_the_encoding() {
    const KEYS: [&str; 5] = ["a\u{1}b", "a\u{2}b", "a\u{2}bc", "d\u{2}/\u{1}", "e\u{fffd}"];
    for listed in [5, 1] {
        let server = serve(move |query| match query.get("prefix").filter(|_| query.contains_key("max-keys")) {
            Some(prefix) => contents(KEYS.into_iter().find(|key| key.starts_with(prefix)).map(lossy)),
            None => contents(KEYS.into_iter().take(listed).map(lossy)),
        });
        // A page with only one of two equal keys cannot tell which it has.
        let expected: &[&str] = if listed == 1 { &["a\u{fffd}b"] } else { &KEYS };
        assert_eq!(keys(&server).await, expected);
    }
}

#[tokio::test]
async fn ordinary_page_takes_one_request() {
    let server = serve(|_| format!("<StartAfter>\u{fffd}</StartAfter>{}", contents(["a+%41"])));
    assert_eq!(keys(&server).await, ["a+%41"]);
    assert_eq!(server.requests.lock().unwrap().len(), 1);
}

/// The server uses the last key as the token, and sending `b\u{fffd}` would skip `bb`.
#[tokio::test]
async fn token_with_a_control_character_skips_no_keys() {
    for (all, can_encode) in [(["a\u{1}", "b\u{1}", "bb", "c"], true), (["a", "b\u{1}", "bb", "c"], false)] {
        let server = serve(move |query| {
            let (keys, more) = page(&all, query, "continuation-token");
            let next = if more { token(&lossy(keys.last().unwrap())) } else { String::new() };
            match can_encode && query.contains_key("encoding-type") {
                true => format!("{ENCODED}{next}{}", contents(keys.into_iter().map(encode))),
                false => format!("{next}{}", contents(keys.into_iter().map(lossy))),
            }
        });
        assert_eq!(keys(&server).await, all.map(if can_encode { str::to_owned } else { lossy }));
    }
}

/// Reads `key` from a server that always sends the same response. Returns the reason if the object is unreadable.
async fn unreadable(key: &str, status: u16, header: &str) -> Option<String> {
    let header = header.to_owned();
    let server = Server::start(move |_| response(status, "x").with(&header, "x"));
    let entry = Entry { key: key.to_owned(), bytes: 1, etag: ETAG.to_owned(), modified_secs: 0 };
    match server.store.read_if_unchanged(&entry).await.unwrap() {
        Read::Unreadable(reason) => Some(reason),
        Read::Content(_) | Read::Gone => None,
    }
}

#[tokio::test]
async fn missing_object_with_an_altered_key_is_unreadable() {
    assert!(unreadable("a\u{fffd}", 404, "server").await.unwrap().contains("control character"));
    assert_eq!(unreadable("a\u{fffd}", 200, "server").await, None);
    assert_eq!(unreadable("a", 404, "server").await, None);
}

#[tokio::test]
async fn object_encrypted_by_the_client_is_unreadable() {
    for name in ["x-amz-key", "X-Amz-Key-V2", "x-amz-d", "encryptiondata"] {
        let reason = unreadable("a", 200, &format!("x-amz-meta-{name}")).await;
        assert!(reason.unwrap().contains("the client encrypted it"), "{name}");
    }
    assert_eq!(unreadable("a", 200, "x-amz-server-side-encryption").await, None);
}

#[tokio::test]
async fn deleted_object_with_a_replacement_character_is_gone_in_a_cloud() {
    let store = crate::Store::with_backend("s3://bucket", Box::new(object_store::memory::InMemory::new()));
    let entry = Entry { key: "a\u{fffd}".to_owned(), bytes: 1, etag: ETAG.to_owned(), modified_secs: 0 };
    assert!(matches!(store.read_if_unchanged(&entry).await.unwrap(), Read::Gone));
}
