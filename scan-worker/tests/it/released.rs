//! Tests that the objects that releases stored for a merged segment, and their storage profiles, can still be read.
//! `orchestrator/testdata/record.sh` records them.

use std::{fs, path::PathBuf};

use bytes::Bytes;
use corpus::{
    CatalogHeader, Contents, Ctimes, Hashes, Identities, Manifest, Summary,
    hash_index::{Block, Place, Run, key_of},
};
use store::{
    Store, keys,
    profiles::{Denied, Profiles},
};
use types::{Digest, EvidenceBytes, FileHash, FileOrdinal, Tenant, Timestamp};

/// The modification time of the members in the fixtures' tar files.
const MEMBER_TIME: Option<Timestamp> = Some(Timestamp(1_700_000_000_000));

fn fixture(release: &str) -> PathBuf {
    fs::canonicalize(testkit::package_path("../orchestrator/testdata").join(release)).unwrap()
}

/// Returns the content and the key of the release's first object in `dir`.
async fn read(release: &str, dir: &str) -> (Bytes, String) {
    let store = Store::open_existing(&format!("file://{}", fixture(release).join("objects").display())).unwrap();
    let key = store.list(dir).await.unwrap().remove(0).key;
    (store.get(&key).await.unwrap(), key)
}

#[tokio::test]
async fn objects_of_de44bc2_are_readable() {
    assert_segment_is_readable("de44bc2").await;
}

#[tokio::test]
async fn objects_of_3dca61ec_are_readable() {
    assert_segment_is_readable("3dca61ec").await;
}

#[tokio::test]
async fn objects_of_25a7afcf_are_readable() {
    assert_segment_is_readable("25a7afcf").await;
}

#[tokio::test]
async fn objects_of_7114a51d_are_readable() {
    assert_segment_is_readable("7114a51d").await;
}

#[tokio::test]
async fn objects_of_66631865_are_readable() {
    assert_segment_is_readable("66631865").await;
    let ctimes = Ctimes::decode(&read("66631865", "ctimes").await.0).unwrap();
    assert_eq!(ctimes.recorded(FileOrdinal(0)).unwrap().owner, Some(0));
}

#[tokio::test]
async fn identities_of_66631865_record_an_encrypted_file() {
    let (bytes, key) = read("66631865", "identities/tuned").await;
    let (_, digest) = keys::parse_identities(&key).unwrap();
    let opaque = Identities::decode(&digest, &bytes).unwrap().opaque;
    assert_eq!(Vec::from_iter(opaque), [(FileOrdinal(0), EvidenceBytes { searched: 0, skipped: 256 << 10 })]);
}

#[tokio::test]
async fn hash_index_of_25a7afcf_leads_from_a_hash_to_its_file() {
    let hash = FileHash::Sha256(Digest::of(b"file 10\n"));
    let places = indexed_places("25a7afcf", hash).await;
    let places: Vec<_> = places.iter().map(|it| (&it.key[..], it.hashes.get(hash.kind()))).collect();
    assert_eq!(places, [(&b"web/10.txt"[..], Some(hash))]);
}

#[tokio::test]
async fn hash_index_of_7114a51d_has_the_times_of_members() {
    let hash = FileHash::Sha256(Digest::of(b"a member\n"));
    let places = indexed_places("7114a51d", hash).await;
    let archive = places.iter().find(|place| place.key == b"web/09.tar").unwrap();
    let members: Vec<_> = archive.members.iter().map(|it| (it.hashes.get(hash.kind()), it.modified_at)).collect();
    assert_eq!(members, [(Some(hash), MEMBER_TIME)]);
}

/// Returns the block of places to which the hash index leads from a hash in the first segment.
async fn indexed_places(release: &str, hash: FileHash) -> Vec<Place> {
    let (part, key) = read(release, keys::HASH_INDEX).await;
    let (_, id) = keys::parse_hash_index(&key).unwrap();
    let bucket = Run::locate(&part, 0, 0).unwrap();
    let [start, end] = [bucket.start, bucket.end].map(|offset| usize::try_from(offset).unwrap());
    let mut rows = Run { id, buckets: 1 }.decode_bucket(0, &part[start..end]).unwrap();
    let row = rows.find(|row| row.key == key_of(&hash)).unwrap();

    // The pack starts with the first segment.
    let pack = fs::read(fixture(release).join("objects").join(key).with_file_name("places")).unwrap();
    Block { pack: id, segment: row.segment, number: row.block }.decode(&pack).unwrap()
}

async fn assert_segment_is_readable(release: &str) {
    let (bytes, key) = read(release, "manifests").await;
    let digest = keys::parse_manifest(&key).unwrap();
    let files = Manifest::decode(&digest, &bytes).unwrap().files;
    let position = files.iter().position(|file| file.key == b"later.txt").unwrap();
    let (file, needle) = (FileOrdinal(position.try_into().unwrap()), Digest::of(b"needle\n"));
    assert_eq!(Hashes::decode(&read(release, "hashes").await.0).unwrap().get(file), Some(needle));
    assert_eq!((files.len(), Ctimes::decode(&read(release, "ctimes").await.0).unwrap().files()), (33, 33));

    let sizes: Vec<_> = files.iter().map(|file| file.size).collect();
    let index = content_index::Index::open(&read(release, "index").await.0, &digest, &sizes).unwrap();
    assert!(index.has_content(position, &needle));

    let (bytes, key) = read(release, "catalogs").await;
    let header = CatalogHeader::decode(&keys::parse_catalog(&key).unwrap(), &bytes).unwrap();
    let entries = header.decode_all(&bytes).unwrap();
    assert!(!entries.is_empty() && entries.iter().all(|entry| files.contains(&entry.to_file_entry())));

    let rows = findings::decode(read(release, "findings/large").await.0).unwrap();
    let members: Vec<_> = rows.iter().filter_map(|row| Some((&row.key[..], row.member.as_ref()?.sha256))).collect();
    assert_eq!(members, [(&b"needle.gz"[..], needle)]);
}

