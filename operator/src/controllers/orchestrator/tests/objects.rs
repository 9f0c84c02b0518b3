//! Golden tests of an Orchestrator's Kubernetes objects.

use std::collections::BTreeMap;

use crd::{Orchestrator, OrchestratorSpec};

use super::super::objects;
use crate::{config::Settings, testing::golden};

fn settings() -> Settings {
    Settings {
        image: "dragnet:1".to_owned(),
        image_pull_secrets: vec!["pull".to_owned()],
        max_concurrent_upgrades: 1,
        ..Settings::default()
    }
}

#[test]
fn backups_can_have_separate_credentials() {
    let render = |backup: serde_json::Value| {
        let spec = serde_json::json!({
            "storage": { "url": "s3://bucket/x", "region": "eu", "credentialsSecret": { "name": "keys" } },
            "backup": backup
        });
        let orchestrator = Orchestrator::new("x", serde_json::from_value(spec).unwrap());
        let template = objects::template(&settings(), &orchestrator);
        let env = template.spec.unwrap().containers.remove(0).env.unwrap();
        let env: BTreeMap<_, _> = env.into_iter().map(|variable| (variable.name.clone(), variable)).collect();
        (env, objects::requested(&orchestrator))
    };
    let (env, without) = render(serde_json::json!({ "url": "s3://bucket/backups" }));
    assert_eq!(env["DRAGNET_BACKUP_DEFAULT_URL"].value.as_deref(), Some("s3://bucket/backups"));
    assert!(!env.keys().any(|name| name.starts_with("DRAGNET_BACKUP_STORAGE")), "{env:?}");
    let (_, elsewhere) = render(serde_json::json!({ "url": "s3://bucket/others" }));
    assert_ne!(without, elsewhere, "members need the new backup URL");
    let (_, rarer) =
        render(serde_json::json!({ "url": "s3://bucket/backups", "interval": "12h", "keep": 3, "logMib": 9 }));
    assert_eq!(without, rarer, "the schedule does not affect the pods");

    let own = serde_json::json!({ "endpoint": "https://s3.elsewhere", "credentialsSecret": { "name": "others" } });
    let (env, with) = render(serde_json::json!({ "url": "s3://other/backups", "credentials": own }));
    let value = |name: &str| env[name].value.as_deref();
    let secret = |name: &str| env[name].value_from.clone().unwrap().secret_key_ref.unwrap();
    assert_eq!(value("DRAGNET_BACKUP_STORAGE_AWS_ENDPOINT"), Some("https://s3.elsewhere"));
    assert_eq!(value("DRAGNET_BACKUP_STORAGE_AWS_ALLOW_HTTP"), Some("false"));
    let own = secret("DRAGNET_BACKUP_STORAGE_AWS_ACCESS_KEY_ID");
    assert_eq!((own.name.as_str(), own.key.as_str()), ("others", "AWS_ACCESS_KEY_ID"));
    assert_eq!(secret("AWS_ACCESS_KEY_ID").name, "keys");
    assert_eq!(value("AWS_REGION"), Some("eu"));
    assert_ne!(with, without, "a spec change replaces the pods");
}

#[test]
fn settings_are_hashed_with_sorted_keys() {
    let credentials = serde_json::json!({ "endpoint": "https://s3", "credentialsSecret": { "name": "k" } });
    let backup = serde_json::json!({ "backup": { "url": "s3://bucket/y", "credentials": credentials } });
    let hashed = concat!(
        r#"[null,{"caSecret":{"name":"authority"},"url":"s3://bucket/x"},{},{"interval":"10m","logMib":64},null,{}]"#,
        r#"["s3://bucket/y",{"credentialsSecret":{"name":"k"},"endpoint":"https://s3"}]"#,
    );
    assert_eq!(objects::requested(&orchestrator(backup)), crate::runtime::pods::digest_of(hashed));
}

