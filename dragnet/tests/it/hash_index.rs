//! Tests that look-ups give the same answers with a hash index as without one, while files and objects change.

use std::{collections::BTreeSet, fs};

use serde_json::{Value, json};
use types::Digest;

use crate::{
    cluster::{Cluster, eventually, stderr, stdout},
    runner::json_lines,
};

const SEGMENTS: usize = 33;
/// With their long paths, these copies fill more blocks than the index keeps for one hash.
const COPIES: usize = 2_100;

fn sha256(text: &str) -> String {
    Digest::of(text.as_bytes()).to_string()
}

/// Returns the results and the summary of a look-up.
fn look_up(cluster: &Cluster, texts: &[&str], flags: &[&str]) -> (Vec<Value>, Value) {
    let hashes: Vec<_> = texts.iter().copied().map(sha256).collect();
    let args = ["lookup", "--json"].into_iter().chain(hashes.iter().map(String::as_str)).chain(flags.iter().copied());
    let output = cluster.run(&args.collect::<Vec<_>>());
    let mut lines = json_lines(&output);
    let mut summary = lines.pop().unwrap()["summary"].take();
    summary["gaps"].as_array_mut().unwrap().sort_by_key(Value::to_string);
    (lines.into_iter().map(|mut line| line["result"].take()).collect(), summary)
}

/// Asserts that the index answers as a search of every segment does, and returns the copies of each of `texts`.
fn copies(cluster: &Cluster, texts: &[&str]) -> Value {
    let texts = [&["common"][..], texts].concat();
    let (indexed, summary) = look_up(cluster, &texts, &[]);
    // The index cannot list all places of the common file.
    let (direct, direct_summary) = look_up(cluster, &texts, &["--max-places", "0"]);
    assert_eq!((&indexed[1..], summary), (&direct[1..], direct_summary));
    assert_eq!(json!([direct[0]["copies"], direct[0]["copies_capped"]]), json!([COPIES, false]));
    indexed[1..].iter().map(|result| result["copies"].clone()).collect()
}

#[test]
fn hash_index_answers_as_a_search_of_every_segment_does() {
    let cluster = Cluster::start();
    let (late, files) = ("x".repeat(2_000), cluster.write_dir("files", &[("00-twin", "file 7")]));
    fs::write(files.join("00-late"), &late).unwrap();
    for number in 0..SEGMENTS {
        fs::write(files.join(format!("{number:02}-a")), format!("file {number}")).unwrap();
        // This file fills a segment, and is too large to be hashed.
        fs::File::create(files.join(format!("{number:02}-z"))).unwrap().set_len((16 << 20) - 8_192).unwrap();
    }
    let deep = (0..9).fold(files.clone(), |dir, _| dir.join("d".repeat(230)));
    fs::create_dir_all(&deep).unwrap();
    (0..COPIES).for_each(|number| fs::write(deep.join(number.to_string()), "common").unwrap());
    let hunt = |word: &str| {
        let rule = format!(r#"rule word {{ strings: $a = "{word}" condition: $a }}"#);
        cluster.ok(&["rules", "push", cluster.write_dir("words", &[("a.yar", rule.as_str())]).to_str().unwrap()]);
        cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    };
    let add = ["corpus", "add", "files", files.to_str().unwrap(), "--no-compaction", "--max-file-size", "1000"];
    cluster.ok(&[&add[..], &["--list-every", "1s"][..]].concat());
    hunt("needle");
    let corpus = || cluster.objects(&["corpus", "show", "files"]).remove(0);
    let catch_up = || eventually("the index has caught up", || corpus()["hash_index"]["caught_up"] == true);
    let objects = cluster.data().join("objects/hash-index/default/files");
    let runs = || fs::read_dir(&objects).unwrap().map(|entry| entry.unwrap().file_name()).collect::<BTreeSet<_>>();

    catch_up();
    assert_eq!(copies(&cluster, &["file 3", "file 7", &late]), json!([1, 2, 0]));
    assert_eq!(look_up(&cluster, &["common"], &[]).0[0]["copies_capped"], true);

    let before = runs();
    hunt("straw");
    catch_up();
    assert_eq!(runs(), before, "a scan that changes no hash leaves its segment covered");

    ["03-a", "05-z"].into_iter().for_each(|name| fs::remove_file(files.join(name)).unwrap());
    eventually("the files are gone", || corpus()["gone_files"] == 2);
    cluster.ok(&["corpus", "set", "files", "--max-file-size", "4000"]);
    eventually("the larger file is hashed", || look_up(&cluster, &[&late], &[]).0[0]["copies"] == 1);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    catch_up();
    assert_eq!(copies(&cluster, &["file 3", "file 7", &late]), json!([0, 2, 1]));

    fs::remove_dir_all(&objects).unwrap();
    assert_eq!(copies(&cluster, &["file 4", "absent"]), json!([1, 0]));
    catch_up();
    assert_eq!(look_up(&cluster, &["common"], &[]).0[0]["copies_capped"], true, "the index was rebuilt");

    let scanned = cluster.objects(&["scan", "--on-cluster", "--stored", &sha256("file 4")]);
    assert_eq!(scanned.last().unwrap()["receipt"]["clean"], 1);
    // A search of every segment would fail on the lost objects.
    fs::remove_dir_all(cluster.data().join("objects/hashes")).unwrap();
    for text in ["file 3", "absent"] {
        let output = cluster.run(&["scan", "--on-cluster", "--stored", &sha256(text)]);
        let message = stdout(&output) + &stderr(&output);
        assert!(message.contains("no scanned file has the SHA-256"), "{message}");
    }
}
