//! Tests `dragnet sql` on a cluster with a completed hunt.

use std::{
    fs,
    io::Write as _,
    process::{Command, Stdio},
};

use serde_json::{Value, json};
use testkit::Wait;

use crate::{
    cluster::{Cluster, stderr, stdout},
    hunting::run_sample_hunt,
};

fn query_rows(cluster: &Cluster, query: &str) -> Vec<Value> {
    cluster.objects(&["sql", query])
}

#[test]
fn a_long_table_has_one_header_and_is_printed_before_the_query_ends() {
    let cluster = Cluster::start();
    let numbers = "with recursive n(i) as (select 1 union all select i + 1 from n where i < 2500)";
    let text = cluster.ok(&["sql", &format!("{numbers} select i, 'x' as t from n")]);
    let expected: String = (1..=2_500).map(|number| format!("{number:4}  x\n")).collect();
    assert!(text.starts_with(&format!("   I  T\n{expected}\n2,500 rows")), "{text}");

    // The last row fails, so a client that collects all rows first would print none.
    let failing = cluster.run(&["sql", &format!("{numbers} select iif(i < 2500, i, json('{{' || i)) from n")]);
    assert!(!failing.status.success());
    assert_eq!(stdout(&failing).lines().last().map(str::trim), Some("2001"));
}

#[test]
fn all_tables_exist_and_agree_with_other_commands() {
    let cluster = Cluster::start();
    run_sample_hunt(&cluster);
    let text = cluster.ok(&["sql", "select corpus, ruleset, stored_files, matched, clean from hunts"]);
    assert!(
        text.contains("CORPUS  RULESET  STORED_FILES  MATCHED  CLEAN\nfiles   words               4        2      2"),
        "{text}"
    );
    assert!(text.contains("1 row, log index "), "{text}");

    for table in cluster.objects(&["sql", ".tables"]) {
        let (name, columns) = (table["table"].as_str().unwrap(), table["columns"].as_array().unwrap());
        let rows = query_rows(&cluster, &format!("select * from {name}"));
        // A listing may hold a lease at this moment.
        let is_empty = matches!(name, "exceptions" | "partly_scanned");
        assert!(name == "leases" || rows.is_empty() == is_empty, "{name}: {rows:?}");
        assert!(rows.iter().all(|row| row.as_object().unwrap().len() == columns.len()), "{name}: {rows:?}");
    }
    let joined = "select s.files, v.digest = r.digest as same, w.worker is not null as worker, m.role \
                  from segments s, versions v, (select digest from versions) r, sessions w, members m";
    assert_eq!(query_rows(&cluster, joined), [json!({ "files": 4, "same": 1, "worker": 1, "role": "leader" })]);
    let found =
        "select rule, severity, name, json_extract(matches, '$[0].offset') as place from findings order by rule, name";
    let expected = [
        json!({ "rule": "says_hay", "severity": null, "name": "one.txt", "place": 14 }),
        json!({ "rule": "says_needle", "severity": "high", "name": "bad\\xff.txt", "place": 8 }),
        json!({ "rule": "says_needle", "severity": "high", "name": "one.txt", "place": 2 }),
    ];
    assert_eq!(query_rows(&cluster, found), expected);

    let other_tenant = cluster.run(&["sql", "select * from corpora", "--json", "--tenant", "others"]);
    assert_eq!(stdout(&other_tenant), "", "{}", stderr(&other_tenant));
    assert_eq!(cluster.objects(&["sql", "select * from corpora", "--tenant", "others", "--all-tenants"]).len(), 1);
}