#[test]
fn retention_is_set_only_if_the_spec_has_it() {
    let render = |spec: serde_json::Value| {
        let orchestrator = Orchestrator::new("x", serde_json::from_value(spec).unwrap());
        let env = objects::template(&settings(), &orchestrator).spec.unwrap().containers.remove(0).env.unwrap();
        let found = env.into_iter().find(|variable| variable.name == "DRAGNET_FORGET_AFTER_S");
        (found.and_then(|variable| variable.value), objects::requested(&orchestrator))
    };
    let (never, before) = render(serde_json::json!({ "storage": { "url": "s3://bucket/x" } }));
    let (after, requested) =
        render(serde_json::json!({ "storage": { "url": "s3://bucket/x" }, "forgetAfter": "720h" }));
    assert_eq!((never, after.as_deref()), (None, Some("2592000")));
    assert_ne!(before, requested, "a spec change replaces the pods");
}

#[test]
fn objects_match_the_golden_file() {
    let spec: OrchestratorSpec = serde_json::from_value(serde_json::json!({
        "replicas": 3,
        "storage": {
            "url": "s3://bucket/x", "endpoint": "http://s3:7070", "region": "eu", "allowHttp": true,
            "credentialsSecret": { "name": "keys" }
        },
        "volume": { "size": "20Gi", "storageClassName": "fast" },
        "resources": { "requests": { "cpu": "500m" } },
        "sessionTtl": "15s",
        "pods": { "annotations": { "team": "a" }, "tolerations": [{ "operator": "Exists" }] }
    }))
    .unwrap();
    let mut orchestrator = Orchestrator::new("x", spec);
    orchestrator.metadata.namespace = Some("n".to_owned());
    orchestrator.metadata.uid = Some("uid".to_owned());
    orchestrator.metadata.generation = Some(4);
    let settings = settings();
    let objects::SupportingObjects { account, peers, clients, budget } = objects::supporting_objects(&orchestrator);
    let set = objects::stateful_set(&settings, &orchestrator, 3, None);
    let render = serde_json::json!([account, peers, clients, budget, set]);
    golden::check("orchestrator", &render);
}

fn orchestrator(more: serde_json::Value) -> Orchestrator {
    let mut spec = serde_json::json!({ "storage": { "url": "s3://bucket/x", "caSecret": { "name": "authority" } } });
    spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    Orchestrator::new("x", serde_json::from_value(spec).unwrap())
}

#[test]
fn members_link_to_a_published_web_server() {
    let link = |own: serde_json::Value, cell: &str| {
        let mut site = crate::testing::site::with_tenant_red();
        site.spec.cells[0].name = cell.to_owned();
        site.spec.web = serde_json::from_value(serde_json::json!({ "publicUrl": "https://site.example" })).unwrap();
        let mut orchestrator = orchestrator(serde_json::json!({ "web": own }));
        let web_url = crate::controllers::web::link_url(&orchestrator, [&site].into_iter());
        orchestrator.status.get_or_insert_default().web_url = web_url;
        let env = objects::template(&settings(), &orchestrator).spec.unwrap().containers.remove(0).env.unwrap();
        let found = env.into_iter().find(|variable| variable.name == "DRAGNET_WEB_URL");
        (found.and_then(|variable| variable.value), objects::requested(&orchestrator))
    };
    let without = link(serde_json::Value::Null, "other");
    assert_eq!(without.0, None);
    assert_eq!(link(serde_json::json!({}), "other"), without, "enabling the server alone replaces no member");
    let ingress = serde_json::json!({ "ingress": { "host": "own.example" } });
    let (url, requested) = link(ingress.clone(), "other");
    assert_eq!(url.as_deref(), Some("http://own.example"));
    assert_ne!(requested, without.1, "a spec change replaces the pods");
    assert_eq!(link(ingress, "x").0.as_deref(), Some("https://site.example"), "a cell links to its Site");
}

#[test]
fn nodes_can_be_drained_before_bootstrap() {
    let mut orchestrator = orchestrator(serde_json::json!({}));
    let policy = |orchestrator: &Orchestrator| {
        objects::supporting_objects(orchestrator).budget.spec.unwrap().unhealthy_pod_eviction_policy
    };
    assert_eq!(policy(&orchestrator).as_deref(), Some("AlwaysAllow"));
    orchestrator.status.get_or_insert_default().founded = true;
    assert_eq!(policy(&orchestrator), None, "an unready pod may be needed for a quorum");
}

