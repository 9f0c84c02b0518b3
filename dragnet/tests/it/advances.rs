//! Tests ruleset versions that advance segments without jobs.

use crate::corpus_fixture::CorpusFixture;

#[test]
fn changed_comment_catches_up_without_a_worker() {
    let fixture = CorpusFixture::start();
    fixture.write("files/a", "needle");
    fixture.write("files/b", "hay");
    let worker = fixture.worker("worker-a");
    fixture.list_every("1h");
    fixture.hunt("words");
    drop(worker);

    fixture.write("words.yar", r#"/* reviewed */ rule needle { strings: $a = "needle" condition: $a }"#);
    fixture.ok(&["rules", "push", "words.yar"]);
    fixture.catch_up();
    assert_eq!(fixture.counts("words"), [2, 1, 0]);
    let rule = &fixture.objects(&["findings"])[0]["rules"][0];
    assert_eq!([&rule["version"], &rule["found_in"]], [2, 1]);
}
