//! Tests hash lists in the layouts of their publishers, and files that only resemble one.
//!
//! In the texts, `{md5}`, `{sha1}` and `{sha256}` stand for the hashes of one file, and `{other}` for another MD5.

use std::{collections::BTreeMap, fs, path::PathBuf};

use super::source;
use crate::{
    HashList, HashListError, LoadError, MAX_LIST_HASHES, RuleLoader, SkipReason, SymlinkPolicy, load_with_warnings,
    program, split, unsafe_syntax,
};

const HASHES: [(&str, &str); 5] = [
    ("md5", "900150983cd24fb0d6963f7d28e17f72"),
    ("sha1", "a9993e364706816aba3e25717850c26c9cd0d89d"),
    ("sha256", "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"),
    ("other", "f34d5f2d4577ed6d9ceec516c1f5a744"),
    ("empty", "d41d8cd98f00b204e9800998ecf8427e"),
];

fn fill(text: &str) -> String {
    HASHES.iter().fold(text.to_owned(), |text, (name, hash)| text.replace(&format!("{{{name}}}"), hash))
}

fn parse(text: &str) -> Result<Option<HashList>, HashListError> {
    HashList::parse(fill(text).as_bytes())
}

/// Formats a list's entries like `md5=description`, sorted by hash.
fn entries(list: &HashList) -> String {
    let name = |hash: String| HASHES.iter().find(|(_, known)| *known == hash).unwrap().0;
    let entries = list.hashes.iter().map(|(hash, description)| format!("{}={description}", name(hash.to_string())));
    entries.collect::<Vec<_>>().join(", ")
}

fn assert_entries(cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        assert_eq!(parse(text).map(|list| list.as_ref().map(entries)), Ok(Some((*expected).to_owned())), "{text}");
    }
}

fn loader(files: &[(&str, &str)]) -> RuleLoader {
    RuleLoader::from_memory(files.iter().map(|(path, text)| (PathBuf::from(*path), fill(text).into_bytes())).collect())
}

#[test]
fn reads_lists_without_a_header() {
    assert_entries(&[
        ("########\n# Sample MD5 list for #\n########\n{md5}\n{other}\n{md5}", "md5=, other="),
        ("# MD5;COMMENT\n# {other};example\n\n{md5};Alert (TA17)\n{sha1};55;a, b", "md5=Alert (TA17), sha1=55;a, b"),
        ("{md5}:17387:Win.Trojan.A-1\n{sha256}:*:Doc.B:73", "md5=Win.Trojan.A-1, sha256=Doc.B"),
        ("{md5}  dir/a b.exe\n{sha1} *b.exe\n\\{sha256}  c\\nd", "md5=dir/a b.exe, sha1=b.exe, sha256=c\\\\nd"),
        ("SHA256 (a.exe) = {sha256}", "sha256=a.exe"),
        ("\nAlgorithm  Hash  Path\n---------  ----  ----\nSHA256  {sha256}  a.exe\n", "sha256=a.exe"),
        ("MD5:\n- `{md5}`\n\nSHA-1\n0x{sha1}.\nsha256:{sha256}", "md5=, sha1=, sha256="),
        ("{md5}, {other}, {sha1}", "md5=, other=, sha1="),
        ("a.exe;=\"{md5}\"", "md5=a.exe"),
        ("{md5} loads {other}", "md5=loads f34d5f2d4577ed6d9ceec516c1f5a744"),
        ("{md5}\n{other}.exe\nhttps://example.com/{sha1}\n{sha256}", "md5=, sha256="),
        ("{md5}\nimphash: {other}", "md5="),
        ("[900150983CD24FB0[.]D6963F7D\u{200b}28E17F72]\u{a0}evil[.]com", "md5=evil[.]com"),
    ]);
}

