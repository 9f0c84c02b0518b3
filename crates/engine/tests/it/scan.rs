use std::{collections::BTreeSet, io::Write as _, os::unix::fs::FileExt as _, time::Duration};

use engine::{
    FileVars, Hit, MAX_MATCH_BYTES_PER_FILE, MAX_MATCH_DATA, MAX_MATCHES_PER_RULE, MetadataValue, Part, PrefilterMode,
    Program, ScanError, compile,
};

use crate::{TIMEOUT, compiled, hits, loaded, matching_rules, source};

#[test]
fn hit_contains_rule_details_and_matches() {
    let text = r#"rule r : t1 t2 { meta: a = "x" b = -3 c = true a = "é"
        strings: $a = "ab" $p = "cd" private $b = /c.*/ condition: any of them }"#;
    let found = hits(&compiled(&[source("dir/n", text)]), b"ab cde ab");
    let [Hit { part, namespace, rule, tags, metadata, matches, truncated, member: None }] = &found[..] else {
        panic!("expected one hit, got {found:?}")
    };
    assert_eq!((*part, &namespace[..], &rule[..], *truncated), (0, "dir/n", "r", false));
    assert_eq!(tags, &["t1", "t2"]);
    let text_value = |text: &str| MetadataValue::Text(text.to_owned());
    let entries = [
        ("a", text_value("x")),
        ("b", MetadataValue::Integer(-3)),
        ("c", MetadataValue::Boolean(true)),
        ("a", text_value("é")),
    ];
    assert_eq!(metadata, &entries.map(|(name, value)| (name.to_owned(), value)));
    let shown: Vec<_> =
        matches.iter().map(|found| (&found.pattern[..], found.offset, found.length, &found.data[..])).collect();
    assert_eq!(shown, [("$a", 0, 2, &b"ab"[..]), ("$a", 7, 2, b"ab"), ("$b", 3, 6, b"cde ab")]);
}

/// libyara's results depend on the sign of C's `char`, which is unsigned by default on arm64.
#[test]
fn bytes_of_strings_are_signed_on_every_architecture() {
    for condition in [r#""\xff" < "a""#, r#"math.mean("\xff") < 0.0"#] {
        let text = format!("import \"math\" rule r {{ condition: {condition} }}");
        assert_eq!(hits(&compiled(&[source("n", &text)]), b"x").len(), 1, "{condition}");
    }
}

#[test]
fn matches_of_xored_patterns_have_their_key() {
    let text = r#"rule r { strings: $a = "hello" xor $b = "hello" $c = "hello" xor(1-9) condition: any of them }"#;
    let xored: Vec<u8> = b"hello".iter().map(|byte| byte ^ 5).collect();
    let found = hits(&compiled(&[source("n", text)]), &[b"hello ", &xored[..]].concat());
    // The expected keys are those that the Python bindings of YARA-X 1.23 report for this rule and input.
    let keys: Vec<_> = found[0].matches.iter().map(|found| (&found.pattern[..], found.offset, found.xor_key)).collect();
    assert_eq!(keys, [("$a", 0, Some(0)), ("$a", 6, Some(5)), ("$b", 0, None), ("$c", 6, Some(5))]);
}

#[test]
fn external_variables_describe_the_file() {
    let text = r#"rule r { condition: filename == "A.tar.GZ" and filepath == "x/y/A.tar.GZ" and extension == ".gz" and file_size == 7 }"#;
    let compiled = compiled(&[source("n", text)]);
    let mut scanner = compiled.scanner().unwrap();
    let mut count = |path: &[u8], size| scanner.scan_mem(b"", &FileVars::new(path, size), TIMEOUT).unwrap().len();
    assert_eq!(count(b"x/y/A.tar.GZ", 7), 1);
    assert_eq!(count(b"x/y/A.tar.GZ", 8), 0, "variables are reset for each file");
    assert_eq!(count(b"A.tar.GZ", 7), 0);
    assert_eq!(matching_rules("rule r { condition: filename == \"sample.bin\" }", b"").len(), 1);
    let raw = "rule r { condition: filename == \"\\xff\" and extension == \"\" }";
    let compiled = crate::compiled(&[source("n", raw)]);
    let vars = FileVars::new(b"d.d/\xff", 0);
    assert_eq!(compiled.scanner().unwrap().scan_mem(b"", &vars, TIMEOUT).unwrap().len(), 1, "raw bytes");
    let hidden = crate::compiled(&[source("n", "rule r { condition: extension == \"\" }")]);
    assert_eq!(hidden.scanner().unwrap().scan_mem(b"", &FileVars::new(b".bashrc", 0), TIMEOUT).unwrap().len(), 1);
}

/// Builds a program from one source, as a push would.
fn pushed(text: &str) -> Program {
    loaded(&rules::program(&rules::split(vec![source("n", text)]), None).units, PrefilterMode::default())
}