#[test]
fn failing_pod_can_be_evicted_while_there_is_one_voter() {
    for (replicas, voters, is_allowed) in [(1, 1, true), (1, 0, true), (3, 1, true), (1, 2, false), (3, 3, false)] {
        let mut orchestrator = orchestrator(serde_json::json!({}));
        orchestrator.spec.replicas = replicas;
        orchestrator.status = Some(crd::OrchestratorStatus { founded: true, voters, ..Default::default() });
        let policy = objects::supporting_objects(&orchestrator).budget.spec.unwrap().unhealthy_pod_eviction_policy;
        assert_eq!(policy.is_some(), is_allowed, "{replicas} replicas, {voters} voters");
    }
}

#[test]
fn pod_overrides_cannot_replace_operator_settings() {
    let pods = serde_json::json!({
        "serviceAccountName": "cloud",
        "env": [{ "name": "HTTPS_PROXY", "value": "http://proxy:3128" }, { "name": "POD_NAME", "value": "theirs" }],
        "volumes": [{ "name": "more", "emptyDir": {} }, { "name": "tmp", "hostPath": { "path": "/" } }],
        "volumeMounts": [{ "name": "more", "mountPath": "/more" }]
    });
    let render = objects::template(&settings(), &orchestrator(serde_json::json!({ "pods": pods })));
    let pod = serde_json::to_value(render.spec.unwrap()).unwrap();
    assert_eq!(pod["serviceAccountName"], "cloud");
    let named = |list: &serde_json::Value, name: &str| {
        let all = list.as_array().unwrap().iter().filter(|one| one["name"] == name).cloned();
        all.collect::<Vec<_>>()
    };
    let container = &pod["containers"][0];
    assert_eq!(named(&container["env"], "HTTPS_PROXY")[0]["value"], "http://proxy:3128");
    let name = named(&container["env"], "POD_NAME");
    assert!(name.len() == 1 && name[0]["valueFrom"].is_object(), "{name:?}");
    assert_eq!(named(&container["volumeMounts"], "more")[0]["mountPath"], "/more");
    let tmp = named(&pod["volumes"], "tmp");
    assert!(tmp.len() == 1 && tmp[0]["emptyDir"].is_object(), "{tmp:?}");
    assert_eq!(named(&container["env"], "AWS_CA_BUNDLE")[0]["value"], "/etc/dragnet/storage/ca.crt");
    assert_eq!(named(&pod["volumes"], "storage")[0]["projected"]["sources"][0]["secret"]["name"], "authority");
}

#[test]
fn cluster_can_assign_user_ids() {
    let settings = Settings { assigned_users: true, ..settings() };
    let pod = objects::template(&settings, &orchestrator(serde_json::json!({}))).spec.unwrap();
    let context = pod.security_context.unwrap();
    assert_eq!((context.run_as_user, context.run_as_group, context.fs_group), (None, None, None));
    assert_eq!(context.run_as_non_root, Some(true));
}

#[test]
fn optional_settings_reach_the_members_and_count_as_spec_changes() {
    let render = |more: serde_json::Value| {
        let orchestrator = orchestrator(more);
        (
            serde_json::json!(objects::template(&settings(), &orchestrator)).to_string(),
            objects::requested(&orchestrator),
        )
    };
    let plain = render(serde_json::json!({}));
    assert_eq!(render(serde_json::json!({ "externalAutoscaler": false })), plain);
    let proxy = serde_json::json!({ "proxy": { "url": "http://proxy:3128", "caSecret": { "name": "inspector" } } });
    for (more, expected) in [
        (serde_json::json!({ "externalAutoscaler": true }), r#""--external-autoscaler""#),
        (serde_json::json!({ "workerStartTimeout": "2m" }), r#""--worker-start-timeout=120s""#),
        (serde_json::json!({ "forgetAfter": "30d" }), r#"{"name":"DRAGNET_FORGET_AFTER_S","value":"2592000"}"#),
        (proxy.clone(), r#"{"name":"DRAGNET_PROXY","value":"http://proxy:3128"}"#),
        (proxy, r#""name":"inspector""#),
    ] {
        let (template, requested) = render(more);
        assert!(template.contains(expected) && !plain.0.contains(expected), "{expected}: {template}");
        assert_ne!(requested, plain.1, "{expected}");
    }
}
