//! Tests that access stays revoked when a cell is restored.

use std::fs;

use super::site::Site;

#[test]
fn revoked_token_and_approval_do_not_return_with_a_backup() {
    let mut site = Site::start(1, "", "");
    let red = |site: &Site, args: &[&str]| site.objects(&[args, &["--tenant", "red"]].concat());
    let access = |site: &Site| ["token", "approval"].map(|command| red(site, &[command, "list"]).len());
    for dir in ["files", "backups"] {
        fs::create_dir(site.path(dir)).unwrap();
    }
    site.place("red", "a");
    red(&site, &["corpus", "add", "files", "files"]);
    let token = red(&site, &["token", "create", "leaked", "--role", "viewer"]).remove(0);
    assert_eq!(access(&site), [1, 1]);
    let url = format!("file://{}", site.path("backups").display());
    assert!(site.run_in("a", &["cluster", "backup", "--to", &url]).status.success());
    red(&site, &["token", "revoke", token["id"].as_str().unwrap()]);
    red(&site, &["approval", "revoke", "files"]);

    site.restore("a", &url);
    site.wait_for("the tenant is back", || {
        site.run(&["corpus", "show", "files", "--tenant", "red"]).status.success().then_some(())
    });
    assert_eq!(access(&site), [0, 0]);

    red(&site, &["token", "create", "replacement", "--role", "viewer"]);
    red(&site, &["approval", "add", "files"]);
    assert_eq!(access(&site), [1, 1]);
}
