//! Tests for distributed builds.

use std::{future::pending, pin::pin};

use dataset::{
    build::{Build, BuildId, Error},
    manifest::Builder,
};
use types::Timestamp;

use crate::fixture::{
    Fixture, KillAfter, at_upload, block_on, build_config, copy, list_names, no_progress, open, records, run, verify,
};

fn rows(count: u32) -> String {
    "key,value\n".to_owned() + &(0..count).map(|row| format!("key-{row},{row}\n")).collect::<String>()
}

async fn build_parts(fixture: &Fixture, build: &Build, id: &BuildId, shards: impl Iterator<Item = u16>) {
    for shard in shards {
        build.clone().run_part(shard, id, &fixture.repository, no_progress(), pending()).await.unwrap();
    }
}

#[tokio::test]
async fn distributed_build_equals_a_single_build() {
    let fixture = Fixture::new();
    let source = fixture.write("rows.csv", rows(1_000));
    let build = Build { shards: 4, ..build_config(&source) };
    let single = run(build.clone(), &fixture.repository).await.unwrap().manifest;
    let id: BuildId = "a-1".parse().unwrap();
    build_parts(&fixture, &build, &id, [2, 0, 3, 1].into_iter()).await;
    let built = build.finish(&id, &fixture.repository).await.unwrap();
    let parts = built.manifest();
    assert_eq!(parts.content_digest, single.content_digest);
    assert_eq!((parts.keys, parts.source.rows, parts.version.sequence()), (1_000, 1_000, 2));
    assert_eq!(records(&fixture.repository, parts), records(&fixture.repository, &single));
    assert_eq!(fixture.repository.announcement().await.unwrap().target(), Some(parts.version));
    assert_eq!(list_names(&fixture.dir.path().join("facts/builds")), [""; 0], "the intermediate files are removed");
}

#[tokio::test]
async fn finish_is_idempotent() {
    let fixture = Fixture::new();
    let source = fixture.write("rows.csv", rows(100));
    let build = Build { shards: 2, announce: false, ..build_config(&source) };
    let id: BuildId = "a".parse().unwrap();
    build_parts(&fixture, &build, &id, 0..2).await;
    build_parts(&fixture, &build, &id, 0..2).await;
    let first = build.clone().finish(&id, &fixture.repository).await.unwrap().manifest;
    let second = build.finish(&id, &fixture.repository).await.unwrap().manifest;
    assert_eq!((first, 1), (second, fixture.repository.versions().await.unwrap().len()));
}

#[tokio::test]
async fn rejects_shards_built_from_different_sources() {
    let fixture = Fixture::new();
    let source = fixture.write("rows.csv", rows(100));
    let build = Build { shards: 2, ..build_config(&source) };
    let id: BuildId = "a".parse().unwrap();
    build_parts(&fixture, &build, &id, 0..1).await;
    fixture.write("rows.csv", rows(101));
    build_parts(&fixture, &build, &id, 1..2).await;
    let error = build.finish(&id, &fixture.repository).await.unwrap_err();
    assert!(matches!(error, Error::SourcesDiffer { shard: 1, .. }), "{error}");
    assert_eq!(fixture.repository.versions().await.unwrap(), []);
}

#[test]
fn finish_resumes_after_a_kill_at_any_point() {
    let fixture = Fixture::new();
    let source = fixture.write("rows.csv", rows(10));
    let build = Build { shards: 2, ..build_config(&source) };
    let id: BuildId = "a".parse().unwrap();
    block_on(build_parts(&fixture, &build, &id, 0..2));
    let other_machine = Build {
        builder: Builder { program: "later".to_owned(), host: "there".to_owned() },
        now: Timestamp(build.now.0 + 1),
        ..build.clone()
    };
    let (mut polls, mut finished) = (0, false);
    while !finished {
        polls += 1;
        let copy_dir = fixture.dir.path().join(format!("copy-{polls}"));
        copy(&fixture.dir.path().join("facts"), &copy_dir);
        let repository = open(&copy_dir);
        finished = block_on(async {
            let finishing = pin!(build.clone().finish(&id, &repository));
            KillAfter { inner: finishing, polls }.await.is_some()
        });
        let manifest = block_on(other_machine.clone().finish(&id, &repository)).unwrap().manifest;
        verify(&repository, &manifest).unwrap();
        let announced = block_on(repository.announcement()).unwrap().target();
        assert_eq!(announced, Some(manifest.version), "killed after {polls} polls");
        let left = (list_names(&copy_dir.join("versions")), list_names(&copy_dir.join("builds")).len());
        assert_eq!(left, (vec![manifest.version.to_string()], 0), "killed after {polls} polls");
    }
}

#[test]
fn concurrent_finishers_produce_the_same_version() {
    let fixture = Fixture::new();
    let source = fixture.write("rows.csv", rows(10));
    // Do not announce. Announcing briefly holds a lock, so the second call could not overtake the first if the first
    // were paused there.
    let build = Build { shards: 2, announce: false, ..build_config(&source) };
    let id: BuildId = "a".parse().unwrap();
    block_on(build_parts(&fixture, &build, &id, 0..2));
    for polls in 1.. {
        let copy_dir = fixture.dir.path().join(format!("copy-{polls}"));
        copy(&fixture.dir.path().join("facts"), &copy_dir);
        let repository = open(&copy_dir);
        let was_overtaken = block_on(async {
            let mut slow = pin!(build.clone().finish(&id, &repository));
            let first = KillAfter { inner: slow.as_mut(), polls }.await;
            let manifest = build.clone().finish(&id, &repository).await.unwrap().manifest;
            let was_overtaken = first.is_none();
            let built = match first {
                Some(built) => built,
                None => slow.await,
            };
            assert_eq!(built.unwrap().manifest, manifest, "overtaken after {polls} polls");
            verify(&repository, &manifest).unwrap();
            assert_eq!(repository.versions().await.unwrap().len(), 1, "overtaken after {polls} polls");
            was_overtaken
        });
        if !was_overtaken {
            return;
        }
    }
}

