//! Tests the search for shared segments, and the copies of their manifests.

use std::{fs::File, time::UNIX_EPOCH};

use corpus::{FileEntry, Manifest};
use scheduling::{Event, Grant, ListingResult, Stamp, Work};
use types::{CorpusKey, CorpusSpec, Skipped, Timestamp};

use super::*;
use crate::testing::fixtures::{SESSION, commit, state_with};

/// The time at which every corpus is added.
const ADDED_MS: u64 = 5_000;

/// Returns a manifest as release 0.4 writes it for a bucket with one object.
fn manifest(key: &str) -> Manifest {
    Manifest { files: vec![FileEntry { key: key.into(), size: 1, etag: "1".to_owned() }], discriminator: 0 }
}

/// Adds a corpus with one segment for each of `keys`.
fn add(state: &mut State, tenant: &str, url: &str, keys: &[&str]) -> CorpusId {
    let name = format!("c{}", state.corpora().count()).parse().unwrap();
    let spec = CorpusSpec { url: url.to_owned(), ..CorpusSpec::default() };
    let put = Command::PutCorpus { key: CorpusKey { tenant: tenant.parse().unwrap(), name }, spec };
    let events = state.apply(Stamp { index: 10, at: Timestamp(ADDED_MS), first_slot: 0 }, put);
    let [Event::CorpusPut { corpus, .. }] = events[..] else { panic!("{events:?}") };
    let grants = vec![Grant { session: SESSION, work: Work::List { corpus } }];
    let Some(Event::LeaseGranted { lease, .. }) = commit(state, 11, Command::GrantLeases { grants }) else { panic!() };
    let segments = keys.iter().map(|key| manifest(key).descriptor()).collect();
    commit(state, 12, Command::AppendSegments { lease, segments, gone: Vec::new() });
    commit(state, 13, Command::SettleListing { lease, result: ListingResult::Done { skipped: Skipped::default() } });
    corpus
}

fn positions(segments: &[Segment]) -> Vec<(CorpusId, u32)> {
    segments.iter().map(|segment| (segment.corpus, segment.ordinal.0)).collect()
}

fn store(dir: &tempfile::TempDir) -> Store {
    Store::open(&format!("file://{}", dir.path().display())).unwrap()
}

#[test]
fn only_equal_manifests_of_different_locations_are_shared() {
    let cases = [
        (("red", "s3://a"), ("blue", "s3://b"), true),
        (("red", "s3://a"), ("red", "s3://b"), true),
        (("red", "s3://a"), ("blue", "s3://a"), true),
        (("red", "file:///a"), ("red", "file:///b"), true),
        (("red", "s3://a"), ("red", "s3://a"), false),
        (("red", "file:///a"), ("blue", "file:///a"), false),
    ];
    for (a, b, is_shared) in cases {
        let (mut state, mut search) = (state_with(&[]), Search::default());
        let first = add(&mut state, a.0, a.1, &["own", "equal", "other"]);
        assert_eq!(search.advance(&state).shared, []);
        let second = add(&mut state, b.0, b.1, &["equal"]);
        let expected = if is_shared { vec![(first, 1), (second, 0)] } else { Vec::new() };
        assert!(!search.is_current(&state));
        assert_eq!(positions(&search.advance(&state).shared), expected, "{a:?} and {b:?}");
        assert_eq!(positions(&Search::default().advance(&state).shared), expected, "a new leader");
        assert!(search.is_current(&state));
    }
}

#[tokio::test]
async fn each_corpus_gets_its_own_copy_even_if_the_leader_changes_in_between() {
    let (dir, mut state) = (tempfile::tempdir().unwrap(), state_with(&[]));
    let (store, (shared, bytes)) = (store(&dir), manifest("equal").encode());
    store.put(&keys::manifest(&shared), bytes).await.unwrap();
    let corpora = ["red", "blue"].map(|tenant| add(&mut state, tenant, "s3://bucket", &["equal"]));
    let mut digests = vec![shared];
    for corpus in corpora {
        let segment = Search::default().advance(&state).shared[0];
        assert_eq!(segment.corpus, corpus);
        let manifests = copy_manifests(&store, state.corpus(corpus).unwrap(), &[segment]).await.unwrap();
        let copy = manifests[0].1;
        let files = Manifest::decode(&copy, &store.get(&keys::manifest(&copy)).await.unwrap()).unwrap().files;
        assert_eq!((files, digests.contains(&copy)), (manifest("equal").files, false));
        digests.push(copy);
        commit(&mut state, 20, Command::ReplaceManifests { corpus, manifests });
    }
    assert_eq!(Search::default().advance(&state).shared, []);
}

#[tokio::test]
async fn objects_of_removed_corpora_show_which_segments_were_shared() {
    let (dir, mut state) = (tempfile::tempdir().unwrap(), state_with(&[]));
    let store = store(&dir);
    // Each segment with the times of its hashes and its manifest, and a tenant that has identities for it.
    let cases = [
        ("own", ADDED_MS + 20, ADDED_MS + 10, "blue"),
        ("other tenant", ADDED_MS + 20, ADDED_MS + 10, "red"),
        ("added again", ADDED_MS - 10, ADDED_MS + 10, "blue"),
        ("slow clock", ADDED_MS - 10, ADDED_MS - 20, "blue"),
        ("copied storage", ADDED_MS + 10, ADDED_MS + 20, "blue"),
    ];
    let corpus = add(&mut state, "blue", "s3://blue", &cases.map(|case| case.0));
    for (name, hashes_ms, manifest_ms, tenant) in cases {
        let digest = manifest(name).descriptor().manifest;
        let identities = keys::identities(&tenant.parse().unwrap(), &digest);
        for (key, ms) in [(keys::hashes(&digest), hashes_ms), (keys::manifest(&digest), manifest_ms), (identities, 1)] {
            store.put(&key, "object".into()).await.unwrap();
            let file = File::options().write(true).open(dir.path().join(key)).unwrap();
            file.set_modified(UNIX_EPOCH + Duration::from_millis(ms)).unwrap();
        }
    }
    assert_eq!(positions(&leftovers::find_all(&state, &store).await.unwrap()), [(corpus, 1), (corpus, 2)]);
}
