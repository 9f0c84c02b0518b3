//! Tests that only `make servers` runs. `.config/nextest.toml` excludes this module from `make e2e`.

mod clamav;
mod tags_guide;

use serde_json::{Value, json};

use super::{
    server::Server,
    storage::{
        self,
        ConditionalWrites::{Enforced, Ignored},
    },
};
use crate::web::Web;

#[test]
#[ignore = "needs Azurite; run by `make servers`"]
fn azurite_works_as_corpus_and_cluster_storage() {
    storage::run_suite("azurite", Enforced);
}

#[test]
#[ignore = "needs Ceph; run by `make servers`"]
fn ceph_works_as_corpus_and_cluster_storage() {
    storage::run_suite("ceph", Enforced);
}

#[test]
#[ignore = "needs SeaweedFS; run by `make servers`"]
fn seaweedfs_works_as_corpus_and_cluster_storage() {
    storage::run_suite("seaweedfs", Enforced);
}

#[test]
#[ignore = "needs Garage; run by `make servers`"]
fn garage_works_as_corpus_and_is_refused_as_cluster_storage() {
    storage::run_suite("garage", Ignored);
}

#[test]
#[ignore = "needs Keycloak; run by `make servers`"]
fn keycloak_group_grants_a_role() {
    let Some(server) = Server::start_or_skip("keycloak") else { return };
    let web = Web::start_in(server.env.clone(), |_| {});

    let member = server.script("keycloak-login.sh", &[&web.url, "sam"]);
    let session: Value = serde_json::from_str(member.split_once('\n').unwrap().1).unwrap();
    assert!(session["user"].as_str().is_some_and(|user| user.starts_with("sam-")), "{member}");
    let [tenant] = &session["tenants"].as_array().unwrap()[..] else { panic!("{member}") };
    assert_eq!((&tenant["name"], &tenant["role"]), (&json!("red"), &json!("analyst")), "{member}");

    let outsider = server.script("keycloak-login.sh", &[&web.url, "olive"]);
    assert!(outsider.contains("/login?error=no_role"), "{outsider}");
}
