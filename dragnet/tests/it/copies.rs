//! Tests the receipts of hunts over identical files.

use crate::corpus_fixture::CorpusFixture;

#[test]
fn receipt_counts_reused_files_and_a_rescan_reuses_none() {
    let fixture = CorpusFixture::start();
    (0..5).for_each(|host| fixture.write(&format!("files/{host}/copy"), "needle"));
    let _worker = fixture.worker("only-worker");
    fixture.list_every("1h");
    fixture.hunt("first");
    fixture.hunt("second");
    let counts = || {
        let receipt = fixture.objects(&["receipt", "second"]).remove(0);
        ["matched", "reused_files", "scanned_bytes"].map(|field| receipt[field].as_u64().unwrap())
    };
    assert_eq!(counts(), [5, 4, 6]);
    assert!(fixture.ok(&["receipt", "second"]).contains("reused: 4 files"));

    fixture.ok(&["hunt", "rescan", "second"]);
    fixture.ok(&["hunt", "watch", "second", "--until-caught-up", "--timeout", "2m"]);
    assert_eq!(counts(), [5, 0, 30]);
}
