//! Tests uncommon rule forms (global rules, rule references, counts, loops, `none of`) on random files of a few words.

use std::collections::BTreeMap;

use engine::{FileVars, Hit, PrefilterMode};
use rules::{program, split};
use testkit::Rng;

use crate::{TIMEOUT, index::IndexCheck, loaded, source};

pub(crate) const PLAIN: &str = r#"
import "pe"
private rule hidden { strings: $a = "alphabet" condition: $a }
rule names_hidden { strings: $b = "betatest" condition: hidden and $b }
rule names_not_hidden { strings: $b = "betatest" condition: not hidden and $b }
rule only_size { condition: filesize > 60 and filesize < 90 }
rule odd_size { condition: filesize - 3 * 7 == uint8(0) - 0x20 }
rule counts { strings: $a = "alphabet" $b = "betatest" condition: #a > 1 and #b == 0 }
rule counts_none { strings: $a = "alphabet" condition: #a < 1 }
rule counts_in { strings: $a = "alphabet" condition: #a in (10..60) >= 1 }
rule sums { strings: $a = "alphabet" $b = "betatest" $c = "gammaray" condition: #a + #b > #c }
rule sums_more { strings: $a = "alphabet" $b = "betatest" $c = "gammaray" condition: #a + #b >= #c }
rule places { strings: $a = "alphabet" $b = "betatest" condition: @a < @b }
rule reads { strings: $a = "alphabet" condition: uint8(@a + 8) == 0x62 }
rule loop_any { strings: $a = "alphabet" $b = "betatest" condition: for any of them : ( $ at 0 ) }
rule loop_all { strings: $a = "alphabet" $b = "betatest" condition: for all of ($a, $b) : ( # > 0 ) }
rule loop_two { strings: $a1 = "alphabet" $a2 = "betatest" $a3 = "gammaray" condition: for 2 of ($a*) : ( @ > 5 ) }
rule loop_values { strings: $a = "alphabet" condition: for any i in (1..3) : ( @a[i] > 30 ) }
rule loop_values_all { strings: $a = "alphabet" condition: for all i in (1..#a) : ( @a[i] > 10 ) }
rule set_two { strings: $a1 = "alphabet" $a2 = "betatest" $a3 = "gammaray" condition: 2 of ($a*) }
rule set_twice { strings: $a1 = "alphabet" $a2 = "betatest" condition: 2 of ($a1, $a1, $a2) }
rule set_share { strings: $a1 = "alphabet" $a2 = "betatest" $a3 = "gammaray" condition: 50% of them }
rule set_none { strings: $a1 = "alphabet" $a2 = "betatest" condition: none of them }
rule set_at { strings: $a1 = "alphabet" $a2 = "betatest" condition: any of them at 0 }
rule set_in { strings: $a1 = "alphabet" $a2 = "betatest" condition: all of them in (0..40) }
rule not_test { condition: not uint16(0) == 0x6c61 and not filesize < 50 }
rule not_set { strings: $a = "gammaray" condition: not any of them and filesize > 70 }
rule defined_place { strings: $a = "alphabet" condition: defined @a }
rule not_defined_place { strings: $a = "alphabet" condition: not defined @a }
rule wide_text { strings: $a = "omega" wide condition: $a }
rule nocase_text { strings: $a = "OmEgA" nocase fullword condition: $a }
rule short_text { strings: $a = "zq" $b = "qz" condition: $a and $b }
rule xor_text { strings: $a = "secretword" xor(1-3) condition: $a }
rule base64_text { strings: $a = "secretword" base64 condition: $a }
rule base64_wide_text { strings: $a = "secretword" base64wide condition: $a }
rule hex_jump { strings: $a = { 61 6c 70 [0-12] 62 65 74 61 } condition: $a }
rule hex_ways { strings: $a = { 61 6c ( 70 68 | 71 | 70 [1-3] 61 62 ) ?? 62 } condition: $a }
rule hex_not { strings: $a = { 61 6c ~70 68 } condition: $a }
rule regex_ways { strings: $a = /(alp|gam)[a-z]{2,9}(ray|bet)\b/ condition: $a }
rule regex_option { strings: $a = /beta(te)?st?a/ condition: $a }
rule regex_wide { strings: $a = /om[eg]+a/ wide ascii nocase condition: $a }
rule by_name { condition: filename == "7.bin" or filename endswith "3.bin" }
rule by_name_regex { strings: $a = "alphabet" condition: filename matches /[0-4]\.bin/ and $a }
rule named { condition: wide_text or nocase_text }
rule named_some { condition: 2 of (set_two, set_share, wide_text) }
rule named_prefix { condition: any of (regex_*) }
rule counts_more { strings: $a = "alphabet" xor(0-1) $b = "alphabet" condition: #a > #b }
rule counts_more_words { strings: $a = "omega" xor(0-32) $b = "omega" fullword $c = "alphabet" condition: #a + #c > #b + #c }
rule pe_flag { condition: pe.is_pe or filesize == 66 }
rule always { condition: true }
rule never { condition: false }
"#;

pub(crate) const WITH_GLOBALS: &str = r#"
rule before { strings: $a = "alphabet" condition: $a }
global rule small { condition: filesize < 100 }
global private rule has_word { strings: $a = "betatest" $b = "omega" nocase condition: any of them }
rule after { condition: filesize > 20 }
rule after_not { strings: $a = "gammaray" condition: not $a }
"#;

/// Rules that are never reported: the private ones, and one that cannot match.
const NEVER_REPORTED: [&str; 3] = ["has_word", "hidden", "never"];

const WORDS: [&[u8]; 19] = [
    b"alphabet",
    b"betatest",
    b"gammaray",
    b"omega",
    b"OMEGA",
    b"o\0m\0e\0g\0a\0",
    b"alp",
    b"beta",
    b"zq",
    b"qz",
    b" ",
    b"\n",
    b"\0\0",
    b"MZ",
    b"rdbsduvnse",
    b"c2VjcmV0d29yZ",
    b"c\x002\0V\0j\0c\0m\0V\x000\0d\x002\x009\0y\0Z\0",
    b"al\x01h",
    b"`mqi`cdu",
];

pub(crate) fn file(rng: &mut Rng) -> Vec<u8> {
    let mut bytes: Vec<u8> = (0..rng.index(14)).flat_map(|_| WORDS[rng.index(WORDS.len())]).copied().collect();
    if rng.index(9) == 0 {
        bytes.extend(vec![0; rng.index(9000)]);
        bytes.extend(WORDS[rng.index(WORDS.len())]);
    }
    bytes
}

#[test]
fn prefilter_preserves_results_for_every_rule_form() {
    let program = program(&split(vec![source("plain", PLAIN), source("governed", WITH_GLOBALS)]), None);
    let (all, prefiltered) =
        (loaded(&program.units, PrefilterMode::Off), loaded(&program.units, PrefilterMode::Strict));
    let (mut all, mut prefiltered) = (all.scanner(), prefiltered.scanner());
    let (mut rng, index) = (Rng::new(4711), IndexCheck::new(&program.units));
    let (mut found, mut skipped): (BTreeMap<String, usize>, usize) = (BTreeMap::new(), 0);
    let files = std::env::var("DRAGNET_FORM_FILES")
        .ok()
        .and_then(|files| files.parse().ok())
        .unwrap_or(testkit::budget(600, 4_000));
    for number in 0..files {
        let bytes = file(&mut rng);
        let vars = FileVars::new(format!("/x/{}.bin", number % 50).as_bytes(), bytes.len() as u64);
        let counts = |hit: &Hit| program.owners.get(&hit.namespace, &hit.rule).is_some();
        let mut expected = all.scan_mem(&bytes, &vars, TIMEOUT).unwrap();
        expected.retain(counts);
        let hits = prefiltered.scan_mem(&bytes, &vars, TIMEOUT).unwrap();
        assert_eq!(hits, expected, "{:?}", String::from_utf8_lossy(&bytes));
        index.assert_finds(&expected, &bytes, &vars);
        skipped += program.units.len() - prefiltered.last_candidates().len();
        for hit in hits {
            *found.entry(hit.rule).or_default() += 1;
        }
    }
    let rules = program.units.iter().flat_map(|unit| &unit.rules);
    let unreported: Vec<_> = rules.filter(|rule| !found.contains_key(*rule)).collect();
    assert_eq!(unreported, NEVER_REPORTED);
    assert!(skipped > files * program.units.len() / 2, "{skipped} of {}", files * program.units.len());
}
