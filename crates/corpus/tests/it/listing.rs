use std::{fs, os::unix::fs::PermissionsExt as _};

use corpus::{Error, FileEntry, Source};
use rustix::{
    fs::{CWD, Mode, OFlags, mkdirat, openat},
    process::geteuid,
};
use types::Skipped;

use crate::test_dir::{TestDir, file_url};

#[test]
fn lists_files_in_name_order_before_subdirectories() {
    let dir = TestDir::with_files(&["b", "a/2", "a/1", "a/x/1", "a-1/1", "c", "B"]);
    assert_eq!(dir.keys(), ["B", "b", "c", "a/1", "a/2", "a/x/1", "a-1/1"]);
}

#[test]
fn lists_non_utf8_names() {
    let dir = TestDir::new();
    let names: [&[u8]; 4] = [b"\x01\n", b"back\\slash", b"latin-\xe9", b"\xff\xfe/\x80"];
    names.iter().for_each(|name| dir.write(name, "x"));
    let keys: Vec<_> = dir.list().0.into_iter().map(|entry| entry.key).collect();
    assert_eq!(keys, names);
}

#[test]
fn empty_corpus_lists_successfully() {
    let (entries, listed) = TestDir::new().list();
    assert_eq!((entries, listed), Default::default());
}

#[test]
fn links_and_special_files_are_counted_and_never_opened() {
    let dir = TestDir::with_files(&["d/file"]);
    dir.fifo("fifo"); // opening it would block forever
    dir.socket("socket");
    dir.link("to-file", "d/file");
    dir.link("to-nothing", "nowhere");
    dir.link("d/loop", "..");
    dir.link("outside", "/etc");
    let (_, listed) = dir.list();
    assert_eq!(dir.keys(), ["d/file"]);
    assert_eq!(listed.skipped, Skipped { special: 2, symlinks: 4, ..Skipped::default() });
    assert!(listed.unreadable.is_empty());
}

#[test]
fn root_may_be_a_symlink() {
    let dir = TestDir::with_files(&["real/file"]);
    dir.link("link", "real");
    let source = Source::open(&format!("{}/link", dir.url())).unwrap();
    let entries: Vec<_> = source.list().collect();
    assert_eq!(entries.len(), 1);
    assert!(source.open_file(&entries[0], 100).is_ok());
}

#[test]
fn root_url_may_contain_spaces_and_non_utf8_bytes() {
    let dir = TestDir::new();
    dir.write(b"my files \xff/one", "1");
    for url in [format!("{}/my%20files%20%FF", dir.url()), format!("{}/my files %ff/", dir.url())] {
        let source = Source::open(&url).unwrap();
        let entry = source.list().next().unwrap();
        assert_eq!(entry.key, b"one");
        assert!(source.path_of(&entry).ends_with(b"/my files \xff/one"), "{url}");
        assert!(!source.path_of(&entry).ends_with(b"//one"), "{url}");
    }
}

#[test]
fn root_inside_an_excluded_directory_is_refused_unless_that_is_the_data_directory() {
    let dir = TestDir::with_files(&["secret/a/b/key", "data/up.json", "data/uploads/red/a", "data/web/index/a"]);
    dir.link("link", "secret/a");
    let list = |root: &str| {
        let source = Source::open(&file_url(dir.path(root).to_str().unwrap())).unwrap();
        source.exclude_dirs(["secret", "data", "data/web"].map(|name| dir.path(name)).into()).list().finish()
    };
    for (root, expected) in [("secret/a", "secret"), ("link/b", "secret"), ("data/web/index", "data/web")] {
        let error = list(root).unwrap_err();
        assert!(matches!(&error, Error::InsideExcluded { excluded, .. } if *excluded == dir.path(expected)), "{error}");
    }
    assert!(matches!(list("data"), Err(Error::OwnState { .. })));
    list("data/uploads/red").unwrap();
}

#[test]
fn missing_root_names_its_likely_mount_point() {
    let dir = TestDir::with_files(&["media/other"]);
    fs::create_dir(dir.path("nfs")).unwrap();
    for (root, mount_point) in
        [("nfs/mail", "nfs"), ("nfs/web/a", "nfs"), ("media/usb", "media/usb"), ("media/usb/a/b", "media/usb")]
    {
        let error = Source::open(&file_url(dir.path(root).to_str().unwrap())).unwrap_err().to_string();
        assert!(error.ends_with(&format!("check its mount at {}", dir.path(mount_point).display())), "{error}");
    }
}

