//! Tests which rules of the running version survive an update that breaks them.

use std::cell::Cell;

use super::*;

const MARKER: &str = "rule marker { strings: $a = \"moth\" condition: $a }\n";
const BROKEN: &str = "rule marker { strings: $a = \"moth\" condition: $a and unknown }\n";
const OTHER: &str = "rule other { condition: filesize == 2 }\n";
const NEVER: &str = "rule never { condition: unknown }\n";

thread_local! {
    /// The number of times that the current test has called [`assert_keeps`].
    static CASES: Cell<u32> = const { Cell::new(0) };
}

/// A feed that applies every update.
struct Feed {
    engine: Engine,
    running: String,
}

impl Feed {
    fn new(engine: Engine, files: &[(&str, &str)]) -> Self {
        let mut feed = Self { engine, running: String::new() };
        feed.update(files);
        feed
    }

    /// Applies rule files beside a valid one. Returns the kept and the lost rules.
    fn update(&mut self, files: &[(&str, &str)]) -> [String; 2] {
        let (rules, includes): (Vec<_>, Vec<_>) = files.iter().copied().partition(|(path, _)| path.ends_with(".yar"));
        self.apply(plain(&[&rules[..], &[("z.yar", RULE)]].concat(), &includes), true)
    }

    fn apply(&mut self, files: Files, skip_invalid: bool) -> [String; 2] {
        let (engine, running, definitions) = (self.engine, self.running.clone(), vec!["level=3".to_owned()]);
        let compiled =
            crate::bundle::compile(Bundle { files, definitions, skip_invalid, hash_lists: false, engine, running })
                .unwrap();
        self.running = compiled.artifact;
        let sources: Vec<_> = self.artifact().sources.iter().map(LoadedSource::from_source).collect();
        let problems = engine::check_each(engine, &sources, &[]).concat();
        assert!(problems.iter().all(|it| it.severity != Severity::Error), "{problems:?}");
        let kept = compiled.report.last_valid().map_or("", |message| message.split_once(": ").unwrap().1);
        [kept.to_owned(), compiled.lost_rules.unwrap_or_default()]
    }

    fn artifact(&self) -> RulesetArtifact {
        serde_json::from_str(&self.running).unwrap()
    }
}

/// Asserts that `broken` changes no unit, also when it is repeated, and that a fix and a removal then take effect.
#[track_caller]
fn assert_keeps(valid: &[(&str, &str)], broken: &[(&str, &str)], kept: &str) {
    // YARA-X compiles slowly without optimization, so the small budget gives it only some cases.
    let stride = testkit::budget(5, 1);
    let uses_yara_x = CASES.replace(CASES.get() + 1).is_multiple_of(stride);
    for engine in Engine::ALL.into_iter().filter(|engine| uses_yara_x || *engine == Engine::Libyara) {
        let mut feed = Feed::new(engine, valid);
        let first = feed.artifact();
        assert_eq!(feed.update(broken), [kept, ""], "{engine}: {broken:?}");
        let second = feed.artifact();
        assert_eq!(second.unit_digests(), first.unit_digests(), "{engine}: {broken:?}");
        assert_eq!(feed.update(broken), [kept, ""], "{engine}: {broken:?}");
        assert_eq!(feed.artifact(), second);
        assert_eq!(feed.update(valid), ["", ""]);
        assert_eq!(feed.artifact(), first);
        feed.update(broken);
        assert_eq!(feed.update(&[]), ["", ""]);
        assert_eq!(rule_names(&feed.artifact()), ["z:a"]);
    }
}

#[test]
fn rules_survive_every_kind_of_damage_to_their_file() {
    let valid = format!("{MARKER}{OTHER}");
    for (broken, kept) in [
        (format!("{BROKEN}{OTHER}"), "n:marker"),
        (valid.replacen('}', "", 1), "n:marker"),
        (valid.replacen('{', "", 1), "n:marker"),
        (valid.replace("marker", "marker-2").replace("moth", "bee"), "n:marker"),
        (BROKEN.replace("marker", "renamed") + OTHER, "n:marker"),
        (format!("import \"newer\"\n{}{OTHER}", BROKEN.replace("unknown", "newer.flag")), "n:marker"),
        (format!("/* {valid}"), "n:marker, n:other"),
        ("rule marker { strings: $a = { 01 02 }".to_owned(), "n:marker, n:other"),
        ("import \"p".to_owned(), "n:marker, n:other"),
        (valid.replace("moth\"", "moth").replace('\n', " "), "n:marker, n:other"),
        (valid[..30].to_owned(), "n:marker, n:other"),
        (format!("include \"missing.yar\"\n{valid}"), "n:marker, n:other"),
        (format!("global {NEVER}{valid}"), "n:marker, n:other"),
        ("<html>Not Found</html>".to_owned(), "n:marker, n:other"),
        ("\u{7f}ELF\0\0\0".to_owned(), "n:marker, n:other"),
    ] {
        assert_keeps(&[("n.yar", &valid)], &[("n.yar", &broken)], kept);
    }
    assert_keeps(&[("n.yar", &format!("{MARKER}stray"))], &[("n.yar", "Not Found")], "n:marker");
}

