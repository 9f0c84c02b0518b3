//! Tests for versions whose files or records do not match the manifest.

use std::{
    fs::{self, OpenOptions},
    ops::ControlFlow,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use dataset::{
    ContentDigest, Manifest, hash_file,
    manifest::CHUNK_BYTES,
    verified_marker,
    verify::{self, Error},
};

use crate::fixture::{Fixture, verify as check};

/// Builds a single-shard version with a file of several chunks.
async fn large(fixture: &Fixture) -> (Manifest, PathBuf) {
    let value = "0123456789abcdef".repeat(640);
    let rows: String = (0..1000).map(|row| format!("{row},{value}{row}\n")).collect();
    let manifest = fixture.build_rows(&rows, 1).await.manifest;
    let file = manifest.shards[0].files.iter().max_by_key(|file| file.size).unwrap();
    assert!(file.size > 2 * CHUNK_BYTES);
    let path = fixture.shard_dir(&manifest, 0).join(&file.name);
    (manifest, path)
}

fn flip(path: &Path, offset: u64) {
    let file = OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ 4], offset).unwrap();
}

#[tokio::test]
async fn flipped_bit_is_reported_with_file_and_offset() {
    let fixture = Fixture::new();
    let (manifest, path) = large(&fixture).await;
    check(&fixture.repository, &manifest).unwrap();
    flip(&path, CHUNK_BYTES + 12_345);
    let error = check(&fixture.repository, &manifest).unwrap_err();
    assert!(
        matches!(&error, Error::ChunkDigest { file, offset: CHUNK_BYTES, length: CHUNK_BYTES } if *file == path),
        "{error}"
    );
    let text = error.to_string();
    assert!(text.contains(path.to_str().unwrap()) && text.contains("at offset 4194304"), "{text}");
}

#[tokio::test]
async fn reports_truncated_missing_reordered_and_extra_files() {
    let fixture = Fixture::new();
    let (manifest, path) = large(&fixture).await;
    let verify_error = || check(&fixture.repository, &manifest).unwrap_err();
    let original = fs::read(&path).unwrap();

    fs::write(&path, &original[..original.len() - 1]).unwrap();
    assert!(matches!(verify_error(), Error::Size { file, .. } if file == path));
    fs::remove_file(&path).unwrap();
    assert!(matches!(verify_error(), Error::Missing { file } if file == path));
    fs::create_dir(&path).unwrap();
    assert!(matches!(verify_error(), Error::Unexpected { file } if file == path));
    fs::remove_dir(&path).unwrap();
    let mut swapped = original.clone(); // swap two chunks
    let (first, second) = swapped.split_at_mut(usize::try_from(CHUNK_BYTES).unwrap());
    first.swap_with_slice(&mut second[..usize::try_from(CHUNK_BYTES).unwrap()]);
    fs::write(&path, swapped).unwrap();
    assert!(matches!(verify_error(), Error::ChunkDigest { offset: 0, .. }));
    fs::write(&path, original).unwrap();
    check(&fixture.repository, &manifest).unwrap();
    let log = path.with_file_name("000099.log");
    fs::write(&log, "RocksDB would read it").unwrap();
    assert!(matches!(verify_error(), Error::Unexpected { file } if file == log));
}

#[tokio::test]
async fn scan_detects_records_that_contradict_the_manifest() {
    let fixture = Fixture::new();
    let manifest = fixture.build_rows("a,1\nb,2\nc,3\n", 2).await.manifest;
    let dir = |shard| fixture.shard_dir(&manifest, shard);
    let scan = |entry: &dataset::manifest::ShardEntry, prefix: &str| {
        verify::content(&dir(entry.index), prefix, entry, &mut |_| ControlFlow::Continue(()))
    };
    let full = manifest.shards.iter().find(|shard| shard.keys > 0).unwrap();
    scan(full, "").unwrap();
    let mut tampered = full.clone();
    tampered.keys += 1;
    assert!(matches!(scan(&tampered, ""), Err(Error::Content { what: "the number of keys", .. })));
    let mut tampered = full.clone();
    tampered.bytes += 1;
    assert!(matches!(scan(&tampered, ""), Err(Error::Content { what: "the size of the records", .. })));
    let mut tampered = full.clone();
    tampered.content_digest = ContentDigest::default();
    assert!(matches!(scan(&tampered, ""), Err(Error::Content { what: "the content digest", .. })));
    let mut tampered = full.clone();
    tampered.slots = dataset::SlotRange { first: 0, last: 0 };
    let error = scan(&tampered, "").unwrap_err();
    assert!(matches!(error, Error::Slot { .. }), "{error}");
}

