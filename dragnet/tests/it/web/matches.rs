//! Tests downloading a query's matches as one ZIP archive, with the HTTP API and the command line.

use std::{collections::BTreeSet, fs, process::Command};

use serde_json::{Value, json};
use types::Digest;

use super::Web;
use crate::cluster::{eventually, stderr, stdout};

const DOWNLOAD: &str = "/tenants/default/queries/needles/download";
const RULES: &str = r#"
rule needle { strings: $a = "needle" condition: $a }
rule twice { strings: $a = "needle" condition: #a == 2 }
"#;
/// Prints the SHA-256 of each entry's content, with Python's `zipfile`.
const PYTHON: &str = "import hashlib, zipfile
with zipfile.ZipFile('a.zip') as z:
    for name in z.namelist(): print(hashlib.sha256(z.read(name, b'infected')).hexdigest(), name)";

/// Returns text that compresses well, so that an archive of it does not match.
fn sample(name: &str) -> String {
    format!("{0}needle {name} {0}", "hay ".repeat(500))
}

fn hash(name: &str) -> String {
    Digest::of(sample(name).as_bytes()).to_string()
}

/// Runs a shell script in the test directory, and returns its output.
fn shell(web: &Web, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(web.cluster.dir.path()).output().unwrap();
    assert!(output.status.success(), "{script}: {}{}", stdout(&output), stderr(&output));
    stdout(&output)
}

/// Checks `a.zip` with three tools, and returns the names of its entries and its manifest.
fn open(web: &Web) -> (BTreeSet<String>, Value) {
    shell(web, "unzip -tq -P infected a.zip; 7z t -pinfected a.zip; ! 7z t -pwrong a.zip");
    let mut names = BTreeSet::new();
    for line in shell(web, &format!("python3 -c \"{PYTHON}\"")).lines() {
        let (sha256, name) = line.split_once(' ').unwrap();
        assert!(name == sha256 || ["manifest.json", "INCOMPLETE.txt"].contains(&name), "{line}");
        assert!(names.insert(name.to_owned()), "{name} is repeated");
    }
    (names, serde_json::from_str(&shell(web, "unzip -p -P infected a.zip manifest.json")).unwrap())
}

fn entries(contents: &[&str], others: &[&str]) -> BTreeSet<String> {
    contents.iter().map(|name| hash(name)).chain(others.iter().map(|name| (*name).to_owned())).collect()
}

/// Returns the last part of a location's path, followed by the values of some fields.
fn describe(location: &Value, fields: &[&str]) -> Value {
    let name = location["path"].as_str().unwrap().rsplit('/').next().unwrap();
    [json!(name)].into_iter().chain(fields.iter().map(|field| location[field].clone())).collect()
}

/// Runs the command, and returns its exit code and its standard error.
fn download(web: &Web, query: &str) -> (Option<i32>, String) {
    let path = web.cluster.dir.path().join("a.zip");
    let output = web.cluster.run(&["rules", "query", "download", query, "--output", path.to_str().unwrap()]);
    (output.status.code(), stderr(&output))
}

fn start() -> Web {
    let web = Web::start();
    let [same, twice, edited, deleted, inner] = ["same", "needle", "edited", "deleted", "inner"].map(sample);
    let files = [("a", &same), ("b\n<i>", &same), ("c", &twice), ("edited", &edited), ("deleted", &deleted)];
    let dir = web.cluster.write_dir("files", &files.map(|(name, content)| (name, content.as_str())));
    web.cluster.write_dir("scratch", &[("inner.txt", &inner), ("copy.txt", &same)]);
    shell(&web, "cd scratch; tar czf inner.tgz inner.txt; zip -q ../files/outer.zip inner.tgz copy.txt");
    web.cluster.ok(&["corpus", "add", "files", dir.to_str().unwrap(), "--list-every", "1h"]);
    let rules = web.cluster.write_dir("rules", &[("a.yar", RULES)]).join("a.yar");
    web.cluster.ok(&["rules", "query", rules.to_str().unwrap(), "--name", "needles"]);
    web
}

#[test]
fn archive_accounts_for_every_match() {
    let web = start();
    let curator = web.login("curator", Some("default"));
    let audited = |is_refused: bool| {
        let records = web.cluster.objects(&["audit"]).into_iter();
        let is_wanted =
            |record: &Value| record["call"] == "Files/Download" && record["refused"].is_null() != is_refused;
        records.filter(is_wanted).collect::<Vec<_>>()
    };
    web.login("analyst", Some("default")).get(DOWNLOAD).error(403);
    eventually("the denial is recorded", || audited(true).len() == 1);
    curator.get("/tenants/default/queries/typo/download").error(404);
    assert_eq!(curator.get(&format!("{DOWNLOAD}?check=true")).status, 204);

    let reply = curator.get(DOWNLOAD);
    assert_eq!(reply.header("content-disposition"), "attachment; filename=\"needles.zip\"", "{}", reply.text());
    fs::write(web.cluster.dir.path().join("a.zip"), &reply.body).unwrap();
    let (names, manifest) = open(&web);
    let all = ["same", "needle", "edited", "deleted", "inner"];
    assert_eq!(names, entries(&all, &["manifest.json"]));
    assert_eq!(
        json!([manifest["complete"], manifest["query_state"], manifest["missing"]]),
        json!([true, "finished", []])
    );
    let matches = |name: &str| -> Value {
        let file = manifest["files"].as_array().unwrap().iter().find(|file| file["entry"] == hash(name)).unwrap();
        file["matches"].as_array().unwrap().iter().map(|place| describe(place, &["member", "rules"])).collect()
    };
    let expected =
        json!([["a", [], ["needle"]], [r"b\x0a<i>", [], ["needle"]], ["outer.zip", ["copy.txt"], ["needle"]]]);
    assert_eq!(matches("same"), expected);
    assert_eq!(matches("needle"), json!([["c", [], ["needle", "twice"]]]));
    assert_eq!(matches("inner")[0][1][0], "inner.tgz");
    let records = audited(false);
    let digests: BTreeSet<_> = records.iter().map(|record| record["digest"].as_str().unwrap().to_owned()).collect();
    assert_eq!((records.len(), digests), (all.len(), entries(&all, &[])));

    let (code, message) = download(&web, "needles");
    assert!(code == Some(1) && message.contains("already exists"), "{message}");
    shell(&web, "rm a.zip");
    assert_eq!(download(&web, "typo").0, Some(1));
    shell(&web, "test ! -e a.zip; ! ls -A | grep partial");
    assert_eq!(download(&web, "needles").0, Some(0));
    assert_eq!(open(&web), (names, manifest));

    // The content of `a` is still in the archive.
    shell(&web, "rm a.zip files/deleted files/a files/b*; echo other > files/edited");
    let (code, message) = download(&web, "needles");
    assert!(code == Some(4) && message.contains("2 matched files could not be included"), "{code:?} {message}");
    let (names, manifest) = open(&web);
    assert_eq!(names, entries(&["same", "needle", "inner"], &["manifest.json", "INCOMPLETE.txt"]));
    let missing: Value =
        manifest["missing"].as_array().unwrap().iter().map(|file| describe(file, &["reason"])).collect();
    assert_eq!((missing, &manifest["complete"]), (json!([["deleted", "gone"], ["edited", "changed"]]), &json!(false)));
}
