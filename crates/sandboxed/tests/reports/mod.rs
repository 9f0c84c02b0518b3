//! Checks the hashes, member lists and descriptions that sandboxed processes report.

use std::{
    fs::{self, File, Permissions},
    io::Write as _,
    os::unix::fs::PermissionsExt as _,
    sync::Arc,
    time::Duration,
};

use md5::{Digest as _, Md5};
use scanner::{
    Launcher, Sandbox,
    driver::{Driver, Event, Limits, ScanInput},
    inspector,
    wire::{
        FingerprintKey,
        HashPolicy::{self, Always, IfMatched, Never},
        HashedContent, KnownContents, LoadPart, ScanOutcome, Settings, Unpack,
    },
};
use sha1::Sha1;
use types::{ArchiveLimits, ContentEncoding, ContentHashes, CorpusId, Digest, RulesetSource};

use super::{PROGRAM, next_event};

const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn launcher() -> Launcher {
    Launcher {
        executable: "/proc/self/exe".into(),
        name: "scanner",
        sandbox: Sandbox { memory_limit_bytes: 256 << 20 },
        file_timeout: TIMEOUT,
        settings: Settings::default(),
        prefilter: false,
    }
}

pub(super) fn file_with(content: &[u8]) -> File {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(content).unwrap();
    file
}

fn sha256_of(content: &[u8]) -> ContentHashes {
    ContentHashes::new(Digest::of(content))
}

pub(super) fn hashes_of(content: &[u8]) -> ContentHashes {
    let (md5, sha1) = (Some(Md5::digest(content).into()), Some(Sha1::digest(content).into()));
    ContentHashes { sha256: Digest::of(content), md5, sha1 }
}

/// Scans a file, and returns its hashes and those of its listed members.
fn scan(
    driver: &mut Driver<()>,
    content: &[u8],
    policies: (HashPolicy, HashPolicy),
    unpack: Option<Unpack>,
) -> (Option<ContentHashes>, Vec<ContentHashes>) {
    scan_input(driver, input(content, policies, unpack))
}

pub(super) fn input(
    content: &[u8],
    (hash, all_hashes): (HashPolicy, HashPolicy),
    unpack: Option<Unpack>,
) -> ScanInput<()> {
    let (file, size, path) = (Arc::new(file_with(content)), content.len() as u64, b"/file".to_vec());
    ScanInput {
        context: (),
        owner: None,
        file,
        size,
        path,
        hash,
        all_hashes,
        enrichment: None,
        unpack,
        index_percent: None,
        known_contents: None,
        hashed_content: None,
    }
}

fn scan_input(driver: &mut Driver<()>, input: ScanInput<()>) -> (Option<ContentHashes>, Vec<ContentHashes>) {
    driver.scan(PROGRAM, vec![input], false).unwrap();
    let Event::Scanned { mut files, .. } = next_event(driver) else { panic!("expected a result") };
    let ScanOutcome::Scanned { hashes, unpacked, .. } = files.remove(0).outcome else { panic!("the scan failed") };
    (hashes, unpacked.into_iter().flat_map(|it| it.members).map(|member| member.hashes).collect())
}

pub(super) fn assert_scanner_hashes_and_lists_only_on_request() {
    let text = "rule starts_with_x { condition: uint8(0) == 0x78 }".to_owned();
    let program = rules::program(&rules::split(vec![RulesetSource { namespace: "n".to_owned(), text }]), None);
    let mut driver = Driver::new(Limits::for_file_timeout(TIMEOUT), Duration::from_secs(1));
    assert!(driver.start(&launcher()).unwrap());
    driver.load(PROGRAM, vec![LoadPart { name: "n".to_owned(), units: program.units.encode() }], false).unwrap();
    assert!(matches!(next_event(&mut driver), Event::Loaded { failures, .. } if failures.is_empty()));

    // Large files take another path through the scanner.
    for size in [4, 100_000] {
        let (clean, matched) = (vec![b'a'; size], vec![b'x'; size]);
        let mut hashes = |content: &[u8], policies| scan(&mut driver, content, policies, None).0;
        assert_eq!(hashes(&matched, (Never, Never)), None);
        assert_eq!(hashes(&matched, (IfMatched, Never)), Some(sha256_of(&matched)));
        assert_eq!(hashes(&matched, (Never, IfMatched)), Some(hashes_of(&matched)));
        assert_eq!(hashes(&clean, (Never, IfMatched)), None);
        assert_eq!(hashes(&clean, (Always, IfMatched)), Some(sha256_of(&clean)));
        assert_eq!(hashes(&clean, (Never, Always)), Some(hashes_of(&clean)));
        assert_earlier_hash_is_used_only_for_equal_content(&mut driver, &matched);
        assert_hashes_are_left_out_only_if_deferred(&mut driver, &matched);
    }

    let member = |text| format!("{:<16}{:<12}{:<6}{:<6}{:<8}{:<10}`\n{text}", "name/", 0, 0, 0, 644, 4);
    let archive = format!("!<arch>\n{}{}", member("aaaa"), member("xxxx")).into_bytes();
    let mut unpack = |all_hashes, list_members| {
        let unpack = Unpack { list_members, ..Unpack::new(ArchiveLimits::DEFAULT, 1 << 20, Arc::default()) };
        scan(&mut driver, &archive, (Never, all_hashes), Some(unpack))
    };
    assert_eq!(unpack(Never, Never), (None, Vec::new()));
    assert_eq!(unpack(IfMatched, Always), (Some(hashes_of(&archive)), vec![hashes_of(b"xxxx"), sha256_of(b"aaaa")]));
    assert_eq!(unpack(IfMatched, IfMatched).1, [hashes_of(b"xxxx")]);
    assert_eq!(unpack(Always, Always).1, [hashes_of(b"xxxx"), hashes_of(b"aaaa")]);
    driver.abort();
}

