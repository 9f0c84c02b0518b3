//! Tests compaction jobs on an in-memory object storage.

use corpus::{Ctimes, DatasetValues, FileEntry, Hashes, Identities, Manifest, ValueDigests};
use findings::{Finding, RuleFailureRecord};
use store::keys;
use types::{Digest, FileOrdinal, RulesetKey, RulesetVersion, Tenant, Timestamp};

use super::*;

const VERSION: RulesetVersion = RulesetVersion(2);

fn lease(index: u64) -> LeaseId {
    v1::LeaseId { index, slot: 0 }.into()
}

fn finding(segment: u32, file: u32, key: &str) -> Finding {
    Finding {
        tenant: Tenant::default().to_string(),
        ruleset: "rules".to_owned(),
        version: VERSION.0,
        corpus: "files".to_owned(),
        segment,
        file,
        key: key.into(),
        path: format!("/files/{key}").into(),
        size: 1,
        sha256: Digest::of(key.as_bytes()),
        member: None,
        namespace: "n".to_owned(),
        id_namespace: Some("before".to_owned()),
        rule: "r".to_owned(),
        tags: Vec::new(),
        metadata: "[]".to_owned(),
        unit: Digest::of(b"unit"),
        engine: "libyara".to_owned(),
        engine_version: "4".to_owned(),
        matches: Vec::new(),
        matches_truncated: false,
        found_in: 1,
        first_found: Some(Timestamp(77)),
        enrichment: Vec::new(),
        severity_override: None,
        host: None,
        lifecycle: None,
        gone_reason: None,
    }
}

fn failure(file: u32, reason: &str) -> RuleFailureRecord {
    let (path, rule) = ("/files/e".to_owned(), "slow".to_owned());
    RuleFailureRecord { file, path, rule, unit: Digest::of(b"unit"), reason: reason.to_owned() }
}

/// Segment 3 has the files a, b and c, which all match. Segment 5 has d and e, and a rule failed on e.
struct Fixture {
    store: Store,
    ruleset: RulesetKey,
    corpus: CorpusKey,
    job: v1::CompactJob,
    bucket: testbucket::Bucket,
}

impl Fixture {
    async fn new(omit: &[u32]) -> Self {
        let bucket = testbucket::Bucket::in_memory();
        let store = bucket.store();
        let ruleset = RulesetKey { tenant: Tenant::default(), name: "rules".parse().unwrap() };
        let corpus = CorpusKey { tenant: Tenant::default(), name: "files".parse().unwrap() };
        let mut sources = Vec::new();
        for (ordinal, names, omit) in [(3, &["a", "b", "c"][..], omit), (5, &["d", "e"], &[])] {
            let entry = |key: &&str| FileEntry { key: (*key).into(), size: 1, etag: "1".to_owned() };
            let manifest = Manifest { files: names.iter().map(entry).collect(), discriminator: 0 };
            let (digest, bytes) = manifest.encode();
            store.put(&keys::manifest(&digest), bytes).await.unwrap();
            let mut hashes = Hashes::new(names.iter().map(|key| Some(Digest::of(key.as_bytes()))).collect());
            hashes.set_non_archive(FileOrdinal(1));
            store.put(&keys::hashes(&digest), hashes.encode()).await.unwrap();
            if ordinal == 5 {
                store.put(&keys::ctimes(&digest), Ctimes::from_iter([40, 50]).encode()).await.unwrap();
            }
            let segment = Some(v1::Segment::new(SegmentOrdinal(ordinal), &manifest.descriptor()));
            sources.push(v1::CompactSource { segment, omit: omit.to_vec(), identity_level: 0 });
        }
        let rows = findings::encode(&[finding(3, 0, "a"), finding(3, 1, "b"), finding(3, 2, "c")]).unwrap();
        store.put(&keys::findings(&ruleset, VERSION, &corpus, SegmentOrdinal(3), lease(1)), rows).await.unwrap();
        for (index, reason) in [(9, "earlier"), (10, "latest")] {
            let key = keys::rule_failures(&ruleset, VERSION, &corpus, SegmentOrdinal(5), lease(index));
            store.put(&key, RuleFailureRecord::encode(&[failure(1, reason)]).into()).await.unwrap();
        }
        let object = |lease: Option<LeaseId>| Some(v1::FindingsRef { version: 2, lease: lease.map(Into::into) });
        let target = v1::CompactTarget {
            ruleset_id: 4,
            ruleset: Some((&ruleset).into()),
            version: Some(v1::VersionRef { number: VERSION.0, ..Default::default() }),
            inputs: vec![
                v1::CompactInput { segment: 3, object: object(Some(lease(1))), findings: 3, ..Default::default() },
                v1::CompactInput { segment: 5, object: object(None), has_gaps: true, ..Default::default() },
            ],
            values: Vec::new(),
        };
        let job = v1::CompactJob {
            corpus: Some((&corpus).into()),
            ordinal: 8,
            sources,
            targets: vec![target],
            index_format: content_index::FORMAT,
            identities: false,
        };
        Self { store, ruleset, corpus, job, bucket }
    }