#[test]
fn rules_survive_with_what_they_depend_on() {
    let user = "rule user { condition: marker and level == 3 }\n";
    for modifier in ["", "private", "global", "private global"] {
        let [valid, broken] = [MARKER, BROKEN].map(|rule| format!("{modifier} {rule}{user}"));
        assert_keeps(&[("n.yar", &valid)], &[("n.yar", &broken)], "n:marker, n:user");
    }
    assert_keeps(&[("n.yar", &format!("private {MARKER}{user}"))], &[("n.yar", user)], "n:user");
    let shared = format!("import \"math\" global {OTHER}{MARKER}");
    let [valid, broken] =
        ["math.min(1, 2) == 1", "unknown"].map(|it| format!("{shared}rule user {{ condition: marker and {it} }}"));
    assert_keeps(&[("n.yar", &valid)], &[("n.yar", &broken)], "n:user");
    let of_module = "rule user { condition: math.entropy(0, filesize) > 7 }";
    assert_keeps(&[("n.yar", &format!("import \"math\" {of_module}"))], &[("n.yar", of_module)], "n:user");

    let main = format!("include \"base.inc\"\n{user}");
    let valid = [("m.yar", main.as_str()), ("n.yar", main.as_str()), ("base.inc", MARKER)];
    assert_keeps(&valid, &[valid[0], valid[1], ("base.inc", BROKEN)], "m:marker, m:user, n:marker, n:user");
    assert_keeps(&valid, &valid[..2], "m:marker, m:user, n:marker, n:user");
}

#[test]
fn rule_that_breaks_while_it_moves_stays_in_its_namespace_until_it_is_fixed() {
    assert_keeps(&[("old.yar", MARKER)], &[("new.yar", BROKEN)], "old:marker");
    let mut feed = Feed::new(Engine::Libyara, &[("old.yar", MARKER)]);
    feed.update(&[("new.yar", BROKEN)]);
    assert_eq!(feed.update(&[("new.yar", MARKER), ("old.yar", "stray text")]), ["", ""]);
    assert_eq!(rule_names(&feed.artifact()), ["new:marker", "z:a"]);
}

#[test]
fn rules_that_were_never_valid_prevent_no_removal() {
    let mut feed = Feed::new(Engine::Libyara, &[("n.yar", MARKER)]);
    let mention = NEVER.replace("condition", "meta:\nnote = \"unlike rule marker\"\ncondition");
    assert_eq!(feed.update(&[("n.yar", &mention)]), ["", ""]);

    let with_old_errors = |feed: &mut Feed, rule: &str| {
        feed.update(&[
            ("n.yar", &format!("{rule}{OTHER}stray text")),
            ("namesake.yar", &NEVER.replace("never", "other")),
        ])
    };
    with_old_errors(&mut feed, MARKER);
    assert_eq!(with_old_errors(&mut feed, BROKEN), ["n:marker", ""]);
    assert_eq!(with_old_errors(&mut feed, ""), ["", ""]);
    assert_eq!(feed.update(&[("namesake.yar", &NEVER.replace("never", "other"))]), ["", ""]);
    assert_eq!(rule_names(&feed.artifact()), ["z:a"]);
}

#[test]
fn rule_is_lost_if_its_last_valid_form_would_not_compile_or_mean_something_else() {
    let valid = format!("{MARKER}rule user {{ condition: marker }}");
    let changed = valid.replace("moth", "bee").replace("marker }", "unknown }");
    for (broken, kept) in [(&valid[MARKER.len()..], ""), (changed.as_str(), "n:user")] {
        assert_eq!(Feed::new(Engine::Libyara, &[("n.yar", &valid)]).update(&[("n.yar", broken)]), [kept, "n:user"]);
    }
    let only_yara_x = [("n.yar", "rule newer { condition: with size = filesize : (size == 1) }")];
    let mut feed = Feed { engine: Engine::Libyara, ..Feed::new(Engine::YaraX, &only_yara_x) };
    assert_eq!(feed.update(&only_yara_x), ["", "n:newer"]);
}

#[test]
fn rule_is_lost_if_another_takes_its_name() {
    let namesake = &MARKER.replace("moth", "bee")[..];
    for engine in Engine::ALL {
        for (rules, lost) in
            [([namesake, MARKER], "n:marker"), ([MARKER, namesake], ""), ([MARKER, MARKER], ""), ([namesake, ""], "")]
        {
            assert_eq!(Feed::new(engine, &[("n.yar", MARKER)]).update(&[("n.yar", &rules.concat())]), ["", lost]);
        }
    }
}

#[test]
fn hash_survives_damage_to_its_line_but_not_its_removal() {
    let [hash, second, third] = [b"1", b"2", b"3"].map(|it| types::Digest::of(it).to_string());
    let list = |line: &str| format!("{second}\n{line}\n{third}\n");
    for line in
        [hash[..50].to_owned(), hash[1..].to_owned(), format!("{hash}0"), format!("{}?{}", &hash[..20], &hash[21..])]
    {
        assert_keeps(&[("n.yar", &list(&hash))], &[("n.yar", &list(&line))], &format!("n:sha256_{hash}"));
    }
    let mut feed = Feed::new(Engine::Libyara, &[("n.yar", &list(&hash))]);
    assert_eq!(feed.update(&[("n.yar", &list(&format!("# {hash}\n{}", "ab".repeat(31))))]), ["", ""]);
}

#[test]
fn list_in_a_zip_survives_while_it_is_unreadable() {
    let (first, second) = ("ab".repeat(32), "cd".repeat(32));
    let mut feed = Feed { engine: Engine::Libyara, running: String::new() };
    let mut apply = |files: &[(&str, &str)]| feed.apply(Files::Zip(zip(files, &[])), false);
    apply(&[("v1/a.txt", &first), ("v1/b.txt", &second)]);
    for text in ["rate limit exceeded", "%PDF-1.4", &second[1..]] {
        assert_eq!(apply(&[("v2/a.txt", &first), ("v2/b.txt", text)]), [&format!("b.txt:sha256_{second}"), ""]);
    }
    assert_eq!(apply(&[("v3/a.txt", &first)]), ["", ""]);
}
