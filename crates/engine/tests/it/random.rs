//! Tests that incremental rescans equal full scans, using generated rulesets and random edits from fixed seeds.
//!
//! The test has passed with 60 seeds of 60 edits each, which takes 3 minutes.

use std::fmt::Write as _;

use engine::{Part, compile};
use rules::split;
use testkit::Rng;
use types::RulesetSource;

use crate::delta::{assert_delta, samples};

#[derive(Clone)]
pub(crate) struct Rule {
    name: String,
    modifiers: &'static str,
    pattern: &'static str,
    condition: String,
    comment: usize,
}

type Source = (String, Vec<Rule>);

fn name(rng: &mut Rng) -> String {
    format!("{}{}", rng.pick(&["a_", "b_", "c_", "ab_"]), rng.index(12))
}

fn condition(rng: &mut Rng, earlier: &[Rule]) -> String {
    let mut condition = "$s".to_owned();
    for _ in 0..rng.index(3) {
        let joined = rng.pick(&[" and ", " or ", " and not "]);
        let atom = match rng.index(7) {
            0 | 1 if !earlier.is_empty() => earlier[rng.index(earlier.len())].name.clone(),
            2 | 3 if !earlier.is_empty() => {
                let prefix = earlier[rng.index(earlier.len())].name.split('_').next().unwrap().to_owned();
                format!("{} of ({prefix}_*)", rng.pick(&["any", "all", "2", "none"]))
            }
            4 => format!("filesize > {}", rng.index(20)),
            5 => "math.entropy(0, filesize) > 2".to_owned(),
            _ => rng.pick(&["#s > 1", "filename == \"sample.bin\"", "for any i in (1..#s) : (@s[i] > 3)"]).to_owned(),
        };
        write!(condition, "{joined}{atom}").unwrap();
    }
    condition
}

fn rule(rng: &mut Rng, earlier: &[Rule]) -> Rule {
    Rule {
        name: name(rng),
        modifiers: match rng.index(12) {
            0 => "global ",
            1 => "private ",
            2 => "global private ",
            _ => "",
        },
        pattern: ["\"alpha\"", "\"beta\"", "\"gamma\"", "/al?pha/", "{ 61 6c ?? 68 }", "\"a\""][rng.index(6)],
        condition: condition(rng, earlier),
        comment: 0,
    }
}

pub(crate) fn render(sources: &[Source]) -> Vec<RulesetSource> {
    let text = |rules: &[Rule]| {
        let mut text = "import \"math\"\n".to_owned();
        for Rule { name, modifiers, pattern, condition, comment } in rules {
            let blanks = " ".repeat(*comment);
            writeln!(
                text,
                "{modifiers}rule {name} {{ //{comment}\n{blanks}strings: $s = {pattern} condition: {condition} }}"
            )
            .unwrap();
        }
        text
    };
    let shown = sources.iter().filter(|(_, rules)| !rules.is_empty());
    shown.map(|(name, rules)| RulesetSource { namespace: name.clone(), text: text(rules) }).collect()
}

pub(crate) fn edit(rng: &mut Rng, sources: &mut [Source]) {
    let at = rng.index(sources.len());
    let rules = &mut sources[at].1;
    let position = rng.index(rules.len().max(1));
    match rng.index(9) {
        _ if rules.is_empty() => rules.push(rule(rng, &[])),
        0 => {
            let added = rule(rng, &rules[..position]);
            rules.insert(position, added);
        }
        1 => rules[position] = rule(rng, &rules[..position]),
        2 => {
            rules.remove(position);
        }
        3 => rules[position].name = name(rng),
        4 => rules[position].comment += 1,
        5 => rules[position].condition = condition(rng, &rules[..position]),
        6 => {
            let other = rng.index(rules.len());
            rules.swap(position, other);
        }
        7 => rules[position].modifiers = ["", "global ", "private "][rng.index(3)],
        _ => sources[at].0 = format!("file{}", rng.index(20)),
    }
}

