//! Tests that invalid manifests are rejected before anything is fetched.

use dataset::{Error, Manifest, SlotRange};
use serde_json::{Value, json};
use types::Digest;

use crate::fixture::{Fixture, error_chain};

/// Returns the error for a version whose manifest was modified by `change`.
async fn manifest_error(change: impl FnOnce(&mut Value)) -> String {
    let fixture = Fixture::new();
    let version = fixture.build_rows("a,1\nb,2\nc,3\nd,4\n", 2).await.manifest.version;
    let path = fixture.dir.path().join(format!("facts/versions/{version}/manifest.json"));
    let mut manifest: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    change(&mut manifest);
    std::fs::write(&path, manifest.to_string()).unwrap();
    let error = fixture.repository.manifest(&version).await.unwrap_err();
    assert!(matches!(error, Error::Manifest { .. }) && !error.is_retryable());
    error_chain(&error)
}

#[tokio::test]
async fn rejects_inconsistent_counts_and_digests() {
    let other = "0123456789abcdef0123456789abcdef";
    let cases: [(&str, Value, &str); 6] = [
        ("/keys", json!(5), "keys is 5, expected 4"),
        ("/bytes", json!(u64::MAX), "bytes is 18446744073709551615, expected 8"),
        ("/content_digest", json!(other), "content_digest is 0123"),
        ("/shards/0/content_digest", json!(other), "content_digest is"),
        ("/version", json!("000001-00000000"), "version is 000001-00000000, expected"),
        ("/shards/0/bytes", json!(u64::MAX), "cannot fit in its files"),
    ];
    for (pointer, value, expected) in cases {
        let message = manifest_error(|manifest| *manifest.pointer_mut(pointer).unwrap() = value).await;
        assert!(message.contains(expected), "{pointer}: {message}");
    }
}

#[tokio::test]
async fn rejects_overlapping_or_missing_slots() {
    let cases: [(&str, Value, &str); 6] = [
        ("/shards/1/slots", json!([8191, 16383]), "shard 1: hash slots 8191 to 16383 overlap the previous shard"),
        ("/shards/1/slots", json!([8193, 16383]), "shard 1: hash slots 8193 to 16383 leave a gap"),
        ("/shards/1/slots", json!([8192, 16382]), "hash slots 16383 to 16383 are not assigned"),
        ("/shards/1/slots", json!([8192, 16384]), "invalid hash slot range 8192 to 16384"),
        ("/shards/0/slots", json!([0, 65535]), "invalid hash slot range 0 to 65535"),
        ("/shards/1/index", json!(0), "unexpected index 0"),
    ];
    for (pointer, value, expected) in cases {
        let message = manifest_error(|manifest| *manifest.pointer_mut(pointer).unwrap() = value).await;
        assert!(message.contains(expected), "{pointer}: {message}");
    }
    assert!(
        manifest_error(|manifest| manifest["shards"] = json!([])).await.contains("shards is 0, expected 1 to 4096")
    );
}

#[tokio::test]
async fn rejects_unsafe_file_names() {
    for name in ["../x", "/etc/passwd", "a/b", "..", ".", "", ".hidden", "a\\b", "a\0b", "ä", &"x".repeat(256)] {
        let message = manifest_error(|manifest| manifest["shards"][0]["files"][0]["name"] = json!(name)).await;
        assert!(message.contains("invalid file name"), "{name:?}: {message}");
    }
    let message = manifest_error(|manifest| {
        let first = manifest["shards"][0]["files"][0].clone();
        manifest["shards"][0]["files"].as_array_mut().unwrap().push(first);
    });
    assert!(message.await.contains("duplicate file name"));
}

#[tokio::test]
async fn rejects_implausible_sizes() {
    for (size, expected) in [
        (json!(u64::MAX), "the size exceeds the limit"),
        (json!((5_u64 << 40) + 1), "the size exceeds the limit"),
        (json!(5 << 20), "the number of chunk digests does not match the size"),
        (json!(0), "the number of chunk digests does not match the size"),
        (json!(-1), "invalid JSON for a manifest"),
        (json!(1e30), "invalid JSON for a manifest"),
    ] {
        let message = manifest_error(|manifest| manifest["shards"][0]["files"][0]["size"] = size).await;
        assert!(message.contains(expected), "{message}");
    }
    assert!(
        manifest_error(|manifest| manifest["shards"][0]["files"] = json!([]))
            .await
            .contains("invalid number of files: 0")
    );
}

#[tokio::test]
async fn distinguishes_newer_format_from_invalid_json() {
    assert!(
        manifest_error(|manifest| *manifest = json!({ "format": 2, "all": "new" }))
            .await
            .contains("unsupported format 2")
    );
    assert!(manifest_error(|manifest| *manifest = json!("text")).await.contains("invalid JSON for a manifest"));
    assert!(
        manifest_error(|manifest| manifest["dataset"] = json!("../x")).await.contains("invalid JSON for a manifest")
    );
}

#[tokio::test]
async fn oversized_manifest_is_not_read() {
    let fixture = Fixture::new();
    let version = fixture.build_rows("a,1\n", 1).await.manifest.version;
    let path = fixture.dir.path().join(format!("facts/versions/{version}/manifest.json"));
    std::fs::OpenOptions::new().write(true).open(&path).unwrap().set_len(300 << 20).unwrap();
    let error = fixture.repository.manifest(&version).await.unwrap_err();
    assert!(matches!(error, Error::ManifestSize { bytes, .. } if bytes == 300 << 20), "{error}");
}

#[tokio::test]
async fn accepts_unequal_slot_ranges() {
    let fixture = Fixture::new();
    let mut manifest = fixture.build_rows("a,1\n", 2).await.manifest;
    manifest.shards[0].slots = SlotRange { first: 0, last: 99 };
    manifest.shards[1].slots = SlotRange { first: 100, last: 16_383 };
    let read = Manifest::parse(&manifest.to_json(), manifest.version).unwrap();
    assert_eq!([99, 100, 16_383].map(|slot| read.shard_of(slot).index), [0, 1, 1]);
    assert_ne!(read.shards[0].files[0].sha256, Digest::of(b""));
}
