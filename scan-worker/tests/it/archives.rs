//! Archives in buckets and in stolen work, and changes of the password file.

use std::{fs, path::Path, process::Command};

use protocol::v1::{self, FileException};
use testbucket::s3::S3;
use types::{ARCHIVE_FORMATS_VERSION, ArchiveLimits, ArchiveTotals, Digest, SegmentArchives};

use crate::{
    buckets::{MARKER_RULE, listed},
    fixture::{Fixture, Results, Segment, delta, target},
    work_stealing::{LAST, Stalled, numbered},
};

/// Returns a job that opens archives.
pub(crate) fn job(fixture: &Fixture, segment: &Segment, targets: Vec<v1::ScanTarget>) -> v1::ScanJob {
    let corpus = v1::CorpusRef { archives: Some(ArchiveLimits::DEFAULT.into()), ..fixture.corpus() };
    v1::ScanJob { corpus: Some(corpus), segment: Some(segment.wire.clone()), targets, ..v1::ScanJob::default() }
}

pub(crate) async fn run(fixture: &Fixture, job: v1::ScanJob) -> (v1::LeaseId, Results) {
    let lease = fixture.leader.grant(v1::grant::Job::Scan(job));
    (lease, Results(fixture.leader.settled(lease).await.results))
}

pub(crate) fn totals(results: &Results) -> ArchiveTotals {
    SegmentArchives::try_from(results.done(1).archives.clone().unwrap()).unwrap().totals()
}

/// Returns a text with the marker. It compresses well, so that the marker does not appear in an archive of it.
pub(crate) fn text() -> String {
    format!("{0}find me{0}", "var a;\n".repeat(200))
}

