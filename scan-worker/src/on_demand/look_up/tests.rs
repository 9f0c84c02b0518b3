//! Tests look-ups against segments in an in-memory bucket.

use corpus::{Contents, FileEntry, Hashes, Identities, Identity, Manifest};
use store::keys;
use testbucket::Bucket;
use types::{ArchiveLimits, Digest, Exception, FileHash, FileOrdinal, HashKind, IdentityLevel, SegmentOrdinal, Tenant};

use super::*;

/// Returns all three hashes of the file or member with this name.
fn hashes_of(name: &str) -> ContentHashes {
    let other = Digest::of(name.to_uppercase().as_bytes());
    let (md5, sha1) = (other.as_bytes().first_chunk().copied(), other.as_bytes().last_chunk().copied());
    ContentHashes { sha256: Digest::of(name.as_bytes()), md5, sha1 }
}

fn identity(name: &str) -> Identity {
    Identity {
        hashes: hashes_of(name),
        first_seen: Some(Timestamp(7)),
        modified_at: None,
        contents: Contents::NOT_ARCHIVE,
    }
}

fn archive(name: &str, members: &[String]) -> Identity {
    let member = |name: &String| MemberIdentity {
        path: vec![name.clone()],
        size: 3,
        hashes: hashes_of(name),
        modified_at: None,
    };
    let members = members.iter().map(member).collect();
    Identity {
        contents: Contents::Archive { settings: 0, is_complete: false, expanded_bytes: 0, members },
        ..identity(name)
    }
}

fn query(kind: HashKind, names: &[&str]) -> Query {
    Query::Hashes(names.iter().map(|name| hashes_of(name).get(kind).unwrap()).collect())
}

fn paths(page: &v1::LookUpFilesResponse) -> Vec<String> {
    page.places.iter().map(|place| corpus::display_key(&place.path)).collect()
}

/// Describes each gap by its kind, its count and its kind of hash.
fn gaps(page: &v1::LookUpFilesResponse) -> Vec<String> {
    let gaps = page.gaps.iter().flat_map(|coverage| &coverage.gaps);
    gaps.map(|gap| format!("{} {} {}", gap.kind().name(), gap.count, gap.hash_kind).trim().to_owned()).collect()
}

struct Fixture {
    bucket: Bucket,
    corpus: v1::CorpusRef,
    segments: Vec<v1::SearchSegment>,
}

impl Fixture {
    fn new() -> Self {
        let key = Some(v1::Key { tenant: "default".to_owned(), name: "c".to_owned() });
        let corpus = v1::CorpusRef { key, url: "file:///Data".to_owned(), max_file_bytes: 9, ..Default::default() };
        Self { bucket: Bucket::in_memory(), corpus, segments: Vec::new() }
    }

    /// Adds a segment that has not been scanned, and returns its manifest's digest.
    async fn list(&mut self, names: &[&str]) -> Digest {
        let entry = |name: &&str| FileEntry { key: name.as_bytes().to_vec(), size: 9, etag: String::new() };
        let manifest = Manifest { files: names.iter().map(entry).collect(), discriminator: 0 };
        let (digest, bytes) = manifest.encode();
        self.bucket.store().put(&keys::manifest(&digest), bytes).await.unwrap();
        let segment = v1::Segment::new(SegmentOrdinal(self.segments.len().try_into().unwrap()), &manifest.descriptor());
        self.segments.push(v1::SearchSegment { segment: Some(segment), ..Default::default() });
        digest
    }

    /// Adds a segment with the SHA-256 of every file, and with an identities object unless `rows` is empty.
    async fn scan(&mut self, names: &[&str], rows: Vec<Option<Identity>>) -> Digest {
        let (digest, store) = (self.list(names).await, self.bucket.store());
        let hashes = Hashes::new(names.iter().map(|name| Some(hashes_of(name).sha256)).collect());
        store.put(&keys::hashes(&digest), hashes.encode()).await.unwrap();
        if !rows.is_empty() {
            let object = Identities::new(rows).encode(&digest);
            store.put(&keys::identities(&Tenant::default(), &digest), object).await.unwrap();
        }
        digest
    }

