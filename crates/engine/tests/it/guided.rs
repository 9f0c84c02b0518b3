//! Compares guided scans with libyara's own search, down to each match's offset, length, data and XOR key.

use engine::{FileVars, Hit, PrefilterMode, Program, Reporting};
use rules::Units;
use testkit::Rng;

use crate::{TIMEOUT, loaded, source};

const LETTERS: &[u8] = b"aabbcAB01_ -";

fn letters(rng: &mut Rng, max: usize) -> String {
    (0..=rng.index(max)).map(|_| char::from(rng.pick(LETTERS))).collect()
}

fn regex(rng: &mut Rng, depth: u32) -> String {
    let term = |rng: &mut Rng| {
        let item = match rng.index(12) {
            0 if depth > 0 => format!("({}|{})", regex(rng, depth - 1), regex(rng, depth - 1)),
            1 if depth > 0 => format!("({})", regex(rng, depth - 1)),
            2 | 3 => rng.pick(&["[ab]", "[^a]", "[a-c0]", "[^A-B]", r"[\w-]", r"\x00", "."]).to_owned(),
            4 => rng.pick(&[r"\w", r"\W", r"\d", r"\D", r"\s", r"\S"]).to_owned(),
            5 if rng.one_in(2) => return rng.pick(&[r"\b", r"\B", "^", "$"]).to_owned(),
            _ => letters(rng, 4),
        };
        let repeats = ["?", "*", "+", "{2}", "{3}", "{5}", "{0,2}", "{1,3}", "{2,5}", "{4,30}", "{,4}", "{3,}"];
        if rng.one_in(3) { item + rng.pick(&repeats) + "@" } else { item }
    };
    (0..=rng.index(4)).map(|_| term(rng)).collect()
}

fn hex(rng: &mut Rng) -> String {
    let byte = |rng: &mut Rng| format!("{:02x}", rng.pick(LETTERS));
    let item = |rng: &mut Rng| match rng.index(12) {
        0 => rng.pick(&["??", "6?", "?1", "~61", "~?2", "00"]).to_owned(),
        1 => format!("{} {}", rng.pick(&["[2]", "[0-3]", "[2-9]", "[30]", "[0-300]", "[250-]"]), byte(rng)),
        2 => format!("( {} {} | {} )", byte(rng), byte(rng), byte(rng)),
        _ => byte(rng),
    };
    let items: Vec<_> = (0..rng.index(8)).map(|_| item(rng)).collect();
    format!("{{ {} {} }}", byte(rng), items.join(" "))
}

fn pattern(rng: &mut Rng) -> String {
    let widths = rng.pick(&["", "", " wide", " ascii wide"]);
    let word = rng.pick(&["", "", " fullword"]);
    match rng.index(8) {
        0 | 1 => hex(rng),
        2 => format!("\"{}\"{widths}{word}{}", letters(rng, 12), rng.pick(&["", " nocase"])),
        3 => format!("\"{}\"{widths}{word}{}", letters(rng, 7), rng.pick(&["", " xor", " xor(1-3)"])),
        4 if rng.one_in(2) => format!("\"aab{}\"{widths} {}", letters(rng, 3), rng.pick(&["base64", "base64wide"])),
        _ => {
            // libyara requires all repetitions of an expression to be equally greedy.
            let text = regex(rng, 2).replace('@', rng.pick(&["", "?"]));
            format!("/{text}/{}{widths}{word}", rng.pick(&["", "", "i", "s"]))
        }
    }
}

fn rule(rng: &mut Rng, number: usize) -> String {
    let condition = rng.pick(&["#a >= 0", "#a >= 0", "$a", "$a at 0 or true", "$a at 3 or true", "not $a"]);
    format!("rule r{number} {{ strings: $a = {} condition: {condition} }}\n", pattern(rng))
}

/// Returns runs of letters in the encodings that patterns can ask for, separated by `gap` other bytes.
fn file(rng: &mut Rng, runs: usize, gap: usize) -> Vec<u8> {
    let mut file = Vec::new();
    for _ in 0..runs {
        let text = match rng.index(8) {
            0 => rng.pick(&["YWFiYW", "FhYm", "hYWJh", "\n"]).to_owned(),
            1 => letters(rng, 2).repeat(rng.index(12)),
            _ => letters(rng, 24),
        };
        let (width, key) = (rng.pick(&[1, 1, 2]), rng.pick(&[0, 0, 0, 0, 1, 0x20, 0xf0]));
        file.extend(text.bytes().flat_map(|byte| [byte ^ key, key].into_iter().take(width)));
        file.extend((0..gap).map(|_| rng.byte() | 0x80));
    }
    file
}

fn units(text: &str) -> Units {
    rules::program(&rules::split(vec![source("n", text)]), None).units
}

/// Returns all hits with all their matches, and the rules that failed.
fn scan(program: &Program, bytes: &[u8], first_matches: bool) -> (Vec<Hit>, Vec<String>) {
    let mut scanner =
        program.scanner().reporting(Reporting { every_match: true, first_matches, ..Reporting::default() });
    let hits = scanner.scan_mem(bytes, &FileVars::new(b"file", bytes.len() as u64), TIMEOUT).unwrap();
    (hits, scanner.take_rule_failures().into_iter().map(|failure| failure.rule).collect())
}