fn assert_earlier_hash_is_used_only_for_equal_content(driver: &mut Driver<()>, matched: &[u8]) {
    // A wrong hash shows that the scanner has not computed its own.
    let wrong = sha256_of(b"other");
    let key = FingerprintKey::of(CorpusId(1));
    let hashed_content = Some(HashedContent { key, fingerprint: key.fingerprint(matched), sha256: wrong.sha256 });
    let mut changed = matched.to_vec();
    changed[1] ^= 1;
    for unpack in [None, Some(Unpack::new(ArchiveLimits::DEFAULT, 1 << 20, Arc::default()))] {
        for (content, expected) in [(matched, wrong), (&changed[..], sha256_of(&changed))] {
            let request = ScanInput { hashed_content, ..input(content, (IfMatched, Never), unpack.clone()) };
            assert_eq!(scan_input(driver, request).0, Some(expected));
        }
    }
}

fn assert_hashes_are_left_out_only_if_deferred(driver: &mut Driver<()>, matched: &[u8]) {
    let key = FingerprintKey::of(CorpusId(1));
    for (defers_hashes, expected) in [(false, Some(hashes_of(matched))), (true, None)] {
        let known_contents = Some(KnownContents { key, with_results: Vec::new(), defers_hashes });
        let request = ScanInput { known_contents, ..input(matched, (Always, Always), None) };
        driver.scan(PROGRAM, vec![request], false).unwrap();
        let Event::Scanned { mut files, .. } = next_event(driver) else { panic!("expected a result") };
        let outcome = files.remove(0).outcome;
        let ScanOutcome::Scanned { hashes, hits, cacheable, .. } = outcome else { panic!("the scan failed") };
        assert_eq!(hashes, expected);
        assert_eq!(hits.len(), 1);
        assert_eq!(cacheable.unwrap().fingerprint, key.fingerprint(matched));
    }
}

fn inspect(launcher: &Launcher, content: &[u8]) -> inspector::Report {
    let request = inspector::Request {
        sha256: Digest::of(content),
        recorded: None,
        name: "sample".to_owned(),
        encoding: ContentEncoding::default(),
        member: None,
        member_path: Vec::new(),
        details: true,
        format: true,
        strings_from: Some(0),
        candidates: None,
        wanted_strings: Vec::new(),
        windows: Vec::new(),
        archives: None,
        max_member_bytes: 0,
        min_free_bytes: 0,
        skipped_members: 0,
        passwords: Arc::default(),
        time_limit: TIMEOUT,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    match runtime.block_on(inspector::inspect(launcher, &file_with(content), &request)).unwrap() {
        inspector::Outcome::Inspected(report) => *report,
        other => panic!("expected a report: {other:?}"),
    }
}

pub(super) fn assert_inspector_describes_executables_as_outside_the_sandbox() {
    let content = fs::read("/bin/sh").unwrap();
    let format = inspect(&launcher(), &content).format.unwrap();
    assert_eq!((format.name.as_deref(), format.error.as_deref()), (Some("elf"), None));
    assert_eq!(format, engine::describe(&content));
}

pub(super) fn assert_inspector_crash_costs_only_the_format() {
    let dir = tempfile::tempdir().unwrap();
    let (executable, this) = (dir.path().join("fails-once"), std::env::current_exe().unwrap());
    let fail_once = r#"[ -e "$0.ran" ] || { : > "$0.ran"; exit 3; }"#;
    fs::write(&executable, format!("#!/bin/sh\n{fail_once}\nexec '{}' \"$@\"\n", this.display())).unwrap();
    fs::set_permissions(&executable, Permissions::from_mode(0o700)).unwrap();

    let report = inspect(&Launcher { executable, ..launcher() }, b"some text");
    assert_eq!(report.format.unwrap().error.unwrap(), "the process that inspects the file crashed: exit status: 3");
    assert_eq!(Some(report.details.unwrap().md5), hashes_of(b"some text").md5);
    assert_eq!(report.strings.unwrap().items[0].text, "some text");
}
