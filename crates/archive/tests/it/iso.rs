//! ISO 9660 images.

use types::ArchiveProblem::{Damaged, Unsupported};

use crate::support::{Sample, build, members, unpack};

const MKISOFS: &str = "xorriso -as mkisofs -quiet -no-pad";

#[test]
fn image_gives_each_original_file_once() {
    let sample = Sample::new();
    for options in ["-R", "-R -J", "--norock -J"] {
        unpack(&sample.pack(&format!("{MKISOFS} {options} -o ../out.iso ."))).assert_complete(&sample.files());
    }
}

#[test]
fn plain_names_lose_their_version() {
    let image = build(&format!("mkdir d; echo 1 > d/a.exe; echo 2 > b; {MKISOFS} --norock ."));
    unpack(&image).assert_complete(&members(&[("B", "2\n"), ("D/A.EXE", "1\n")]));
}

#[test]
fn long_names_are_kept_and_symbolic_links_are_not_members() {
    let name = "n".repeat(250);
    let image = build(&format!("echo 1 > {name}; ln -s x link; {MKISOFS} -R ."));
    unpack(&image).assert_complete(&members(&[(&name, "1\n")]));
}

#[test]
fn files_in_only_one_tree_are_found() {
    let image = build(&format!("echo 1 > a; echo 2 > b; {MKISOFS} -R -J -hide a -hide-joliet b ."));
    unpack(&image).assert_complete(&members(&[("a", "1\n"), ("b", "2\n")]));
}

#[test]
fn truncated_image_is_damaged() {
    let image = Sample::new().pack(&format!("{MKISOFS} -R -o ../out.iso ."));
    assert_eq!(unpack(&image[..image.len() / 2]).content("a.txt"), b"hello\n");
    for length in [33_000, 37_000, image.len() / 2] {
        assert_eq!(unpack(&image[..length]).problems(), [Damaged]);
    }
}

#[test]
fn directory_loop_is_damaged() {
    let mut image = build(&format!("mkdir loop; {MKISOFS} --norock ."));
    let record = memchr::memmem::find(&image, b"\x04LOOP").unwrap() - 32;
    let root = 16 * 2048 + 156;
    image.copy_within(root + 2..root + 18, record + 2);
    assert_eq!(unpack(&image).problems(), [Damaged]);
}

#[test]
fn udf_tree_is_reported_and_the_iso_tree_is_scanned() {
    let mut image = build(&format!("echo 1 > a; {MKISOFS} -R ."));
    // This replaces the descriptor that ends the list.
    image[17 * 2048..][..6].copy_from_slice(b"\0NSR02");
    let unpacked = unpack(&image);
    assert_eq!(unpacked.names(), ["a"]);
    assert_eq!(unpacked.problems(), [Unsupported]);
}
