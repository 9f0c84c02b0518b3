use findings::{Enrichment, Finding, LookupResult, Match};
use types::{Digest, Member};

pub(crate) fn finding(file: u32, namespace: &str, rule: &str) -> Finding {
    Finding {
        tenant: "default".to_owned(),
        ruleset: "web-shells".to_owned(),
        version: 3,
        corpus: "usr-bin".to_owned(),
        segment: 7,
        file,
        key: b"odd \xff name".to_vec(),
        path: b"/srv/odd \xff name".to_vec(),
        size: 1 << 40,
        sha256: Digest::of(&file.to_le_bytes()),
        member: None,
        namespace: namespace.to_owned(),
        id_namespace: None,
        rule: rule.to_owned(),
        tags: vec!["webshell".to_owned(), "php".to_owned()],
        metadata: r#"[["author","J\"D"],["score",75],["author","again"],["exact",true]]"#.to_owned(),
        unit: Digest::of(rule.as_bytes()),
        engine: "yara".to_owned(),
        engine_version: "4.5.5".to_owned(),
        matches: vec![
            Match { pattern: "$a".to_owned(), offset: 0, length: 3, data: b"\x00\xff\n".to_vec(), xor_key: None },
            Match { pattern: "$b".to_owned(), offset: u64::MAX, length: 5_000, data: vec![b'x'; 200], xor_key: None },
        ],
        matches_truncated: true,
        found_in: 2,
        first_found: None,
        enrichment: Vec::new(),
        severity_override: None,
        host: None,
        lifecycle: None,
        gone_reason: None,
    }
}

pub(crate) fn enriched() -> Finding {
    let enrichment_entry = |dataset: &str, version: &str, result| Enrichment {
        dataset: dataset.to_owned(),
        version: version.to_owned(),
        result,
        source: String::new(),
    };
    let value = br#"{"package":"coreutils","version":"9.1-1"}"#.to_vec();
    let enrichment = vec![
        enrichment_entry("packages", "000002-0a1b2c3d", LookupResult::Found(value)),
        enrichment_entry("senders", "", LookupResult::Found(b"\x00\xff".to_vec())),
        enrichment_entry("domains", "000001-00000000", LookupResult::Missing),
        enrichment_entry("mailboxes", "", LookupResult::Unavailable("kv:6379 did not answer within 2s".to_owned())),
    ];
    Finding { enrichment, ..finding(9, "a", "r1") }
}

pub(crate) fn in_member(path: &[&str], rule: &str) -> Finding {
    let path = path.iter().map(|&name| name.to_owned()).collect();
    Finding { member: Some(Member::new(path, 3, Digest::of(b"abc"))), ..finding(1, "a", rule) }
}

pub(crate) fn bare(file: u32) -> Finding {
    Finding { tags: vec![], matches: vec![], metadata: "[]".to_owned(), key: vec![], ..finding(file, "", "always") }
}

pub(crate) fn sample_findings() -> Vec<Finding> {
    vec![finding(1, "a", "r1"), finding(1, "a", "r2"), finding(1, "b", "r1"), bare(2), finding(3, "a", "r1")]
}
