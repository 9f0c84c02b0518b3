//! Tests the count of UPX-packed programs in receipts and in the details of files.

use std::{fs, process::Command};

use testkit::upx;
use types::Digest;

use crate::corpus_fixture::CorpusFixture;

/// Writes 5 packed programs: a large one, two equal small ones, and two members of an archive.
fn write_programs(fixture: &CorpusFixture) {
    fixture.write("files/notes.txt", "UPX! is the magic of a packer");
    fs::write(fixture.path("files/large"), upx::elf(100_000)).unwrap();
    for name in ["files/small", "files/copy"] {
        fs::write(fixture.path(name), upx::elf(1_000)).unwrap();
    }
    let mut tar = Command::new("tar");
    tar.args(["-cf", "all.tar", "small", "copy", "notes.txt"]).current_dir(fixture.path("files"));
    assert!(tar.status().unwrap().success());
}

#[test]
fn receipts_count_packed_files_and_members_as_clean() {
    let fixture = CorpusFixture::start();
    write_programs(&fixture);
    let _worker = fixture.worker("only-worker");
    fixture.list_every("1h");
    // The second hunt reuses the result of one copy for the other.
    for ruleset in ["first", "second"] {
        fixture.hunt(ruleset);
        let receipt = fixture.objects(&["receipt", ruleset]).remove(0);
        assert_eq!(["clean", "packed_programs"].map(|field| receipt[field].as_u64().unwrap()), [5, 5]);
    }
    assert!(fixture.ok(&["receipt", "second"]).contains("packed    5 UPX-packed programs"));

    let archive = Digest::of(&fs::read(fixture.path("files/all.tar")).unwrap()).to_string();
    assert!(fixture.ok(&["file", "show", &archive]).contains("2 UPX-packed programs"));
}
