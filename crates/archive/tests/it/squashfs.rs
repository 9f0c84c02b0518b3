//! SquashFS images.

use types::{
    ArchiveLimits,
    ArchiveProblem::{Damaged, MemberSizeLimit, TotalSizeLimit, Unsupported},
};

use crate::support::{Sample, Settings, assert_survives_damage, build, members, unpack, unpack_with};

const UNCOMPRESSED: &str = "-noI -noD -noF";

fn mksquashfs(options: &str) -> String {
    format!("mksquashfs . ../out.img -quiet -no-progress -processors 1 -mem 256M {options} >&2")
}

/// Returns an image of the files that `setup` creates.
fn image(setup: &str, options: &str) -> Vec<u8> {
    build(&format!("mkdir in; cd in; {setup}\n{}; cat ../out.img", mksquashfs(options)))
}

#[test]
fn every_codec_and_layout_is_unpacked() {
    let sample = Sample::new();
    for options in [
        "-Xcompression-level 1",
        "-comp xz -b 16K",
        "-comp lz4 -always-use-fragments",
        "-comp zstd -Xcompression-level 1 -b 1M",
        UNCOMPRESSED,
    ] {
        unpack(&sample.pack(&mksquashfs(options))).assert_complete(&sample.files());
    }
}

#[test]
fn legacy_lzma_is_unpacked() {
    if build(&format!("mkdir in; cd in; if {}; then echo yes; fi", mksquashfs("-comp lzma"))).is_empty() {
        return testkit::skip("mksquashfs was built without the deprecated LZMA compressor");
    }
    let sample = Sample::new();
    unpack(&sample.pack(&mksquashfs("-comp lzma -b 16K -no-fragments"))).assert_complete(&sample.files());
    assert_survives_damage(&image("mkdir d; seq 2000 > a; echo 1 > d/b", "-b 4K -nopad -comp lzma"));
}

#[test]
fn links_duplicates_sparse_files_and_large_directories_are_unpacked() {
    let sample = Sample::new();
    // More than 512 fragments need a second block in the fragment table.
    let setup = "ln noise hard; cp noise copy; cp a.txt dir/copy; ln -s a.txt soft; mkfifo pipe
                 truncate -s 50K sparse; echo middle >> sparse; truncate -s 99K sparse
                 mkdir many; for i in {1..600}; do printf %3000d $i > many/$i; done";
    unpack(&sample.pack(&format!("{setup}; {}", mksquashfs("-comp lz4 -b 4K")))).assert_complete(&sample.files());
}

#[test]
fn data_after_the_padding_is_scanned() {
    for options in ["", "-nopad"] {
        let file = [&image("echo 1 > a", options)[..], b"more"].concat();
        unpack(&file).assert_complete(&members(&[("[trailing data]", "more"), ("a", "1\n")]));
    }
    let file = [image("echo 1 > a", ""), build("echo 2 > b; zip -q b.zip b; cat b.zip")].concat();
    assert_eq!(unpack(&file).names(), ["[trailing data]", "[trailing data]!/b", "a"]);
}

#[test]
fn lzo_and_other_versions_are_reported() {
    assert_eq!(unpack(&image("echo 1 > a", "-comp lzo")).problems(), [Unsupported]);
    for (signature, fields) in [(b"hsqs", b"\x03\0\x01\0\0\0\x10\0"), (b"sqsh", b"\0\x03\0\x01\0\0\0\x10")] {
        assert_eq!(unpack(&[&signature[..], &[0; 24], fields, &[0; 90]].concat()).problems(), [Unsupported]);
    }
}

#[test]
fn damaged_images_are_reported() {
    let setup = "mkdir d; seq 2000 > a; echo 1 > d/b";
    for options in ["", "-comp xz", "-comp lz4", "-comp zstd", UNCOMPRESSED] {
        assert_survives_damage(&image(setup, &format!("-b 4K -nopad {options}")));
    }
    let mut file = image(setup, "-b 4K -nopad");
    assert_eq!(unpack(&file[..file.len() - 1]).problems(), [Damaged]);
    file[500] ^= 0xff;
    let unpacked = unpack(&file);
    assert_eq!((unpacked.problems(), unpacked.content("d/b")), (vec![Damaged], &b"1\n"[..]));
}

#[test]
fn directory_cycle_is_reported() {
    let mut file = image("mkdir loop; echo 1 > z", UNCOMPRESSED);
    // An entry starts with the offset of its inode, 8 bytes before the name.
    let entry = memchr::memmem::find(&file, b"loop").unwrap() - 8;
    file.copy_within(32..34, entry);
    let unpacked = unpack(&file);
    assert_eq!((unpacked.problems(), unpacked.names()), (vec![Damaged], vec!["z"]));
}

#[test]
fn bombs_reach_the_limits() {
    let file = image("truncate -s 100M a; echo 1 > b", "");
    let unpacked = unpack_with(&file, Settings { max_member_bytes: 1 << 20, ..Settings::default() });
    assert_eq!((unpacked.problems(), unpacked.names()), (vec![MemberSizeLimit], vec!["b"]));
    let limits = ArchiveLimits { max_total_bytes: 1 << 20, ..ArchiveLimits::DEFAULT };
    for (options, expected) in [("-no-sparse", vec![TotalSizeLimit]), ("", Vec::new())] {
        let zeros = image("head -c 2M /dev/zero > a", options);
        assert_eq!(unpack_with(&zeros, Settings { limits, ..Settings::default() }).problems(), expected);
    }
}
