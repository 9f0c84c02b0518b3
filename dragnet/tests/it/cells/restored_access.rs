//! Tests that revoked access stays revoked when a cell is restored, and that all other access is kept.

use std::fs;

use serde_json::Value;

use super::site::Site;
use crate::cluster::stderr;

fn red(site: &Site, args: &[&str]) -> Vec<Value> {
    site.objects(&[args, &["--tenant", "red"]].concat())
}

/// Returns the sorted names of the tenant's tokens, and those of its approved directories.
fn access(site: &Site) -> [Vec<String>; 2] {
    [("token", "name"), ("approval", "url")].map(|(command, field)| {
        let rows = red(site, &[command, "list"]);
        let name = |row: &Value| row[field].as_str().unwrap().rsplit('/').next().unwrap().to_owned();
        let mut names: Vec<_> = rows.iter().map(name).collect();
        names.sort();
        names
    })
}

#[test]
fn restore_keeps_live_access_and_does_not_revive_revoked_access() {
    let mut site = Site::start(1, "", "");
    for dir in ["again", "live", "revoked", "backups"] {
        fs::create_dir(site.path(dir)).unwrap();
    }
    site.place("red", "a");
    red(&site, &["corpus", "add", "files", "revoked"]);
    red(&site, &["approval", "add", "live"]);
    for change in ["add", "revoke", "add"] {
        red(&site, &["approval", change, "again"]);
    }
    let [leaked, _] =
        ["leaked", "live"].map(|name| red(&site, &["token", "create", name, "--role", "viewer"]).remove(0));
    let url = format!("file://{}", site.path("backups").display());
    assert!(site.run_in("a", &["cluster", "backup", "--to", &url]).status.success());

    // Without the storage, a revocation takes effect but fails. Repeating it then writes its record.
    let revocations = [["token", "revoke", leaked["id"].as_str().unwrap()], ["approval", "revoke", "revoked"]];
    let (records, moved) = (site.path("a/revocations"), site.path("moved"));
    fs::rename(&records, &moved).unwrap();
    fs::write(&records, "in the way").unwrap();
    for args in &revocations {
        let output = site.run(&[&args[..], &["--tenant", "red"]].concat());
        assert!(!output.status.success() && stderr(&output).contains("repeat the command"), "{output:?}");
    }
    let remaining = [vec!["live"], vec!["again", "live"]];
    assert_eq!(access(&site), remaining);
    fs::remove_file(&records).unwrap();
    fs::rename(&moved, &records).unwrap();
    for args in &revocations {
        red(&site, args);
    }

    site.restore("a", &url);
    site.wait_for("the tenant is back", || {
        site.run(&["corpus", "show", "files", "--tenant", "red"]).status.success().then_some(())
    });
    assert_eq!(access(&site), remaining);
}
