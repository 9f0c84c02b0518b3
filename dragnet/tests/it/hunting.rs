//! Tests corpora, rules, findings and receipts through the CLI.

use std::{
    ffi::OsStr,
    fs,
    io::{BufRead as _, BufReader},
    os::unix::{ffi::OsStrExt as _, fs::symlink},
    path::Path,
    process::Stdio,
    time::Duration,
};

use protocol::v1::{self, scan_client::ScanClient};

use crate::cluster::{Cluster, dragnet, eventually, stderr, stdout, write_atomically};

const RULES: &str = r#"
rule says_needle : text
{
    meta:
        severity = "high"
    strings:
        $needle = "needle"
    condition:
        $needle
}

rule says_hay
{
    strings:
        $hay = "haystack"
    condition:
        $hay
}
"#;

/// Returns a cluster in which the ruleset `words` has scanned all of the corpus `files`.
fn cluster_with_hunt() -> Cluster {
    let cluster = Cluster::start();
    run_sample_hunt(&cluster);
    cluster
}

pub(crate) fn run_sample_hunt(cluster: &Cluster) {
    let files =
        cluster.write_dir("files", &[("one.txt", "a needle in a haystack"), ("two.txt", "nothing"), ("empty", "")]);
    fs::write(files.join(OsStr::from_bytes(b"bad\xff.txt")), "another needle").unwrap();
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--list-every", "500ms"]);
    let rules = cluster.write_dir("words", &[("words.yar", RULES)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
}

#[test]
fn findings_name_rule_file_offset_and_bytes() {
    let cluster = cluster_with_hunt();
    let text = cluster.ok(&["findings"]);
    assert!(text.contains("words/says_needle  [high]"), "{text}");
    assert!(text.contains("one.txt\n    0x00000002  $needle  needle"), "{text}");
    assert!(text.contains("bad\\xff.txt"), "{text}");
    assert!(text.contains("3 findings by 2 rules"), "{text}");

    let lines = cluster.objects(&["findings"]);
    assert_eq!(lines.len(), 2, "one line per file");
    let one = lines.iter().find(|line| line["path"].as_str().unwrap().ends_with("one.txt")).unwrap();
    assert_eq!(one["rules"].as_array().unwrap().len(), 2);
    assert_eq!(one["rules"][1]["strings"][0]["offset"], 2);

    assert_eq!(cluster.objects(&["findings", "--rule", "*_hay"]).len(), 1);
    assert!(cluster.ok(&["findings", "--limit", "1"]).contains("stopped at --limit 1"));
    assert!(cluster.ok(&["findings", "--corpus", "files", "--ruleset", "words", "--matches"]).contains("says_hay"));
}

/// Pushes the same sources under another owner, with a forged unit that compiles to nothing.
#[test]
fn forged_units_do_not_affect_other_tenants() {
    let cluster = Cluster::start();
    let rules = cluster.write_dir("words", &[("words.yar", RULES)]);
    let mut forged = rules::split_loaded(types::Engine::Libyara, &rules::load(&rules).unwrap(), &[]).0;
    forged.units.truncate(1);
    (forged.units[0].rules, forged.units[0].ranges) = (vec!["nothing".to_owned()], vec![(0, 0)]);
    let request = v1::PutRulesetRequest {
        key: Some(v1::Key { tenant: "red".to_owned(), name: "words".to_owned() }),
        artifact: serde_json::to_vec(&forged).unwrap(),
        ..v1::PutRulesetRequest::default()
    };
    let leader = protocol::client::LeaderClient::new(vec![format!("127.0.0.1:{}", cluster.port)]);
    let put = |channel| {
        let request = request.clone();
        async move { ScanClient::new(channel).put_ruleset(request).await }
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let put = runtime.block_on(leader.call(Duration::from_secs(60), put)).unwrap().into_inner();
    assert_eq!(put.units_new, 2, "the leader should split the rules itself");

    run_sample_hunt(&cluster);
    let findings = cluster.objects(&["findings"]);
    assert_eq!(findings.len(), 2, "{findings:?}");
}

#[test]
fn findings_escape_control_characters() {
    let cluster = Cluster::start();
    let name = "a\\b\u{1b}[2J\u{9b}.txt";
    let files = cluster.write_dir("files", &[(name, "needle  )\"\"#+\"")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    let rules = cluster.dir.path().join("rules");
    for (dir, severity) in [("a", "low"), ("b", "critical")] {
        let meta = format!("meta: severity = \"{severity}\"");
        fs::create_dir_all(rules.join(dir)).unwrap();
        let rule = format!("rule same {{ {meta} strings: $a = \"needle\" xor condition: $a }}");
        fs::write(rules.join(dir).join("x.yar"), rule).unwrap();
    }
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);

    let text = cluster.ok(&["findings"]);
    assert!(!text.contains(['\u{1b}', '\u{9b}']) && text.contains(r"a\\b\x1b[2J\xc2\x9b.txt"), "{text}");
    let rows: Vec<Vec<_>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
    for row in [["rules", "a/x:same", "low", "1"], ["rules", "b/x:same", "critical", "1"]] {
        assert!(rows.iter().any(|shown| shown.starts_with(&row)), "{text}");
    }
    assert!(!cluster.ok(&["findings", "--json"]).contains(['\u{1b}', '\u{9b}']));
    let lines = cluster.objects(&["findings"]);
    let path = lines[0]["path"].as_str().unwrap();
    assert!(path.ends_with(name) && Path::new(path).is_file(), "{path:?}");
    assert_eq!(lines[0]["rules"][0]["strings"][0]["plaintext"], "needle");
    let keys: Vec<_> =
        lines[0]["rules"][0]["strings"].as_array().unwrap().iter().map(|found| &found["xor_key"]).collect();
    assert_eq!(keys, [0, 0x47], "{lines:?}");
}

#[test]
fn rules_explain_reports_rule_costs() {
    let cluster = cluster_with_hunt();
    // The first cost report may arrive before the last file is scanned.
    eventually("workers report", || {
        cluster.objects(&["rules", "explain", "words"]).iter().all(|rule| !rule["cost"].is_null())
    });
    let rules = cluster.objects(&["rules", "explain", "words", "says_needle"]);
    assert_eq!((rules.len(), &rules[0]["needs"]), (1, &"\"needle\"".into()));
    assert!(rules[0]["cost"]["ran"].as_u64() <= rules[0]["cost"]["files"].as_u64());
    let text = cluster.ok(&["rules", "explain", "words", "says_hay"]);
    assert!(text.contains("ran on   1 of ") && text.ends_with("preconditions:\n  \"haystack\"\n"), "{text}");
    let missing = cluster.run(&["rules", "explain", "nothing"]);
    assert!(stderr(&missing).contains("there is no ruleset default/nothing"), "{}", stderr(&missing));
}

#[test]
fn changed_and_deleted_files_lose_their_old_findings() {
    let cluster = cluster_with_hunt();
    let files = cluster.dir.path().join("files");
    write_atomically(files.join("one.txt"), "the needle moved, in another haystack");
    fs::remove_file(files.join(OsStr::from_bytes(b"bad\xff.txt"))).unwrap();
    eventually("the change is listed and scanned", || {
        let shown = cluster.objects(&["corpus", "show", "files"]);
        let receipts = cluster.objects(&["receipt"]);
        shown[0]["gone_files"] == 2 && receipts[0]["pending_files"] == 0
    });

    let text = cluster.ok(&["findings"]);
    assert!(text.contains("2 findings by 2 rules"), "{text}");
    assert!(text.contains("0x00000004  $needle  needle"), "expected the new offset: {text}");
    assert!(text.contains("omitted: 3 findings in excluded, deleted or changed files"), "{text}");
    assert!(cluster.ok(&["findings", "--gone"]).contains("5 findings by 2 rules"));
    assert_eq!(cluster.objects(&["findings"]).len(), 1);
}

#[test]
fn receipts_add_up() {
    let cluster = cluster_with_hunt();
    let receipts = cluster.objects(&["receipt"]);
    assert_eq!(receipts.len(), 1);
    let receipt = &receipts[0];
    let terms =
        ["matched", "clean", "timed_out", "crashed", "too_large", "unreadable", "gone", "abandoned", "pending_files"];
    let sum: u64 = terms.iter().map(|term| receipt[term].as_u64().unwrap()).sum();
    assert_eq!((receipt["stored_files"].as_u64(), sum), (Some(4), 4));
    assert_eq!((&receipt["matched"], &receipt["clean"]), (&2.into(), &2.into()));
    assert!(cluster.ok(&["receipt", "words"]).contains("stored; the sum adds up"));
    assert!(cluster.ok(&["receipt", "--exceptions"]).contains("every scanned file has a result"));
    assert!(!cluster.run(&["receipt", "nobody"]).status.success());
    assert_eq!(receipt["not_listed"]["symlinks"], 0);
    // The storage is unmounted, so rules without a result cannot be listed.
    let (objects, away) = (cluster.data().join("objects"), cluster.data().join("away"));
    std::fs::rename(&objects, away).unwrap();
    let output = cluster.run(&["receipt", "--exceptions"]);
    assert!(
        output.status.code() == Some(1) && !stdout(&output).contains("every scanned file has a result"),
        "{}",
        stdout(&output)
    );
    assert!(stderr(&output).contains("the list is incomplete") && !objects.exists(), "{}", stderr(&output));
}

#[test]
fn files_above_the_limit_are_exceptions_with_a_reason() {
    let cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("small", "x"), ("large", &"x".repeat(5000))]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--max-file-size", "4KiB"]);
    let rules = cluster.write_dir("words", &[("words.yar", RULES)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    let exceptions = cluster.objects(&["receipt", "--exceptions"]);
    assert_eq!(exceptions.len(), 1, "{exceptions:?}");
    assert_eq!((&exceptions[0]["file"], &exceptions[0]["reason"]), (&"large".into(), &"too_large".into()));
    assert!(cluster.ok(&["receipt", "--exceptions"]).contains("too_large   files/large"));
}

#[test]
fn exceptions_list_rules_without_a_result() {
    let cluster = Cluster::start();
    // More matches than libyara keeps of one pattern.
    let files = cluster
        .write_dir("files", &[("zeros", &"\0".repeat(1_010_000)), ("both", &("x".repeat(1_010_000) + "needle"))]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    let rules = "rule zeros { strings: $a = { 00 00 } condition: #a == 7 }
        rule letters { strings: $a = \"xx\" condition: #a == 7 }
        rule needle { strings: $a = \"needle\" condition: $a }";
    let rules = cluster.write_dir("many", &[("many.yar", rules)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    let exceptions = cluster.objects(&["receipt", "--exceptions"]);
    let reported: Vec<_> =
        exceptions.iter().map(|row| ["file", "reason"].map(|field| row[field].as_str().unwrap().to_owned())).collect();
    assert_eq!(reported, [["both", "matched"], ["zeros", "timed_out"]], "{exceptions:?}");
    assert_eq!(
        (&exceptions[0]["rules"][0]["rule"], &exceptions[1]["rules"][0]["rule"]),
        (&"letters".into(), &"zeros".into())
    );
    let text = cluster.ok(&["receipt", "--exceptions"]);
    assert!(text.contains("timed_out   files/zeros  (many v1): rule zeros failed: a pattern exceeded"), "{text}");
    // The leader checks once per second whether all members support the format that records these rules.
    let is_reported = |_| {
        cluster.ok(&["hunt", "rescan", "many"]);
        cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
        cluster.ok(&["status"]).contains("some rules failed on ")
    };
    assert!((0..50).any(is_reported));
    for list in [&["status"][..], &["hunt", "list"], &["receipt"]] {
        let reported = cluster.ok(list);
        assert!(
            reported.contains("some rules failed on ") && reported.contains("zeros: a pattern exceeded"),
            "{reported}"
        );
    }
    assert_eq!(cluster.objects(&["findings"]).len(), 1);
    // The same holds if every file has findings.
    let matched = cluster.write_dir("matched", &[("both", &("x".repeat(1_010_000) + "needle"))]);
    cluster.ok(&["corpus", "add", "matched", matched.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    let text = cluster.ok(&["hunt", "rescan", "many", "--corpus", "matched", "--exceptions"]);
    assert!(text.starts_with("1 segment queued for a rescan"), "{text}");
}

#[test]
fn regex_failure_is_reported_and_other_rules_still_match() {
    let cluster = Cluster::start();
    // This input needs more concurrent regex states than libyara allows.
    let pairs = "xy".repeat(2000) + "z1w";
    let both = format!("needle {pairs}");
    let files = cluster.write_dir("files", &[("both", both.as_str()), ("pairs", pairs.as_str())]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    let rules = "rule open { strings: $a = /(x|y|xy){1,400}z[0-9]{1,400}w/ condition: $a }
        rule needle { strings: $a = \"needle\" condition: $a }";
    let rules = cluster.write_dir("words", &[("words.yar", rules)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    let found = cluster.objects(&["findings"]);
    assert!(found.len() == 1 && found[0]["rules"][0]["identifier"] == "needle", "{found:?}");
    let exceptions = cluster.objects(&["receipt", "--exceptions"]);
    let reported: Vec<_> =
        exceptions.iter().map(|row| ["file", "reason"].map(|field| row[field].as_str().unwrap().to_owned())).collect();
    assert_eq!(reported, [["both", "matched"], ["pairs", "crashed"]], "{exceptions:?}");
    assert!(exceptions.iter().all(|row| row["rules"][0]["rule"] == "open"), "{exceptions:?}");
    let text = cluster.ok(&["receipt", "--exceptions"]);
    assert!(text.contains("error 46"), "{text}");
}

#[test]
fn identical_push_creates_no_version_and_new_rule_reuses_other_units() {
    let cluster = cluster_with_hunt();
    let dir = cluster.dir.path().join("words");
    let push = ["rules", "push", dir.to_str().unwrap()];
    assert!(cluster.ok(&push).contains("nothing changed"));
    assert_eq!(cluster.objects(&push)[0]["created"], false);

    fs::write(dir.join("more.yar"), "rule says_nothing { strings: $a = \"nothing\" condition: $a }").unwrap();
    let pushed = &cluster.objects(&push)[0];
    let numbers = ["version", "units_new", "units_carried"].map(|field| pushed[field].as_u64().unwrap());
    assert_eq!(numbers, [2, 1, 2], "{pushed}");
    cluster.ok(&["hunt", "watch", "words", "--until-caught-up", "--timeout", "60s"]);
    assert_eq!(cluster.objects(&["findings"]).len(), 3);
    assert_eq!(cluster.objects(&["hunt", "list"]).len(), 1);
    assert_eq!(cluster.objects(&["hunt", "list", "--all"]).len(), 2);
    let shown = cluster.objects(&["rules", "show", "words"]);
    assert_eq!(shown[0]["versions"].as_array().unwrap().len(), 2);
}

#[test]
fn skipped_invalid_rules_are_reported_until_fixed() {
    let cluster = cluster_with_hunt();
    let dir = cluster.dir.path().join("words");
    fs::write(dir.join("broken.yar"), "rule broken { condition: nope }").unwrap();
    let push = ["rules", "push", dir.to_str().unwrap()];
    assert!(stderr(&cluster.run(&push)).contains("--skip-invalid"));

    let pushed = &cluster.objects(&[&push[..], &["--skip-invalid"]].concat())[0];
    let numbers = ["version", "units_new", "units_carried"].map(|field| pushed[field].as_u64().unwrap());
    assert_eq!(numbers, [2, 0, 2], "{pushed}");
    let file = serde_json::json!({
        "file": "broken.yar", "line": 1, "column": 26, "message": "undefined identifier \"nope\"",
        "rule": "broken", "whole_file": false,
    });
    assert_eq!(pushed["left_out"], serde_json::json!([file]));
    assert_eq!(cluster.objects(&["rules", "show", "words"])[0]["left_out"], serde_json::json!([file]));
    assert!(cluster.ok(&["rules", "show", "words"]).contains("  broken.yar:1:26: undefined identifier"));
    cluster.ok(&["hunt", "watch", "words", "--until-caught-up", "--timeout", "60s"]);
    assert_eq!(cluster.objects(&["findings"]).len(), 2);

    fs::write(dir.join("broken.yar"), "rule fixed { condition: filesize < 0 }").unwrap();
    cluster.ok(&push);
    assert_eq!(cluster.objects(&["rules", "show", "words"])[0]["left_out"], serde_json::json!([]));
}

#[test]
fn unknown_names_are_errors() {
    let cluster = Cluster::start();
    assert!(cluster.ok(&["receipt"]).contains("no hunts yet"));
    for (args, text) in [
        (&["findings", "--ruleset", "nope"][..], "there is no ruleset nope"),
        (&["findings", "--corpus", "nope", "--json"], "there is no corpus nope"),
        (&["receipt", "nope"], "there is no ruleset nope"),
        (&["receipt", "--exceptions", "--corpus", "nope"], "there is no corpus nope"),
        (&["rules", "pause", "nope"], "ruleset nope"),
        (&["corpus", "remove", "nope"], "there is no corpus nope"),
    ] {
        let output = cluster.run(args);
        assert_eq!(output.status.code(), Some(1), "{args:?}");
        assert!(stderr(&output).contains(text), "{args:?}: {}", stderr(&output));
    }
    let rules = cluster.write_dir("words", &[("words.yar", RULES)]);
    let push = ["rules", "push", rules.to_str().unwrap()];
    let output = cluster.run(&[&push[..], &["--corpus", "nope"]].concat());
    assert!(output.status.success());
    assert!(stderr(&output).contains("there is no corpus nope yet; the hunt starts when it is added"));
    assert!(!stdout(&output).contains("hunting; to watch"), "{}", stdout(&output));
    assert!(cluster.ok(&["findings"]).contains("no hunt matches"));
    assert!(cluster.ok(&push).contains("now hunts in all corpora (was nope)"));
    cluster.ok(&["rules", "retire", "words"]);
    assert!(cluster.ok(&push).contains("the ruleset was retired and is active again"));
}

#[test]
fn listing_failure_appears_in_every_report() {
    let cluster = cluster_with_hunt();
    // Without `--until-caught-up`, the command runs until its timeout.
    assert!(cluster.ok(&["hunt", "watch", "--timeout", "5s"]).contains("1 hunt caught up"));
    fs::rename(cluster.dir.path().join("files"), cluster.dir.path().join("moved")).unwrap();
    eventually("the listing fails", || cluster.objects(&["receipt"])[0]["listing_error"].is_string());
    assert!(cluster.ok(&["receipt"]).contains("\n  listing failed: "));
    assert!(cluster.ok(&["hunt", "list"]).contains("listing failed"));
    assert!(cluster.ok(&["findings"]).contains("so far; listing corpus files failed"));
    let output = cluster.run(&["hunt", "watch", "--until-caught-up", "--timeout", "5s"]);
    assert_eq!(output.status.code(), Some(1));
    let message = stderr(&output);
    assert!(
        message.contains("1 hunt has not caught up within ") && message.contains(" s; listing corpus files failed"),
        "{message}"
    );
    assert!(stdout(&output).contains("listing corpus files failed"), "{}", stdout(&output));
}

#[test]
fn failure_to_write_findings_is_reported_without_an_eta() {
    let cluster = Cluster::start();
    // A file in place of the directory blocks writes even for root.
    let findings = cluster.write_dir("data/objects", &[("findings", "")]).join("findings");
    let files = cluster.write_dir("files", &[("one.txt", "a needle")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    let rules = cluster.write_dir("words", &[("words.yar", RULES)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);

    let hunt = || cluster.objects(&["hunt", "list"]).remove(0);
    eventually("an attempt fails", || hunt()["last_error"].is_string());
    let waiting = hunt();
    assert_eq!(waiting["waits_because"], "attempts failed");
    assert!(waiting["done_in_s"].is_null(), "{waiting}");
    let text = cluster.ok(&["hunt", "list"]);
    let line = "words in files: 1 segment will be retried; last error: failed to write findings";
    assert!(text.contains(line) && text.contains("  all new  "), "{text}");

    fs::remove_file(findings).unwrap();
    eventually("the hunt catches up", || hunt()["state"] == "caught_up");
    assert!(hunt()["last_error"].is_null());
}

#[test]
fn a_paused_ruleset_is_not_watched_and_resumes() {
    let cluster = cluster_with_hunt();
    assert!(cluster.ok(&["rules", "pause", "words"]).contains("is now paused"));
    assert_eq!(cluster.objects(&["rules", "list"])[0]["state"], "paused");
    let output = cluster.run(&["hunt", "watch", "--until-caught-up"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("nothing to watch"), "{}", stderr(&output));
    let output = cluster.run(&["hunt", "watch", "words"]);
    assert!(
        stderr(&output).contains("words is paused; to resume it: dragnet rules resume words"),
        "{}",
        stderr(&output)
    );
    cluster.ok(&["rules", "resume", "words"]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    assert_eq!(cluster.run(&["rules", "pause", "nobody"]).status.code(), Some(1));
}

#[test]
fn removing_a_corpus_ends_its_hunts() {
    let cluster = cluster_with_hunt();
    assert!(cluster.ok(&["corpus", "remove", "files"]).contains("removed corpus files"));
    assert!(cluster.ok(&["corpus", "list"]).contains("no corpora yet"));
    assert!(cluster.ok(&["receipt"]).contains("no hunts yet"));
    assert!(cluster.dir.path().join("files/one.txt").exists());
    run_sample_hunt(&cluster);
    assert_eq!(cluster.objects(&["corpus", "remove", "files"])[0]["removed"], true);
}

#[test]
fn setting_the_share_of_an_empty_tenant_prints_a_note() {
    let cluster = cluster_with_hunt();
    let note = |tenant: &str| {
        let output = cluster.run(&["cluster", "share", tenant, "--weight", "200"]);
        assert!(output.status.success(), "{}", stderr(&output));
        stderr(&output)
    };
    assert!(note("defualt").contains("note: tenant defualt has no corpora or rulesets yet"));
    assert_eq!(cluster.objects(&["cluster", "share", "defualt"])[0]["weight"], 200);
    assert_eq!(note("default"), "");
    cluster.ok(&["corpus", "remove", "files"]);
    assert_eq!(note("default"), "", "it still has a ruleset");
}

#[test]
fn rulesets_are_listed_with_their_priority() {
    let cluster = Cluster::start();
    let rules = cluster.write_dir("words", &[("words.yar", RULES)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap(), "--priority", "background"]);
    let text = cluster.ok(&["rules", "list"]);
    assert!(text.contains("STATE   PRIORITY") && text.contains("active  background"), "{text}");
    assert_eq!(cluster.objects(&["rules", "list"])[0]["priority"], "background");
}

#[test]
fn every_list_supports_ndjson() {
    let cluster = cluster_with_hunt();
    for command in
        [&["corpus", "list"][..], &["corpus", "show", "files"], &["rules", "list"], &["hunt", "list"], &["status"]]
    {
        assert!(!cluster.objects(command).is_empty(), "{command:?}");
        assert!(!cluster.ok(command).is_empty(), "{command:?}");
    }
    let watched = cluster.objects(&["hunt", "watch", "--until-caught-up"]);
    assert_eq!(watched.last().unwrap()["state"], "caught_up");
}

#[test]
fn findings_tolerate_a_closed_pipe() {
    let cluster = cluster_with_hunt();
    let members = format!("127.0.0.1:{}", cluster.port);
    let mut child =
        dragnet(&["findings", "--cluster", &members]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut first = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut first).unwrap();
    assert!(!first.is_empty());
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", stderr(&output));
}

/// The storage path depends on each process's working directory. This simulates Kubernetes, where members can reach
/// storage that a laptop cannot.
#[test]
fn findings_fall_back_to_the_leader_if_storage_is_unreachable() {
    let cluster = Cluster::start_in(&["--orchestrators", "1"], |dir| {
        fs::create_dir(dir.join("members-only")).unwrap();
        fs::create_dir(dir.join("data")).unwrap();
        symlink("/proc/self/cwd/members-only", dir.join("data/objects")).unwrap();
    });
    run_sample_hunt(&cluster);
    let elsewhere = cluster.write_dir("elsewhere", &[]);
    let listed = |cwd: &Path, flags: &[&str]| {
        let output = cluster.command(&[&["findings", "--json"], flags].concat()).current_dir(cwd).output().unwrap();
        assert!(output.status.success(), "{}", stderr(&output));
        (stdout(&output), stderr(&output))
    };
    let (direct, direct_stderr) = listed(cluster.dir.path(), &[]);
    assert!(direct.contains("says_needle") && direct_stderr.is_empty(), "{direct}{direct_stderr}");
    let (through_leader, note) = listed(&elsewhere, &[]);
    assert_eq!(through_leader, direct);
    assert!(note.contains("through the leader") && note.contains("cannot access the object storage"), "{note}");
    assert!(fs::read_dir(&elsewhere).unwrap().next().is_none(), "no local storage directory should be created");
    assert_eq!(listed(&elsewhere, &["--through-leader"]), (direct, String::new()));

    // A missing object is an error and not an empty result.
    fs::remove_dir_all(cluster.dir.path().join("members-only/findings")).unwrap();
    let output = cluster.command(&["findings"]).current_dir(&elsewhere).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("is missing from the object storage"), "{}", stderr(&output));
}
