//! Checks that hashing the members of a batch in lanes changes no member list.

use std::{
    io::Seek as _,
    process::{Command, Stdio},
    sync::Arc,
    time::Duration,
};

use corpus::MemberIdentity;
use scanner::{
    Launcher,
    driver::{Driver, Event, Limits},
    wire::{HashPolicy::Always, LoadPart, ScanOutcome, Settings, Unpack},
};
use types::{ArchiveLimits, RulesetSource};

use super::{
    PROGRAM, next_event,
    reports::{file_with, hashes_of, input, launcher},
};

pub(super) fn assert_member_lists_are_equal_with_and_without_lanes() {
    let compressed = [text(0, 1000)];
    let inner = [text(1, 200)];
    let mixed = [text(2, 64), text(3, 129), ar(&inner), b"xxxx".to_vec(), text(4, 55)];
    // The match comes first, and a nested archive precedes its members.
    let mixed_listed = [&mixed[3..4], &mixed[..3], &inner[..], &mixed[4..]].concat();
    // These two exceed the number and the total size of the members that may wait.
    let many: Vec<_> = (0..1100).map(|number| text(number, 20 + number % 200)).collect();
    let mut large: Vec<_> = (0..9).map(|number| text(number, 500_000 + 1001 * number)).collect();
    // This member is too large to wait.
    large.insert(4, text(9, (1 << 20) + 1));

    // Members of earlier files are still waiting when each of the three `ar` archives fills in its own hashes.
    let batch = [gzip(&compressed[0]), ar(&mixed), gzip(&compressed[0]), ar(&many), ar(&large)];
    let listed = [&compressed[..], &mixed_listed[..], &compressed[..], &many[..], &large[..]];

    let in_lanes = member_lists(&batch, true);
    for (file, contents) in listed.into_iter().enumerate() {
        assert_eq!(in_lanes[file].len(), contents.len(), "file {file}");
        for (member, content) in in_lanes[file].iter().zip(contents) {
            assert_eq!(member.hashes, hashes_of(content), "file {file}, member {:?}", member.path);
        }
    }
    assert_eq!(in_lanes, member_lists(&batch, false));
}

/// Scans `files` as one batch in a new scanner, and returns the members of each.
fn member_lists(files: &[Vec<u8>], hashes_in_lanes: bool) -> Vec<Vec<MemberIdentity>> {
    let text = "rule starts_with_x { condition: uint8(0) == 0x78 }".to_owned();
    let program = rules::program(&rules::split(vec![RulesetSource { namespace: "n".to_owned(), text }]), None);
    let launcher = Launcher { settings: Settings { hashes_in_lanes, ..Settings::default() }, ..launcher() };
    let mut driver = Driver::new(Limits::for_file_timeout(launcher.file_timeout), Duration::from_secs(1));
    assert!(driver.start(&launcher).unwrap());
    driver.load(PROGRAM, vec![LoadPart { name: "n".to_owned(), units: program.units.encode() }], false).unwrap();
    assert!(matches!(next_event(&mut driver), Event::Loaded { failures, .. } if failures.is_empty()));

    let unpack = Unpack { list_members: Always, ..Unpack::new(ArchiveLimits::DEFAULT, 16 << 20, Arc::default()) };
    let inputs = files.iter().map(|content| input(content, (Always, Always), Some(unpack.clone()))).collect();
    driver.scan(PROGRAM, inputs, false).unwrap();
    let Event::Scanned { files: results, .. } = next_event(&mut driver) else { panic!("expected results") };
    assert_eq!(results.len(), files.len(), "the batch has one reply");
    driver.abort();

    let members = |outcome: ScanOutcome| match outcome {
        ScanOutcome::Scanned { unpacked: Some(unpacked), .. } => unpacked.members,
        other => panic!("expected an archive: {other:?}"),
    };
    results.into_iter().map(|file| members(file.outcome)).collect()
}

/// Returns `length` bytes of text that repeats `number`.
fn text(number: usize, length: usize) -> Vec<u8> {
    let line = format!("member {number}\n");
    let mut bytes = line.repeat(length.div_ceil(line.len())).into_bytes();
    bytes.truncate(length);
    bytes
}

/// Returns an `ar` archive whose members are named after their positions.
fn ar(members: &[Vec<u8>]) -> Vec<u8> {
    let mut archive = b"!<arch>\n".to_vec();
    for (position, content) in members.iter().enumerate() {
        let name = format!("m{position}/");
        let header = format!("{name:<16}{:<12}{:<6}{:<6}{:<8}{:<10}`\n", 0, 0, 0, 644, content.len());
        archive.extend_from_slice(header.as_bytes());
        archive.extend_from_slice(content);
        archive.resize(archive.len().next_multiple_of(2), b'\n');
    }
    archive
}

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut file = file_with(content);
    file.rewind().unwrap();
    let output = Command::new("gzip").arg("-n").stdin(Stdio::from(file)).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}
