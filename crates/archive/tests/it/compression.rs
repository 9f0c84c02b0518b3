//! Compressed files that are not tar files.

use types::ArchiveProblem::{Damaged, MemoryLimit};

use crate::support::{build, members, unpack};

const COMPRESSORS: [&str; 4] = ["gzip", "bzip2", "xz", "zstd"];

#[test]
fn concatenated_streams_are_one_member() {
    for compressor in COMPRESSORS.into_iter().chain(["xz --x86 --lzma2 -C sha256", "xz --block-size=9999", "pzstd -q"])
    {
        println!("{compressor}");
        let file = build(&format!("seq 50000 | {compressor}; : | {compressor}; seq 50001 90000 | {compressor}"));
        unpack(&file).assert_complete(&vec![("stored".to_owned(), build("seq 90000"))]);
    }
}

#[test]
fn member_is_named_without_the_suffix() {
    let tar = build("mkdir d; echo > d/a.txt; gzip d/a.txt; xz d/a.txt.gz; tar -c d");
    assert_eq!(unpack(&tar).names(), ["d/a.txt.gz.xz", "d/a.txt.gz.xz!/a.txt.gz", "d/a.txt.gz.xz!/a.txt.gz!/a.txt"]);
}

#[test]
fn empty_stream_is_an_empty_member() {
    for compressor in COMPRESSORS {
        unpack(&build(&format!(": | {compressor}"))).assert_complete(&members(&[("stored", "")]));
    }
}

#[test]
fn trailing_data_is_scanned_unless_it_is_zeros() {
    for compressor in COMPRESSORS {
        println!("{compressor}");
        let file = build(&format!("printf text | {compressor}"));
        unpack(&[&file[..], &[0; 1001]].concat()).assert_complete(&members(&[("stored", "text")]));
        let expected = members(&[("[trailing data]", "hidden"), ("stored", "text")]);
        unpack(&[&file[..], b"hidden"].concat()).assert_complete(&expected);
    }
}

#[test]
fn content_before_a_corrupt_or_missing_end_is_scanned() {
    for compressor in COMPRESSORS {
        let mut file = build(&format!("seq 1000 | {compressor}"));
        let end = file.len() - 2;
        file[end] ^= 0xff;
        for bytes in [&file[..], &file[..end]] {
            let unpacked = unpack(bytes);
            assert_eq!(unpacked.problems(), [Damaged], "{compressor}");
            assert!(unpacked.content("stored") == build("seq 1000"), "{compressor}");
        }
    }
}

#[test]
fn huge_window_is_refused() {
    for compressor in ["zstd --long=30", "xz -T1 --lzma2=dict=384MiB,mf=hc3"] {
        assert_eq!(unpack(&build(&format!("seq 1000 | {compressor}"))).problems(), [MemoryLimit], "{compressor}");
    }
}