#[tokio::test]
async fn detects_a_wrong_file_digest() {
    let fixture = Fixture::new();
    let mut manifest = fixture.build_rows("a,1\n", 1).await.manifest;
    let file = &mut manifest.shards[0].files[0];
    file.sha256 = types::Digest::of(b"something else");
    assert!(matches!(check(&fixture.repository, &manifest), Err(Error::FileDigest { .. })));
}

/// The file is well-formed and matches the manifest, so only key lookups reveal the defect.
#[tokio::test]
async fn reports_a_key_missing_from_the_locator() {
    let fixture = Fixture::new();
    let rows: String = (0..500).map(|row| format!("key-{row:03},{row}\n")).collect();
    let mut manifest = fixture.build_rows(&rows, 1).await.manifest;
    check(&fixture.repository, &manifest).unwrap();
    let dir = fixture.shard_dir(&manifest, 0);
    let entry = manifest.shards[0].files.iter_mut().find(|file| file.name.ends_with(".locator")).unwrap();
    let path = dir.join(&entry.name);
    let mut table = fs::read(&path).unwrap();
    let start = 42 + usize::from(u16::from_le_bytes([table[40], table[41]]));
    let (slots, _) = table[start..].as_chunks::<8>();
    let last = (0..slots.len() - 1).find(|&at| slots[at] != [0; 8] && slots[at + 1] == [0; 8]).unwrap();
    table[start + last * 8..start + last * 8 + 8].fill(0);
    let sum = xxhash_rust::xxh3::xxh3_64(&table[start..]);
    table[32..40].copy_from_slice(&sum.to_le_bytes());
    fs::write(&path, &table).unwrap();
    *entry = hash_file(&path).unwrap();
    verify::files(&dir, &manifest.shards[0], &mut |_| ControlFlow::Continue(())).unwrap();
    let error = check(&fixture.repository, &manifest).unwrap_err();
    assert!(matches!(&error, Error::Shard(shard::Error::LocatorMismatch { table, .. }) if *table == path), "{error}");
    assert!(error.to_string().contains("key key-"), "{error}");
}

#[tokio::test]
async fn verification_can_be_cancelled() {
    let fixture = Fixture::new();
    let (manifest, _) = large(&fixture).await;
    let dir = fixture.shard_dir(&manifest, 0);
    let stopped = verify::files(&dir, &manifest.shards[0], &mut |_| ControlFlow::Break(()));
    assert!(matches!(stopped, Err(Error::Cancelled)));
}

#[tokio::test]
async fn verified_marker_is_valid_until_a_file_changes() {
    let fixture = Fixture::new();
    let manifest = fixture.build_rows("a,1\nb,2\nc,3\n", 2).await.manifest;
    let shard = fixture.shard_dir(&manifest, 0);
    let version = shard.parent().unwrap();
    let is_current = || verified_marker::is_current(version, &manifest, &manifest.shards).unwrap();
    assert!(!is_current(), "there is no marker yet");
    verified_marker::record(version, &manifest, &manifest.shards).unwrap();
    assert!(is_current());
    let mut other = manifest.clone();
    other.builder.host = "elsewhere".to_owned();
    assert!(
        !verified_marker::is_current(version, &other, &other.shards).unwrap(),
        "the marker is for another manifest"
    );

    let file = shard.join(&manifest.shards[0].files[0].name);
    let content = fs::read(&file).unwrap();
    fs::remove_file(&file).unwrap();
    assert!(!is_current());
    fs::write(&file, content).unwrap();
    assert!(!is_current(), "another inode");
    fs::write(version.join(verified_marker::FILE), "{").unwrap();
    assert!(!is_current());
    assert_eq!(hash_file(&file).unwrap(), manifest.shards[0].files[0]);
}