    async fn report(&self, query: &Query, time_limit_ms: u64) -> v1::LookUpFilesReport {
        let (corpus, query, segments) = (Some(self.corpus.clone()), Some(query.into()), self.segments.clone());
        let order = v1::LookUpFilesOrder { corpus, query, segments, time_limit_ms, ..Default::default() };
        execute(self.bucket.store(), Budget::for_look_ups(), order).await.unwrap()
    }

    async fn page(&self, query: &Query) -> v1::LookUpFilesResponse {
        self.report(query, u64::MAX).await.page.unwrap()
    }

    /// Returns the number of places that a query finds, and the number of reads that it takes.
    async fn cost(&self, query: &Query) -> (usize, usize) {
        let before = self.bucket.reads();
        (self.page(query).await.places.len(), self.bucket.reads() - before)
    }
}

#[tokio::test]
async fn every_kind_of_hash_finds_files_members_and_gone_files() {
    let mut fixture = Fixture::new();
    let rows = vec![Some(identity("a")), Some(identity("b")), Some(archive("z", &["a".to_owned(), "c".to_owned()]))];
    fixture.scan(&["a", "b", "z"], rows).await;
    fixture.segments[0].gone = vec![2];
    let mut file = v1::FilePlace {
        corpus: "c".to_owned(),
        path: b"/Data/a".to_vec(),
        size: 9,
        file_sha256: Digest::of(b"a").as_bytes().to_vec(),
        first_seen_ms: Some(7),
        file: Some(0),
        ..Default::default()
    };
    file.set_hashes(&hashes_of("a"));
    let member = v1::FilePlace {
        path: b"/Data/z".to_vec(),
        member: vec!["a".to_owned()],
        size: 3,
        file_sha256: Digest::of(b"z").as_bytes().to_vec(),
        gone: true,
        file: Some(2),
        ..file.clone()
    };
    let expected = [file, member];
    for kind in HashKind::ALL {
        assert_eq!(fixture.page(&query(kind, &["absent", "a"])).await.places, expected);
    }
    assert_eq!(fixture.page(&Query::Hashes(hashes_of("a").known().collect())).await.places, expected);
}

#[tokio::test]
async fn files_without_identities_are_found_by_sha256_and_counted() {
    let mut fixture = Fixture::new();
    fixture.scan(&["a", "b"], vec![Some(archive("a", &["m".to_owned()])), None]).await;
    fixture.scan(&["c"], Vec::new()).await;
    fixture.list(&["d", "e", "f"]).await;
    let found = fixture.page(&query(HashKind::Sha256, &["b", "c", "d"])).await;
    assert_eq!(paths(&found), ["/Data/b", "/Data/c"]);
    let coverage = v1::HashCoverage {
        files: 6,
        members: 1,
        files_without: Some(v1::HashCounts { sha256: 3, sha1: 5, md5: 5 }),
        members_without: Some(v1::HashCounts::default()),
        incomplete_archives: 1,
        unknown_contents: 2,
        unreadable_files: 0,
    };
    assert_eq!(found.coverage, Some(coverage));
    assert_eq!(gaps(&found), ["incomplete_archives 1", "not_hashed 3"]);
    let by_md5 = fixture.page(&query(HashKind::Md5, &["b"])).await;
    assert_eq!((by_md5.places.len(), by_md5.coverage), (0, Some(coverage)));
    assert_eq!(gaps(&by_md5), ["hash_not_stored 2 md5", "incomplete_archives 1", "not_hashed 3"]);
}

