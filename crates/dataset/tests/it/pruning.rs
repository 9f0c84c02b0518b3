//! Tests for pruning versions, including interrupted prunes.

use std::{
    collections::BTreeSet,
    fs,
    pin::pin,
    time::{Duration, SystemTime},
};

use dataset::{
    RemovalReason, Repository, RetentionPolicy, StaleBuild, VersionId,
    build::{Build, Error},
};
use types::Timestamp;

use crate::fixture::{Fixture, KillAfter, block_on, build_config, copy, list_names, open, run, verify};

const POLICY: RetentionPolicy =
    RetentionPolicy { newest: 2, build_grace_period: Duration::from_secs(3600), protected: BTreeSet::new() };
/// One minute after the build time that [`build_config`] uses.
const NOW: Timestamp = Timestamp(1_700_000_060_000);

async fn build(fixture: &Fixture, count: usize) -> Vec<VersionId> {
    let mut versions = Vec::new();
    for number in 0..count {
        versions.push(fixture.build_rows(&format!("a,{number}\nb,{number}\n"), 2).await.manifest.version);
    }
    versions
}

async fn prune(repository: &Repository, policy: &RetentionPolicy) -> Vec<(VersionId, RemovalReason, bool)> {
    let mut done = Vec::new();
    for removal in repository.prunable(policy, NOW).await.unwrap() {
        done.push((removal.version, removal.reason, repository.remove(&removal).await.unwrap()));
    }
    done
}

#[tokio::test]
async fn removes_old_versions_and_keeps_the_rest_intact() {
    let fixture = Fixture::new();
    let versions = build(&fixture, 5).await;
    fixture.repository.pin(versions[0]).await.unwrap();
    let planned = fixture.repository.prunable(&POLICY, NOW).await.unwrap();
    assert_eq!(planned.iter().map(|it| it.version).collect::<Vec<_>>(), versions[1..3]);
    let manifest = fixture.repository.manifest(&versions[1]).await.unwrap();
    let json = manifest.to_json().len() as u64;
    assert_eq!((planned[0].bytes, planned[0].reason), (manifest.file_bytes() + json, RemovalReason::Old));
    assert_eq!(planned[0].objects, 1 + manifest.shards.iter().map(|shard| shard.files.len() as u64).sum::<u64>());
    assert_eq!(fixture.repository.versions().await.unwrap(), versions, "a plan removes nothing");

    prune(&fixture.repository, &POLICY).await;
    assert_eq!(fixture.repository.versions().await.unwrap(), [versions[0], versions[3], versions[4]]);
    for version in [versions[0], versions[3], versions[4]] {
        verify(&fixture.repository, &fixture.repository.manifest(&version).await.unwrap()).unwrap();
    }
    assert_eq!(list_names(&fixture.dir.path().join("facts/versions")).len(), 3);
    assert_eq!(list_names(&fixture.dir.path().join("facts/removed")), [""; 0]);
    assert_eq!(prune(&fixture.repository, &POLICY).await, []);
    let next = build(&fixture, 1).await[0];
    assert_eq!(next.sequence(), 6, "numbers are not used again");
}

#[test]
fn prune_resumes_after_a_kill_at_any_point() {
    // A file operation that ends before its first poll offers no point for a kill, so a sweep can miss some.
    let has_orphans = (0..20).any(|_| kill_prune_at_each_poll() > 0);
    assert!(has_orphans, "no kill happened between removing a manifest and its files");
}

/// Checks that pruning resumes after each kill. Returns the number of kills that left files without a manifest.
fn kill_prune_at_each_poll() -> usize {
    let (fixture, policy) = (Fixture::new(), POLICY);
    let versions = block_on(build(&fixture, 4));
    let (mut polls, mut orphans) = (1, 0);
    loop {
        let copy_dir = fixture.dir.path().join(format!("copy-{polls}"));
        copy(&fixture.dir.path().join("facts"), &copy_dir);
        let repository = open(&copy_dir);
        let finished = block_on(async {
            let pruning = pin!(prune(&repository, &policy));
            KillAfter { inner: pruning, polls }.await.is_some()
        });
        block_on(async {
            for version in repository.versions().await.unwrap() {
                verify(&repository, &repository.manifest(&version).await.unwrap()).unwrap();
            }
            orphans += usize::from(
                prune(&repository, &POLICY).await.iter().any(|(_, reason, _)| *reason == RemovalReason::Interrupted),
            );
            assert_eq!(repository.versions().await.unwrap(), versions[2..], "killed after {polls} polls");
        });
        let left = (list_names(&copy_dir.join("versions")).len(), list_names(&copy_dir.join("removed")).len());
        assert_eq!(left, (2, 0), "killed after {polls} polls");
        if finished {
            break;
        }
        polls += 1;
    }
    orphans
}