#[test]
fn reads_tables() {
    let malware_bazaar = r#"####
# "first_seen_utc","sha256_hash","md5_hash","sha1_hash","file_name","signature","vtpercent","imphash"
"2024-01-02 03:04:05", "{sha256}", "{md5}", "{sha1}", "a,b.exe", "AgentTesla", "n/a", "{other}"
"2024-01-02 03:04:06", "n/a", "{md5}", "n/a", "c.exe", "n/a", "12.5", "{other}"
# Number of entries: 2"#;
    let threat_fox = r#"# "first_seen_utc","ioc_id","ioc_value","ioc_type","malware_printable","tags"
"2024-01-02 03:04:05", "1", "192.0.2.1:443", "ip:port", "Sliver", "c2,x"
"2024-01-02 03:04:05", "2", "{md5}", "md5_hash", "Lumma", "None""#;
    let misp = "uuid,event_id,category,type,value,comment,to_ids\n\
        1,7,Payload delivery,filename|sha1,\"{other}|{sha1}\",\"two\n\"\"lines\"\"\",1\n\
        2,7,Payload delivery,imphash,\"{other}\",\"\",1\n\
        3,7,Payload delivery,malware-sample,\"a.exe|{md5}\",\"\",1";
    assert_entries(&[
        (malware_bazaar, "md5=c.exe, sha256=AgentTesla"),
        (threat_fox, "md5=Lumma"),
        (misp, "md5=, sha1=two \\\"lines\\\""),
        ("Indicator type,Indicator,Description\nFileHash-SHA1,{sha1},x\nJA3,{other},y", "sha1=x"),
        ("sep=;\nName;Size;SHA-256\n\"a;b\";1,5;{sha256}\n;;", "sha256=a;b"),
        ("#TYPE FileHashInfo\n\"Algorithm\",\"Hash\",\"Path\"\n\"MD5\",\"{md5}\",\"a.exe\"", "md5=a.exe"),
        ("imphash\tmd5\tname\n{other}\t{md5}\ta", "md5=a"),
        ("| Name | MD5 |\n|---|---|\n| a | `{md5}` |", "md5=a"),
        ("rule,sha1\nr,{sha1}", "sha1="),
        ("md5,name\n{md5},\"stray\n{other},\"b\"", "md5=\\\"stray, other=b"),
    ]);
}