#[test]
fn generated_patterns_have_the_same_matches() {
    // `cargo xtask prefilter` multiplies the full budget.
    let seeds: u64 =
        std::env::var("DRAGNET_GUIDE_SEEDS").map_or(testkit::budget(4, 40), |seeds| seeds.parse().unwrap());
    let mut patterns_that_matched = 0;
    for seed in 0..seeds {
        let mut rng = Rng::new(seed);
        let mut rules: Vec<_> = (0..40).map(|number| rule(&mut rng, number)).collect();
        rules.retain(|text| engine::compile(&[engine::Part { name: "", sources: &[source("n", text)] }]).is_ok());
        let units = units(&rules.concat());
        let (guided, plain) = (loaded(&units, PrefilterMode::Strict), loaded(&units, PrefilterMode::Off));
        // The last file is large enough for the multi-literal filter, and has several blocks.
        for (runs, gap) in [(1, 0), (2, 0), (3, 0), (60, 0), (60, 1), (60, 700)] {
            let (bytes, first_matches) = (file(&mut rng, runs, gap), rng.one_in(8));
            let (mut found, failed) = scan(&guided, &bytes, first_matches);
            let (expected, failed_too) = scan(&plain, &bytes, first_matches);
            assert!(failed.iter().all(|rule| failed_too.contains(rule)), "seed {seed}: {failed:?} failed");
            // libyara can run out of fibers in a verification that the guide skips.
            found.retain(|hit| !failed_too.contains(&hit.rule));
            if let Some(hit) =
                found.iter().chain(&expected).find(|hit| !(found.contains(hit) && expected.contains(hit)))
            {
                let text = rules.iter().find(|text| text.starts_with(&format!("rule {} ", hit.rule))).unwrap();
                panic!("seed {seed}: {text} has other matches in {}", bytes.escape_ascii());
            }
            patterns_that_matched += expected.iter().filter(|hit| !hit.matches.is_empty()).count() as u64;
        }
    }
    assert!(patterns_that_matched > 20 * seeds, "only {patterns_that_matched} patterns matched");
}

#[test]
fn shared_program_evaluates_only_candidates_and_their_dependencies() {
    let units = units(
        r#"global rule small { condition: filesize < 100000 }
        private rule marked { strings: $a = "mark" condition: $a }
        rule unmarked { strings: $a = "first-needle" condition: $a and not marked }
        rule endless {
            strings: $a = "second-needle"
            condition: for all i in (0..filesize * filesize * filesize) : (i >= 0) and $a
        }"#,
    );
    let program = loaded(&units, PrefilterMode::Strict);
    let names = |bytes: &[u8]| scan(&program, bytes, false).0.into_iter().map(|hit| hit.rule).collect::<Vec<_>>();
    assert_eq!(names(b"first-needle second-needle"), ["endless", "small", "unmarked"]);
    // `endless` would time out on these files.
    let padded = |text: &str| [text.as_bytes(), &[b'.'; 50_000]].concat();
    for (text, expected) in [("first-needle", &["small", "unmarked"][..]), ("first-needle mark", &["small"])] {
        assert_eq!(scan(&program, &padded(text), false).1, [""; 0]);
        assert_eq!(names(&padded(text)), expected);
    }
}

#[test]
fn unit_that_failed_a_self_check_has_the_same_matches() {
    let units = units(r#"rule one { strings: $a = /ne+dle/ condition: $a } rule two { condition: one }"#);
    let unfiltered = units.without_preconditions_for(&[units.get(0).digest].into());
    assert!(unfiltered.is_unfiltered(unfiltered.get(0)) && !unfiltered.is_unfiltered(unfiltered.get(1)));
    let found = scan(&loaded(&unfiltered, PrefilterMode::Strict), b"a needle", false);
    assert_eq!(found.0.len(), 2);
    assert_eq!(found, scan(&loaded(&units, PrefilterMode::Off), b"a needle", false));
}

#[test]
fn file_with_too_many_atoms_is_searched_by_libyara() {
    let units = units(r#"rule zeros { strings: $a = { 00 00 } $b = "needle" condition: $a and $b }"#);
    let bytes = [&vec![0; 5 << 20][..], b"needle"].concat();
    let hits = crate::program_hits(&loaded(&units, PrefilterMode::Strict), &bytes);
    assert_eq!(hits[0].matches.last().map(|found| (&found.pattern[..], found.offset)), Some(("$b", 5 << 20)));
}

#[test]
fn exhaustive_search_has_the_same_matches_as_libyara() {
    let units = units(
        r#"rule zeros { strings: $a = { 00 00 } private condition: $a }
        rule overlapping { strings: $a = "abab" $b = "bab" nocase $c = /b(ab|a)c?/ $d = "b" condition: all of them }
        rule ends { strings: $a = "head" $b = { 74 61 [1-2] 6C } condition: $a at 0 and $b }
        rule without_patterns { condition: filesize > 0 }"#,
    );
    let bytes = [&b"head aababAbabac"[..], &vec![0; 5 << 20], b"abaabab tail"].concat();
    let [exhaustive, plain] =
        [PrefilterMode::Strict, PrefilterMode::Off].map(|mode| crate::program_hits(&loaded(&units, mode), &bytes));
    assert_eq!(exhaustive.len(), 4);
    assert_eq!(exhaustive, plain);
}