#[test]
fn csv_escapes_formulas_and_errors_have_hints() {
    let cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("=1+1", "x")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--max-file-size", "1"]);
    let rules = cluster.write_dir("all", &[("all.yar", "rule every { condition: true }")]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    let csv =
        cluster.run(&["sql", "--csv", "select name, -bytes as size, null as missing, 'a\"b' as text from findings"]);
    assert_eq!(stdout(&csv), "\"name\",\"size\",\"missing\",\"text\"\n\"'=1+1\",-1,\"\",\"a\"\"b\"\n");
    assert!(stderr(&csv).contains("log index "), "{}", stderr(&csv));
    let values = cluster.ok(&["sql", "--csv", "select '007' as text, 7 as number"]);
    assert_eq!(values, "\"text\",\"number\"\n\"'007\",7\n");
    assert_eq!(query_rows(&cluster, "select '007' as text"), [json!({ "text": "007" })]);

    for (query, hint) in
        [("select * from hunt", "hunts"), ("drop table hunts", "only SELECT"), ("selec", "syntax error")]
    {
        let rejected = cluster.run(&["sql", query]);
        assert_eq!(rejected.status.code(), Some(64), "{query}");
        assert!(stderr(&rejected).contains(hint), "{}", stderr(&rejected));
    }

    let mut shell = cluster.command(&["sql", "--json"]);
    let mut shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    shell.stdin.take().unwrap().write_all(b"select 1 as a;\n\nselect corpus\n from corpora;\nselect 2 as b").unwrap();
    let output = shell.wait_with_output().unwrap();
    assert_eq!(stdout(&output), "{\"a\":1}\n{\"corpus\":\"files\"}\n{\"b\":2}\n", "{}", stderr(&output));
}

#[test]
fn upper_case_names_and_natural_joins_see_all_rows() {
    let cluster = Cluster::start();
    run_sample_hunt(&cluster);
    for (from, count) in [
        ("FINDINGS", 3),
        ("main.\"HUNTS\"", 1),
        ("findings join corpora using (corpus)", 3),
        ("findings natural join (select corpus from corpora)", 3),
        ("findings a join findings b using (name, rule, matches)", 3),
        ("hunts where exists (select 1 from Findings)", 1),
    ] {
        assert_eq!(
            query_rows(&cluster, &format!("select count(*) as n from {from}")),
            [json!({ "n": count })],
            "{from}"
        );
    }
}

#[test]
fn a_join_by_name_sees_the_names_of_exceptions() {
    let cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("one", "too large"), ("two", "too large as well")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--max-file-size", "1"]);
    let rules = cluster.write_dir("all", &[("all.yar", "rule every { condition: true }")]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    let joined = "select count(*) as n from exceptions a join exceptions b using (name)";
    assert_eq!(query_rows(&cluster, joined), [json!({ "n": 2 })]);
}

#[test]
fn incomplete_archive_is_partly_scanned_if_it_matches_and_an_exception_otherwise() {
    let cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("plain", "needle")]);
    let scratch = cluster.write_dir("scratch", &[("secret", "hay"), ("visible", "needle")]);
    let script = "zip -q -P unknown-password ../files/locked.zip secret
                  cp ../files/locked.zip ../files/half.zip && zip -q ../files/half.zip visible";
    assert!(Command::new("sh").args(["-ec", script]).current_dir(scratch).status().unwrap().success());
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    let rules = cluster.write_dir("words", &[("words.yar", r#"rule needle { strings: $a = "needle" condition: $a }"#)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);

    let query = "select tenant, ruleset, version, corpus, name, failed_rules, archive_problems from partly_scanned";
    let expected = [json!({
        "tenant": "default", "ruleset": "words", "version": 1, "corpus": "files", "name": "half.zip",
        "failed_rules": null, "archive_problems": r#"["encrypted"]"#,
    })];
    assert_eq!(query_rows(&cluster, query), expected);
    assert_eq!(cluster.objects(&["sql", query, "--tenant", "others", "--all-tenants"]), expected);
    assert!(cluster.objects(&["sql", query, "--tenant", "others"]).is_empty());
    assert_eq!(query_rows(&cluster, "select name from exceptions"), [json!({ "name": "locked.zip" })]);
}

#[test]
fn dot_commands_work_through_a_pipe() {
    let cluster = Cluster::start();
    let mut shell = cluster.command(&["sql"]);
    let mut shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    shell.stdin.take().unwrap().write_all(b".help\n.tables;\n.schema MEMBERS\n.quit\nnot a query;\n").unwrap();
    let output = shell.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", stderr(&output));
    let text = stdout(&output);
    assert!(text.contains(".schema [TABLE]") && text.contains("findings: rules that fired on files"), "{text}");
    assert!(
        text.ends_with("create table \"members\" (\"node_id\" integer, \"address\" text, \"role\" text);\n"),
        "{text}"
    );
    assert_eq!(query_rows(&cluster, ".schema").len(), query_rows(&cluster, ".tables").len());
    for invalid in [".schema hunt", ".mode csv"] {
        assert_eq!(cluster.run(&["sql", invalid]).status.code(), Some(64), "{invalid}");
    }
}

#[test]
fn ctrl_c_ends_the_query_and_not_the_shell() {
    let cluster = Cluster::start();
    let sql = cluster.command(&[]);
    let addresses = sql.get_envs().find_map(|(name, value)| value.filter(|_| name == "DRAGNET_CLUSTER")).unwrap();
    let screen = tempfile::NamedTempFile::new().unwrap();
    // `script` gives the shell a terminal. `env` restores the default SIGINT handling, because a test that runs in the
    // background inherits an ignored SIGINT.
    let mut terminal = Command::new("script")
        .args(["-qec", "exec env --default-signal=INT \"$PROGRAM\" sql --json", "/dev/null"])
        .envs(sql.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .envs([("SHELL", "/bin/sh"), ("TERM", "dumb")])
        .env("PROGRAM", sql.get_program())
        // Resolving a host name starts a thread, which must not take the signal.
        .env("DRAGNET_CLUSTER", addresses.to_string_lossy().replace("127.0.0.1", "localhost"))
        .stdin(Stdio::piped())
        .stdout(screen.reopen().unwrap())
        .spawn()
        .unwrap();
    let mut keyboard = terminal.stdin.take().unwrap();
    let shown = || fs::read_to_string(screen.path()).unwrap();
    // This query prints more than one buffer of rows and then never ends.
    let endless = "with recursive n(i) as (select 1 union all select i + 1 from n) select i from n where i < 2000;\n";
    let steps =
        [("", "Ctrl-D"), (endless, "{\"i\":1}"), ("\x03", "interrupted"), ("select 6 * 7 as i2;\n", "{\"i2\":42}")];
    let succeeded = steps.into_iter().all(|(keys, expected)| {
        keyboard.write_all(keys.as_bytes()).is_ok()
            && Wait::DEFAULT.until(expected, || shown().contains(expected)).is_ok()
    });
    terminal.kill().unwrap();
    terminal.wait().unwrap();
    assert!(succeeded, "{}", shown());
}
