//! Tests of hash lists beside rule files.

use types::FeedReport;

use super::*;

/// Returns a list with one hash of `digits` digits for each character.
fn hashes(characters: &str, digits: usize) -> String {
    characters.chars().map(|character| format!("{}\n", format!("{character}7").repeat(digits / 2))).collect()
}

fn update(others: &[(&str, &str)], hash_lists: bool, running: &str) -> Compiled {
    let files = plain(&[("main.yar", RULE)], others);
    let (definitions, engine, running) = (Vec::new(), Engine::Libyara, running.to_owned());
    crate::bundle::compile(Bundle { files, definitions, skip_invalid: false, hash_lists, engine, running }).unwrap()
}

/// Returns the namespace of each rule, sorted.
fn namespaces(compiled: &Compiled) -> Vec<String> {
    let names = rule_names(&serde_json::from_str(&compiled.artifact).unwrap());
    names.iter().map(|name| name.split_once(':').unwrap().0.to_owned()).collect()
}

#[test]
fn lists_that_are_not_loaded_share_one_message() {
    let (list, readme) =
        (hashes("a", 64), format!("The dropper has the hash {} and is signed.", hashes("b", 64).trim()));
    let names: Vec<_> = (0..150).map(|number| format!("{number:03}/samples.sha256")).collect();
    let mut others: Vec<_> = names.iter().map(|name| (name.as_str(), list.as_str())).collect();
    others.extend([("README.adoc", readme.as_str()), ("README.txt", &readme), ("package.json", "{}")]);
    let FeedReport { hashes, skipped, skipped_omitted, .. } = update(&others, false, "").report;
    let expected = "150 hash lists beside the rule files are not loaded: 000/samples.sha256, 001/samples.sha256, \
                    002/samples.sha256, and 147 more; to load such lists, turn on the feed's hash lists (--hash-lists)";
    assert_eq!((hashes, skipped, skipped_omitted), (0, vec![expected.to_owned()], 0));
}

#[test]
fn weaker_list_is_loaded_only_if_it_differs_in_length() {
    let [sha256, sha1, md5, longer] = [("a", 64), ("b", 40), ("c", 32), ("de", 32)].map(|(of, size)| hashes(of, size));
    let json = format!(r#"[{{"md5": "{}"}}]"#, md5.trim());
    let others = [
        ("a.sha256", &sha256),
        ("a.sha1", &sha1),
        ("a.md5", &md5),
        ("a.json", &json),
        ("b.sha1", &sha1),
        ("b.md5", &longer),
    ];
    let compiled = update(&others.map(|(name, text)| (name, text.as_str())), true, "");
    let expected = ["hash-lists/a.sha256", "hash-lists/b.md5", "hash-lists/b.md5", "hash-lists/b.sha1", "main"];
    assert_eq!(namespaces(&compiled), expected);
    let FeedReport { files, hashes, rules, skipped, .. } = compiled.report;
    assert_eq!([files, hashes, rules], [4, 4, 1]);
    let left_out = "2 MD5 or SHA-1 lists are left out, because a stronger list of the same name has the same number";
    assert!(matches!(&skipped[..], [message] if message.starts_with(left_out)), "{skipped:?}");
}

#[test]
fn damaged_list_keeps_its_hashes_until_the_setting_is_off() {
    let list = hashes("a", 64);
    let first = update(&[("a.txt", &list)], true, "");
    let damaged = update(&[("a.txt", "<html>Bad Gateway</html>")], true, &first.artifact);
    assert_eq!(namespaces(&damaged), ["hash-lists/a.txt", "main"]);
    assert!(damaged.report.last_valid().is_some(), "{:?}", damaged.report);
    assert_eq!(namespaces(&update(&[("a.txt", &list)], false, &damaged.artifact)), ["main"]);
}

#[test]
fn files_that_are_skipped_for_one_reason_share_a_message() {
    let snort = ["a.rules", "b.rules", "c.rules", "d.rules", "e.rules"].map(|name| (name, "alert tcp any any"));
    let files = Files::Zip(zip(&[&snort[..], &[("main.yar", RULE)]].concat(), &[]));
    let (definitions, engine, running) = (Vec::new(), Engine::Libyara, String::new());
    let bundle = Bundle { files, definitions, skip_invalid: false, hash_lists: false, engine, running };
    let [message] = crate::bundle::compile(bundle).unwrap().report.skipped.try_into().unwrap();
    assert!(message.starts_with("a.rules, b.rules, c.rules, and 2 more: "), "{message}");
}