#[test]
fn scanning_a_file_equals_scanning_its_bytes() {
    let program = pushed("rule e { condition: filesize == 0 } rule x { strings: $x = \"xyz\" condition: $x }");
    let mut scanner = program.scanner();
    let mut file = tempfile::tempfile().unwrap();
    let vars = FileVars::new(b"f", 0);
    let on_disk = scanner.scan_fd(&file, &vars, TIMEOUT).unwrap();
    assert_eq!(on_disk.len(), 1);
    assert_eq!(on_disk, scanner.scan_mem(b"", &vars, TIMEOUT).unwrap());
    file.write_all(b"--xyz").unwrap();
    let on_disk = scanner.scan_fd(&file, &vars, TIMEOUT).unwrap();
    assert_eq!(on_disk[0].matches[0].offset, 2);
    assert_eq!(on_disk, scanner.scan_mem(b"--xyz", &vars, TIMEOUT).unwrap());
    // Large enough to be mapped.
    file.set_len(5 << 20).unwrap();
    file.write_all_at(b"xyz", (5 << 20) - 3).unwrap();
    let offsets = |hits: Vec<Hit>| hits[0].matches.iter().map(|found| found.offset).collect::<Vec<_>>();
    assert_eq!(offsets(scanner.scan_fd(&file, &vars, TIMEOUT).unwrap()), [2, (5 << 20) - 3]);
}

#[test]
fn read_error_is_reported_as_unreadable() {
    let dir = std::fs::File::open("/").unwrap();
    for text in ["rule e { condition: true }", "rule x { strings: $x = \"xyz\" condition: $x }"] {
        let result = pushed(text).scanner().scan_fd(&dir, &FileVars::new(b"f", 0), TIMEOUT);
        assert_eq!(result, Err(ScanError::Unreadable));
    }
}

#[test]
fn scanner_is_reusable_after_a_timeout() {
    let text = "rule slow { condition: for all i in (0..filesize - 1) : (for all j in (0..filesize - 1) : (uint8(i) + uint8(j) >= 0)) }
        rule quick { condition: true }";
    let compiled = compiled(&[source("n", text)]);
    let mut scanner = compiled.scanner().unwrap();
    let vars = FileVars::new(b"f", 0);
    let timeout = Duration::from_millis(10);
    assert_eq!(scanner.scan_mem(&[1; 1 << 20], &vars, timeout), Err(ScanError::TimedOut));
    assert_eq!(scanner.scan_mem(b"a", &vars, timeout).unwrap().len(), 2);
}

#[test]
fn truncated_matches_are_shared_between_patterns() {
    let text =
        "rule r { strings: $a = \"a\" $b = \"b\" condition: all of them } rule s { strings: $b = \"b\" condition: $b }";
    let mut bytes = vec![b'a'; 5000];
    bytes.extend([b'b'; 20]);
    let found = hits(&compiled(&[source("n", text)]), &bytes);
    assert!(found[0].truncated && !found[1].truncated);
    let count = |pattern| found[0].matches.iter().filter(|found| found.pattern == pattern).count();
    assert_eq!((count("$a"), count("$b")), (500, 20));
    assert!(found[0].matches.len() <= MAX_MATCHES_PER_RULE);
}

#[test]
fn match_data_is_bounded_without_dropping_rules() {
    // Each rule has 900 matches of 402 bytes.
    let rule = |number| format!("rule r{number:02} {{ strings: $a = /ab.{{400}}/ condition: $a }} ");
    let text: String = (0..30).map(rule).collect();
    let found = hits(&compiled(&[source("n", &text)]), "ab".repeat(1100).as_bytes());
    assert_eq!(found.len(), 30);
    assert!(found.iter().all(|hit| hit.truncated && !hit.matches.is_empty()));
    let kept: usize = found.iter().flat_map(|hit| &hit.matches).map(|found| found.data.len()).sum();
    assert!((MAX_MATCH_BYTES_PER_FILE / 2..MAX_MATCH_BYTES_PER_FILE).contains(&kept), "{kept}");
}

#[test]
fn long_match_data_is_truncated() {
    let found = hits(
        &compiled(&[source("n", "rule r { strings: $a = /xa{2000}/ condition: $a }")]),
        &[&b"x"[..], &[b'a'; 3000]].concat(),
    );
    assert_eq!((found[0].matches[0].length, found[0].matches[0].data.len()), (2001, MAX_MATCH_DATA));
}

#[test]
fn too_many_matches_do_not_fail_the_scan() {
    let text = "rule noisy { strings: $a = \"a\" condition: #a > 5 } rule other { strings: $b = \"zz\" condition: $b }";
    let mut bytes = vec![b'a'; 1_200_000];
    bytes.extend(b"zz");
    let found = hits(&compiled(&[source("n", text)]), &bytes);
    assert!(found.iter().any(|hit| hit.rule == "other"), "the others are still found");
}

