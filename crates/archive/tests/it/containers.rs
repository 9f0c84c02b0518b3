//! Containers above the size limit for members, and the modification times of members.

use std::{cell::RefCell, io, ops::ControlFlow};

use archive::{Extras, Region, Spill};
use types::{
    ArchiveLimits,
    ArchiveProblem::{
        self, ContainerBytes, Damaged, MemberLimit, MemberSizeLimit, TemporarySpace, Truncated, Unsupported,
    },
    MEMBER_SEPARATOR,
};

use crate::support::{Settings, build, python};

/// Creates the file `a`, which was modified at [`MODIFIED`], and two more that together exceed 4 KiB.
const FILES: &str = "export TZ=UTC PATH=$PATH:/usr/sbin:/sbin; echo hello > a; touch -d @1700000000 a
    for key in b c; do head -c 3000 /dev/zero | openssl enc -aes-128-ctr -K 0$key -iv 00 > $key; done";
const MODIFIED: u64 = 1_700_000_000_000;
const NTFS: &str = "truncate -s 1100K img; mkntfs -FQq -c 512 img";

struct InMemory(Vec<u8>);

impl Spill for InMemory {
    fn create(&self) -> io::Result<Box<dyn Region>> {
        Ok(Box::new(Self(Vec::new())))
    }
}

