//! 7z archives.

use types::{
    ArchiveLimits,
    ArchiveProblem::{Damaged, Encrypted, MemberSizeLimit, TotalSizeLimit, Unsupported},
};

use crate::support::{Sample, Settings, build, members, unpack, unpack_with};

fn passwords(list: &[&str]) -> Settings {
    Settings { passwords: list.iter().map(|password| password.as_bytes().to_vec()).collect(), ..Settings::default() }
}

#[test]
fn every_method_gives_the_original_files() {
    // PPMd is slow on noise. Both sizes exceed an uncompressed chunk of LZMA2, which has up to 64 KiB.
    let sample = Sample::with_noise(testkit::budget(70_000, 300_000));
    for options in
        ["", "-ms=off", "-mhc=off", "-m0=Copy", "-m0=LZMA", "-m0=PPMd", "-m0=BZip2", "-m0=Deflate", "-mf=BCJ2"]
    {
        println!("{options}");
        unpack(&sample.pack(&format!("7z a {options} ../out.7z ."))).assert_complete(&sample.files());
    }
}

#[test]
fn encrypted_archives_need_their_password() {
    let sample = Sample::new();
    for options in ["", "-mhe=on", "-ms=off", "-m0=Copy"] {
        println!("{options}");
        let archive = sample.pack(&format!("7z a -ppaßwort {options} ../out.7z ."));
        unpack_with(&archive, passwords(&["wrong", "", "paßwort"])).assert_complete(&sample.files());
        let locked = unpack_with(&archive, passwords(&["wrong"]));
        assert_eq!(locked.problems(), [Encrypted]);
        assert!(locked.members.iter().all(|(_, content)| content.is_empty()));
    }
}

#[test]
fn blocks_can_have_different_passwords() {
    let archive = build(
        "for name in a b c d; do echo $name > $name; done
         { 7z a -pone x.7z a; 7z a -punknown x.7z b; 7z a -ptwo x.7z c; 7z a x.7z d; } >&2; cat x.7z",
    );
    let unpacked = unpack_with(&archive, passwords(&["two", "one"]));
    assert_eq!(unpacked.members, members(&[("a", "a\n"), ("c", "c\n"), ("d", "d\n")]));
    assert_eq!(unpacked.problems(), [Encrypted]);
    assert_eq!(unpacked.report.problems[0].member, ["b"]);
}

#[test]
fn self_extractor_is_opened() {
    let sample = Sample::new();
    unpack(&sample.pack("7z a ../x.7z .; cat /bin/true ../x.7z > ../out.exe")).assert_complete(&sample.files());
}

#[test]
fn empty_archive_is_complete() {
    unpack(&build("touch a; { 7z a x.7z a; 7z d x.7z a; } >&2; cat x.7z")).assert_complete(&members(&[]));
}

#[test]
fn truncated_archive_is_damaged() {
    let archive = Sample::new().pack("7z a ../out.7z .");
    for length in [6, 32, archive.len() / 2, archive.len() - 1] {
        assert_eq!(unpack(&archive[..length]).problems(), [Damaged]);
    }
}

#[test]
fn member_with_wrong_checksum_is_scanned_and_reported() {
    let mut archive = build("echo first > a; echo second > b; 7z a -m0=Copy -ms=on x.7z a b >&2; cat x.7z");
    archive[32] = b'F';
    let unpacked = unpack(&archive);
    assert_eq!(unpacked.members, members(&[("a", "First\n"), ("b", "second\n")]));
    assert_eq!(unpacked.problems(), [Damaged]);
}

#[test]
fn unknown_method_is_unsupported() {
    assert_eq!(unpack(&build("seq 999 > a; 7z a -m0=Deflate64 x.7z a >&2; cat x.7z")).problems(), [Unsupported]);
}

#[test]
fn large_member_of_a_solid_block_is_skipped_and_counted() {
    let archive = build("head -c 8M /dev/zero > a; echo after > b; 7z a -mx=1 -ms=on x.7z a b >&2; cat x.7z");
    let unpacked = unpack_with(&archive, Settings { max_member_bytes: 1000, ..Settings::default() });
    assert_eq!(unpacked.members, members(&[("b", "after\n")]));
    assert_eq!(unpacked.problems(), [MemberSizeLimit]);

    let limits = ArchiveLimits { max_total_bytes: 1 << 20, ..ArchiveLimits::DEFAULT };
    let unpacked = unpack_with(&archive, Settings { limits, max_member_bytes: 1000, ..Settings::default() });
    assert_eq!(unpacked.problems(), [TotalSizeLimit, MemberSizeLimit]);
}
