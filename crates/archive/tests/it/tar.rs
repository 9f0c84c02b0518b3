//! Tar files, plain and compressed.

use types::{
    ArchiveLimits,
    ArchiveProblem::{Damaged, MemberSizeLimit, TotalSizeLimit},
};

use crate::support::{Sample, Settings, build, members, noise, python, unpack, unpack_with};

#[test]
fn members_equal_the_original_files() {
    let sample = Sample::new();
    sample.pack("ln -s a.txt link; mkfifo pipe; : > ../out.tar");
    for options in ["--format=v7", "--format=ustar", "--format=gnu", "--format=pax", "-z", "-j", "-J", "--zstd"] {
        println!("{options}");
        let exclude = if options.ends_with("v7") { "--exclude=pipe" } else { "" };
        unpack(&sample.pack(&format!("tar {options} {exclude} -cf ../out.tar ."))).assert_complete(&sample.files());
    }
    unpack(&sample.pack("bsdtar -czf ../out.tar .")).assert_complete(&sample.files());
}

#[test]
fn long_names_are_complete() {
    let name = format!("{0}/{0}", "n".repeat(90));
    for format in ["ustar", "gnu", "pax"] {
        let tar = build(&format!("mkdir $(dirname {name}); printf x > {name}; tar --format={format} -c {name}"));
        unpack(&tar).assert_complete(&members(&[(&name, "x")]));
    }
}

#[test]
fn names_that_are_not_utf8_are_latin1() {
    assert_eq!(unpack(&build(r": > $'caf\xe9'; tar -c caf*")).names(), ["café"]);
}

#[test]
fn sparse_files_get_their_holes_back() {
    let sample = Sample::new();
    sample.pack(
        "for block in {1..40}; do echo $block | dd of=holes bs=16k seek=$block status=none; done
         truncate -s 1M holes; : > ../out.tar",
    );
    for options in ["gnu", "pax --sparse-version=0.0", "pax --sparse-version=0.1", "pax --sparse-version=1.0"] {
        let tar = sample.pack(&format!("tar -S --hole-detection=raw --format={options} -cf ../out.tar ."));
        unpack(&tar).assert_complete(&sample.files());
    }
}

#[test]
fn holes_do_not_count_towards_the_total_size() {
    for format in ["gnu", "pax"] {
        let tar = build(&format!(
            "for name in huge large small last; do echo $name > $name; done
             truncate -s 1G huge; truncate -s 2M large; truncate -s 500K small
             tar -S --format={format} -c huge large small last"
        ));
        let limits = ArchiveLimits { max_total_bytes: 300 << 10, ..ArchiveLimits::DEFAULT };
        let unpacked = unpack_with(&tar, Settings { limits, max_member_bytes: 1 << 20, ..Settings::default() });
        assert_eq!((unpacked.problems(), unpacked.names()), (vec![MemberSizeLimit], vec!["last", "small"]));
        assert_eq!(unpacked.content("small").len(), 500 << 10);
    }
}

#[test]
fn many_sparse_files_reach_the_total_size_limit() {
    let tar = build("truncate -s 500K a b c d e f g h; tar -S -c a b c d e f g h");
    let limits = ArchiveLimits { max_total_bytes: 350 << 10, ..ArchiveLimits::DEFAULT };
    let unpacked = unpack_with(&tar, Settings { limits, ..Settings::default() });
    assert_eq!((unpacked.problems(), unpacked.names()), (vec![TotalSizeLimit], vec!["a", "b", "c"]));
}

#[test]
fn duplicate_names_and_directories_with_content_are_visited() {
    let tar = python(
        "def add(name, kind, size, data):
    info = tarfile.TarInfo(name)
    info.type, info.size = kind, size
    out.write(info.tobuf() + data + bytes(-len(data) % 512))
add('a', tarfile.REGTYPE, 1, b'1')
add('full', tarfile.DIRTYPE, 1, b'3')
add('link', tarfile.LNKTYPE, 1, b'')
add('a', tarfile.REGTYPE, 1, b'2')",
    );
    unpack(&tar).assert_complete(&members(&[("a", "1"), ("a", "2"), ("full/", "3")]));
}

#[test]
fn data_after_the_end_marker_is_scanned() {
    for compressor in ["cat", "gzip"] {
        let tar = build(&format!("printf 1 > a; printf 2 > b; (tar -c a; tar -c b; printf hidden) | {compressor}"));
        unpack(&tar).assert_complete(&members(&[("[trailing data]", "hidden"), ("a", "1"), ("b", "2")]));
    }
}

#[test]
fn truncated_archive_keeps_its_readable_members() {
    let sample = Sample::new();
    for compressor in ["cat", "gzip", "bzip2 -1", "xz", "zstd"] {
        println!("{compressor}");
        let tar = sample.pack(&format!("tar -c a.txt noise | {compressor} > ../out.tar"));
        let unpacked = unpack(&tar[..250_000]);
        assert_eq!((unpacked.problems(), unpacked.names()), (vec![Damaged], vec!["a.txt", "noise"]));
        assert!(unpacked.content("noise").starts_with(&noise(100_000)));
    }
}

#[test]
fn members_after_a_corrupt_header_are_scanned() {
    let mut tar = build("for name in a b c; do printf $name > $name; done; tar -c a b c");
    tar[1024] ^= 1;
    let unpacked = unpack(&tar);
    assert_eq!((unpacked.problems(), unpacked.names()), (vec![Damaged], vec!["a", "c"]));
}

#[test]
fn container_image_is_opened_through_its_layers() {
    let image = build(
        "mkdir -p root/bin blobs/sha256; printf tool > root/bin/tool; printf '{}' > index.json
         tar -C root -czf blobs/sha256/12ab bin; tar -C root -cf layer.tar bin
         tar -c blobs index.json layer.tar",
    );
    let unpacked = unpack(&image);
    assert_eq!(unpacked.problems(), []);
    assert_eq!(unpacked.content("blobs/sha256/12ab!/bin/tool"), b"tool");
    assert_eq!(unpacked.content("layer.tar!/bin/tool"), b"tool");
}