    /// Makes the job merge identities at the levels 7 and 3. Each file was first seen at 10 × source + ordinal.
    async fn add_identities(&mut self) {
        self.job.identities = true;
        for ((source, level), start) in self.job.sources.iter_mut().zip([7, 3]).zip([0, 10]) {
            source.identity_level = level;
            let manifest = source.segment.as_ref().unwrap().manifest().unwrap();
            let mut rows = Identities::default();
            rows.align_with(&Hashes::decode(&self.store.get(&keys::hashes(&manifest)).await.unwrap()).unwrap());
            for (row, time) in rows.files.iter_mut().flatten().zip(start..) {
                row.first_seen = Some(Timestamp(time));
            }
            self.store.put(&keys::identities(&self.corpus.tenant, &manifest), rows.encode(&manifest)).await.unwrap();
        }
    }

    /// Returns the first-seen time of each file of the merged segment. Panics if one has no identity.
    async fn first_seen(&self, done: &v1::CompactionDone) -> Vec<Option<u64>> {
        let manifest = done.segment.as_ref().unwrap().manifest().unwrap();
        let bytes = self.store.get(&keys::identities(&self.corpus.tenant, &manifest)).await.unwrap();
        let rows = Identities::decode(&manifest, &bytes).unwrap().files;
        rows.into_iter().map(|row| row.unwrap().first_seen.map(|time| time.0)).collect()
    }

    fn findings_key(&self, segment: u32, index: u64) -> String {
        keys::findings(&self.ruleset, VERSION, &self.corpus, SegmentOrdinal(segment), lease(index))
    }
}

#[tokio::test]
async fn records_follow_their_files_and_omitted_files_leave_none() {
    let fixture = Fixture::new(&[1]).await;
    let Fixture { store, ruleset, corpus, job, .. } = &fixture;
    let done = run(store, lease(20), job).await.unwrap();
    assert_eq!(done.index_format, 0, "the sources' indexes are lost");
    let (segment, result) = (done.segment.unwrap(), &done.results[0]);
    assert_eq!((segment.ordinal, segment.files, segment.bytes), (8, 4, 4));
    let failed_files = result.gaps.as_ref().unwrap().files;
    assert_eq!((result.ruleset_id, result.matched, result.findings, failed_files), (4, 2, 2, 1));

    let digest = segment.manifest().unwrap();
    let manifest = Manifest::decode(&digest, &store.get(&keys::manifest(&digest)).await.unwrap()).unwrap();
    assert_eq!(manifest.files.iter().flat_map(|file| file.key.clone()).collect::<Vec<_>>(), b"acde");
    let hashes = Hashes::decode(&store.get(&keys::hashes(&digest)).await.unwrap()).unwrap();
    assert_eq!(hashes.0, [b"a", b"c", b"d", b"e"].map(|key| Some(Digest::of(key))));
    assert_eq!([0, 1, 2, 3].map(|file| hashes.is_non_archive(FileOrdinal(file))), [false, false, false, true]);
    let ctimes = Ctimes::decode(&store.get(&keys::ctimes(&digest)).await.unwrap()).unwrap();
    assert_eq!([0, 1, 2, 3].map(|file| ctimes.get(FileOrdinal(file))), [None, None, Some(40), Some(50)]);

    let rows = findings::decode(store.get(&fixture.findings_key(8, 20)).await.unwrap()).unwrap();
    assert_eq!(rows, [finding(8, 0, "a"), finding(8, 1, "c")]);
    assert_eq!(rows[1].id(), finding(3, 2, "c").id());
    let key = keys::rule_failures(ruleset, VERSION, corpus, SegmentOrdinal(8), lease(20));
    assert_eq!(RuleFailureRecord::decode(&store.get(&key).await.unwrap()).unwrap(), [failure(3, "latest")]);
}