#[test]
fn reads_vendor_files_by_their_values() {
    let with_rule = "type,value,comment\nmd5,{md5},a\nyara,\"rule a\n{\n condition:\n true\n}\",\nsha1,{sha1},b";
    let stix = r#"{"type": "indicator", "id": "indicator--1", "name": "a", "pattern": "[file:hashes.MD5 = '{md5}']"}"#;
    assert_entries(&[
        ("SHA1,Payload SHA256,Notes\n{sha1},{sha256},a", "sha1=a, sha256=a"),
        ("Type,Indicator\nDomain,a.example\nSHA256 File Hash,{sha256}\nMalware hash,{md5}", "md5=, sha256="),
        ("Indicator_type,Data,Note\ndomain,a[.]example,x\ndomain,b[.]example,x\nsha1,{sha1},a", "sha1=a"),
        (with_rule, "md5=a, sha1=b"),
        ("https://example.com/file/{sha256}/detection\nhttps://example.com/file/{md5}", "md5=, sha256="),
        (stix, "md5=a"),
        (r#"[{"md5_hash": "{md5}", "sha256_hash": "{sha256}", "signature": "a"}]"#, "sha256=a"),
    ]);
}

/// Release 0.4 made a rule for each of these hashes, so each may have findings.
#[test]
fn lists_keep_their_rules_if_their_header_is_now_understood() {
    assert_entries(&[
        ("Sample MD5,Sample SHA256,Family\n{md5},{sha256},a", "md5=a, sha256=a"),
        ("Kind,Data,Note\nfile,{md5},{sha1}", &format!("md5={0}, sha1={0}", fill("{sha1}"))),
        ("{other}\nmd5,sha256\n{md5},{sha256}", "md5=, other=, sha256="),
    ]);
    let list = parse("type,value,to_ids\nmd5,{md5},0").unwrap().unwrap();
    let warning = "in the hash list a, hashes whose to_ids is false are hunted too (line 2); to avoid that, filter \
        when you export";
    assert_eq!((entries(&list).as_str(), list.warning("a").unwrap().message.as_str()), ("md5=", warning));
}

#[test]
fn plain_lists_are_those_that_release_0_4_read() {
    let among_domains = |hashes: usize| "a.example\n".repeat(20) + &"{md5}\n".repeat(hashes);
    for (text, expected) in [
        ("# Daily\nMD5:\n{md5}\na.example", true),
        ("hash,action\n{md5},Allowed", true),
        ("[\"{md5}\"]", true),
        ("type,value\ndomain,a.example\ndomain,b.example\nfilename|md5,a|{md5}", true),
        (among_domains(10).as_str(), true),
        (among_domains(9).as_str(), false),
        ("md5,name\n", false),
        ("type,value\nMalware hash,{md5}", false),
        ("type,value\nmd5,{md5}\nyara,\"rule a { condition: true }\"", false),
        ("https://example.com/{md5}", false),
        ("{\"md5\": \"{md5}\"}", false),
    ] {
        assert_eq!(HashList::is_plain(fill(text).as_bytes()), expected, "{text}");
    }
}

#[test]
fn hash_that_is_left_out_is_reported() {
    for (text, expected, skipped) in [
        ("{md5}, {other}0, {sha1}", "md5=, sha1=", vec![(SkipReason::WrongLength, vec![1])]),
        ("{md5};a\n{md5} and {sha1}", "md5=a", vec![(SkipReason::InDescription, vec![2])]),
        ("{md5};a\n{md5} copy of {md5}", "md5=a", vec![]),
        ("name,md5\na,{md5}\n#1.exe,{other}", "md5=a", vec![(SkipReason::InDescription, vec![3])]),
        ("{md5}\nhttps://example.com/{sha1}", "md5=", vec![(SkipReason::InUrl, vec![2])]),
        ("md5,name,imphash\n{md5},a.exe,{other}", "md5=a.exe", vec![(SkipReason::OtherDigest, vec![2])]),
        ("hash,action\n{md5},Block\n{sha1},Allowed", "md5=", vec![(SkipReason::Allowed, vec![3])]),
        ("a.example\n192.0.2.1 b.example\n{md5}", "md5=", vec![(SkipReason::OtherIndicator, vec![1, 2])]),
    ] {
        let list = parse(text).unwrap().unwrap();
        assert_eq!(entries(&list), expected, "{text}");
        let lines: Vec<_> = list.skipped.into_iter().map(|(reason, lines)| (reason, lines.first)).collect();
        assert_eq!(lines, skipped, "{text}");
    }
}

#[test]
fn output_of_windows_tools_loads_without_warnings() {
    for (text, expected) in [
        ("MD5 hash of a.exe:\n{md5}\nCertUtil: -hashfile command completed successfully.\n", "md5="),
        ("\nAlgorithm  Hash    Path\n---------  ----    ----\nMD5        {md5}   a.exe\n", "md5=a.exe"),
    ] {
        let list = parse(text).unwrap().unwrap();
        assert_eq!((entries(&list).as_str(), list.skipped.len()), (expected, 0), "{text}");
    }
}

#[test]
fn cell_may_contain_a_nul() {
    assert_entries(&[("md5,name\n{md5},a\0b\n{other},c", "md5=a b, other=c")]);
}

#[test]
fn list_of_comments_is_rejected() {
    assert_eq!(parse("# Daily hashes\n# None today\n"), Err(HashListError::OnlyComments));
}

#[test]
fn encoding_and_line_endings_do_not_matter() {
    for ending in ["\n", "\r\n", "\r"] {
        let text = fill("\u{feff}// saved\nmd5;name\n{md5};\"é\"\n\u{feff}{other};b\n").replace('\n', ending);
        let utf16 = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect::<Vec<u8>>();
        for bytes in [text.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(entries(&HashList::parse(&bytes).unwrap().unwrap()), "md5=é, other=b", "{ending:?}");
        }
    }
    let latin = [fill("{md5};caf").as_bytes(), b"\xe9".as_slice()].concat();
    assert_eq!(entries(&HashList::parse(&latin).unwrap().unwrap()), "md5=caf\u{fffd}");
}

#[test]
fn rules_and_plain_text_are_not_lists() {
    for text in [
        "",
        "/*\n{md5}\n*/",
        "rule a { meta: hash = \"{md5}\"",
        "\u{feff}// header\rimport \"hash\" {md5}",
        "Rule a { meta: hash = \"{md5}\" condition: true }",
        "$a = \"{md5}\"",
        "# note\nrule a { meta: hash = \"{md5}\" }",
        "meta:\n  hash = \"{md5}\"\n  sha1 = \"{sha1}\"\ncondition: true }",
        "\0{md5}",
        "404: Not Found",
        "<html>Sign in</html>",
    ] {
        assert_eq!(parse(text), Ok(None), "{text}");
    }
}

#[test]
fn unusable_lists_are_rejected() {
    let no_hashes = |line, reason| HashListError::NoHashes { line, reason };
    for (text, error) in [
        ("{\"sha256_hash\": \"{sha256}\"", HashListError::Markup),
        ("{\"error\": \"denied\", \"token\": \"{md5}\"}", HashListError::NoHashValues(SkipReason::InDescription)),
        ("<html>\n{sha1}", HashListError::Markup),
        ("Access denied.\nTry again later.\nRequest {md5}", HashListError::MostlyText),
        ("# \"time\",\"sha256_hash\",\"name\"\n", HashListError::NoRows),
        ("# SHA-512\n{sha256}{sha256}", no_hashes(2, SkipReason::WrongLength)),
        ("4096:{md5}:Section.Name", no_hashes(1, SkipReason::OtherDigest)),
        ("type,value\ndomain,example.com", no_hashes(2, SkipReason::OtherIndicator)),
        ("{empty}", no_hashes(1, SkipReason::EmptyFile)),
    ] {
        assert_eq!(parse(text), Err(error), "{text}");
    }
}

#[test]
fn list_among_sentences_needs_10_lines_with_hashes() {
    let text = |hashes: usize| "It connects to example.com\n".repeat(50) + &"{md5}\n".repeat(hashes);
    assert_eq!(parse(&text(9)), Err(HashListError::MostlyText));
    assert_entries(&[(text(10).as_str(), "md5=")]);
}

#[test]
fn loader_converts_a_list_and_warns_about_skipped_lines() {
    let text = "{sha1};a \"b\" c\n{md5}\n{empty}\n".to_owned() + &"{md5}0\n".repeat(6);
    let mut loader = loader(&[("iocs.txt", text.as_str())]);
    let sources = loader.sources().unwrap();
    let expected = r#"// Generated from a list of 2 hashes.
import "hash"
rule md5_{md5} { meta: severity = "high" condition: hash.md5(0, filesize) == "{md5}" }
rule sha1_{sha1} { meta: severity = "high" description = "a \"b\" c" condition: hash.sha1(0, filesize) == "{sha1}" }
"#;
    assert_eq!((sources[0].namespace.as_str(), &sources[0].text), ("iocs", &fill(expected)));
    let warning = "parts of the hash list iocs.txt are skipped: lines 4, 5, 6, 7, 8 and 1 more (a hash that does not \
        have 32, 40 or 64 hex digits); line 3 (the hash of an empty file)";
    assert_eq!(loader.skipped_files().map(|problem| problem.message).collect::<Vec<_>>(), [warning]);
}

#[test]
fn loader_explains_files_that_it_cannot_use() {
    let office = format!("PK\x03\x04{}[Content_Types].xml", "\0".repeat(26));
    for (text, expected) in [
        (
            "a\nb\n{md5}",
            "failed to load a.yar as a hash list: most lines are neither hashes nor YARA rules; keep only the \
             lines with hashes",
        ),
        (
            "version https://git-lfs.github.com/spec/v1\noid sha256:{sha256}",
            "a.yar is not a YARA source file: it is a Git LFS pointer",
        ),
        (office.as_str(), "a.yar is not a YARA source file: it is an Office document"),
    ] {
        let error: LoadError = loader(&[("a.yar", text)]).sources().unwrap_err();
        assert_eq!(error.problem().unwrap().message, expected);
    }
}

#[test]
fn included_fragment_is_not_converted() {
    let files = [("a.yar", "rule a { meta:\ninclude \"b.yar\"\ncondition: true }"), ("b.yar", "hash = \"{md5}\"\n")];
    let sources = loader(&files).sources().unwrap();
    assert_eq!(sources[0].text, fill("rule a { meta:\nhash = \"{md5}\"\ncondition: true }"));
}

#[test]
fn included_fragment_may_resemble_an_unusable_list_and_have_includes() {
    let files = [
        ("a.yar", "rule a { meta:\ninclude \"b.yar\"\ncondition: true }"),
        ("b.yar", "x = 1\ninclude \"c.yar\"\nhash = \"{md5}\"\n"),
        ("c.yar", "y = 2\n"),
    ];
    let texts: Vec<_> = loader(&files).sources().unwrap().into_iter().map(|source| source.text).collect();
    assert_eq!(texts, [fill("rule a { meta:\nx = 1\ny = 2\nhash = \"{md5}\"\ncondition: true }")]);
}

#[test]
fn directory_with_only_a_list_says_how_to_load_it() {
    let (dir, mut warnings) = (tempfile::tempdir().unwrap(), Vec::new());
    fs::write(dir.path().join("iocs.csv"), fill("{md5}")).unwrap();
    assert!(load_with_warnings(dir.path(), SymlinkPolicy::Report, &mut warnings).is_err());
    assert_eq!(warnings[0].hint.as_deref(), Some("to load this hash list, pass its own path, or rename it"));
}

#[test]
fn list_beside_rules_is_reported() {
    let (dir, mut warnings) = (tempfile::tempdir().unwrap(), Vec::new());
    for (name, text) in [("a.yar", "rule a { condition: true }"), ("iocs.txt", "{md5};a"), ("notes.txt", "none")] {
        fs::write(dir.path().join(name), fill(text)).unwrap();
    }
    assert_eq!(load_with_warnings(dir.path(), SymlinkPolicy::Report, &mut warnings).unwrap().len(), 1);
    let [warning] = warnings.try_into().unwrap();
    assert!(warning.message.contains("iocs.txt is skipped"), "{warning:?}");
}

#[test]
fn descriptions_are_safe_and_keep_the_longest_list_within_the_size_limit() {
    let text = format!("{{md5}};import/*\x1b[0m\n{{sha256}};a{}", "\\".repeat(100));
    let list = parse(&text).unwrap().unwrap();
    assert_eq!(entries(&list), format!("md5=import/\\x2a [0m, sha256=a{}", "\\".repeat(78)));
    let rules = list.to_rules();
    assert_eq!(unsafe_syntax(&rules.repeat(10)), []);
    assert!(rules.lines().all(|line| (line.len() + 2) * MAX_LIST_HASHES < types::MAX_RULESET_BYTES));
}

#[test]
fn update_scans_only_for_the_new_hashes() {
    let version = |text: &str| split(vec![source("n", &parse(text).unwrap().unwrap().to_rules())]);
    let owners = program(&version("{sha1}\n{md5}\n{other}"), Some(&version("{other}\n{sha1}"))).owners;
    assert_eq!(owners.iter().map(|(_, rule, _)| rule).collect::<Vec<_>>(), [fill("md5_{md5}")]);
}

#[test]
fn only_the_rules_of_listed_hashes_are_recognised() {
    let hashes = |text: &str| {
        let artifact = split(vec![source("n", text)]);
        let mut hashes: Vec<_> = artifact.units.iter().filter_map(|unit| HashList::hash_of(&artifact, unit)).collect();
        hashes.sort();
        hashes
    };
    let list = parse("{md5};a loader\n{sha1};a dropper\n{sha256};a miner").unwrap().unwrap();
    assert_eq!(list.hashes.len(), 3);
    assert_eq!(hashes(&list.to_rules()), Vec::from_iter(list.hashes.into_keys()));

    let test = fill("hash.md5(0, filesize) == \"{md5}\"");
    for rules in [
        format!("rule a {{ condition: filesize > 1 or {test} }}"),
        format!("rule a {{ condition: not {test} }}"),
        format!("rule a {{ condition: {} }}", test.replace("==", "!=")),
        format!("rule a {{ condition: {} }}", test.replace("filesize", "10")),
        format!("rule a {{ condition: true }} global rule b {{ condition: {test} }}"),
        format!("private rule a {{ condition: {test} }} rule b {{ condition: not a }}"),
    ] {
        assert!(hashes(&format!("import \"hash\" {rules}")).is_empty(), "{rules}");
    }
}

#[test]
fn longest_list_gets_one_unit_per_hash() {
    let lines: Vec<_> = (0..=MAX_LIST_HASHES).map(|number| format!("{number:032x}")).collect();
    assert_eq!(HashList::parse(lines.join("\n").as_bytes()), Err(HashListError::TooManyHashes));
    assert!(HashListError::TooManyHashes.to_string().contains("--dataset NAME:bad"));
    let files = BTreeMap::from([(PathBuf::from("list.txt"), lines[1..].join("\n").into_bytes())]);
    let source = RuleLoader::from_memory(files).sources().unwrap().remove(0).into_source();
    let units = program(&split(vec![source]), None).units;
    assert_eq!(units.iter().filter(|unit| unit.precondition.tests_only_hashes()).count(), MAX_LIST_HASHES);
    assert!(units.bytes_without_hash_rules() < 2 * MAX_LIST_HASHES, "only the line feeds and the comment remain");
}