#[test]
fn rejects_invalid_corpus_urls_with_a_reason() {
    let dir = TestDir::with_files(&["file"]);
    let url = |key: &str| file_url(dir.path(key).to_str().unwrap());
    assert!(matches!(Source::open(&url("missing")), Err(Error::Missing { .. })));
    assert!(matches!(Source::open(&url("file")), Err(Error::NotADirectory { .. })));
    assert!(matches!(Source::open(&url("file/below")), Err(Error::NotADirectory { .. })));

    let reason = |url: &str| match Source::open(url) {
        Err(error @ Error::Url { .. }) => error.to_string(),
        other => panic!("{url}: {other:?}"),
    };
    assert!(reason("s3://bucket/prefix").contains("only file:// URLs are supported here"));
    assert!(reason("/usr/bin").contains("file:///usr/bin"));
    for relative in ["file:usr/bin", "file://usr/bin", "file://./bin", "file:///a?b", "file:///a#b", "", "bin", "file:"]
    {
        reason(relative);
    }
}

#[test]
fn files_that_vanish_during_the_listing_are_counted() {
    let dir = TestDir::with_files(&["1", "2", "later/3"]);
    let mut listing = dir.source().list();
    assert_eq!(listing.next().unwrap().key, b"1"); // the root's names are read, but not yet visited
    dir.remove("2");
    fs::remove_dir_all(dir.path("later")).unwrap();
    assert_eq!(listing.next(), None);
    assert_eq!(listing.finish().unwrap().skipped, Skipped { vanished: 2, ..Skipped::default() });
}

#[test]
fn directory_replaced_by_a_link_is_not_followed() {
    let dir = TestDir::with_files(&["1", "later/2"]);
    let outside = TestDir::with_files(&["secret"]);
    let mut listing = dir.source().list();
    listing.next().unwrap();
    fs::remove_dir_all(dir.path("later")).unwrap();
    dir.link("later", outside.path("").to_str().unwrap());
    assert_eq!(listing.next(), None);
    assert_eq!(listing.skipped().vanished, 1);
}

#[test]
fn vanished_root_is_an_error() {
    let dir = TestDir::with_files(&["root/1", "root/2"]);
    let source = Source::open(&format!("{}/root", dir.url())).unwrap();

    let mut listing = source.list();
    listing.next().unwrap();
    fs::rename(dir.path("root"), dir.path("away")).unwrap();
    assert!(matches!(listing.finish(), Err(Error::Vanished { .. })));

    assert!(matches!(source.list().finish(), Err(Error::Missing { .. })));

    // A different directory with the same name, empty like an unused mount point.
    fs::create_dir(dir.path("root")).unwrap();
    let mut listing = source.list();
    assert_eq!(listing.next(), None);
    fs::remove_dir(dir.path("root")).unwrap();
    fs::rename(dir.path("away"), dir.path("root")).unwrap();
    assert!(matches!(listing.finish(), Err(Error::Vanished { .. })));
}

/// Builds nested directories with 200-character names, deeper than `PATH_MAX` allows.
fn build_deep_tree(dir: &TestDir, levels: usize) {
    let name = "d".repeat(200);
    let flags = OFlags::RDONLY | OFlags::DIRECTORY;
    let mut at = openat(CWD, dir.path(""), flags, Mode::empty()).unwrap();
    for _ in 0..levels {
        mkdirat(&at, &name, Mode::RWXU).unwrap();
        at = openat(&at, &name, flags, Mode::empty()).unwrap();
        let create = OFlags::WRONLY | OFlags::CREATE;
        drop(openat(&at, "file", create, Mode::RUSR).unwrap());
    }
}

#[test]
fn skips_paths_longer_than_path_max() {
    let dir = TestDir::new();
    build_deep_tree(&dir, 40);
    let (entries, listed) = dir.list();
    // Each level adds 201 bytes to the key. With "/file" appended, 20 levels stay below 4,096 bytes and 21 do not.
    assert_eq!(entries.len(), 20);
    assert_eq!(listed.skipped, Skipped { unreadable: 1, ..Skipped::default() });
    assert!(dir.source().open_file(entries.last().unwrap(), 100).is_ok());
}