#[tokio::test]
async fn dataset_values_follow_their_files_and_a_lost_record_is_reported() {
    let mut fixture = Fixture::new(&[1]).await;
    let Fixture { store, ruleset, corpus, job, .. } = &mut fixture;
    let key =
        |version, segment, index| keys::dataset_values(ruleset, version, corpus, SegmentOrdinal(segment), lease(index));
    let record = |rows: &[(u32, u64)]| -> DatasetValues {
        rows.iter().map(|(file, digest)| (FileOrdinal(*file), ValueDigests([*digest; 5]))).collect()
    };
    assert_eq!(run(store, lease(19), job).await.unwrap().results[0].values(), v1::ValuesObject::None);
    for (segment, rows) in [(3, &[(1, 31), (2, 32)][..]), (5, &[(1, 51)])] {
        store.put(&key(RulesetVersion(1), segment, 2), record(rows).encode()).await.unwrap();
        let object = Some(v1::ValuesRef { version: 1, lease: Some(lease(2).into()) });
        job.targets[0].values.push(v1::CompactValues { segment, object });
    }

    let done = run(store, lease(20), job).await.unwrap();
    assert_eq!(done.results[0].values(), v1::ValuesObject::Written);
    let merged = DatasetValues::decode(&store.get(&key(VERSION, 8, 20)).await.unwrap()).unwrap();
    assert_eq!(merged, record(&[(1, 32), (3, 51)]));
    let replaced = store.get(&keys::replaced(&done.segment.unwrap().manifest().unwrap())).await.unwrap();
    assert!(str::from_utf8(&replaced).unwrap().contains(&key(RulesetVersion(1), 5, 2)));

    store.remove(&key(RulesetVersion(1), 5, 2)).await.unwrap();
    assert_eq!(run(store, lease(21), job).await.unwrap().results[0].values(), v1::ValuesObject::Unspecified);
    assert_eq!(store.size(&key(VERSION, 8, 21)).await.unwrap(), None);
}

#[tokio::test]
async fn excepted_file_keeps_its_findings_and_replaced_objects_are_listed() {
    let mut fixture = Fixture::new(&[0]).await;
    fixture.job.targets[0].inputs[0].excepted = vec![2];
    let done = run(&fixture.store, lease(20), &fixture.job).await.unwrap();
    assert_eq!((done.results[0].matched, done.results[0].findings), (1, 2));
    let list = fixture.store.get(&keys::replaced(&done.segment.unwrap().manifest().unwrap())).await.unwrap();
    let lines: Vec<Vec<_>> = str::from_utf8(&list).unwrap().lines().map(|line| line.split(' ').collect()).collect();
    let manifest = fixture.job.sources[0].segment.as_ref().unwrap().manifest().unwrap();
    assert_eq!((lines.len(), lines[0][0], lines[0][4]), (2, &*keys::manifest(&manifest), &*fixture.findings_key(3, 1)));
}

#[tokio::test]
async fn identities_follow_their_files_and_a_lost_object_clears_the_level() {
    let mut fixture = Fixture::new(&[1]).await;
    assert_eq!(run(&fixture.store, lease(19), &fixture.job).await.unwrap().identity_level, None);
    fixture.add_identities().await;
    let Fixture { store, job, corpus, bucket, .. } = &fixture;
    bucket.expect_concurrent_writes(4 + 2);
    let done = run(store, lease(20), job).await.unwrap();
    assert_eq!((done.identity_level, fixture.first_seen(&done).await), (Some(3), [0, 2, 10, 11].map(Some).to_vec()));

    let key = keys::identities(&corpus.tenant, &job.sources[1].segment.as_ref().unwrap().manifest().unwrap());
    let list = store.get(&keys::replaced(&done.segment.as_ref().unwrap().manifest().unwrap())).await.unwrap();
    assert!(list.ends_with(format!(" {key}\n").as_bytes()));

    store.put(&key, "corrupt".into()).await.unwrap();
    let done = run(store, lease(21), job).await.unwrap();
    assert_eq!((done.identity_level, fixture.first_seen(&done).await), (Some(0), vec![Some(0), Some(2), None, None]));
}