#[tokio::test]
async fn file_without_a_hash_is_counted_by_its_cause() {
    let (mut fixture, absent) = (Fixture::new(), query(HashKind::Sha256, &["absent"]));
    let digest = fixture.list(&["deleted", "slow", "denied", "waiting"]).await;
    let exceptions = [(1, Exception::TimedOut), (2, Exception::TimedOut), (2, Exception::Unreadable)];
    fixture.segments[0].excepted = exceptions.map(|(file, why)| (FileOrdinal(file), why).into()).to_vec();
    fixture.segments[0].gone = vec![0];
    fixture.segments[0].hashed_without_hunt = true;
    let expected = ["deleted_files 1", "scan_failed 1", "unreadable_files 1", "not_hashed 1"];
    assert_eq!(gaps(&fixture.page(&absent).await), expected);

    let key = keys::identities(&Tenant::default(), &digest);
    fixture.bucket.store().put(&key, Identities::unknown(4).encode(&digest)).await.unwrap();
    assert_eq!(gaps(&fixture.page(&absent).await), ["deleted_files 1", "scan_failed 2", "unreadable_files 1"]);
    fixture.corpus.max_file_bytes = 8;
    assert_eq!(gaps(&fixture.page(&absent).await), ["deleted_files 1", "too_large 3"]);

    let limits = types::ArchiveLimits { max_container_bytes: 100, ..types::ArchiveLimits::DEFAULT };
    fixture.corpus.archives = Some(limits.into());
    fixture.segments[0].hashed_without_hunt = false;
    fixture.segments[0].excepted = vec![(FileOrdinal(1), Exception::TooLarge).into()];
    assert_eq!(gaps(&fixture.page(&absent).await), ["deleted_files 1", "too_large 1", "not_hashed 2"]);
}

#[tokio::test]
async fn settings_decide_whether_a_missing_hash_or_member_list_is_pending() {
    let (mut fixture, absent) = (Fixture::new(), query(HashKind::Sha1, &["absent"]));
    let bare = Identity {
        hashes: ContentHashes::new(Digest::of(b"a")),
        contents: Contents::Unknown,
        first_seen: None,
        modified_at: None,
    };
    fixture.scan(&["a", "b"], vec![Some(bare), Some(identity("b"))]).await;
    assert_eq!(gaps(&fixture.page(&absent).await), ["hash_not_stored 1 sha1"]);
    assert_eq!(fixture.cost(&absent).await, (0, 1));

    fixture.corpus.identity_level = IdentityLevel::ALL_HASHES.0;
    fixture.corpus.archives = Some(ArchiveLimits::DEFAULT.into());
    assert_eq!(gaps(&fixture.page(&absent).await), ["not_hashed 1 sha1", "not_unpacked 1"]);
    fixture.segments[0].gone = vec![0];
    assert_eq!(gaps(&fixture.page(&absent).await), ["deleted_files 1 sha1", "deleted_files 1"]);
}

#[tokio::test]
async fn lost_manifest_is_an_error_only_until_its_files_are_gone() {
    let mut fixture = Fixture::new();
    let digest = fixture.scan(&["a", "b"], vec![Some(identity("a")), Some(identity("b"))]).await;
    fixture.bucket.store().put(&keys::manifest(&digest), "junk".into()).await.unwrap();
    let (by_hash, by_path) = (query(HashKind::Md5, &["b"]), Query::Path(b"data".to_vec()));
    fixture.segments[0].gone = vec![1];
    for query in [&by_hash, &by_path] {
        let page = fixture.page(query).await;
        assert_eq!((page.places.len(), page.errors.len()), (0, 1));
        assert_eq!(gaps(&page), ["not_searched 2"]);
    }

    fixture.segments[0].gone = vec![0, 1];
    for (query, expected) in [(&by_hash, vec!["/Data/[name lost]"]), (&by_path, Vec::new())] {
        let page = fixture.page(query).await;
        assert_eq!(paths(&page), expected);
        assert_eq!((page.errors.len(), page.coverage.unwrap().unreadable_files), (0, 0));
        assert_eq!(gaps(&page), ["lost_records 2"]);
    }
}

