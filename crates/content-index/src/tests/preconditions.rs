//! Tests which files the preconditions of rules select.

use std::sync::Arc;

use types::RulesetSource;

use super::*;
use crate::TextVariables;

/// Returns a PE file with one section that ends at byte 512, followed by `overlay`.
pub(super) fn program(overlay: &[u8]) -> Vec<u8> {
    let mut file = vec![0; 512];
    let section = 0x58 + 224;
    let fields = [(0, 0x5a4d), (0x3c, 0x40), (0x40, 0x4550), (0x46, 1), (0x54, 224), (0x58, 0x10b)];
    for (at, value) in fields.into_iter().chain([(section + 16, 12), (section + 20, 500)]) {
        file[at..at + 2].copy_from_slice(&u16::to_le_bytes(value));
    }
    [&file, overlay].concat()
}

pub(super) fn query(text: &str) -> Query {
    let source = RulesetSource { namespace: "n".to_owned(), text: format!("import \"pe\" {text}") };
    Query::any_unit(Arc::new(rules::program(&rules::split(vec![source]), None).units))
}

#[test]
fn selects_by_facts_names_and_grams() {
    let files = [program(b""), program(b"first marker"), b"\x7fELF first marker, second marker".to_vec(), Vec::new()];
    let texts = ["a.exe", "b.exe", "c", "d.txt"].map(|name| {
        let extension = &name.as_bytes()[1..];
        TextVariables { file_name: name.as_bytes(), file_path: name.as_bytes(), extension, owner: b"" }
    });
    let index = index_of(&files, 4);
    let cases: [(&str, &[usize]); 19] = [
        ("$a", &[1, 2]),
        ("all of them", &[2]),
        ("any of them", &[1, 2]),
        ("$a and not $b", &[1, 2]),
        ("not $a", &[0, 1, 2, 3]),
        ("$a at 5", &[2]),
        ("filesize == 0", &[3]),
        ("uint32be(0) == 0x7f454c46", &[2]),
        ("uint32(uint32(0x3c)) == 0x4550", &[0, 1]),
        ("uint8(100) == 7", &[0, 1]),
        ("pe.overlay.size == 12", &[1]),
        ("pe.imphash() == \"d41d8cd98f00b204e9800998ecf8427e\"", &[0, 1]),
        ("pe.imphash() == \"00000000000000000000000000000000\"", &[]),
        ("extension == \".txt\" or $b", &[2, 3]),
        ("filename contains \"b.e\"", &[1]),
        ("md5 == \"0123456789abcdef0123456789abcdef\"", &[0, 1, 2, 3]),
        ("md5 == \"0123456789abcdef0123456789abcdef\" and $b", &[2]),
        ("owner == \"root\"", &[0, 1, 2, 3]),
        ("known_good or $b", &[0, 1, 2, 3]),
    ];
    for (condition, expected) in cases {
        let rule = format!("rule r {{ strings: $a = \"first marker\" $b = \"second marker\" condition: {condition} }}");
        assert_eq!(index.select(&query(&rule), &texts, Fetch::All).candidates, expected, "{condition}");
    }
}

#[test]
fn only_a_public_rule_without_a_precondition_selects_everything() {
    assert!(query("rule a { condition: filesize > 1 } rule b { condition: true }").selects_everything());
    assert!(!query("private rule a { condition: true } rule b { condition: a and filesize > 1 }").selects_everything());
}

#[test]
fn rule_that_a_hash_alone_satisfies_selects_everything() {
    let test = "md5 == \"0123456789abcdef0123456789abcdef\"";
    for (rest, expected) in [("", true), ("or filesize == 3", true), ("and filesize == 3", false)] {
        assert_eq!(query(&format!("rule a {{ condition: {test} {rest} }}")).selects_everything(), expected, "{rest}");
    }
}