#[tokio::test]
async fn predecessor_follows_its_file() {
    let mut fixture = Fixture::new(&[1]).await;
    fixture.add_identities().await;
    let Fixture { store, job, corpus, .. } = &fixture;
    let source = job.sources[1].segment.as_ref().unwrap().manifest().unwrap();
    let predecessor = corpus::Predecessor { sha256: Digest::of(b"e"), first_seen: None };
    let mut rows = Identities::unknown(2);
    rows.predecessors.insert(FileOrdinal(1), predecessor);
    store.put(&keys::identities(&corpus.tenant, &source), rows.encode(&source)).await.unwrap();

    let merged = run(store, lease(20), job).await.unwrap().segment.unwrap().manifest().unwrap();
    let bytes = store.get(&keys::identities(&corpus.tenant, &merged)).await.unwrap();
    let predecessors = Identities::decode(&merged, &bytes).unwrap().predecessors;
    assert_eq!(Vec::from_iter(predecessors), [(FileOrdinal(3), predecessor)]);
}

#[tokio::test]
async fn lost_or_damaged_findings_fail_the_job() {
    let fixture = Fixture::new(&[]).await;
    let (store, key) = (&fixture.store, fixture.findings_key(3, 1));
    let outside = [finding(3, 0, "a"), finding(3, 1, "b"), finding(3, 3, "c")];
    for (rows, expected) in [(&outside[..2], "wrong number of findings"), (&outside[..], "does not have")] {
        store.put(&key, findings::encode(rows).unwrap()).await.unwrap();
        let error = run(store, lease(20), &fixture.job).await.unwrap_err().to_string();
        assert!(error.contains(&key) && error.contains(expected), "{error}");
    }
    store.remove(&key).await.unwrap();
    let error = run(store, lease(20), &fixture.job).await.unwrap_err();
    assert!(matches!(error, Error::Store(store::Error::NotFound { .. })), "{error}");
    assert_eq!(store.size(&fixture.findings_key(8, 20)).await.unwrap(), None);
}

#[tokio::test]
async fn uncounted_rule_failures_are_kept_and_stay_uncounted() {
    let Fixture { store, ruleset, corpus, job, .. } = &Fixture::new(&[]).await;
    let key = |segment, index| keys::rule_failures(ruleset, VERSION, corpus, SegmentOrdinal(segment), lease(index));
    store.put(&key(3, 1), RuleFailureRecord::encode(&[failure(2, "uncounted")]).into()).await.unwrap();
    let done = run(store, lease(20), job).await.unwrap();
    assert_eq!(done.results[0].gaps.as_ref().unwrap().files, 1);
    let merged = RuleFailureRecord::decode(&store.get(&key(8, 20)).await.unwrap()).unwrap();
    assert_eq!(merged, [failure(2, "uncounted"), failure(4, "latest")]);
}

#[tokio::test]
async fn sources_are_read_and_merged_objects_are_written_concurrently() {
    let Fixture { store, job, bucket, .. } = &Fixture::new(&[]).await;
    // 3 records and the rule failures of each source, and the findings of one.
    bucket.expect_concurrent_reads(2 * 4 + 1);
    bucket.expect_concurrent_writes(3 + 2);
    assert_eq!(run(store, lease(20), job).await.unwrap().results[0].findings, 3);
}

#[tokio::test]
async fn large_merge_takes_the_index_that_was_prepared_for_it() {
    let Fixture { store, mut job, bucket: _bucket, .. } = Fixture::new(&[]).await;
    let (content, size) = ([1_u8; 100], types::BASE_SEGMENT_BYTES);
    let signature = content_index::Builder::default().build(&content, &Digest::of(&content), false, 4, &|| false);
    let mut indexes = Vec::new();
    for (source, ordinal) in job.sources.iter_mut().zip([3, 5]) {
        let files = vec![FileEntry { key: vec![b'a' + ordinal], size, etag: "1".to_owned() }];
        let manifest = Manifest { files, discriminator: 0 };
        let (digest, bytes) = manifest.encode();
        store.put(&keys::manifest(&digest), bytes).await.unwrap();
        let key = keys::index(content_index::FORMAT, &digest);
        store.put(&key, content_index::encode(&digest, std::slice::from_ref(&signature)).into()).await.unwrap();
        indexes.push(key);
        source.segment = Some(v1::Segment::new(SegmentOrdinal(ordinal.into()), &manifest.descriptor()));
    }
    job.targets.clear();
    prepare(&store, &SegmentMemory::new(1), &job.sources).await.unwrap();
    for key in &indexes {
        store.remove(key).await.unwrap();
    }
    let done = run(&store, lease(20), &job).await.unwrap();
    assert_eq!(done.index_format, content_index::FORMAT);
    let digest = done.segment.unwrap().manifest().unwrap();
    let merged = crate::job::index::signatures(&store, digest, content_index::FORMAT, vec![size; 2]).await.unwrap();
    assert_eq!(merged, [signature.clone(), signature]);
}