#[test]
fn deep_tree_needs_few_descriptors() {
    let dir = TestDir::new();
    let key = "d/".repeat(1500) + "file";
    dir.write(&key, "x");
    assert_eq!(dir.list().0, [dir.entry(&key)]);
    assert!(FileEntry::MAX_KEY_BYTES > key.len());
}

/// Runs `test` subject to file permissions. Root drops its privileges for that thread only.
fn without_privileges(test: impl FnOnce() + Send) {
    if !geteuid().is_root() {
        return test();
    }
    let run = || {
        // Without these two capabilities, permissions apply to root too.
        let mut sets = rustix::thread::capabilities(None).unwrap();
        sets.effective -= rustix::thread::CapabilitySet::DAC_OVERRIDE | rustix::thread::CapabilitySet::DAC_READ_SEARCH;
        rustix::thread::set_capabilities(None, sets).unwrap();
        test();
    };
    // Capabilities are per thread, and this thread ends with the test.
    std::thread::scope(|scope| scope.spawn(run).join()).unwrap();
}

#[test]
fn reports_unreadable_directories() {
    let dir = TestDir::with_files(&["closed/in", "no-search/in", "open/in"]);
    let set_mode = |key: &str, mode| fs::set_permissions(dir.path(key), fs::Permissions::from_mode(mode)).unwrap();
    set_mode("closed", 0o000);
    set_mode("no-search", 0o600); // names can be listed, but files cannot be accessed
    without_privileges(|| {
        let (entries, listed) = dir.list();
        assert_eq!(entries.iter().map(|entry| &*entry.key).collect::<Vec<_>>(), [b"open/in"]);
        assert_eq!(listed.skipped, Skipped { unreadable: 2, ..Skipped::default() });
        assert_eq!(listed.unreadable, [&b"closed"[..], b"no-search"]);

        let of_span = dir.source().list_span(&corpus::KeySpan { start: Vec::new(), end: None }, 100, &[]).unwrap();
        for summary in [listed, of_span.summary] {
            for (excluded, other) in [("closed/**", "no-search"), ("no-search/**", "closed")] {
                let mut summary = summary.clone();
                summary.apply_patterns(&corpus::GlobFilter::new(&[], &[excluded.to_owned()]));
                assert_eq!(summary.skipped, Skipped { unreadable: 1, filtered: 1, ..Skipped::default() });
                assert_eq!(summary.unreadable, [other.as_bytes()]);
                let expected = types::UnreadablePath::directory(other.as_bytes(), "Permission denied (os error 13)");
                assert_eq!(summary.unreadable_paths.into_values().flatten().collect::<Vec<_>>(), [expected]);
            }
        }
    });
    set_mode("closed", 0o700);
    set_mode("no-search", 0o700);
}

#[test]
fn rejects_unreadable_root() {
    let dir = TestDir::with_files(&["root/in"]);
    fs::set_permissions(dir.path("root"), fs::Permissions::from_mode(0o000)).unwrap();
    without_privileges(|| {
        let error = Source::open(&format!("{}/root", dir.url())).unwrap_err();
        assert!(matches!(error, Error::Open { .. }) && !error.is_retryable(), "{error:?}");
    });
}

#[test]
fn rejects_pseudo_file_system_as_root() {
    let error = Source::open("file:///proc/self").unwrap().list().finish().unwrap_err();
    assert!(matches!(error, Error::PseudoFs { .. }) && !error.is_retryable(), "{error}");
}

#[test]
fn listing_skips_pseudo_file_systems() {
    let is_proc = |path: &std::path::Path| path == std::path::Path::new("/proc");
    let other_dirs = fs::read_dir("/").unwrap().map(|entry| entry.unwrap().path()).filter(|path| !is_proc(path));
    let source = Source::open("file:///").unwrap().exclude_dirs(other_dirs.collect());
    let entries: Vec<_> = source.list().take(1000).collect(); // bounded, in case the walk enters /proc
    assert!(entries.iter().all(|entry| !entry.key.starts_with(b"proc/")), "{} entries", entries.len());
}
