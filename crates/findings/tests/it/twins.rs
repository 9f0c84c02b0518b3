//! Tests the IDs of archive members that have the same name.

use findings::{Finding, decode, decode_files, decode_rules, decode_stored, encode, mark_twins};
use types::{Digest, Member};

use crate::sample::finding;

fn attachment(content: &str) -> Finding {
    let member = Member::new(vec!["scan.bin".to_owned()], content.len() as u64, Digest::of(content.as_bytes()));
    Finding { member: Some(member), ..finding(1, "a", "r1") }
}

fn marked(namespace: &str, content: &str) -> Finding {
    Finding { id_namespace: Some(format!("{namespace}\0{}", Digest::of(content.as_bytes()))), ..attachment(content) }
}

#[test]
fn first_member_keeps_the_shared_id_in_every_decoder() {
    let other_rule = Finding { rule: "r2".to_owned(), ..attachment("yy") };
    let stored = [attachment("x"), attachment("x"), attachment("yy"), other_rule.clone()];
    let expected = [attachment("x"), attachment("x"), marked("a", "yy"), other_rule];
    let file = encode(&stored).unwrap();
    assert_eq!(decode_stored(file.clone()).unwrap(), stored);
    assert_eq!(decode(file.clone()).unwrap(), expected);
    assert_eq!(decode_rules(file, 3, 7, |rule| rule == "r1").unwrap().findings, expected[..3]);
    assert_eq!(decode(encode(&expected).unwrap()).unwrap(), expected);
    assert_ne!(expected[2].id(), stored[2].id());
    assert_eq!(expected[2].shared_id(), stored[2].id());
}

#[test]
fn selected_files_are_decoded_with_their_marks() {
    let file = encode(&[finding(0, "a", "r1"), attachment("x"), attachment("yy"), finding(2, "a", "r1")]).unwrap();
    assert_eq!(decode_files(file.clone(), &[1, 9].into()).unwrap(), [attachment("x"), marked("a", "yy")]);
    assert!(decode_files(file, &[9].into()).unwrap().is_empty());
}

#[test]
fn shared_id_stays_with_its_earlier_content() {
    let earlier = [attachment("yy")];
    let mut both = [attachment("x"), attachment("yy")];
    mark_twins(&mut both, &earlier);
    assert_eq!(decode(encode(&both).unwrap()).unwrap(), [marked("a", "x"), attachment("yy")]);

    let mut alone = [attachment("x")];
    mark_twins(&mut alone, &earlier);
    assert_eq!(alone, [marked("a", "x")]);
}

#[test]
fn mark_keeps_the_namespace_of_a_moved_rule() {
    let moved = |content: &str| Finding { id_namespace: Some("old".to_owned()), ..attachment(content) };
    let mut rows = [moved("yy"), moved("x")];
    mark_twins(&mut rows, &[]);
    assert_eq!(rows, [marked("old", "yy"), moved("x")]);
    assert_eq!(rows.each_ref().map(Finding::base_namespace), ["old", "old"]);
}