/// Runs a shell script in `dir`, next to a file `text`, and returns its output.
pub(crate) fn pack(dir: &Path, script: &str) -> Vec<u8> {
    fs::write(dir.join("text"), text()).unwrap();
    let output = Command::new("sh").args(["-ec", script]).current_dir(dir).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

#[tokio::test]
async fn object_with_gzip_content_encoding_has_findings_for_its_text() {
    let s3 = S3::start();
    let fixture = Fixture::with_bucket(s3.environment(), "s3://files").await;
    let stored = pack(fixture.dir.path(), "gzip < text");
    s3.put("site.js", &stored);
    s3.bucket().encodings.insert("site.js".to_owned(), "gzip");
    fixture.list().await;
    let (segment, rules) = (listed(&fixture, 0).await, fixture.rules(1, MARKER_RULE).await);

    let (lease, results) = run(&fixture, job(&fixture, &segment, vec![target(1, &rules)])).await;

    assert!(results.excepted(1, &segment).is_empty(), "{results:?}");
    let [row] = &fixture.rows(1, 1, lease).await[..] else { panic!("{results:?}") };
    assert_eq!((row.size, row.sha256), (stored.len() as u64, Digest::of(&stored)));
    assert_eq!(row.member.as_ref().unwrap().sha256, Digest::of(text().as_bytes()));
}

/// A script that writes an archive with the member `text` and an encrypted one.
const PARTLY_ENCRYPTED: &str =
    "zip -q part.zip text; echo hidden > other; zip -q -P secret part.zip other; cat part.zip";

#[tokio::test]
async fn update_analyzes_all_rules_only_if_an_incomplete_file_can_gain_from_them() {
    let cache = tempfile::tempdir().unwrap();
    let fixture = Fixture::new(&["--cache-dir", cache.path().to_str().unwrap()]).await;
    fixture.write("part.zip", pack(fixture.dir.path(), PARTLY_ENCRYPTED));
    fixture.write("large", "hay ".repeat(4 << 10));
    let segment = fixture.segment(0).await;
    let scan = async |target: v1::ScanTarget, limits: ArchiveLimits| {
        let mut job = job(&fixture, &segment, vec![target]);
        let corpus = job.corpus.as_mut().unwrap();
        corpus.max_file_bytes = 4 << 10;
        corpus.archives = Some(limits.into());
        run(&fixture, job).await
    };
    let first = fixture.rules(1, MARKER_RULE).await;
    let (lease, before) = scan(target(1, &first), ArchiveLimits::DEFAULT).await;
    assert_eq!(totals(&before).incomplete, 1);

    let added = r#"rule added { strings: $a = "var a;" condition: $a }"#;
    let second = fixture.rules(2, &format!("{MARKER_RULE}\n{added}")).await;
    let archives = before.done(1).archives.clone();
    let update = v1::ScanTarget { excepted: vec![0, 1], archives, ..delta(1, &first, &second, Some(lease)) };
    // The worker stores each analysis of the newest version.
    for (limits, analyses) in
        [(ArchiveLimits::DEFAULT, 1), (ArchiveLimits { max_depth: 9, ..ArchiveLimits::DEFAULT }, 2)]
    {
        let (_, after) = scan(update.clone(), limits).await;
        assert_eq!(fs::read_dir(cache.path()).unwrap().count(), analyses);
        assert_eq!(after.done(1).findings, before.done(1).findings + 1);
        assert_eq!(after.excepted(1, &segment), [("large".to_owned(), FileException::TooLarge)].into());
        assert_eq!(after.done(1).partly_scanned, before.done(1).partly_scanned);
        assert_eq!(totals(&after), totals(&before));
    }
}

#[tokio::test]
async fn failed_rule_is_retried_on_an_incomplete_archive_in_a_segment_without_findings() {
    let container = "head -c 3000 /dev/zero > other; zip -q -0 part.zip text other; cat part.zip";
    for script in [PARTLY_ENCRYPTED, container] {
        let fixture = Fixture::new(&[]).await;
        fixture.write("part.zip", pack(fixture.dir.path(), script));
        fixture.write("plain", "hay");
        let segment = fixture.segment(0).await;
        let scan = async |target: v1::ScanTarget| {
            let mut job = job(&fixture, &segment, vec![target]);
            let corpus = job.corpus.as_mut().unwrap();
            corpus.max_file_bytes = 4 << 10;
            corpus.archives = Some(ArchiveLimits { max_container_bytes: 1 << 30, ..ArchiveLimits::DEFAULT }.into());
            run(&fixture, job).await.1
        };
        // This result stands for one in which the marker's rule failed on the archive.
        let never = "rule never { condition: false }";
        let before = scan(target(1, &fixture.rules(1, never).await)).await;
        assert_eq!((before.done(1).findings, before.done(1).excepted.len()), (0, 1), "{before:?}");

        let first = fixture.rules(1, MARKER_RULE).await;
        let second = fixture.rules(2, &format!("{MARKER_RULE}\n{never}")).await;
        // A retry of other files keeps the archive's outcome, and must not forget the failure.
        let retry = v1::ScanTarget { kept: before.done(1).excepted.clone(), ..delta(1, &first, &first, None) };
        let update = v1::ScanTarget { excepted: vec![0], ..delta(1, &first, &second, None) };
        for next in [retry, update] {
            let archives = before.done(1).archives.clone();
            let after = scan(v1::ScanTarget { prior_has_gaps: true, archives, ..next }).await;
            assert_eq!(after.done(1).findings, 1, "{script}: {after:?}");
        }
    }
}

#[tokio::test]
async fn update_runs_all_rules_on_an_incomplete_archive_with_a_finding_of_an_unknown_unit() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("part.zip", pack(fixture.dir.path(), PARTLY_ENCRYPTED));
    let segment = fixture.segment(0).await;
    // An earlier release may have given the same rule another unit.
    let rule = |condition: &str| format!(r#"rule marker {{ strings: $a = "find me" condition: {condition} }}"#);
    let earlier = fixture.rules(1, &rule("any of them")).await;
    let (lease, before) = run(&fixture, job(&fixture, &segment, vec![target(1, &earlier)])).await;
    assert_eq!(before.done(1).findings, 1);

    let first = fixture.rules(1, &rule("$a")).await;
    let second = fixture.rules(2, &format!("{}\nrule never {{ condition: false }}", rule("$a"))).await;
    let archives = before.done(1).archives.clone();
    let update = v1::ScanTarget { excepted: vec![0], archives, ..delta(1, &first, &second, Some(lease)) };
    let (_, after) = run(&fixture, job(&fixture, &segment, vec![update])).await;
    assert_eq!(after.done(1).findings, 1, "{after:?}");
}

#[tokio::test]
async fn thief_returns_archives_unless_it_lacks_the_owners_passwords() {
    let passwords = tempfile::NamedTempFile::new().unwrap();
    fs::write(&passwords, "secret").unwrap();
    let owner = Fixture::new(&["--scanners", "1", "--archive-passwords", passwords.path().to_str().unwrap()]).await;
    numbered(&owner).await;
    owner.write(LAST, pack(owner.dir.path(), "zip -q open.zip text; cat open.zip"));
    owner.write("f498", pack(owner.dir.path(), "zip -q -P secret locked.zip text; cat locked.zip"));
    let (segment, rules) = (owner.segment(0).await, owner.rules(1, MARKER_RULE).await);
    let job = job(&owner, &segment, vec![target(1, &rules)]);
    let (_, unsplit) = run(&owner, job.clone()).await;
    assert_eq!((unsplit.done(1).matched, totals(&unsplit).files), (2, 2));

    let stalled = Stalled::new(&owner, job).await;
    stalled.deliver(stalled.steal(stalled.first_offer().await).await).await;
    // With the file removed, its finding can only come from the thief.
    fs::remove_file(owner.path(LAST)).unwrap();
    let (lease, split) = stalled.finish().await;

    assert_eq!(split.0, unsplit.with_identities_unchanged(true).0);
    let members: Vec<_> = owner.rows(1, 1, lease).await.into_iter().map(|row| row.member.unwrap().path).collect();
    assert_eq!(members, [["text"], ["text"]]);
}

#[tokio::test]
async fn changed_passwords_are_announced_and_used() {
    let passwords = tempfile::NamedTempFile::new().unwrap();
    fs::write(&passwords, "wrong").unwrap();
    let fixture = Fixture::new(&["--archive-passwords", passwords.path().to_str().unwrap()]).await;
    fixture.write("locked", pack(fixture.dir.path(), "zip -q -P secret locked.zip text; cat locked.zip"));
    let (segment, rules) = (fixture.segment(0).await, fixture.rules(1, MARKER_RULE).await);
    let job = job(&fixture, &segment, vec![target(1, &rules)]);

    let (_, results) = run(&fixture, job.clone()).await;
    assert_eq!(results.excepted(1, &segment), [("locked".to_owned(), FileException::Unreadable)].into());
    let first = fixture.leader.state().unpackers[0];
    assert_eq!(first.formats_version, ARCHIVE_FORMATS_VERSION);
    assert_eq!(results.done(1).archives.as_ref().unwrap().listed[0].unpacker, Some(first));

    fs::write(&passwords, "wrong\nsecret").unwrap();
    let second = fixture.leader.until("the new passwords", |state| state.unpackers.get(1).copied()).await;
    assert_ne!(second.passwords_id, first.passwords_id);
    let (_, results) = run(&fixture, job).await;
    assert_eq!((results.done(1).matched, totals(&results).incomplete), (1, 0));

    fixture.leader.drop_stream();
    let hello = fixture.leader.until("a new stream", |state| state.hellos.get(1).cloned()).await;
    assert_eq!(hello.unpacker, Some(second));
}