impl Region for InMemory {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn seal(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn bytes(&self) -> &[u8] {
        &self.0
    }
}

fn with_spill<'a>() -> Extras<'a> {
    static SPILL: InMemory = InMemory(Vec::new());
    Extras { spill: Some(&SPILL), ..Extras::default() }
}

/// Runs a script among the [`FILES`], and returns the file `out.*` that it writes.
fn pack(script: &str) -> Vec<u8> {
    build(&format!("{{ {FILES}; {script}; }} >&2; cat out.*"))
}

fn settings(max_container_bytes: u64) -> Settings {
    let limits = ArchiveLimits { max_container_bytes, ..ArchiveLimits::DEFAULT };
    Settings { limits, max_member_bytes: 4 << 10, ..Settings::default() }
}

/// Returns the problems, and the paths with spaces between them. Those of oversized members end with `*`.
/// The pieces of an MFT are left out.
fn walk(bytes: &[u8], max_container_bytes: u64, extras: Extras<'_>) -> (Vec<ArchiveProblem>, String) {
    let mut paths = Vec::new();
    let (report, _) = archive::walk(bytes, "stored", &settings(max_container_bytes).options(), extras, &mut |member| {
        assert_eq!(member.is_oversized, member.content.len() > (4 << 10));
        paths.push(member.path.join(MEMBER_SEPARATOR) + if member.is_oversized { "*" } else { "" });
        ControlFlow::Continue(())
    })
    .expect("the archive is recognized");
    assert_eq!(report.members, paths.len() as u64);
    paths.retain(|path| !path.contains("$MFT"));
    (report.problems.iter().map(|part| part.problem).collect(), paths.join(" "))
}

fn times(bytes: &[u8]) -> Vec<Option<u64>> {
    let mut times = Vec::new();
    archive::walk(bytes, "stored", &Settings::default().options(), Extras::default(), &mut |member| {
        times.push(member.modified_at.map(|time| time.0));
        ControlFlow::Continue(())
    });
    times
}

#[test]
fn collections_are_opened_member_by_member() {
    let vhdx = format!("{NTFS}; ntfscp img a a; qemu-img convert -f raw -O vhdx -o block_size=1M img d");
    let nested = "d.zip* d.zip!/b d.zip!/c";
    for (script, expected) in [
        ("zip out.zip a b c", "a b c"),
        ("tar czf out.tgz a b c", "a b c"),
        (format!("{vhdx}; mv d out.vhdx").as_str(), "a"),
        (format!("{vhdx}; zip -1 out.zip d").as_str(), "d* d!/a"),
        ("zip d.zip b c; 7z a -pinfected -mem=AES256 out.zip d.zip", nested),
        ("zip d.zip b c; 7z a out.7z d.zip", nested),
        ("zip d.zip b c; tar cf out.tar d.zip", nested),
        (format!("{NTFS}; zip d.zip b c; ntfscp img d.zip d.zip; mv img out.img").as_str(), nested),
    ] {
        assert_eq!(walk(&pack(script), 1 << 30, with_spill()), (vec![ContainerBytes], expected.to_owned()), "{script}");
    }
}

#[test]
fn member_that_cannot_be_opened_is_reported_and_the_next_is_read() {
    let (nested, plain) = (pack("tar cf d a; zip out.zip d a"), pack("truncate -s 9000 d; zip out.zip d a"));
    assert_eq!(walk(&nested, 10_240, with_spill()), (vec![ContainerBytes], "d* d!/a a".to_owned()));
    assert_eq!(walk(&nested, 10_240, Extras::default()), (vec![TemporarySpace], "a".to_owned()));
    for (bytes, limit) in [(&nested, 10_239), (&nested, 0), (&plain, 1 << 30)] {
        assert_eq!(walk(bytes, limit, with_spill()), (vec![MemberSizeLimit], "a".to_owned()), "{limit}");
    }
}

#[test]
fn truncated_collection_differs_from_one_with_a_damaged_member() {
    let setup = "shorten() { truncate -s $(($(stat -c %s $1) * 7 / 10)) $1; }; zip bad.zip b; shorten bad.zip";
    let vhdx = format!("{NTFS}; ntfscp img a a; qemu-img convert -f raw -O vhdx -o block_size=1M img d");
    for (script, expected) in [
        ("zip out.zip bad.zip a b c", false),
        ("tar czf out.tgz bad.zip a b c", false),
        ("zip out.zip bad.zip a b c; shorten out.zip", true),
        ("tar czf out.tgz bad.zip a b c; shorten out.tgz", true),
        ("tar cf out.tar bad.zip a b c; truncate -s 6000 out.tar", true),
        (format!("{vhdx}; shorten d; mv d out.vhdx").as_str(), true),
        (format!("{vhdx}; shorten d; zip -1 out.zip d").as_str(), true),
        (format!("{vhdx}; zip -1 out.zip d; shorten out.zip").as_str(), true),
    ] {
        let bytes = pack(&format!("{setup}; {script}"));
        let (problems, _) = walk(&bytes, 1 << 30, with_spill());
        assert_eq!([Damaged, Truncated].map(|it| problems.contains(&it)), [true, expected], "{script}");
        assert!(!walk(&bytes, 0, with_spill()).0.contains(&Truncated), "{script}");
    }
}

#[test]
fn tar_that_ends_between_entries_is_truncated() {
    let bytes = pack("tar cf out.tar a b; truncate -s 1024 out.tar");
    assert_eq!(walk(&bytes, 1 << 30, with_spill()), (vec![Truncated], "a".to_owned()));
    assert_eq!(walk(&bytes, 0, with_spill()), (Vec::new(), "a".to_owned()));
}

#[test]
fn preallocated_tar_is_truncated() {
    for (script, expected) in [
        ("tar cf out.tar a b; truncate -s 1024 out.tar; truncate -s 5M out.tar", vec![Truncated, ContainerBytes]),
        ("tar cf out.tar -b 8192 a", vec![ContainerBytes]),
    ] {
        let bytes = pack(script);
        assert_eq!(walk(&bytes, 1 << 30, with_spill()), (expected, "a".to_owned()), "{script}");
        assert!(!walk(&bytes, 0, with_spill()).0.contains(&Truncated), "{script}");
    }
}

#[test]
fn disk_that_ends_within_a_volume_is_truncated() {
    let fat = "mformat -C -i img -T 128 -h 1 -s 8 -r 1 -c 1 ::; mcopy -i img a ::";
    let volume = pack(&format!("{fat}; mv img out.img"));
    let vhd = pack(&format!("{fat}; qemu-img convert -f raw -O vpc -o subformat=fixed img out.vhd"));
    let ntfs = pack(&format!("{NTFS}; ntfscp img a a; mv img out.img"));
    // The partition is one sector larger than its file system.
    let mut disk = [&[0; 512], volume.as_slice(), &[0; 512]].concat();
    (disk[450], disk[454], disk[458], disk[510], disk[511]) = (1, 1, 129, 0x55, 0xaa);
    for (name, image, complete_bytes, path) in [
        ("FAT", volume, 128 * 512, "a"),
        ("VHD", vhd, 128 * 512, "a"),
        ("NTFS without the copy of its boot sector", ntfs, 2199 * 512, "a"),
        ("MBR", disk, 130 * 512, "partition 1/a"),
    ] {
        for size in [image.len(), complete_bytes, complete_bytes - 512] {
            let (problems, paths) = walk(&image[..size], 1 << 30, with_spill());
            assert_eq!((problems.contains(&Truncated), paths.as_str()), (size < complete_bytes, path), "{name} {size}");
            assert!(!walk(&image[..size], 0, with_spill()).0.contains(&Truncated), "{name} {size}");
        }
    }
}

#[test]
fn blank_file_is_truncated_only_with_a_container_name_and_limit() {
    for (name, limit, expected) in [("a.ZIP", 1 << 30, Some(Truncated)), ("a.log", 1 << 30, None), ("a.zip", 0, None)] {
        for size in [0, 2000] {
            let report = archive::unpack(&vec![0; size], name, &settings(limit).options(), &mut |_, _, _| {
                ControlFlow::Continue(())
            });
            assert_eq!(report.map(|it| it.problems[0].problem), expected, "{name} {size}");
        }
    }
}

#[test]
fn oversized_file_that_is_no_container_is_never_clean() {
    assert!(!archive::may_be_container(&[b'x'; 5000]));
    assert_eq!(walk(&[b'x'; 5000], 1 << 30, with_spill()), (vec![Unsupported, ContainerBytes], String::new()));
}

#[test]
fn limits_grow_only_with_the_consumed_input() {
    // The 7 MB of `padding` allow 109,375 members, but only once they have been passed.
    for (order, is_stopped) in [("padding, many", false), ("many, padding", true)] {
        let zip = python(&format!(
            r"padding, many = (bytes(7000000), 0), (b'!<arch>\n' + b'%-48s%-10d`\n' % (b'x', 0) * 100001, 8)
with zipfile.ZipFile(out, 'w') as z:
    for data, method in {order}: z.writestr(str(method), data, method)"
        ));
        let settings = Settings { max_member_bytes: 8 << 20, ..settings(32 << 30) };
        let report = archive::unpack(&zip, "", &settings.options(), &mut |_, _, _| ControlFlow::Continue(())).unwrap();
        let problems: Vec<_> = report.problems.iter().map(|part| part.problem).collect();
        assert_eq!(problems, Vec::from_iter(is_stopped.then_some(MemberLimit)), "{order}");
    }
}

#[test]
fn progress_advances_inside_a_nested_container_and_other_paths_can_be_skipped() {
    let (zip, positions) = (pack("tar cf d b c a; zip out.zip d"), RefCell::new(Vec::new()));
    let progress = |position: u64| positions.borrow_mut().push(position);
    let wanted = ["d".to_owned(), "a".to_owned()];
    assert_eq!(walk(&zip, 1 << 30, Extras { progress: Some(&progress), wanted: &wanted, ..with_spill() }).1, "d* d!/a");
    let furthest = positions.take().into_iter().max().unwrap();
    assert!((zip.len() as u64 / 2..zip.len() as u64).contains(&furthest), "{furthest}");
}

#[test]
fn members_have_the_time_in_their_header() {
    for script in [
        "TZ=EST5 zip out.zip a",
        "TZ=EST5 7z a -mtc=on out.zip a",
        "zip -X out.zip a",
        "tar cf out.tar a",
        "tar cf out.tar --format=pax --mtime=@5 --pax-option=mtime:=1700000000.5 a",
        "gzip -c a > out.gz",
        "7z a out.7z a",
        "gcab -c out.cab a",
        "bsdtar cf out.cpio --format newc a",
        "bsdtar cf out.cpio --format odc a",
        "xorriso -as mkisofs -o out.iso a",
        "mformat -C -i out.img -T 128 -h 1 -s 8 -r 1 -c 1 ::; mcopy -m -i out.img a ::",
        format!("{NTFS}; ntfscp -t img a a; mv img out.img").as_str(),
    ] {
        assert_eq!(times(&pack(script)), [Some(MODIFIED)], "{script}");
    }
}

#[test]
fn nested_members_and_trailing_data_inherit_no_time() {
    let zip = pack("ar rc d a; touch -r a d; mkdir e; zip out.zip d e; echo more >> out.zip");
    assert_eq!(times(&zip), [Some(MODIFIED), None, None]);
}

#[test]
fn large_content_is_scanned_whole_unless_its_members_cover_it() {
    let mut settings = settings(1 << 30);
    settings.limits.scan_large_files = true;
    let options = settings.options();
    // The disk has one partition, which starts at sector 1 and has no known file system.
    let mut disk = vec![0_u8; 16 << 9];
    disk[450] = 0x83;
    disk[454] = 1;
    disk[458] = 15;
    disk[510..512].copy_from_slice(&[0x55, 0xaa]);
    disk[512..].fill(b'x');
    for (bytes, is_whole, expected) in [
        (vec![b'x'; 5000], true, None),
        ([&b"Rar!\x1a\x07\x01\0"[..], &[b'x'; 5000]].concat(), true, Some((0, vec![Unsupported]))),
        (disk, true, Some((0, vec![Unsupported]))),
        (pack("seq 2000 > log; zip -q0 out.zip log"), false, Some((1, vec![ContainerBytes]))),
    ] {
        assert_eq!(archive::is_scanned_whole(&bytes, &options), is_whole, "{expected:?}");
        let walked = archive::walk(&bytes, "stored", &options, with_spill(), &mut |_| ControlFlow::Continue(()));
        let found = walked
            .map(|(report, _)| (report.members, report.problems.iter().map(|part| part.problem).collect::<Vec<_>>()));
        assert_eq!(found, expected);
    }
}

#[test]
fn archives_embedded_in_a_large_file_or_member_are_opened_or_reported() {
    let mut settings = settings(1 << 30);
    settings.limits.scan_large_files = true;
    let options = settings.options();
    let embed = "zip -q inner.zip a; { head -c 5000 /dev/zero; cat inner.zip; head -c 70000 /dev/zero; } >";
    let script = "{ echo '#!/bin/sh'; seq -f 'echo %g' 1000; tar c a; } > out.run";
    let cabinet = "gcab -c inner.cab b c; { head -c 5000 /dev/zero; cat inner.cab; } > out.raw";
    // The cabinet's data is missing, as if its next page were elsewhere in a memory image.
    let fragment = "gcab -c inner.cab b; { head -c 5000 /dev/zero; head -c 62 inner.cab; head -c 9000 /dev/zero; } >";
    let image = pack(&format!("{fragment} out.raw"));
    let walked = archive::walk(&image, "stored", &options, with_spill(), &mut |_| ControlFlow::Continue(()));
    assert!(walked.unwrap().0.problems.is_empty());

    for (bytes, expected, problems) in [
        (pack(&format!("{embed} out.raw")), vec!["[offset 5000]", "a"], vec![]),
        (pack(&format!("{embed} raw; tar cf out.tar raw")), vec!["raw", "[offset 5000]", "a"], vec![ContainerBytes]),
        (pack(script), vec!["a"], vec![]),
        (pack(cabinet), vec!["[offset 5000]"], vec![Unsupported]),
    ] {
        let mut names = Vec::new();
        let walked = archive::walk(&bytes, "stored", &options, with_spill(), &mut |member| {
            names.extend(member.path.last().cloned());
            ControlFlow::Continue(())
        });
        let (report, _) = walked.unwrap();
        assert_eq!(names, expected);
        assert_eq!(report.problems.iter().map(|part| part.problem).collect::<Vec<_>>(), problems, "{expected:?}");
    }
}

#[test]
fn gaps_and_the_comment_are_members_only_of_an_oversized_zip_file() {
    let zip = |gap_bytes: usize, entry_bytes: usize| {
        pack(&format!(
            r#"python3 -c '
import zipfile
with zipfile.ZipFile("out.zip", "w") as archive:
    archive.writestr("a", "x" * {entry_bytes})
    archive.fp.write(b"g" * {gap_bytes})
    archive.start_dir = archive.fp.tell()
    archive.writestr("b", "y" * 1000)
    archive.comment = b"note"'"#
        ))
    };
    let walked = |bytes: &[u8]| walk(bytes, 1 << 30, with_spill());
    assert_eq!(walked(&zip(100, 100)), (vec![], "a b".to_owned()));
    assert_eq!(walked(&zip(0, 4000)), (vec![ContainerBytes], "a b [comment]".to_owned()));
    assert_eq!(walked(&zip(100, 4000)), (vec![ContainerBytes], "a [offset 4031] b [comment]".to_owned()));
    assert!(walked(&zip(5000, 100)).0.contains(&MemberSizeLimit));
}