#[tokio::test]
async fn hash_index_finds_members_after_a_merge_and_reports_a_truncated_run() {
    use corpus::hash_index::{Row, key_of};
    use v1::hash_index_order::Task;

    let mut fixture = Fixture::new();
    for name in ["y", "z"] {
        fixture.scan(&[name], vec![Some(archive(name, &["a".to_owned()]))]).await;
    }
    // Of the segments with a lost manifest, only the one whose files are gone can be indexed.
    for (name, gone) in [("a", vec![0]), ("b", Vec::new())] {
        let digest = fixture.scan(&[name], vec![Some(identity(name))]).await;
        fixture.bucket.store().remove(&keys::manifest(&digest)).await.unwrap();
        fixture.segments.last_mut().unwrap().gone = gone;
    }
    let (store, corpus) = (fixture.bucket.store(), Some(fixture.corpus.clone()));
    let run = |task| {
        index::execute(
            store.clone(),
            Budget::for_look_ups(),
            v1::HashIndexOrder { corpus: corpus.clone(), task: Some(task), ..Default::default() },
        )
    };
    let built = run(Task::Build(v1::BuildHashRun { id: 1, segments: fixture.segments.clone() })).await;
    assert_eq!((built.segments.len(), &built.unreadable), (3, &vec![3]));

    let output = v1::HashRun { id: 2, buckets: 7, segments: Vec::new() };
    let sources = vec![v1::HashRun { id: 1, buckets: built.buckets, segments: vec![1, 2] }];
    run(Task::Merge(v1::MergeHashRuns { output: Some(output.clone()), part: 0, sources })).await;
    let find = Task::Find(v1::FindHashRows {
        runs: vec![output],
        keys: vec![key_of(&hashes_of("a").get(HashKind::Md5).unwrap())],
    });
    let block = |Row { segment, block, .. }| v1::PlaceBlock {
        pack: 1,
        start: built.segments[segment as usize].start,
        segment,
        block,
    };
    let blocks = Row::decode_all(&run(find.clone()).await.rows[0]).map(block).collect();
    let read =
        run(Task::Read(v1::ReadHashPlaces { query: Some((&query(HashKind::Md5, &["a"])).into()), blocks })).await;
    assert_eq!(read.places[0].member, ["a"]);
    assert_eq!(
        paths(&v1::LookUpFilesResponse { places: read.places, ..Default::default() }),
        ["/Data/z", "/Data/[name lost]"]
    );

    let key = types::CorpusKey { tenant: Tenant::default(), name: "c".parse().unwrap() };
    store.put(&keys::hash_run(&key, 2, 0), "x".into()).await.unwrap();
    assert_eq!(run(find).await.damaged, Some(2));
}

#[tokio::test]
async fn hash_index_reads_nearby_blocks_with_one_request() {
    use corpus::hash_index::{Row, key_of};
    use v1::hash_index_order::Task;

    let (mut fixture, all) = (Fixture::new(), Vec::from_iter((0..16_000).map(|number| format!("{number:05}"))));
    for names in all.chunks(4_000) {
        let names = Vec::from_iter(names.iter().map(String::as_str));
        fixture.scan(&names, names.iter().map(|name| Some(identity(name))).collect()).await;
    }
    let run = |task| {
        let order = v1::HashIndexOrder { corpus: Some(fixture.corpus.clone()), task: Some(task), ..Default::default() };
        index::execute(fixture.bucket.store(), Budget::for_look_ups(), order)
    };
    let built = run(Task::Build(v1::BuildHashRun { id: 1, segments: fixture.segments.clone() })).await;
    // Each segment's places take about 170 kB, so only the last file is far from the others.
    let names = ["00000", "00100", "03999", "04000", "15999"];
    let mut keys = names.map(|name| key_of(&hashes_of(name).get(HashKind::Md5).unwrap()));
    keys.sort_unstable();
    let runs = vec![v1::HashRun { id: 1, buckets: built.buckets, segments: Vec::new() }];
    let found = run(Task::Find(v1::FindHashRows { runs, keys: keys.into() })).await;
    let mut blocks = Vec::from_iter(Row::decode_all(&found.rows[0]).map(|Row { segment, block, .. }| v1::PlaceBlock {
        pack: 1,
        start: built.segments[segment as usize].start,
        segment,
        block,
    }));
    blocks.sort_by_key(|block| (block.segment, block.block));

    let (before, query) = (fixture.bucket.reads(), Some((&query(HashKind::Md5, &names)).into()));
    let read = run(Task::Read(v1::ReadHashPlaces { query, blocks })).await;
    assert_eq!(fixture.bucket.reads() - before, 2);
    assert_eq!(read.files, [0, 100, 3_999, 0, 3_999]);
    assert_eq!(Vec::from_iter(read.places.iter().map(|place| place.segment)), [0, 0, 0, 1, 3]);
}