#[tokio::test]
async fn removes_unfinished_builds_only_after_the_grace_period() {
    let fixture = Fixture::new();
    let versions = build(&fixture, 2).await;
    let facts = fixture.dir.path().join("facts");
    let partial_version = |name: &str, at_ms: Option<u64>| {
        let dir = facts.join("versions").join(name).join("shard-0000");
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("000009.sst"), "half").unwrap();
        if let Some(at_ms) = at_ms {
            let record = format!("{{\"builder\":null,\"at_ms\":{at_ms}}}");
            fs::write(facts.join(format!("sequences/{}.json", &name[..6])), record).unwrap();
        }
    };
    partial_version("000003-00000000", Some(NOW.0 - 3_600_001));
    partial_version("000004-00000000", Some(NOW.0 - 3_599_999));
    partial_version("000005-00000000", None);
    let died = "000003-00000000".parse().unwrap();
    assert_eq!(prune(&fixture.repository, &POLICY).await, [(died, RemovalReason::Unfinished, true)]);
    assert_eq!(list_names(&facts.join("versions")).len(), 4);
    assert_eq!(fixture.repository.versions().await.unwrap(), versions);
}

#[tokio::test]
async fn directory_that_is_not_a_dataset_has_no_stale_builds() {
    let fixture = Fixture::new();
    let facts = fixture.dir.path().join("facts");
    fs::create_dir_all(facts.join(".build-cache")).unwrap();
    fs::File::open(facts.join(".build-cache")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    let stale = async || fixture.repository.stale_builds(POLICY.build_grace_period, NOW).await.unwrap().len();
    assert_eq!(stale().await, 1, "the first build of a dataset was killed");
    fs::write(facts.join("Makefile"), "").unwrap();
    assert_eq!(stale().await, 0);
}

#[tokio::test]
async fn removes_stale_build_directories() {
    let fixture = Fixture::new();
    let version = build(&fixture, 1).await[0];
    let facts = fixture.dir.path().join("facts");
    let dir = |name: &str, age: Duration| {
        let dir = facts.join(name);
        fs::create_dir_all(dir.join("shard-0000")).unwrap();
        fs::write(dir.join("shard-0000/000009.sst"), "half").unwrap();
        let changed = SystemTime::UNIX_EPOCH + Duration::from_millis(NOW.0) - age;
        fs::File::open(dir).unwrap().set_modified(changed).unwrap();
    };
    dir(".build-old", POLICY.build_grace_period + Duration::from_secs(1));
    dir(".build-new", POLICY.build_grace_period - Duration::from_secs(1));
    dir("of-somebody", POLICY.build_grace_period + Duration::from_secs(1));
    let stale = fixture.repository.stale_builds(POLICY.build_grace_period, NOW).await.unwrap();
    assert_eq!(stale, [StaleBuild { dir: ".build-old".to_owned(), files: 1, bytes: 4 }]);
    fixture.repository.remove_stale_build(&stale[0]).await.unwrap();
    assert!(
        !facts.join(".build-old").exists() && facts.join(".build-new").exists() && facts.join("of-somebody").exists()
    );
    assert_eq!(fixture.repository.stale_builds(POLICY.build_grace_period, NOW).await.unwrap(), []);
    verify(&fixture.repository, &fixture.repository.manifest(&version).await.unwrap()).unwrap();
}

#[tokio::test]
async fn build_fails_if_it_is_being_pruned() {
    let fixture = Fixture::new();
    build(&fixture, 1).await;
    // Simulate a prune that is about to remove the next build's files.
    let source = fixture.write("more.csv", "key,value\na,7\n");
    let probe =
        run(Build { announce: false, ..build_config(&source) }, &fixture.repository).await.unwrap().manifest.version;
    let next: VersionId = probe.to_string().replacen("000002", "000003", 1).parse().unwrap();
    let removed = fixture.dir.path().join("facts/removed");
    fs::create_dir_all(&removed).unwrap();
    fs::write(removed.join(format!("{next}.json")), "{}").unwrap();
    let error = run(build_config(&source), &fixture.repository).await.unwrap_err();
    assert!(matches!(error, Error::Pruned { version } if version == next), "{error}");
    assert!(!fixture.repository.versions().await.unwrap().contains(&next));
}

#[tokio::test]
async fn keeps_a_version_pinned_after_planning() {
    let fixture = Fixture::new();
    let versions = build(&fixture, 4).await;
    let planned = fixture.repository.prunable(&POLICY, NOW).await.unwrap();
    fixture.repository.pin(versions[0]).await.unwrap();
    let mut gone = Vec::new();
    for removal in &planned {
        gone.push(fixture.repository.remove(removal).await.unwrap());
    }
    assert_eq!(gone, [false, true]);
    assert_eq!(fixture.repository.versions().await.unwrap(), [versions[0], versions[2], versions[3]]);
    assert_eq!(list_names(&fixture.dir.path().join("facts/removed")), [""; 0]);
}
