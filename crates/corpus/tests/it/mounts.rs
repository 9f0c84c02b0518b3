use std::fs;

use corpus::{ListingSummary, Source};
use types::Mount;

use crate::test_dir::{TestDir, file_url};

fn list(source: &Source, recorded: &[Mount]) -> ListingSummary {
    let mut listing = source.list();
    listing.track_mounts(recorded.to_vec());
    listing.finish().unwrap()
}

#[test]
fn distinguishes_unmounted_root_from_emptied_root() {
    let dir = TestDir::with_files(&["root/a"]);
    let source = Source::open(&file_url(dir.path("root").to_str().unwrap())).unwrap();
    let recorded = list(&source, &[]).mounts;
    let seems_unmounted = || {
        let listed = list(&source, &recorded);
        assert_eq!(listed.unmounted == [b""], source.seems_unmounted(&recorded[0]));
        listed.unmounted == [b""]
    };
    assert!(!seems_unmounted());

    dir.remove("root/a");
    assert!(!seems_unmounted());
    assert_eq!(list(&source, &[]).unmounted, [b""], "an empty root without a record counts as unmounted");

    fs::rename(dir.path("root"), dir.path("volume")).unwrap();
    fs::create_dir_all(dir.path("root/lost+found")).unwrap();
    assert!(seems_unmounted());

    dir.write("root/new/.keep", "");
    assert!(!seems_unmounted());
}

#[test]
fn former_mount_point_without_files_seems_unmounted() {
    let dir = TestDir::with_files(&["emptied/a", "empty2/a", "full/sub/a"]);
    fs::create_dir_all(dir.path("empty/sub")).unwrap();
    dir.remove("emptied/a");
    let mounted = |key: &str| Mount { key: key.into(), inode: 2, created_ns: None };
    let listed = list(&dir.source(), &["removed", "full", "empty"].map(mounted));
    assert_eq!(listed.unmounted, [b"empty"]);
    assert_eq!(listed.mounts.len(), 1, "only the root is left to record");
}
