//! Tests which RBAC subjects may request a user certificate. A new installation allows none by default, and an upgrade
//! keeps the existing subjects.

use charts::{Helm, documents};
use serde_json::{Value, json};

use crate::server::Server;

const BINDING: &str = "dragnet-operator-login";

fn group(name: &str) -> Value {
    json!({ "kind": "Group", "apiGroup": "rbac.authorization.k8s.io", "name": name })
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn new_installation_binds_only_the_named_subjects() {
    let Some(helm) = Helm::or_skip() else { return };
    let subjects = |arguments: &[&str]| {
        let objects = documents(&helm.render_with("dragnet", arguments).unwrap()).unwrap();
        let binding = objects.iter().find(|object| object.kind() == "ClusterRoleBinding" && object.name() == BINDING);
        binding.map(|binding| binding.0["subjects"].clone())
    };
    assert_eq!(subjects(&[]), None);
    assert!(helm.notes("dragnet", &[]).unwrap().contains("rbac.loginSubjects"));
    let account = json!({ "kind": "ServiceAccount", "name": "ci", "namespace": "red" });
    let named = format!("rbac.loginSubjects={}", json!([{ "kind": "Group", "name": "security" }, account]));
    assert_eq!(subjects(&["--set-json", &named]), Some(json!([group("security"), account])));
    assert_eq!(subjects(&["--set-json", &named, "--set", "rbac.login=false"]), None);
    assert_eq!(subjects(&["--is-upgrade"]), Some(json!([group("system:authenticated")])), "no cluster is visible");
    for invalid in [r#""everyone""#, r#"[{"kind":"Team","name":"a"}]"#, r#"[{"kind":"ServiceAccount","name":"a"}]"#] {
        let error = helm.render("dragnet", &[&format!("rbac.loginSubjects={invalid}")]).unwrap_err().to_string();
        assert!(error.contains("schema"), "{invalid}: {error}");
    }
}

#[test]
#[ignore = "needs helm and an API server; run by `make e2e`"]
fn an_upgrade_keeps_the_subjects_and_adds_none() {
    let Some(server) = Server::or_skip() else { return };
    let upgrade = |arguments: &[&str]| {
        let notes = server.install("dragnet", "dragnet", &[&["--reset-values"], arguments].concat());
        let binding = server.kubectl().try_get("clusterrolebinding", BINDING).unwrap();
        (binding.map(|binding| binding["subjects"].clone()), notes.contains("every Google account"))
    };
    assert_eq!(upgrade(&[]), (None, false));
    assert_eq!(upgrade(&[]), (None, false));
    // Recreate the binding that earlier releases installed.
    let everyone = json!([group("system:authenticated")]);
    upgrade(&["--set-json", &format!("rbac.loginSubjects={everyone}")]);
    assert_eq!(upgrade(&["--set", "gke=true"]), (Some(everyone), true));
    assert_eq!(upgrade(&["--set-json", "rbac.loginSubjects=[]"]), (None, false));
}
