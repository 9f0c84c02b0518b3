//! Tests scans that build and use a content index, and indexes that are missing, damaged, outdated or wrong.

use std::{fs, process::Command};

use ::content_index::{Builder, FORMAT};
use protocol::v1::{self, FileException, ruleset_result::Verdict};
use store::keys;
use testkit::Rng;
use types::{ArchiveLimits, Digest};

use crate::{
    archives::run,
    fixture::{Fixture, Segment, delta, target},
};

const NEEDLE: &str = r#"rule needle { strings: $a = "xmrig-needle" condition: $a }"#;
const THREAD: &str = r#"rule thread { strings: $a = "xmrig-thread" condition: $a }"#;

/// Returns a job for a corpus with an index. `index_format` is 0 if the segment has none yet.
fn job(fixture: &Fixture, segment: &Segment, index_format: u32, targets: Vec<v1::ScanTarget>) -> v1::ScanJob {
    let corpus = Some(v1::CorpusRef { index_percent: 4, ..fixture.corpus() });
    v1::ScanJob { corpus, segment: Some(segment.wire.clone()), targets, index_format, ..v1::ScanJob::default() }
}

fn index_key(segment: &Segment) -> String {
    keys::index(FORMAT, &segment.manifest.descriptor().manifest)
}

/// Returns the numbers of matched and excluded files, and whether the job wrote the index.
fn summary(done: &v1::ScanDone) -> (u32, u32, bool) {
    assert!(!done.index_lost);
    (done.matched, done.index_excluded, done.index_written == FORMAT)
}

/// Stores a wrong index, built as if every file contained only spaces. `hash` computes the hash to record from the
/// file's real content.
async fn store_blank_index(fixture: &Fixture, segment: &Segment, hash: fn(&[u8]) -> Digest) {
    let signature = |entry: &corpus::FileEntry| {
        let content = fs::read(fixture.path(str::from_utf8(&entry.key).unwrap())).unwrap();
        Builder::default().build(&vec![b' '; content.len()], &hash(&content), false, 4, &|| false)
    };
    let signatures: Vec<_> = segment.manifest.files.iter().map(signature).collect();
    let object = ::content_index::encode(&segment.manifest.descriptor().manifest, &signatures);
    fixture.store.put(&index_key(segment), object.into()).await.unwrap();
}

#[tokio::test]
async fn index_excludes_only_files_that_are_known_to_be_clean() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("needle", "with an xmrig-needle");
    fixture.write("thread", "with an xmrig-thread");
    fixture.write("hay", "only hay");
    fixture.write("packed", format!("{0}xmrig-thread{0}", "hay ".repeat(200)));
    assert!(Command::new("gzip").arg(fixture.path("packed")).status().unwrap().success());
    let segment = fixture.segment(0).await;
    let (first, second) = (fixture.rules(1, NEEDLE).await, fixture.rules(2, &format!("{NEEDLE} {THREAD}")).await);

    let (lease, results) = run(&fixture, job(&fixture, &segment, 0, vec![target(1, &first)])).await;
    assert_eq!(summary(results.done(1)), (1, 0, true));

    let update = job(&fixture, &segment, FORMAT, vec![delta(1, &first, &second, Some(lease))]);
    let (lease, results) = run(&fixture, update.clone()).await;
    assert_eq!(summary(results.done(1)), (2, 2, false), "a file with a reused finding is not clean");
    assert_eq!(fixture.found(1, 2, lease).await, ["needle", "thread"].map(|name| (name.into(), name.into())));

    let mut with_archives = update.clone();
    with_archives.corpus.as_mut().unwrap().archives = Some(ArchiveLimits::DEFAULT.into());
    assert_eq!(summary(run(&fixture, with_archives).await.1.done(1)), (3, 1, true), "the members are added");

    let (_, results) = run(&fixture, v1::ScanJob { gone: vec![segment.ordinal_of("hay")], ..update.clone() }).await;
    assert_eq!(results.excepted(1, &segment), [("hay".to_owned(), FileException::Gone)].into());
    assert_eq!(summary(results.done(1)), (2, 1, false));

    let weak = fixture.rules(1, "rule weak { condition: not known_good }").await;
    let (_, results) = run(&fixture, job(&fixture, &segment, FORMAT, vec![target(2, &weak), target(3, &first)])).await;
    assert_eq!([2, 3].map(|ruleset| summary(results.done(ruleset))), [(4, 0, false), (1, 3, false)]);

    store_blank_index(&fixture, &segment, |_| Digest::of(b"other content")).await;
    assert_eq!(summary(run(&fixture, update).await.1.done(1)), (2, 0, false), "the signatures are outdated");
}

#[tokio::test]
async fn missing_or_damaged_index_is_rebuilt_and_hides_nothing() {
    let fixture = Fixture::new(&[]).await;
    // The index is large enough to be read in several requests.
    let mut rng = Rng::new(1);
    let noise: Vec<u8> = (0..1 << 19).flat_map(|_| rng.next_u64().to_le_bytes()).collect();
    fixture.write("hay", &noise);
    fixture.write("needle", [&noise[..], b"xmrig-needle"].concat());
    fixture.write("small", "only hay");
    let (segment, rules) = (fixture.segment(0).await, fixture.rules(1, NEEDLE).await);
    let scan = async |index_format| {
        let mut job = job(&fixture, &segment, index_format, vec![target(1, &rules)]);
        job.corpus.as_mut().unwrap().index_percent = 8;
        summary(run(&fixture, job).await.1.done(1))
    };
    assert_eq!(scan(0).await, (1, 0, true));
    assert_eq!(scan(FORMAT).await, (1, 2, false));
    assert_eq!(scan(FORMAT - 1).await, (1, 0, true), "there is no index in the older format");

    let key = index_key(&segment);
    let intact = fixture.store.get(&key).await.unwrap();
    let zeroed = [&intact[..300_000], &vec![0; intact.len() - 300_000]].concat();
    for damaged in [None, Some(Vec::new()), Some(intact[..270_000].to_vec()), Some(zeroed)] {
        match damaged {
            Some(bytes) => fixture.store.put(&key, bytes.into()).await.unwrap(),
            None => fixture.store.remove(&key).await.unwrap(),
        }
        assert_eq!(scan(FORMAT).await, (1, 0, true));
        assert!(fixture.store.get(&key).await.unwrap() == intact);
    }
}

#[tokio::test]
async fn sampled_check_turns_a_false_negative_into_a_rescan() {
    let fixture = Fixture::new(&[]).await;
    (0..1_024).for_each(|number| fixture.write(&number.to_string(), "with an xmrig-needle"));
    let (segment, rules) = (fixture.segment(0).await, fixture.rules(1, NEEDLE).await);
    run(&fixture, job(&fixture, &segment, 0, vec![target(1, &fixture.rules(1, THREAD).await)])).await;
    store_blank_index(&fixture, &segment, Digest::of).await;

    let job = job(&fixture, &segment, FORMAT, vec![target(2, &rules)]);
    let (_, results) = run(&fixture, job.clone()).await;
    assert!(matches!(results.verdict(2), Verdict::Hindered(reason) if reason.contains("index")), "{results:?}");
    assert_eq!(fixture.leader.state().rescans.len(), 1);
    assert!(fixture.store.get_optional(keys::PREFILTER_MISSES).await.unwrap().is_some());
    assert_eq!(fixture.store.size(&index_key(&segment)).await.unwrap(), None);

    assert_eq!(summary(run(&fixture, job).await.1.done(2)), (1_024, 0, false));
}