#[tokio::test]
async fn only_a_whole_hash_costs_a_manifest() {
    let mut small = Fixture::new();
    small.scan(&["a"], vec![Some(identity("a"))]).await;
    assert_eq!(small.cost(&query(HashKind::Md5, &["absent"])).await, (0, 1));
    assert_eq!(small.cost(&query(HashKind::Md5, &["a"])).await, (1, 2));

    // This summary is longer than the first read.
    let (mut large, members) = (Fixture::new(), (0..6_000).map(|number| format!("m{number}")).collect::<Vec<_>>());
    large.scan(&["z"], vec![Some(archive("z", &members))]).await;
    let mut same_prefix = hashes_of("m1").md5.unwrap();
    same_prefix[15] ^= 1;
    assert_eq!(large.cost(&query(HashKind::Md5, &["absent"])).await, (0, 2));
    assert_eq!(large.cost(&Query::Hashes(vec![FileHash::Md5(same_prefix)])).await, (0, 3));
    assert_eq!(large.cost(&query(HashKind::Md5, &["m1"])).await, (1, 4));
}

#[tokio::test]
async fn damaged_objects_are_reported_and_the_rest_is_searched() {
    let mut fixture = Fixture::new();
    let store = fixture.bucket.store();
    let truncated = keys::identities(&Tenant::default(), &fixture.scan(&["a"], vec![Some(identity("a"))]).await);
    let object = store.get(&truncated).await.unwrap();
    store.put(&truncated, object.slice(..object.len() - 8)).await.unwrap();
    let hashes = keys::hashes(&fixture.scan(&["b", "c"], Vec::new()).await);
    let manifest = keys::manifest(&fixture.scan(&["d"], Vec::new()).await);
    for key in [&hashes, &manifest] {
        store.put(key, "junk".into()).await.unwrap();
    }
    fixture.scan(&["e"], Vec::new()).await;

    let page = fixture.page(&query(HashKind::Sha256, &["a", "b", "d", "e"])).await;
    assert_eq!(paths(&page), ["/Data/a", "/Data/e"]);
    let coverage = page.coverage.unwrap();
    assert_eq!((coverage.files, coverage.unreadable_files, page.errors.len()), (5, 4, 3));
    for (ordinal, (error, key)) in page.errors.iter().zip([truncated, hashes, manifest]).enumerate() {
        assert!(error.starts_with(&format!("corpus c, segment {ordinal}: failed to decode {key}: ")), "{error}");
    }
}

#[tokio::test]
async fn text_matches_the_whole_path_in_any_case() {
    let mut fixture = Fixture::new();
    fixture.scan(&["Bin/x", "lib/y"], vec![Some(identity("Bin/x")), Some(identity("lib/y"))]).await;
    fixture.list(&["bin/unscanned"]).await;
    let page = fixture.page(&Query::Path(b"dAta/bI".to_vec())).await;
    assert_eq!(paths(&page), ["/Data/Bin/x", "/Data/bin/unscanned"]);
    let known: Vec<_> = page.places.iter().map(|place| (place.hashes().unwrap(), place.first_seen_ms)).collect();
    assert_eq!(known, [(Some(hashes_of("Bin/x")), Some(7)), (None, None)]);
    assert_eq!(fixture.cost(&Query::Path(b"absent".to_vec())).await, (0, 2));
}

/// Returns a fixture with an archive, a segment without archives, and one that is not scanned.
async fn fixture_with_members() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.corpus.archives = Some(ArchiveLimits::DEFAULT.into());
    let members = ["readme.txt", "out\\Invoice.PDF.exe", "old-invoice.pdf.exe"].map(str::to_owned);
    fixture.scan(&["mail.zip"], vec![Some(archive("mail.zip", &members))]).await;
    fixture.scan(&["a/invoice.pdf.exe"], vec![Some(identity("a/invoice.pdf.exe"))]).await;
    fixture.list(&["invoice.pdf.exe/other", "INVOICE.pdf.exe"]).await;
    fixture
}

