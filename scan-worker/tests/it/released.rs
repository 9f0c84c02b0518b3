//! Tests that the objects that release de44bc2 stored for a merged segment can still be read.

use corpus::{CatalogHeader, Ctimes, Hashes, Manifest};
use store::{Store, keys};
use types::{Digest, FileOrdinal};

#[tokio::test]
async fn objects_of_de44bc2_are_readable() {
    let dir = std::fs::canonicalize(testkit::package_path("../orchestrator/testdata/de44bc2/objects"));
    let store = Store::open(&format!("file://{}", dir.unwrap().display())).unwrap();
    let read = async |kind: &str| {
        let key = store.list(kind).await.unwrap().remove(0).key;
        (store.get(&key).await.unwrap(), key)
    };

    let (bytes, key) = read("manifests").await;
    let digest = keys::parse_manifest(&key).unwrap();
    let files = Manifest::decode(&digest, &bytes).unwrap().files;
    let position = files.iter().position(|file| file.key == b"later.txt").unwrap();
    let (file, needle) = (FileOrdinal(position.try_into().unwrap()), Digest::of(b"needle\n"));
    assert_eq!(Hashes::decode(&read("hashes").await.0).unwrap().get(file), Some(needle));
    assert_eq!((files.len(), Ctimes::decode(&read("ctimes").await.0).unwrap().files()), (33, 33));

    let sizes: Vec<_> = files.iter().map(|file| file.size).collect();
    let index = content_index::Index::open(&read("index").await.0, &digest, &sizes).unwrap();
    assert!(index.has_content(position, &needle));

    let (bytes, key) = read("catalogs").await;
    let header = CatalogHeader::decode(&keys::parse_catalog(&key).unwrap(), &bytes).unwrap();
    let entries = header.decode_all(&bytes).unwrap();
    assert!(!entries.is_empty() && entries.iter().all(|entry| files.contains(&entry.to_file_entry())));

    let rows = findings::decode(read("findings").await.0).unwrap();
    let members: Vec<_> = rows.iter().filter_map(|row| Some((&row.key[..], row.member.as_ref()?.sha256))).collect();
    assert_eq!(members, [(&b"needle.gz"[..], needle)]);
}
