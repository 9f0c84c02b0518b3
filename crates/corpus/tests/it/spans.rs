//! Listing key ranges, and looking up single keys.

use std::fs;

use corpus::{FileEntry, KeySpan, Presence, Source};
use types::Skipped;

use crate::test_dir::TestDir;

/// Lists a source range by range, following the suggested cuts. Also returns the number of ranges.
fn list_in_spans(source: &Source, limit: usize) -> (Vec<FileEntry>, Skipped, usize) {
    let (mut files, mut skipped, mut spans) = (Vec::new(), Skipped::default(), 0);
    let mut pending = vec![KeySpan::default()];
    while let Some(span) = pending.pop() {
        let listing = source.list_span(&span, limit, &[]).unwrap();
        assert!(listing.files.len() <= limit && listing.summary.unmounted.is_empty());
        assert!(listing.rest.is_sorted_by(|a, b| a < b), "{:?}", listing.rest);
        assert!(listing.rest.iter().all(|key| *key > span.start && span.contains(key)));
        let mut end = span.end;
        for start in listing.rest.into_iter().rev() {
            pending.push(KeySpan { start: start.clone(), end: end.replace(start) });
        }
        files.extend(listing.files.into_iter().map(|file| file.entry));
        skipped.symlinks += listing.summary.skipped.symlinks;
        skipped.special += listing.summary.skipped.special;
        spans += 1;
    }
    (files, skipped, spans)
}

#[test]
fn spans_find_what_a_whole_listing_finds_in_byte_order() {
    // `-` and `.` sort before `/`, and `0` after it.
    let dir = TestDir::with_files(&["a-b", "a.txt", "a/a", "a/b/c/d", "a/b.x", "a/z", "a0", "a-/x", "own/state", "z"]);
    dir.write(b"\xff/\xfe", "");
    (0..40).for_each(|number| dir.write(format!("flat/{number}"), ""));
    fs::create_dir_all(dir.path("empty/inner")).unwrap();
    dir.link("a/link", "b");
    dir.fifo("fifo");
    let source = dir.source().exclude_dirs(vec![dir.path("own")]);
    let mut whole = source.list();
    let mut expected: Vec<_> = whole.by_ref().collect();
    expected.sort_by(|a, b| a.key.cmp(&b.key));
    assert_eq!(expected.len(), 50);
    for limit in [1, 2, 3, 7, 20, 1_000] {
        let (files, skipped, _) = list_in_spans(&source, limit);
        assert_eq!((&files, skipped), (&expected, whole.skipped()), "limit {limit}");
    }
}

#[test]
fn first_span_divides_the_rest_evenly() {
    for key in [|number| format!("{number:03}"), |number: u32| format!("{:02}/{number}", number / 10)] {
        let dir = TestDir::new();
        (0..400).for_each(|number| dir.write(key(number), ""));
        let rest = dir.source().list_span(&KeySpan::default(), 40, &[]).unwrap().rest;
        assert!((12..=24).contains(&rest.len()), "{}", rest.len());
        assert_eq!(list_in_spans(&dir.source(), 40).2, rest.len() + 1, "no range is cut again");
    }
}

#[test]
fn whole_listing_stops_at_a_large_directory() {
    let dir = TestDir::with_files(&["a", "large/1", "large/2", "large/3", "large/4", "z/1"]);
    let mut listing = dir.source().list();
    listing.limit_directories(3);
    assert_eq!(listing.by_ref().count(), 1);
    assert!(listing.is_too_large());
    assert_eq!(listing.finish().unwrap().unreadable, [b""]);
}

#[test]
fn look_up_finds_only_what_a_listing_finds() {
    let dir = TestDir::with_files(&["root/dir/file", "root/own/state", "secret"]);
    dir.link("root/out", "..");
    dir.link("root/link", "dir/file");
    dir.fifo("root/fifo");
    let source = Source::open(&format!("{}/root", dir.url())).unwrap().exclude_dirs(vec![dir.path("root/own")]);
    let long = "x".repeat(300);
    let absent = ["", "dir/", "dir//file", "dir/none", "dir/file/x", "../secret", "/secret"];
    let absent = absent.into_iter().chain(["dir/./file", "a\0b", &long]);
    let keys: Vec<Vec<u8>> =
        absent.chain(["dir", "link", "fifo", "own/state", "out/secret", "dir/file"]).map(Into::into).collect();
    let mut found = source.look_up(&keys, &[]).unwrap();
    let Some(Presence::Present(file)) = found.pop() else { panic!("the file was not found") };
    assert_eq!(file.entry, source.list().next().unwrap());
    assert_eq!(found, [vec![Presence::Absent; 10], vec![Presence::Skipped; 5]].concat());
}

#[test]
fn excluded_files_hide_no_others() {
    let listed = ["a", "b/c/own", "b/other", "d/own"];
    let dir = TestDir::with_files(&[&listed[..], &["own", "b/own"]].concat());
    let source = dir.source().exclude_files(vec![dir.path("."), dir.path("b")], |name| name == b"own");

    let mut whole = source.list();
    let mut files: Vec<_> = whole.by_ref().collect();
    files.sort_by(|a, b| a.key.cmp(&b.key));
    let keys: Vec<_> = files.iter().map(|file| file.key.as_slice()).collect();
    assert_eq!(keys, listed.map(str::as_bytes));
    assert_eq!(whole.skipped().special, 2);

    let (in_spans, skipped, _) = list_in_spans(&source, 2);
    assert_eq!((in_spans, skipped), (files, whole.skipped()));
    let found = source.look_up(&[b"b/own".to_vec(), b"d/own".to_vec()], &[]).unwrap();
    assert!(matches!(found[..], [Presence::Skipped, Presence::Present(_)]), "{found:?}");
    assert_eq!(source.children(b"b/", 10).unwrap().len(), 2);
}

#[test]
fn replaced_empty_root_proves_nothing() {
    let dir = TestDir::with_files(&["root/a", "root/z"]);
    let source = Source::open(&format!("{}/root", dir.url())).unwrap();
    let mounts = source.list_span(&KeySpan::default(), 10, &[]).unwrap().summary.mounts;
    let first_half = KeySpan { start: Vec::new(), end: Some(b"m".to_vec()) };
    let observe = || {
        let unmounted = source.list_span(&first_half, 10, &mounts).unwrap().summary.unmounted;
        (unmounted.len(), source.look_up(&[b"a".to_vec()], &mounts).unwrap().remove(0))
    };
    fs::rename(dir.path("root"), dir.path("volume")).unwrap();
    fs::create_dir(dir.path("root")).unwrap();
    assert_eq!(observe(), (1, Presence::Unknown));
    dir.write("root/outside/the/span", "");
    assert_eq!(observe(), (0, Presence::Absent));
}
