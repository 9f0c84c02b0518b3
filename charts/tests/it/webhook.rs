//! Tests the webhook's certificate source and failure policy.

use charts::{Helm, Object};
use serde_json::Value;

fn environment(objects: &[Object]) -> Vec<(String, String)> {
    let operator = objects.iter().find(|object| object.kind() == "Deployment").unwrap();
    let variables = operator.0["spec"]["template"]["spec"]["containers"][0]["env"].as_array().unwrap();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let ours = variables.iter().filter(|variable| variable["name"].as_str().unwrap().starts_with("DRAGNET_WEBHOOK"));
    ours.map(|variable| (text(&variable["name"]), text(&variable["value"]))).collect()
}

fn pairs(expected: &[(&str, &str)]) -> Vec<(String, String)> {
    expected.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn configuration(objects: &[Object]) -> Option<&Object> {
    objects.iter().find(|object| object.kind() == "ValidatingWebhookConfiguration")
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn chart_does_not_create_the_operators_own_certificate() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects = helm.template("dragnet", &[]).unwrap();
    let expected = [
        ("DRAGNET_WEBHOOK", "own"),
        ("DRAGNET_WEBHOOK_CONFIGURATION", "dragnet-operator"),
        ("DRAGNET_WEBHOOK_SERVICE", "dragnet-operator"),
        ("DRAGNET_WEBHOOK_SECRET", "dragnet-operator-webhook"),
    ];
    assert_eq!(environment(&objects), pairs(&expected));
    let webhook = &configuration(&objects).unwrap().0["webhooks"][0];
    // The chart must not set `caBundle`, or every Helm upgrade would overwrite the value that the operator injects.
    assert!(webhook["clientConfig"].get("caBundle").is_none());
    assert_eq!(webhook["failurePolicy"], "Ignore");
    assert!(
        objects.iter().all(|object| object.kind() != "Secret"),
        "Helm must not generate keys, because it stores them in its releases"
    );
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn cert_manager_certificate_is_requested_and_mounted() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects = helm.template("dragnet", &[r#"webhook={"certificate":"certManager"}"#]).unwrap();
    assert!(environment(&objects).contains(&("DRAGNET_WEBHOOK".to_owned(), "mounted".to_owned())));
    let certificate = objects.iter().find(|object| object.kind() == "Certificate").unwrap();
    assert_eq!(certificate.0["spec"]["dnsNames"][0], "dragnet-operator.dragnet-system.svc");
    let annotation = &configuration(&objects).unwrap().0["metadata"]["annotations"]["cert-manager.io/inject-ca-from"];
    assert_eq!(*annotation, format!("dragnet-system/{}", certificate.name()));
    let operator = objects.iter().find(|object| object.kind() == "Deployment").unwrap();
    let volumes = operator.0["spec"]["template"]["spec"]["volumes"].to_string();
    assert!(volumes.contains(certificate.0["spec"]["secretName"].as_str().unwrap()), "{volumes}");
    let rules = objects
        .iter()
        .filter(|object| object.kind() == "ClusterRole")
        .map(|role| role.0["rules"].to_string())
        .collect::<String>();
    assert!(!rules.contains("validatingwebhookconfigurations"), "cert-manager injects the CA bundle");
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn existing_certificate_is_mounted_with_its_ca_bundle() {
    let Some(helm) = Helm::or_skip() else { return };
    let entries = r#"webhook={"certificate":"existingSecret","existingSecret":{"name":"given","caBundle":"-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n"}}"#;
    let objects = helm.template("dragnet", &[entries]).unwrap();
    assert!(environment(&objects).contains(&("DRAGNET_WEBHOOK".to_owned(), "mounted".to_owned())));
    let operator = objects.iter().find(|object| object.kind() == "Deployment").unwrap();
    let pod = &operator.0["spec"]["template"]["spec"];
    let volumes = pod["volumes"].as_array().unwrap();
    assert!(volumes.iter().any(|volume| volume["secret"]["secretName"] == "given"), "{volumes:?}");
    let mounts = pod["containers"][0]["volumeMounts"].to_string();
    assert!(mounts.contains("/etc/dragnet/webhook"), "{mounts}");
    let webhook = configuration(&objects).unwrap();
    let bundle = webhook.0["webhooks"][0]["clientConfig"]["caBundle"].as_str().unwrap();
    assert_eq!(bundle, "LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCkFBPT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQo=");
    let all: String = objects.iter().map(|object| object.0.to_string()).collect();
    for unneeded in ["cert-manager.io", "validatingwebhookconfigurations"] {
        assert!(!all.contains(unneeded), "{unneeded}");
    }
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn disabled_webhook_leaves_no_objects() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects = helm.template("dragnet", &[r#"webhook={"enabled":false}"#]).unwrap();
    assert_eq!(environment(&objects), pairs(&[("DRAGNET_WEBHOOK", "off")]));
    assert!(configuration(&objects).is_none());
    let all: String = objects.iter().map(|object| object.0.to_string()).collect();
    assert!(!all.contains("9443"), "the webhook port should be absent");
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn webhook_selects_only_watched_namespaces() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects = helm.template("dragnet", &[r#"watchNamespaces=["red"]"#]).unwrap();
    let selector = &configuration(&objects).unwrap().0["webhooks"][0]["namespaceSelector"];
    assert_eq!(selector["matchExpressions"][0]["values"], serde_json::json!(["red"]));
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn webhook_opts_out_of_edits_by_aks() {
    let Some(helm) = Helm::or_skip() else { return };
    for values in [&[][..], &[r#"webhook={"certificate":"certManager"}"#]] {
        let objects = helm.template("dragnet", values).unwrap();
        let annotations = &configuration(&objects).unwrap().0["metadata"]["annotations"];
        assert_eq!(annotations["admissions.enforcer/disabled"], "true");
    }
}
