//! Tests that every front end turns the same partly broken rules into the same artifact.
//!
//! The digest is pinned, because a different one would create a new version of every such ruleset after an upgrade.
//! The operator's tests compile the same rules, and expect the same digest.

use std::fs;

use authoring::Mode;
use rules::{Analyzer, RuleLoader};
use serde_json::json;
use testkit::package_path;
use types::Engine;

use crate::{
    feeds::server::{Server, TOKEN},
    web::Web,
};

const RULES: &str = "testdata/partly-broken";

fn expected_digest() -> String {
    fs::read_to_string(package_path("testdata/partly-broken.digest")).unwrap().trim().to_owned()
}

/// Returns the name and the text of each rule file.
fn rule_files() -> [(&'static str, String); 3] {
    ["broken.yar", "mixed.yar", "valid.yar"]
        .map(|name| (name, fs::read_to_string(package_path(RULES).join(name)).unwrap()))
}

#[test]
fn push_feed_and_web_editor_store_the_same_digest() {
    let web = Web::start();
    let server = Server::start();
    let cluster = &web.cluster;
    let admin = web.admin();
    let files = rule_files();

    cluster.ok(&["rules", "push", package_path(RULES).to_str().unwrap(), "--skip-invalid"]);

    server.commit(&files.each_ref().map(|(name, text)| (*name, text.as_str())));
    let secrets = cluster.write_dir("secrets", &[("token", TOKEN), ("ca.pem", &server.ca_pem)]);
    let mut add = cluster.command(&["feeds", "add", "feed", "--git", &server.url("rules.git"), "--skip-invalid"]);
    let added = add.args(["--ca-file", "ca.pem", "--token-file", "token"]).current_dir(secrets).output().unwrap();
    assert!(added.status.success(), "{added:?}");

    // The editor skips nothing. It rejects the files, and accepts what the push left of them.
    let save =
        |sources| admin.put("/tenants/default/rulesets/edited", &json!({ "sources": sources, "base_version": 0 }));
    save(json!(files.map(|(path, text)| json!({ "path": path, "text": text })))).error(400);
    save(admin.get("/tenants/default/rulesets/partly-broken/versions/1").ok()["sources"].take()).ok();

    for name in ["partly-broken", "feed", "edited"] {
        let ruleset = admin.get(&format!("/tenants/default/rulesets/{name}")).ok();
        assert_eq!(ruleset["versions"][0]["digest"], expected_digest(), "{name}");
    }
}

/// The web server skips invalid rules only in threat reports, and names their files itself. This test therefore calls
/// the code of its compiler process directly.
#[test]
fn submission_that_skips_invalid_rules_has_the_same_digest() {
    let files = rule_files().map(|(name, text)| (name.into(), text.into_bytes()));
    let mut loader = RuleLoader::from_memory(files.into());
    let mode = Mode::SkipInvalidInSandbox;
    let compiled = authoring::compile(&Analyzer::default(), &mut loader, &[], mode, Engine::Libyara);
    assert_eq!(compiled.unwrap().artifact.digest().to_string(), expected_digest());
}
