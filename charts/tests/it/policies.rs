//! Checks that the NetworkPolicies allow only necessary traffic.

use std::fs;

use charts::{Helm, Object};
use serde_json::Value;
use testcluster::Checkout;

fn policies(objects: &[Object]) -> Vec<&Object> {
    objects.iter().filter(|object| object.kind() == "NetworkPolicy").collect()
}

fn ports(rules: &Value) -> Vec<i64> {
    let mut ports: Vec<i64> = rules
        .as_array()
        .into_iter()
        .flatten()
        .flat_map(|rule| rule["ports"].as_array().into_iter().flatten())
        .filter_map(|port| port["port"].as_i64())
        .collect();
    ports.sort_unstable();
    ports.dedup();
    ports
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn every_namespace_has_a_default_deny_policy() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects = helm.template("dragnet", &[r#"networkPolicy={"operandNamespaces":["red","blue"]}"#]).unwrap();
    let denies: Vec<&Object> =
        policies(&objects).into_iter().filter(|policy| policy.name().ends_with("default-deny")).collect();
    let mut namespaces: Vec<&str> = denies.iter().map(|policy| policy.namespace()).collect();
    namespaces.sort_unstable();
    assert_eq!(namespaces, ["blue", "dragnet-system", "red"]);
    for policy in denies {
        let spec = &policy.0["spec"];
        assert_eq!(spec["policyTypes"], serde_json::json!(["Ingress", "Egress"]));
        assert!(spec["ingress"].is_null() && spec["egress"].is_null(), "{spec}");
    }
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn no_rule_allows_every_port() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects = helm.template("dragnet", &[r#"networkPolicy={"operandNamespaces":["red"]}"#]).unwrap();
    let mut count = 0;
    for policy in policies(&objects) {
        for direction in ["ingress", "egress"] {
            for rule in policy.0["spec"][direction].as_array().into_iter().flatten() {
                assert!(rule["ports"].as_array().is_some_and(|ports| !ports.is_empty()), "{}: {rule}", policy.name());
                count += 1;
            }
        }
    }
    assert!(count > 10, "only {count} rules");
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn each_component_reaches_what_it_needs_and_no_more() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects = helm.template("dragnet", &[r#"networkPolicy={"operandNamespaces":["red"]}"#]).unwrap();
    let reach = |name: &str| {
        let policy = policies(&objects).into_iter().find(|policy| policy.name() == name).unwrap();
        (ports(&policy.0["spec"]["ingress"]), ports(&policy.0["spec"]["egress"]))
    };
    let sorted = |mut ports: Vec<i64>| {
        ports.sort_unstable();
        ports
    };
    let http = default_of("operator/src/config.rs", "DRAGNET_HTTP_LISTEN");
    let webhook = default_of("operator/src/config.rs", "DRAGNET_WEBHOOK_LISTEN");
    let grpc = constant("operator/src/runtime/orchestrators.rs", "GRPC_PORT");
    let orchestrator_http = constant("operator/src/controllers/orchestrator/objects.rs", "HTTP_PORT");
    let worker_http = constant("operator/src/controllers/scan_worker/objects.rs", "HTTP_PORT");
    let redis = constant("operator/src/controllers/dataset/names.rs", "REDIS_PORT");
    let admin = constant("operator/src/controllers/dataset/names.rs", "ADMIN_PORT");
    let (dns, storage, api_servers) = ([53, 5353], [80, 443], [6443, 8443, 16443]);
    let outside = [dns, storage].concat();

    let expected = (vec![http, webhook], [&dns[..], &[443, grpc, admin], &api_servers].concat());
    assert_eq!(reach("dragnet-operator"), (sorted(expected.0), sorted(expected.1)));
    assert_eq!(
        reach("dragnet-orchestrator"),
        (sorted(vec![grpc, orchestrator_http]), sorted([&outside[..], &[grpc]].concat()))
    );
    assert_eq!(reach("dragnet-scan-worker"), (vec![worker_http], sorted([&outside[..], &[redis, grpc]].concat())));
    let (site_http, to_cells) =
        (constant("operator/src/controllers/site/objects.rs", "HTTP_PORT"), sorted([&outside[..], &[grpc]].concat()));
    assert_eq!(reach("dragnet-router"), (sorted(vec![grpc, site_http]), to_cells.clone()));
    let web = ["WEB_PORT", "HTTP_PORT"].map(|name| constant("operator/src/controllers/web/objects.rs", name));
    for name in ["dragnet-web", "dragnet-site-web"] {
        assert_eq!(reach(name), (web.to_vec(), to_cells.clone()));
    }
    assert_eq!(reach("dragnet-site-controller"), (vec![site_http], to_cells));
    assert_eq!(reach("dragnet-kv-server"), (sorted(vec![redis, admin]), sorted(outside.clone())));
    assert_eq!(reach("dragnet-dataset-build"), (vec![], sorted(outside)));
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn only_orchestrators_and_web_servers_reach_the_proxy() {
    let Some(helm) = Helm::or_skip() else { return };
    let values = r#"networkPolicy={"operandNamespaces":["red"],"proxyEgress":[{"ports":[{"port":3128}]}]}"#;
    let objects = helm.template("dragnet", &[values]).unwrap();
    let allowed = policies(&objects).into_iter().filter(|policy| ports(&policy.0["spec"]["egress"]).contains(&3128));
    let mut names: Vec<&str> = allowed.map(Object::name).collect();
    names.sort_unstable();
    assert_eq!(names, ["dragnet-orchestrator", "dragnet-site-web", "dragnet-web"]);
}

fn source(path: &str) -> String {
    fs::read_to_string(Checkout::find().unwrap().repository().join(path)).unwrap()
}

/// Reads a port of the managed pods from a constant such as `const NAME: i32 = 7601;`.
fn constant(path: &str, name: &str) -> i64 {
    let text = source(path);
    let value = text.split(&format!("const {name}: i32 = ")).nth(1).unwrap_or_else(|| panic!("{path} has no {name}"));
    value.split(';').next().unwrap().parse().unwrap()
}

/// Returns one of the operator's default ports. Finds the line of the source file `path` that mentions the environment
/// variable `variable`, and parses its `default_value = "[::]:8080"`.
fn default_of(path: &str, variable: &str) -> i64 {
    let text = source(path);
    let line = text.lines().find(|line| line.contains(variable)).unwrap_or_else(|| panic!("{path} has no {variable}"));
    let address = line.split("default_value = \"").nth(1).unwrap().split('"').next().unwrap();
    address.rsplit(':').next().unwrap().parse().unwrap()
}

/// The EKS credentials agent serves plain HTTP on a node-local address. No other metadata endpoint may be reachable.
#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn pods_reach_only_the_eks_credentials_agent() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects = helm.template("dragnet", &[r#"networkPolicy={"operandNamespaces":["red"]}"#]).unwrap();
    for name in ["dragnet-orchestrator", "dragnet-scan-worker", "dragnet-kv-server", "dragnet-dataset-build"] {
        let policy = policies(&objects).into_iter().find(|policy| policy.name() == name).unwrap();
        let rules = policy.0["spec"]["egress"].as_array().unwrap();
        let rule = rules.iter().find(|rule| rule["ports"][0]["port"] == 80).unwrap();
        let agent = serde_json::json!([
            {"ipBlock": {"cidr": "169.254.170.23/32"}}, {"ipBlock": {"cidr": "fd00:ec2::23/128"}}
        ]);
        assert_eq!(rule["to"], agent, "{name}");
    }
}

/// The GKE metadata server issues credentials for the pod's ServiceAccount. It has one of two addresses, depending on
/// the network type.
#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn metadata_server_is_reachable_only_on_gke() {
    let Some(helm) = Helm::or_skip() else { return };
    let reached = |version: &str, gke: &str| {
        let namespaces = r#"networkPolicy={"operandNamespaces":["red"]}"#;
        let rendered =
            helm.render_with("dragnet", &["--set-json", namespaces, "--kube-version", version, "--set", gke]).unwrap();
        ["169.254.169.252/32", "169.254.169.254/32"].map(|address| rendered.matches(address).count())
    };
    assert_eq!(reached("1.36.0", "gke=auto"), [0, 0]);
    assert_eq!(reached("1.36.0-gke.1200", "gke=auto"), [8, 8], "for each kind of managed pod");
    assert_eq!(reached("1.36.0-gke.1200", "gke=null"), [8, 8], "as with --reuse-values from an earlier release");
    assert_eq!(reached("1.36.0", "gke=true"), [8, 8], "Argo CD strips the suffix");
    assert_eq!(reached("1.36.0-gke.1200", "gke=false"), [0, 0]);
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn empty_peer_list_allows_no_traffic() {
    let Some(helm) = Helm::or_skip() else { return };
    let no_peers = r#"networkPolicy={"operandNamespaces":["red"],"metricsFrom":[],"clientsFrom":[]}"#;
    let mut objects = helm.template("dragnet", &[no_peers]).unwrap();
    objects.extend(helm.template("dragnet", &[no_peers, "networkPolicy.istioAmbient=true"]).unwrap());
    let mut count = 0;
    for policy in policies(&objects) {
        for rule in policy.0["spec"]["ingress"].as_array().into_iter().flatten() {
            // The API server may call the webhook from any address.
            let is_closed = rule["from"].as_array().is_some_and(|from| !from.is_empty());
            assert!(is_closed || rule["ports"][0]["port"] == 9443, "{}: {rule}", policy.name());
            count += 1;
        }
    }
    assert!(count > 3, "only {count} rules");
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn api_server_rules_use_the_configured_cidrs() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects =
        helm.template("dragnet", &[r#"networkPolicy={"apiServer":{"cidrs":["10.0.0.1/32"],"ports":[6443]}}"#]).unwrap();
    let operator = policies(&objects).into_iter().find(|policy| policy.name() == "dragnet-operator").unwrap();
    let peers = |direction: &str, port: i64, key: &str| {
        let rules = operator.0["spec"][direction].as_array().unwrap();
        rules.iter().find(|rule| rule["ports"][0]["port"] == port).unwrap()[key].clone()
    };
    let expected = serde_json::json!([{"ipBlock": {"cidr": "10.0.0.1/32"}}]);
    assert_eq!(peers("ingress", 9443, "from"), expected);
    assert_eq!(peers("egress", 6443, "to"), expected);
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn catch_all_cidrs_are_accepted() {
    let Some(helm) = Helm::or_skip() else { return };
    let all = r#"["::/0","0.0.0.0/0"]"#;
    let values = format!(
        r#"networkPolicy={{"operandNamespaces":["red"],"apiServer":{{"cidrs":{all}}},"objectStorage":{{"cidrs":{all}}}}}"#
    );
    let objects = helm.template("dragnet", &[&values]).unwrap();
    let expected = serde_json::json!([{"ipBlock": {"cidr": "::/0"}}, {"ipBlock": {"cidr": "0.0.0.0/0"}}]);
    for (name, port) in [("dragnet-operator", 6443), ("dragnet-orchestrator", 443)] {
        let policy = policies(&objects).into_iter().find(|policy| policy.name() == name).unwrap();
        let rules = policy.0["spec"]["egress"].as_array().unwrap();
        let opens = |rule: &&Value| rule["ports"].as_array().unwrap().iter().any(|open| open["port"] == port);
        assert_eq!(rules.iter().find(opens).unwrap()["to"], expected, "{name}");
    }
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn watched_namespaces_get_policies_without_being_named_twice() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects = helm.template("dragnet", &[r#"watchNamespaces=["red"]"#]).unwrap();
    assert!(
        policies(&objects).iter().any(|policy| policy.namespace() == "red" && policy.name() == "dragnet-default-deny")
    );
    let objects =
        helm.template("dragnet", &[r#"watchNamespaces=["red"]"#, r#"networkPolicy={"enabled":false}"#]).unwrap();
    assert!(policies(&objects).is_empty());
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn ambient_tunnel_connects_pods_without_exposing_data_to_scrapers() {
    let Some(helm) = Helm::or_skip() else { return };
    let values = [
        r#"networkPolicy={"operandNamespaces":["red"],"istioAmbient":true}"#,
        r#"networkPolicy.clientsFrom=[{"podSelector":{"matchLabels":{"peer":"client"}}}]"#,
        r#"networkPolicy.metricsFrom=[{"podSelector":{"matchLabels":{"peer":"scraper"}}}]"#,
    ];
    let objects = helm.template("dragnet", &values).unwrap();
    let spec = |name: &str| {
        let name = format!("dragnet-{name}");
        policies(&objects).into_iter().find(|policy| policy.name() == name).unwrap().0["spec"].clone()
    };
    for (name, from, to) in [
        ("operator", "test scraper", "managed"),
        ("operator-test", "", "operator"),
        ("orchestrator", "managed operator client", "orchestrator"),
        ("scan-worker", "scraper", "orchestrator kv-server"),
        ("kv-server", "managed client operator", ""),
        ("dataset-build", "", ""),
        ("router", "site-web operator client", "orchestrator"),
        ("site-controller", "scraper", "orchestrator"),
        ("web", "client", "orchestrator"),
        ("site-web", "client", "router"),
    ] {
        assert_eq!(tunnel_peers(&spec(name)["ingress"], "from"), from, "{name}");
        assert_eq!(tunnel_peers(&spec(name)["egress"], "to"), to, "{name}");
    }
    for name in ["operator", "probes"] {
        assert!(spec(name)["ingress"].to_string().contains("169.254.7.127/32"), "{name}");
    }
    assert!(helm.render("dragnet", &values).unwrap().contains(r#"\"ambient\":true"#));
}

/// Returns the names of the peers in the rules that allow Istio's tunnel. `key` is `from` or `to`.
fn tunnel_peers(rules: &Value, key: &str) -> String {
    let has_tunnel = |rule: &&Value| rule["ports"].as_array().into_iter().flatten().any(|port| port["port"] == 15008);
    let peers =
        rules.as_array().into_iter().flatten().filter(has_tunnel).flat_map(|rule| rule[key].as_array().unwrap());
    let names = peers.map(|peer| {
        let labels = &peer["podSelector"]["matchLabels"];
        labels["peer"].as_str().or_else(|| labels["app.kubernetes.io/component"].as_str()).unwrap_or("managed")
    });
    names.collect::<Vec<_>>().join(" ")
}
