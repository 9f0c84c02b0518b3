//! Checks that sandboxed processes open containers above the size limit for members.

use std::{process::Command, sync::Arc, time::Duration};

use scanner::{
    driver::{Driver, Event, Limits, ScanInput},
    inspector,
    wire::{HashPolicy::Always, LoadPart, ScanOutcome, Unpack},
};
use types::{
    ArchiveLimits,
    ArchiveProblem::{ContainerBytes, TemporarySpace},
    ContentEncoding, Digest, MEMBER_SEPARATOR, RulesetSource, Timestamp,
};

use super::{
    PROGRAM, next_event,
    reports::{file_with, hashes_of, launcher},
};

const LIMITS: ArchiveLimits = ArchiveLimits { max_container_bytes: 1 << 30, ..ArchiveLimits::DEFAULT };
const MAX_MEMBER_BYTES: u64 = 4 << 10;

/// Returns an oversized tar file with a small ZIP file, which holds another oversized tar file and a later member.
fn collection() -> Vec<u8> {
    let script =
        "printf first > a; printf later > b; touch -d @1700000000 a b; tar cf t a; zip -q z.zip t b; tar cf - z.zip";
    let dir = tempfile::tempdir().unwrap();
    Command::new("sh").args(["-ec", script]).current_dir(dir.path()).output().unwrap().stdout
}

pub(super) fn assert_nested_container_is_spilled_if_there_is_space() {
    let text = "rule every_file { condition: true }".to_owned();
    let program = rules::program(&rules::split(vec![RulesetSource { namespace: "n".to_owned(), text }]), None);
    let mut driver = Driver::new(Limits::for_file_timeout(launcher().file_timeout), Duration::from_secs(1));
    let (pipe, inheritable) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::NONBLOCK).unwrap();
    assert!(driver.start(&launcher()).unwrap());
    drop(inheritable);
    driver.load(PROGRAM, vec![LoadPart { name: "n".to_owned(), units: program.units.encode() }], false).unwrap();
    assert!(matches!(next_event(&mut driver), Event::Loaded { failures, .. } if failures.is_empty()));
    assert_eq!(rustix::io::read(&pipe, &mut [0_u8; 1]), Ok(0), "the scanner holds an inherited descriptor");

    let content = collection();
    for (min_free_bytes, matched, listed, problems) in [
        (u64::MAX, vec!["z.zip", "z.zip!/b"], 2, vec![TemporarySpace, ContainerBytes]),
        (0, vec!["z.zip", "z.zip!/t!/a", "z.zip!/b"], 4, vec![ContainerBytes]),
    ] {
        let unpack = Unpack::new(LIMITS, MAX_MEMBER_BYTES, Arc::default());
        let input = ScanInput {
            context: (),
            owner: None,
            file: Arc::new(file_with(&content)),
            size: content.len() as u64,
            path: b"/file".to_vec(),
            hash: Always,
            all_hashes: Always,
            enrichment: None,
            unpack: Some(Unpack { min_free_bytes, list_members: Always, ..unpack }),
            index_percent: Some(10),
            known_contents: None,
            hashed_content: None,
        };
        driver.scan(PROGRAM, vec![input], false).unwrap();
        let Event::Scanned { mut files, .. } = next_event(&mut driver) else { panic!("expected a result") };
        let ScanOutcome::Scanned { hashes, hits, unpacked: Some(unpacked), signature, .. } = files.remove(0).outcome
        else {
            panic!("expected an archive")
        };
        let paths: Vec<_> = hits.into_iter().map(|hit| hit.member.unwrap().path.join(MEMBER_SEPARATOR)).collect();
        assert_eq!(paths, matched);
        assert_eq!(unpacked.report.problems.iter().map(|part| part.problem).collect::<Vec<_>>(), problems);
        assert_eq!((hashes, signature.len(), unpacked.members.len()), (Some(hashes_of(&content)), 0, listed));
        assert_eq!(unpacked.members[1].modified_at, Some(Timestamp(1_700_000_000_000)));
    }
    driver.abort();
}

pub(super) fn assert_inspector_finds_a_spilled_member_with_any_hint() {
    let content = collection();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    for hint in ["z.zip!/t!/a", "z.zip!/b"] {
        let request = inspector::Request {
            sha256: Digest::of(&content),
            recorded: None,
            name: "sample".to_owned(),
            encoding: ContentEncoding::default(),
            member: Some(Digest::of(b"first")),
            member_path: hint.split(MEMBER_SEPARATOR).map(str::to_owned).collect(),
            details: false,
            format: false,
            strings_from: None,
            candidates: None,
            wanted_strings: Vec::new(),
            windows: vec![0..2, 2..9],
            archives: Some(LIMITS),
            max_member_bytes: MAX_MEMBER_BYTES,
            min_free_bytes: 0,
            skipped_members: 0,
            passwords: Arc::default(),
            time_limit: launcher().file_timeout,
        };
        let outcome = runtime.block_on(inspector::inspect(&launcher(), &file_with(&content), &request)).unwrap();
        let inspector::Outcome::Inspected(report) = outcome else { panic!("expected a report: {outcome:?}") };
        assert_eq!(report.windows.concat(), b"first");
    }
}
