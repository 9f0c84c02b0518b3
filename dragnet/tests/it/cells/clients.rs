//! The commands of users while their tenant moves, and while a cell is down.

use std::{
    io::{BufRead as _, BufReader},
    process::{Output, Stdio},
};

use serde_json::{Value, json};

use super::{hunt::Hunt, site::Site};
use crate::cluster::{dragnet, stderr, stdout, write_atomically};

#[track_caller]
fn assert_fails(output: &Output, reason: &str) {
    assert!(output.status.code() == Some(1) && stderr(output).contains(reason), "{output:?}");
}

fn sql(site: &Site, query: &str) -> Vec<Value> {
    site.objects(&["sql", "--all-tenants", query])
}

#[test]
fn commands_follow_a_tenant_to_its_new_cell() {
    let site = Site::start(1, "", "");
    // Each corpus gets the ID 1 in its own cell, so red's corpus must get a new ID when it moves to blue's cell.
    let (mut red, blue) = (Hunt::start(&site, "red", "a", 10), Hunt::start(&site, "blue", "b", 10));
    red.assert_complete(&site);
    blue.assert_complete(&site);
    let results = || [&["findings"][..], &["findings", "--through-leader"]].map(|args| red.run(&site, args));
    let per_tenant = "select tenant, count(*) as findings from findings group by tenant order by tenant";
    let before = (results(), sql(&site, per_tenant));
    assert_eq!(before.1.len(), 2, "each cell's findings are read from its own storage");

    let router = site.objects(&["status"])[0]["cluster"]["leader_address"].as_str().unwrap().to_owned();
    let mut watch = dragnet(&["hunt", "watch", "--json", "--timeout", "2m", "--tenant", "red", "--cluster", &router]);
    let mut watch = watch.stdout(Stdio::piped()).spawn().unwrap();
    let updates = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut updates = updates.map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
    assert_eq!(updates.next().unwrap()["stored_files"], 10);

    site.objects(&["tenant", "move", "red", "--to", "b"]);
    assert_eq!((results(), sql(&site, per_tenant)), before);
    for args in [&["receipt"][..], &["findings"], &["hunt", "watch"], &["sql", "select * from hunts"]] {
        assert_fails(&site.run_in("a", &[args, &["--tenant", "red"]].concat()), "tenant red has moved to cell b");
    }

    red.add_files(&site, 5);
    let has_new_files = updates.any(|update| update["stored_files"] == 15);
    watch.kill().unwrap();
    watch.wait().unwrap();
    assert!(has_new_files, "the watch ended");
}

#[test]
fn results_without_a_cell_do_not_look_complete() {
    let mut site = Site::start(1, "", "");
    for (tenant, cell) in [("red", "a"), ("blue", "b")] {
        let hunt = Hunt::start(&site, tenant, cell, 1);
        hunt.run(&site, &["corpus", "add", "files", tenant, "--max-file-size", "1MiB", "--list-every", "1s"]);
        write_atomically(site.path(&format!("{tenant}/{tenant}.big")), vec![0; 2 << 20]);
    }
    let names = [json!({ "name": "blue.big" }), json!({ "name": "red.big" })];
    site.wait_for("both cells name their exception", || {
        (sql(&site, "select name from exceptions order by name") == names).then_some(())
    });
    site.kill(&site.leader("b"));

    let missing = "the result is incomplete: 1 cell did not respond (b)";
    let tenants = site.run(&["sql", "--all-tenants", "--json", "select tenant from hunts"]);
    assert_fails(&tenants, missing);
    assert_eq!(stdout(&tenants).trim(), r#"{"tenant":"red"}"#);
    assert_fails(&site.run(&["cluster", "storage"]), missing);
    let status = site.run(&["status", "--json"]);
    assert_fails(&status, missing);
    assert!(stdout(&status).contains(r#""missing_cells":["b"]"#), "{status:?}");
    assert_fails(&site.run(&["receipt", "--tenant", "blue"]), "cell b");
    assert_eq!(site.objects(&["receipt", "--tenant", "red"]).len(), 1);
    assert_fails(&site.run(&["cluster", "members"]), "this address is a router");
}

#[test]
fn router_certificate_is_for_all_tenants() {
    let dir = tempfile::tempdir().unwrap();
    let run = |line: &str| dragnet(&line.split(' ').collect::<Vec<_>>()).current_dir(dir.path()).output().unwrap();
    assert!(run("identity ca ca").status.success());
    let issued = run("identity issue router front --ca ca --out front");
    assert!(stdout(&issued).starts_with("spiffe://dragnet.local/router/front "), "{issued:?}");
    let scoped = run("identity issue router front --ca ca --out scoped --tenant red");
    assert!(scoped.status.code() == Some(64) && !dir.path().join("scoped").exists(), "{scoped:?}");
}