fn is_valid(sources: &[RulesetSource]) -> bool {
    let mut names: Vec<_> = sources.iter().map(|source| &source.namespace).collect();
    names.sort();
    names.dedup();
    // Compile each source separately, as `check` does. Together, libyara would count set members twice.
    let compiles =
        |source: &RulesetSource| compile(&[Part { name: "", sources: std::slice::from_ref(source) }]).is_ok();
    names.len() == sources.len() && !sources.is_empty() && sources.iter().all(compiles)
}

#[test]
fn incremental_rescans_equal_full_scans_after_random_edits() {
    let (mut steps, mut new, mut all) = (0, 0, 0);
    let seeds: usize = testkit::budget(2, 10);
    for seed in 0..seeds as u64 {
        let mut rng = Rng::new(seed);
        let mut sources: Vec<Source> = (0..3).map(|index| (format!("file{index}"), Vec::new())).collect();
        let mut current = split(vec![RulesetSource {
            namespace: "file0".to_owned(),
            text: "rule a_0 { condition: true }".to_owned(),
        }]);
        for _ in 0..40 {
            let mut edited = sources.clone();
            for _ in 0..=rng.index(3) {
                edit(&mut rng, &mut edited);
            }
            if !is_valid(&render(&edited)) {
                continue;
            }
            let next = split(render(&edited));
            assert!(next.units.iter().all(|unit| !unit.ranges.is_empty()), "all can be split: {:#?}", next.sources);
            steps += 1;
            new += assert_delta(&current, &next, &samples());
            all += next.units.len();
            (sources, current) = (edited, next);
        }
    }
    assert!(steps > 6 * seeds && all > 30 * seeds, "too few generated rulesets compile: {steps} steps, {all} units");
    assert!(new * 2 < all, "edits changed too many units: {new} of {all}");
}

#[test]
fn mangled_rules_never_abort_the_process() {
    let seed_text = "import \"pe\"\ninclude \"x\"\nglobal rule a_1 : t { meta: m = \"é\\xc3\\xa9\" n = -1 strings: $a = \"x\\xff\" wide $b = /r[^x]+(a|b){2}/i $c = { 41 [2-4] ( 42 | 4? ) } condition: any of them or any of (a_*) and #a > 1 and pe.is_pe or for any i in (1..2) : (@a[i] > 1) }\n// é\nrule b { condition: a_1 }\n";
    let pieces = [
        "\"",
        "\\xff",
        "é",
        "import \"\u{1F600}",
        "{",
        "}",
        "(",
        "*)",
        "/",
        "*/",
        "/*",
        "\\",
        "\n",
        "meta:",
        "rule ",
        "$",
        "\u{feff}",
        "\0",
        "import \"\\xe9\"",
    ];
    let mut rng = Rng::new(7);
    let mut accepted = 0;
    let cases: usize = testkit::budget(210, 3000);
    for _ in 0..cases {
        let mut letters: Vec<char> =
            seed_text.replace("include \"x\"\n", ["", "include \"x\"\n"][rng.index(2)]).chars().collect();
        for _ in 0..rng.index(4) {
            let at = rng.index(letters.len());
            match rng.index(3) {
                0 => {
                    letters.remove(at);
                }
                1 => letters.swap(at, at / 2),
                _ => {
                    let chunk = rng.pick(&pieces);
                    letters.splice(at..at, chunk.chars());
                }
            }
        }
        let source = RulesetSource { namespace: "n".to_owned(), text: letters.iter().collect() };
        let artifact = split(vec![source.clone()]);
        artifact.validate().unwrap();
        let problems = engine::check(&[rules::LoadedSource::from_source(&source)]);
        accepted += usize::from(problems.is_ok());
        if let Err(problems) = problems {
            assert!(rules::render(&problems, false).contains("error"));
        } else {
            let program = rules::program(&artifact, None);
            crate::program_hits(&crate::loaded(&program.units, engine::PrefilterMode::default()), b"alpha x");
        }
    }
    let margin = cases / 30;
    assert!(
        (margin..cases - margin).contains(&accepted),
        "expected both valid and invalid sources; {accepted} were accepted"
    );
}
