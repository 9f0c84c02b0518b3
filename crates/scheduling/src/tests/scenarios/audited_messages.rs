//! Pins rejection messages that released versions store in audit records.
//!
//! Each member formats these messages itself. If one changes, members diverge during a rolling upgrade. To improve a
//! message for users, change the orchestrator's `rejection_status` instead.

use types::CorpusSpec;

use crate::{
    Command, Rejection,
    tests::harness::{Scenario, corpus_key},
};

#[test]
fn messages_of_61ba717_are_unchanged() {
    assert_eq!(Rejection::UnknownCorpus.to_string(), "there is no such corpus");
    assert_eq!(Rejection::UnknownRuleset.to_string(), "there is no such ruleset");

    let mut scenario = Scenario::new();
    scenario.put_corpus("files");
    for (url, datasets, expected) in [
        ("s3://other", 0, r#"a corpus keeps its url; add another corpus for "s3://other""#),
        ("", 0, "malformed command: a corpus url has 1 to 2048 bytes"),
        ("s3://other", 2, "malformed command: a corpus names at most 16 datasets, each once"),
    ] {
        let datasets = vec!["same".parse().unwrap(); datasets];
        let spec = CorpusSpec { url: url.to_owned(), datasets, ..CorpusSpec::default() };
        assert_eq!(scenario.rejection(Command::PutCorpus { key: corpus_key("files"), spec }).to_string(), expected);
    }
}
