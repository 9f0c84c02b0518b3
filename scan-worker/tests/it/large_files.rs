//! Tests the work that an update skips in an unchanged large file.
//!
//! Each test stores something false about the file. Only a scan that repeats the work can notice that.

use std::{fs, os::unix::fs::MetadataExt as _};

use corpus::{Contents, Ctime, CtimeAge, Ctimes, Hashes, Identity};
use findings::Finding;
use protocol::v1::{self, FileException};
use store::keys;
use types::{ArchiveLimits, Digest};

use crate::{
    archives::{pack, run},
    fixture::{Fixture, delta, target},
    identities::{self, ALL_HASHES},
};

/// A reason to read a file again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Doubt {
    None,
    Touched,
    RecentlyWritten,
    FullRescan,
}

/// Scans a large file with an embedded archive, edits its stored identity, and adds a rule that matches everything.
/// Returns the update's findings, and the file's exception.
async fn update(doubt: Doubt, edit: fn(&mut Identity)) -> (Vec<Finding>, Option<FileException>) {
    let fixture = Fixture::new(&["--min-free-temp", "1KiB"]).await;
    let script = "zip -q inner.zip text; head -c 5000 /dev/zero; cat inner.zip; head -c 70000 /dev/zero";
    fixture.write("large", pack(fixture.dir.path(), script));
    let segment = fixture.segment(0).await;
    let job = |target: v1::ScanTarget| {
        let mut job = identities::job(&fixture, &segment, ALL_HASHES, vec![target]);
        let limits = ArchiveLimits { max_container_bytes: 1 << 30, scan_large_files: true, ..ArchiveLimits::DEFAULT };
        let corpus = job.corpus.as_mut().unwrap();
        corpus.max_file_bytes = 4 << 10;
        corpus.archives = Some(limits.into());
        job
    };
    let first = fixture.rules(1, r#"rule absent { strings: $a = "absent text" condition: $a }"#).await;
    run(&fixture, job(target(1, &first))).await;

    let manifest = segment.manifest.descriptor().manifest;
    let mut stored = identities::stored(&fixture, &segment).await;
    let identity = stored.files[0].as_mut().unwrap();
    edit(identity);
    let hashes = Hashes::new(vec![Some(identity.hashes.sha256)]);
    fixture.store.put(&keys::hashes(&manifest), hashes.encode()).await.unwrap();
    fixture.store.put(&identities::key(&segment), stored.encode(&manifest)).await.unwrap();

    let metadata = fs::metadata(fixture.path("large")).unwrap();
    let listed_seconds = metadata.ctime() - i64::from(doubt == Doubt::Touched);
    let ns = listed_seconds * 1_000_000_000 + metadata.ctime_nsec();
    let age = if doubt == Doubt::RecentlyWritten { CtimeAge::Recent } else { CtimeAge::Settled };
    let ctimes = Ctimes::listed(vec![Ctime { ns, age, ..Ctime::default() }]);
    fixture.store.put(&keys::ctimes(&manifest), ctimes.encode()).await.unwrap();

    let second = fixture.rules(2, "rule any_file { condition: filesize > 0 }").await;
    let is_full_rescan = doubt == Doubt::FullRescan;
    let (lease, results) = run(&fixture, v1::ScanJob { is_full_rescan, ..job(delta(1, &first, &second, None)) }).await;
    (fixture.rows(1, 2, lease).await, results.excepted(1, &segment).remove("large"))
}

#[tokio::test]
async fn update_hashes_a_large_file_only_if_it_may_have_changed() {
    let edit = |identity: &mut Identity| identity.hashes.sha256 = Digest::of(b"other");

    let (rows, exception) = update(Doubt::None, edit).await;
    let own = rows.iter().find(|row| row.member.is_none()).unwrap();
    assert_eq!((own.sha256, exception), (Digest::of(b"other"), None));

    for doubt in [Doubt::Touched, Doubt::FullRescan] {
        assert_eq!(update(doubt, edit).await, (Vec::new(), Some(FileException::Gone)));
    }
}

#[tokio::test]
async fn update_searches_a_plain_large_file_for_archives_only_if_it_may_have_changed() {
    for doubt in [Doubt::None, Doubt::Touched, Doubt::RecentlyWritten] {
        let (rows, exception) = update(doubt, |identity| identity.contents = Contents::NOT_ARCHIVE).await;
        assert!(rows.iter().any(|row| row.member.is_none()), "{exception:?}");
        assert_eq!(rows.iter().any(|row| row.member.is_some()), doubt != Doubt::None);
    }
}
