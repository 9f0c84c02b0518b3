//! Tests the IDs, triage states and local indexes of `dragnet findings`.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::Path,
    process::Stdio,
};

use crate::cluster::{Cluster, stderr, stdout};

const RULES: &str = r#"
rule needle { strings: $a = "needle" condition: $a }
rule hay { strings: $a = "hay" condition: $a }
"#;

/// Starts a cluster whose corpus `barn` has findings of `hay`, and whose corpus `box` has findings of both rules.
fn start() -> Cluster {
    let cluster = Cluster::start();
    for (name, text) in [("barn", "hay"), ("box", "a needle in hay")] {
        cluster.ok(&["corpus", "add", name, cluster.write_dir(name, &[("file", text)]).to_str().unwrap()]);
    }
    cluster.ok(&["rules", "push", cluster.write_dir("words", &[("words.yar", RULES)]).to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up"]);
    cluster
}

#[test]
fn findings_show_their_id_and_triage() {
    let cluster = start();
    let rule = |args: &[&str]| cluster.objects(&[&["findings"], args].concat())[0]["rules"][0].clone();
    let needle = rule(&["--rule", "needle", "--no-cache"]);
    let id = needle["id"].as_str().unwrap();
    assert_eq!(
        needle["triage"],
        serde_json::json!({"state": "new", "note": "", "user": null, "at_ms": null, "assignee": null})
    );
    assert!(cluster.ok(&["findings"]).contains(&format!("\n    id {id}\n")));
    assert!(cluster.ok(&["findings", "--state", "resolved"]).contains("no matching findings in state resolved"));

    cluster.ok(&["triage", "set", "resolved", id, "--note", "known\x1b[2J"]);
    let resolved = rule(&["--state", "in-progress,resolved"]);
    assert_eq!((resolved["id"].as_str(), resolved["triage"]["note"].as_str()), (Some(id), Some("known\x1b[2J")));
    let text = cluster.ok(&["findings", "--state", "resolved"]);
    assert!(
        text.contains(&format!("id {id}  resolved (")) && text.contains("known") && !text.contains('\x1b'),
        "{text}"
    );
    assert!(cluster.ok(&["findings", "--state", "new"]).contains("2 findings by 1 rule"));
}

#[test]
fn rule_index_skips_objects_without_changing_the_output() {
    let cluster = start();
    let search = |cache: &Path, flags: &[&str]| {
        let mut command = cluster.command(&[&["findings", "--rule", "n*"], flags].concat());
        let output = command.env("XDG_CACHE_HOME", cache).output().unwrap();
        (output.status.success(), stdout(&output), stderr(&output))
    };
    let cache = cluster.dir.path().join("cache");
    let expected = search(&cache, &["--no-cache"]);
    assert!(expected.0 && expected.1.contains("1 finding by 1 rule") && !cache.exists(), "{expected:?}");
    let unwritable = cluster.write_dir("other", &[("file", "")]).join("file");
    assert_eq!(search(&unwritable, &[]), expected);
    assert_eq!(search(&cache, &[]), expected);

    // Only a search that reads this object can notice that it is missing.
    cluster.ok(&["rules", "pause", "words"]);
    fs::remove_dir_all(cluster.data().join("objects/findings/default/words/v1/barn")).unwrap();
    assert_eq!(search(&cache, &[]), expected);
    assert!(!search(&cache, &["--no-cache"]).0);
}

#[test]
fn narrow_queries_skip_other_objects_and_never_answer_from_the_cache() {
    let cluster = start();
    let cache = cluster.dir.path().join("cache");
    let run = |query: &[&str], flags: &[&str]| {
        let mut command = cluster.command(&[query, flags].concat());
        let output = command.arg("--json").env("XDG_CACHE_HOME", &cache).output().unwrap();
        (output.status.success(), stdout(&output))
    };
    let sha256 = types::Digest::of(b"a needle in hay").to_string();
    let by_hash = format!("select * from findings where sha256 = '{sha256}'");
    let queries = [
        vec!["findings", "--sha256", sha256.as_str()],
        vec!["findings", "--text", "/box/", "--rule", "hay"],
        vec!["sql", by_hash.as_str()],
        vec!["sql", "select path from findings where corpus = 'box'"],
    ];
    cluster.ok(&["rules", "pause", "words"]);
    let expected: Vec<_> = queries.iter().map(|query| run(query, &["--no-cache"])).collect();
    assert!(
        expected.iter().all(|(is_ok, text)| *is_ok && text.contains("box/file")) && !cache.exists(),
        "{expected:?}"
    );
    assert_eq!(run(&queries[0], &[]), expected[0]);

    let objects = cluster.data().join("objects/findings/default/words/v1");
    fs::remove_dir_all(objects.join("barn")).unwrap();
    assert_eq!(queries.iter().map(|query| run(query, &[])).collect::<Vec<_>>(), expected);
    fs::remove_dir_all(objects.join("box")).unwrap();
    let (is_ok, text) = run(&queries[0], &[]);
    assert!(!is_ok && !text.contains("box/file"), "{text}");
}

#[test]
fn slow_reader_gets_every_finding_once_although_its_objects_are_replaced_and_deleted() {
    const FILES: usize = 400;
    let cluster = start();
    // The findings of this corpus overfill a pipe, so the reader blocks before it fetches those of the last one, which
    // is not among the 4 objects that it fetches first.
    let names: Vec<_> = (0..FILES).map(|number| number.to_string()).collect();
    let files: Vec<_> = names.iter().map(|name| (name.as_str(), "hay")).collect();
    for (name, files) in [("field", &files[..]), ("loft", &files[..1]), ("stack", &files[..1])] {
        cluster.ok(&["corpus", "add", name, cluster.write_dir(name, files).to_str().unwrap()]);
    }
    cluster.ok(&["hunt", "watch", "--until-caught-up"]);
    let mut command = cluster.command(&["findings", "--json", "--through-leader"]);
    let mut reader = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(reader.stdout.take().unwrap()).lines().map(Result::unwrap);
    let first = lines.next().unwrap();

    let rules = RULES.replace("rule hay", "rule hay : tagged");
    cluster.ok(&["rules", "push", cluster.write_dir("words", &[("words.yar", &rules)]).to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up"]);
    fs::remove_dir_all(cluster.data().join("objects/findings/default/words/v1")).unwrap();

    let lines: Vec<_> = [first].into_iter().chain(lines).collect();
    let output = reader.wait_with_output().unwrap();
    assert_eq!((output.status.success(), stderr(&output).as_str(), lines.len()), (true, "", FILES + 4));
    assert!(lines.last().unwrap().contains(r#""version":2"#), "the last object was read after its replacement");
}