#[test]
fn expanded_rule_sets_match_like_separate_sources() {
    // A rule whose name has the prefix is a member of its own set and evaluates to false, so `all` never holds.
    let text = "rule a1 { condition: true } rule a2 { condition: all of (a*) } rule c { condition: 1 of (a*) }";
    let sources = [
        source("m", "rule a1 { condition: true } rule a3 { condition: true }"),
        source("n", text),
        source("o", "rule a1 { condition: true } rule b { condition: 2 of (a*) }"),
    ];
    let program = rules::program(&rules::split(Vec::from(sources.clone())), None);
    let names = |sources: &[types::RulesetSource]| -> BTreeSet<_> {
        hits(&compiled(sources), b"").into_iter().map(|hit| (hit.namespace, hit.rule)).collect()
    };
    let alone: BTreeSet<_> = sources.iter().flat_map(|source| names(std::slice::from_ref(source))).collect();
    assert_eq!(names(&program.units.sources_for(program.units.iter())), alone);
    assert!(!alone.iter().any(|(_, rule)| rule == "a2" || rule == "b"));
    // This is why sets are expanded: otherwise libyara counts `a1` once per namespace, and `b` matches.
    assert_ne!(names(&sources), alone, "libyara was fixed, so sets no longer need to be expanded");
}

#[test]
fn combined_parts_match_like_separate_parts() {
    let first =
        [source("n", "global rule g { condition: filesize > 3 } rule r { strings: $a = \"ab\" condition: $a }")];
    let second = [
        source("n", "rule r { strings: $a = \"b\" condition: $a } rule g { condition: false }"),
        source("o:p", "rule q { condition: true }"),
    ];
    let third = [source(
        "n",
        "import \"math\" global private rule g { condition: math.entropy(0, filesize) < 2 } rule z { condition: true }",
    )];
    let parts = [&first[..], &second, &third].map(|sources| Part { name: "part", sources });
    let together = compile(&parts).unwrap();
    assert_eq!(together.parts(), 3);
    for bytes in [&b""[..], b"b", b"ab", b"abcdefgh", b"ab ab ab"] {
        let alone: Vec<_> = parts
            .iter()
            .enumerate()
            .flat_map(|(part, sources)| {
                let found = hits(&compile(&[*sources]).unwrap(), bytes);
                found.into_iter().map(move |hit| Hit { part, ..hit })
            })
            .collect();
        assert_eq!(hits(&together, bytes), alone, "{bytes:?}");
    }
    assert!(hits(&together, b"b").iter().any(|hit| (hit.part, &hit.namespace[..]) == (1, "o:p")));
}

#[test]
fn compile_failure_names_the_failing_parts() {
    let good = [source("n", "rule r { condition: true }")];
    let bad = [source("ok", "rule r { condition: true }"), source("x", "rule r {\n condition: nope }")];
    let odd = [source("y", "rule r { meta: m = \"\\xff\" condition: true }")];
    let part = |name, sources| Part { name, sources };
    let failure = compile(&[part("good", &good), part("bad", &bad), part("odd", &odd)]).unwrap_err();
    assert_eq!(
        failure.parts.iter().map(|part| (part.part, &part.name[..])).collect::<Vec<_>>(),
        [(1, "bad"), (2, "odd")]
    );
    assert_eq!(failure.parts[0].message, "x: line 2: undefined identifier \"nope\"");
    assert!(failure.to_string().contains("odd: y: a metadata value must be UTF-8"));
    assert!(compile(&[part("good", &good)]).is_ok());
}

#[test]
fn empty_program_matches_nothing() {
    assert!(hits(&compile(&[]).unwrap(), b"x").is_empty());
}

#[test]
#[cfg(feature = "bundled-libyara")]
fn notice_names_the_bundled_libyara_version() {
    let notice = std::fs::read_to_string(testkit::package_path("../../NOTICE")).unwrap();
    assert!(notice.contains(&format!("libyara {},", engine::engine_version())));
}

/// Returns a 4 KiB 64-bit ELF executable with `marked` at its entry point, which is at offset `entry`.
fn program(entry: u16) -> Vec<u8> {
    let mut file = vec![0; 4096];
    let mut put = |at: usize, bytes: &[u8]| file[at..at + bytes.len()].copy_from_slice(bytes);
    put(0, b"\x7fELF\x02\x01\x01");
    put(16, &[2, 0, 0x3e, 0, 1]); // an executable, for x86-64
    put(24, &(0x40_0000 + u64::from(entry)).to_le_bytes());
    put(32, &64_u64.to_le_bytes()); // the only program header follows the ELF header
    put(52, &[64, 0, 56, 0, 1]);
    put(64, &[1, 0, 0, 0, 5]);
    put(80, &0x40_0000_u64.to_le_bytes());
    put(104, &4096_u64.to_le_bytes());
    put(usize::from(entry), b"marked");
    file
}

#[test]
fn entry_point_is_reset_between_files() {
    let compiled = compiled(&[source("n", "rule packed { strings: $a = \"marked\" condition: $a at entrypoint }")]);
    let mut scanner = compiled.scanner().unwrap();
    for entry in [0x200, 0x800, 0x400] {
        let file = program(entry);
        let vars = FileVars::new(b"program", file.len() as u64);
        assert_eq!(scanner.scan_mem(&file, &vars, TIMEOUT).unwrap().len(), 1, "{entry:#x}");
    }
}