fn full_paths(page: &v1::LookUpFilesResponse) -> Vec<String> {
    let members = page.places.iter().map(|place| place.member.iter().map(|name| ["!/", name].concat()));
    paths(page).into_iter().zip(members).map(|(path, names)| path + &names.collect::<String>()).collect()
}

#[tokio::test]
async fn text_finds_a_member_only_if_it_ends_in_its_name() {
    let fixture = fixture_with_members().await;
    for (text, expected) in [
        ("README", &["/Data/mail.zip!/readme.txt"][..]),
        ("mail.zip!/r", &["/Data/mail.zip!/readme.txt"]),
        ("mail.zip", &["/Data/mail.zip"]),
        ("mail.zip!/", &[]),
    ] {
        let page = fixture.page(&Query::PathOrMember(text.into())).await;
        assert_eq!(full_paths(&page), expected, "{text}");
        assert_eq!(gaps(&page), ["incomplete_archives 1", "not_hashed 2"]);
    }
    assert_eq!(fixture.page(&Query::Path(b"readme".to_vec())).await.places, []);
}

#[tokio::test]
async fn object_has_its_stored_modification_time_and_its_members_have_none() {
    let mut fixture = Fixture::new();
    let row = Identity { modified_at: Some(Timestamp(5)), ..archive("zip", &["member".to_owned()]) };
    fixture.scan(&["zip"], vec![Some(row)]).await;
    for (query, expected) in [
        (query(HashKind::Sha256, &["zip"]), Some(5)),
        (Query::Path(b"zip".to_vec()), Some(5)),
        (Query::PathOrMember(b"zip".to_vec()), Some(5)),
        (query(HashKind::Sha256, &["member"]), None),
    ] {
        let page = fixture.page(&query).await;
        assert_eq!(page.places.iter().map(|place| place.modified_at_ms).collect::<Vec<_>>(), [expected]);
    }
}

#[tokio::test]
async fn whole_names_find_files_and_members_in_any_case() {
    let mut fixture = fixture_with_members().await;
    let query = Query::Names(vec![r"C:\Temp\invoice.pdf.EXE".to_owned(), "readme".to_owned()]);
    let page = fixture.page(&query).await;
    let expected = ["/Data/mail.zip!/out\\Invoice.PDF.exe", "/Data/a/invoice.pdf.exe", "/Data/INVOICE.pdf.exe"];
    assert_eq!(full_paths(&page), expected);
    assert_eq!(page.places.iter().map(|place| place.first_seen_ms).collect::<Vec<_>>(), [Some(7), Some(7), None]);
    assert_eq!(gaps(&page), ["incomplete_archives 1", "not_hashed 2"]);
    fixture.corpus.archives = None;
    assert_eq!(gaps(&fixture.page(&query).await), ["incomplete_archives 1"]);
}

#[tokio::test]
async fn page_starts_at_its_first_file_and_ends_when_its_time_is_up() {
    let mut fixture = Fixture::new();
    fixture.scan(&["a", "b"], Vec::new()).await;
    fixture.scan(&["c"], Vec::new()).await;
    fixture.segments[0].first_file = 1;
    for query in [query(HashKind::Sha256, &["a", "b", "c"]), Query::Path(b"data".to_vec())] {
        let v1::LookUpFilesReport { page, next_segment, next_file } = fixture.report(&query, 0).await;
        let page = page.unwrap();
        assert_eq!(paths(&page), ["/Data/b"]);
        assert_eq!((next_segment, next_file, page.coverage.unwrap().files), (1, 0, 0));
    }
}

#[tokio::test]
async fn segments_are_read_concurrently() {
    let mut fixture = Fixture::new();
    for name in ["a", "b", "c"] {
        fixture.scan(&[name], vec![Some(identity(name))]).await;
    }
    fixture.bucket.expect_concurrent_reads(3);
    assert_eq!(paths(&fixture.page(&query(HashKind::Sha1, &["c", "a"])).await), ["/Data/a", "/Data/c"]);
}