/// One machine stalls during its upload and completes later, either before or after the build finishes.
#[tokio::test]
async fn first_of_two_attempts_at_a_shard_wins() {
    let id: BuildId = "a".parse().unwrap();
    for (nth, ends_last) in (1..).flat_map(|nth| [(nth, false), (nth, true)]) {
        let fixture = Fixture::new();
        let source = fixture.write("rows.csv", rows(10));
        let build = build_config(&source);
        let (on_progress, is_uploading) = at_upload(nth);
        let mut lost = pin!(build.clone().run_part(0, &id, &fixture.repository, on_progress, pending()));
        tokio::select! {
            biased;
            _ = &mut lost => {
                assert!(nth > 2, "a shard has several files");
                break;
            }
            () = is_uploading => {}
        }
        let part = build.clone().run_part(0, &id, &fixture.repository, no_progress(), pending()).await.unwrap();
        let builds = fixture.dir.path().join("facts/builds");
        if !ends_last {
            assert_eq!(lost.as_mut().await.unwrap(), part);
            assert_eq!(list_names(&builds.join("a/shard-0000")).len(), 1);
        }
        let manifest = build.finish(&id, &fixture.repository).await.unwrap().manifest;
        if ends_last {
            lost.await.unwrap();
        }
        verify(&fixture.repository, &manifest).unwrap();
        assert_eq!(list_names(&builds), [""; 0]);
    }
}

#[tokio::test]
async fn cancelled_shard_build_removes_its_upload() {
    let fixture = Fixture::new();
    let source = fixture.write("rows.csv", rows(10));
    let (id, (on_progress, stop)) = ("a".parse().unwrap(), at_upload(1));
    let error = build_config(&source).run_part(0, &id, &fixture.repository, on_progress, stop).await.unwrap_err();
    assert!(matches!(error, Error::Cancelled), "{error}");
    assert_eq!(list_names(&fixture.dir.path().join("facts/builds/a/shard-0000")), [""; 0]);
}

#[tokio::test]
async fn empty_shards_are_allowed() {
    let fixture = Fixture::new();
    let source = fixture.write("rows.csv", rows(1));
    let build = Build { shards: 8, ..build_config(&source) };
    let id: BuildId = "a".parse().unwrap();
    build_parts(&fixture, &build, &id, 0..8).await;
    assert_eq!(build.finish(&id, &fixture.repository).await.unwrap().manifest.keys, 1);
}

#[tokio::test]
async fn nothing_is_published_while_a_shard_is_missing() {
    let fixture = Fixture::new();
    let source = fixture.write("rows.csv", rows(10));
    let build = Build { shards: 3, ..build_config(&source) };
    let id: BuildId = "a".parse().unwrap();
    build_parts(&fixture, &build, &id, [0, 2].into_iter()).await;
    let error = build.clone().finish(&id, &fixture.repository).await.unwrap_err();
    assert!(matches!(error, Error::PartMissing { shard: 1, total: 3, .. }), "{error}");
    assert!(fixture.repository.versions().await.unwrap().is_empty());
    let error = build.run_part(3, &id, &fixture.repository, no_progress(), pending()).await.unwrap_err();
    assert!(matches!(error, Error::NoSuchShard { shard: 3, total: 3 }), "{error}");
    assert!("a/b".parse::<BuildId>().is_err() && "".parse::<BuildId>().is_err());
}

#[tokio::test]
async fn detects_duplicate_keys_within_their_shard() {
    let fixture = Fixture::new();
    let source = fixture.write("rows.csv", "key,value\na,1\nb,2\na,3\n");
    let build = Build { shards: 2, ..build_config(&source) };
    let id: BuildId = "a".parse().unwrap();
    let mut errors = Vec::new();
    for shard in 0..2 {
        errors.extend(build.clone().run_part(shard, &id, &fixture.repository, no_progress(), pending()).await.err());
    }
    assert_eq!(errors.len(), 1);
    assert!(
        errors[0].to_string().contains("row 1, and again in") && errors[0].to_string().contains("row 3"),
        "{}",
        errors[0]
    );
}

/// The fixture has shard 0 of 2 and a reserved sequence number, in the format of releases 67ba489 and 61ba717.
#[tokio::test]
async fn finishes_a_build_that_an_earlier_release_started() {
    let fixture = Fixture::new();
    copy(&testkit::package_path("testdata/d835f32"), &fixture.dir.path().join("facts"));
    let build = Build { shards: 2, ..build_config(&fixture.write("rows.csv", "key,value\na,1\nb,2\nc,3\n")) };
    let id: BuildId = "second".parse().unwrap();
    build_parts(&fixture, &build, &id, 1..2).await;
    let error = Build { partitioned: true, ..build.clone() }.finish(&id, &fixture.repository).await.unwrap_err();
    assert!(matches!(error, Error::PartNotPartitioned { shard: 0, .. }), "{error}");
    let manifest = build.finish(&id, &fixture.repository).await.unwrap().manifest;
    assert_eq!(manifest.version.to_string(), "000002-0266712e");
    verify(&fixture.repository, &manifest).unwrap();
}