#[tokio::test]
async fn identities_have_all_hashes_and_members() {
    assert_identities("3dca61ec").await;
    assert_identities("25a7afcf").await;
    assert_identities("7114a51d").await;
    assert_identities("66631865").await;
}

async fn assert_identities(release: &str) {
    let (bytes, key) = read(release, "identities/large").await;
    let (_, digest) = keys::parse_identities(&key).unwrap();
    let files = Manifest::decode(&digest, &read(release, "manifests").await.0).unwrap().files;
    let identities: Vec<_> = Identities::decode(&digest, &bytes).unwrap().files.into_iter().flatten().collect();
    assert_eq!(identities.len(), files.len());
    assert!(identities.iter().all(|it| it.hashes.is_complete() && it.first_seen.is_some()));

    let identity = |key: &[u8]| &identities[files.iter().position(|file| file.key == key).unwrap()];
    let (plain, archive) = (identity(b"later.txt"), identity(b"needle.gz"));
    let hashes = ["576a4565b70f5a4c1a0925cabdb587a6", "69e32e02b65edc332c456d6bb838a87231ac4dd0"];
    let [md5, sha1] = hashes.map(|hash| hash.parse::<FileHash>().unwrap());
    let summary = Summary::decode(&digest, &bytes).unwrap();
    for hash in [md5, sha1, FileHash::Sha256(Digest::of(b"needle\n"))] {
        assert_eq!(plain.hashes.get(hash.kind()), Some(hash));
        assert!(summary.may_contain(&hash));
    }
    assert_eq!(plain.contents, Contents::NotArchive { formats: 2 });
    let members: Vec<_> = archive.contents.members().iter().map(|member| (member.size, member.hashes)).collect();
    assert_eq!(members, [(7, plain.hashes)]);
}

#[tokio::test]
async fn findings_keep_their_ids_after_a_rule_moved() {
    for release in ["3dca61ec", "25a7afcf", "7114a51d", "66631865"] {
        let rows = findings::decode(read(release, "findings/large").await.0).unwrap();
        assert!(rows.iter().any(|row| row.namespace == "moved" && row.id_namespace.as_deref() == Some("words")));
        let mut ids: Vec<_> = rows.iter().map(|row| row.id().to_string()).collect();
        ids.sort();
        let recorded = fs::read_to_string(fixture(release).join("finding-ids.txt")).unwrap();
        assert_eq!(ids, recorded.lines().collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn container_of_7114a51d_has_dated_members_whose_findings_have_separate_ids() {
    let hashes = [1, 2].map(|number| Digest::of(format!("needle at moth{number}.example.com\n").as_bytes()));
    let (bytes, key) = read("7114a51d", "identities/triaged").await;
    let (_, digest) = keys::parse_identities(&key).unwrap();
    let container = Identities::decode(&digest, &bytes).unwrap().files.remove(0).unwrap();
    let members: Vec<_> = container.contents.members().iter().map(|it| (it.path.join("/"), it.modified_at)).collect();
    assert_eq!(members, vec![("loader.exe".to_owned(), MEMBER_TIME); 2]);

    let mut rows = findings::decode(read("7114a51d", "findings/triaged").await.0).unwrap();
    rows.sort_by_key(|row| row.member.clone());
    let found: Vec<_> = rows.iter().map(|row| row.member.as_ref().unwrap().sha256).collect();
    assert_eq!(found, hashes);
    let shared = rows[0].id();
    assert_ne!(rows[1].id(), shared);
    assert_eq!(rows[1].shared_id(), shared);
    assert_eq!(rows[1].id_namespace, Some(format!("twins\0{}", hashes[1])));
}

#[test]
fn storage_profiles_of_3dca61ec_are_accepted() {
    let dir = fixture("3dca61ec");
    let profiles = Profiles::parse(&fs::read_to_string(dir.join("profiles.yaml")).unwrap(), &dir, &[]).unwrap();
    let large = Tenant("large".parse().unwrap());
    for (url, name, value) in [
        ("s3://lab/in/a", "AWS_ACCESS_KEY_ID", "example"),
        ("s3://partner/a", "AWS_REGION", "eu-west-1"),
        ("gs://lab/a", "GOOGLE_BASE_URL", "https://storage.invalid"),
        ("az://lab@example.blob.core.windows.net/a", "AZURE_CLIENT_ID", "client"),
    ] {
        let variables = profiles.select(&large, url).unwrap().unwrap().variables();
        assert!(variables.contains(&(name.to_owned(), value.to_owned())), "{url}: {variables:?}");
        assert!(matches!(profiles.select(&Tenant::default(), url), Err(Denied::Tenant { .. })), "{url}");
    }
}
