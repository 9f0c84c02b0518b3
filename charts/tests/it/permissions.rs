//! Tests the RBAC rules for the operator and for users.

use charts::{Helm, Object};
use serde_json::Value;

use crate::SETS;

fn texts(value: &Value) -> Vec<&str> {
    value.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

fn rules(object: &Object) -> impl Iterator<Item = &Value> {
    object.0["rules"].as_array().into_iter().flatten()
}

fn roles(objects: &[Object]) -> impl Iterator<Item = &Object> {
    objects.iter().filter(|object| matches!(object.kind(), "Role" | "ClusterRole"))
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn no_role_has_a_wildcard_or_an_escalating_verb() {
    let Some(helm) = Helm::or_skip() else { return };
    let mut count = 0;
    for (set, chart, values) in SETS {
        let objects = helm.template(chart, values).unwrap();
        for role in roles(&objects) {
            for rule in rules(role) {
                let what = format!("{set}: {} {}: {rule}", role.kind(), role.name());
                for key in ["apiGroups", "resources", "verbs"] {
                    let words = texts(&rule[key]);
                    assert!(!words.is_empty(), "{what}");
                    assert!(words.iter().all(|word| !word.contains('*')), "{what}");
                }
                for verb in ["escalate", "bind", "impersonate", "deletecollection"] {
                    assert!(!texts(&rule["verbs"]).contains(&verb), "{what}");
                }
                let touches = texts(&rule["resources"]);
                for resource in [
                    "roles",
                    "clusterroles",
                    "rolebindings",
                    "clusterrolebindings",
                    "pods/exec",
                    "nodes",
                    "serviceaccounts/token",
                ] {
                    assert!(!touches.contains(&resource), "{what}");
                }
                count += 1;
            }
        }
    }
    assert!(count > 20, "only {count} rules were checked");
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn secrets_are_never_listed() {
    let Some(helm) = Helm::or_skip() else { return };
    for (_set, chart, values) in SETS {
        let objects = helm.template(chart, values).unwrap();
        for rule in roles(&objects).flat_map(rules).filter(|rule| texts(&rule["resources"]).contains(&"secrets")) {
            for verb in ["list", "watch", "delete", "update"] {
                let named = rule["resourceNames"].is_array();
                assert!(named || !texts(&rule["verbs"]).contains(&verb), "{rule}");
            }
            assert_eq!(texts(&rule["resources"]), ["secrets"], "a rule for secrets must not cover other resources");
        }
    }
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn namespaced_operator_has_no_permissions_elsewhere() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects =
        helm.template("dragnet", &[r#"watchNamespaces=["red","blue"]"#, r#"rbac={"aggregate":false}"#]).unwrap();
    let cluster_wide: Vec<&str> = objects
        .iter()
        .filter(|object| object.kind() == "ClusterRole")
        .flat_map(rules)
        .flat_map(|rule| texts(&rule["resources"]))
        .collect();
    assert_eq!(cluster_wide, ["validatingwebhookconfigurations"]);

    let role_in = |namespace: &str| {
        objects
            .iter()
            .find(|object| object.kind() == "Role" && object.namespace() == namespace)
            .map(|role| role.0["rules"].clone())
    };
    assert!(role_in("red").is_some());
    assert_eq!(role_in("red"), role_in("blue"));
    for namespace in ["red", "blue"] {
        let binding =
            objects.iter().find(|object| object.kind() == "RoleBinding" && object.namespace() == namespace).unwrap();
        assert_eq!(binding.0["subjects"][0]["namespace"], "dragnet-system");
        assert_eq!(binding.0["subjects"][0]["name"], "dragnet-operator");
    }
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn namespaced_and_cluster_wide_rules_match() {
    let Some(helm) = Helm::or_skip() else { return };
    let everywhere = helm.template("dragnet", &[]).unwrap();
    let scoped = helm.template("dragnet", &[r#"watchNamespaces=["red"]"#]).unwrap();
    let of = |objects: &[Object], kind: &str, namespace: &str| -> Vec<Value> {
        let found = objects.iter().find(|object| {
            object.kind() == kind && object.namespace() == namespace && object.name() == "dragnet-operator"
        });
        found.map(|role| rules(role).cloned().collect()).unwrap_or_default()
    };
    let mut parts = of(&scoped, "Role", "red");
    // Ignore the rule for the Secrets that hold one user certificate per role. Only a namespace-scoped operator has
    // that rule, because it cannot sign CertificateSigningRequests, which are cluster-scoped.
    parts.retain(|rule| rule["resourceNames"][0] != "dragnet-viewer");
    parts.extend(of(&scoped, "ClusterRole", ""));
    assert_eq!(of(&everywhere, "ClusterRole", ""), parts);
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn edit_role_covers_hunts_and_admin_role_covers_infrastructure() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects = helm.template("dragnet", &[]).unwrap();
    let resources = |name: &str| -> Vec<String> {
        let role = objects.iter().find(|object| object.kind() == "ClusterRole" && object.name() == name).unwrap();
        rules(role).flat_map(|rule| texts(&rule["resources"])).map(str::to_owned).collect()
    };
    assert_eq!(resources("dragnet-operator-view").len(), crd::KINDS.len());
    assert_eq!(resources("dragnet-operator-edit"), ["corpora", "yararulesets", "credentials", "suppressionlists"]);
    assert_eq!(
        resources("dragnet-operator-admin"),
        [
            "orchestrators",
            "scanworkers",
            "batchdatasets",
            "sites",
            "alertdestinations",
            "orchestrators/scale",
            "scanworkers/scale",
            "batchdatasets/scale"
        ]
    );
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn operator_reads_only_the_listed_secrets_of_users() {
    let Some(helm) = Helm::or_skip() else { return };
    let readable = |values: &[&str]| {
        let objects = helm.template("dragnet", values).unwrap();
        let cluster_wide = roles(&objects).filter(|role| role.kind() == "ClusterRole").flat_map(rules);
        let names = cluster_wide.filter(|rule| texts(&rule["resources"]) == ["secrets"]).flat_map(|rule| {
            assert!(!texts(&rule["resourceNames"]).is_empty(), "a rule without names covers every Secret: {rule}");
            texts(&rule["resourceNames"])
        });
        names.collect::<Vec<_>>().join(" ")
    };
    let credentials = "dragnet-credential-ingest dragnet-credential-verdict dragnet-credential-rules";
    assert_eq!(readable(&[]), format!("dragnet-identities dragnet-keyring {credentials} dragnet-alerts dragnet-feeds"));
    assert_eq!(readable(&["rbac.credentials=null"]), readable(&[]), "as with --reuse-values from an earlier release");
    assert_eq!(readable(&[r#"rbac={"userSecrets":[],"credentials":[]}"#]), "dragnet-identities dragnet-keyring");
}
