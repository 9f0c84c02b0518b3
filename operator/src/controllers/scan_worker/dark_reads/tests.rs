use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::{
    super::{
        objects::{Dependencies, deployment},
        tests::{dependencies, settings, worker},
    },
    *,
};

fn migrating(candidate: &str, live: f64) -> (ScanWorker, Dependencies) {
    let entry = json!({ "dataset": "known", "candidate": candidate, "compare": 10, "live": live });
    let source = format!("{candidate}=redis://{candidate}-kv.n.svc:6379?cluster=true");
    let candidate = Candidate { dataset: "known".to_owned(), name: candidate.to_owned(), source, access: None };
    let worker = worker(json!({ "datasets": ["known"], "darkReads": [entry] }));
    (worker, Dependencies { candidates: vec![candidate], ..dependencies() })
}

fn pod_spec((worker, dependencies): &(ScanWorker, Dependencies)) -> PodSpec {
    deployment(&settings(), worker, dependencies).spec.unwrap().template.spec.unwrap()
}

#[test]
fn percentages_change_the_config_map_but_not_the_deployment() {
    let [before, after] = [0.0, 0.5].map(|live| migrating("next", live));
    assert_eq!(deployment(&settings(), &before.0, &before.1), deployment(&settings(), &after.0, &after.1));
    let map = config_map(&after.0, &after.1.candidates).unwrap();
    let file: Value = serde_json::from_str(&map.data.as_ref().unwrap()[FILE]).unwrap();
    assert_eq!(file, json!({ "known": { "compare": 10.0, "live": 0.5 } }));

    let pod = pod_spec(&after);
    let arguments = pod.containers[0].args.as_ref().unwrap().join(" ");
    let expected = "--kv-candidate=known=redis://next-kv.n.svc:6379?cluster=true&dataset=next \
                        --dark-reads=/etc/dragnet/dark-reads/dark-reads.json";
    assert!(arguments.ends_with(expected), "{arguments}");
    assert!(pod.containers[0].volume_mounts.as_ref().unwrap().contains(&pods::mount(VOLUME, DIR)));
    let volume = pod.volumes.unwrap().into_iter().find(|volume| volume.name == VOLUME).unwrap();
    assert_eq!(volume.config_map.unwrap().name, map.name_any());
    assert_eq!(config_map(&after.0, &[]), None);
}

#[test]
fn percentages_reach_the_pods_of_earlier_templates() {
    let old = migrating("first", 100.0);
    let running = Pod { spec: Some(pod_spec(&old)), ..Pod::default() };
    let lowered = json!({ "known": { "compare": 10.0, "live": 5.0 } });
    for (candidate, expected) in [("first", lowered), ("second", json!({}))] {
        let (worker, _) = migrating(candidate, 5.0);
        for (kept, pods) in [(None, &[&running, &running][..]), (running.spec.as_ref(), &[])] {
            let [map] = &mounted_config_maps(&worker, kept, pods)[..] else { panic!("expected one ConfigMap") };
            assert_eq!(map.name_any(), config_map_name(&old.0, &old.1.candidates));
            assert_eq!(serde_json::from_str::<Value>(&map.data.as_ref().unwrap()[FILE]).unwrap(), expected);
        }
    }
    // Both functions must return the same ConfigMap. Otherwise each reconcile would apply two different versions of it.
    assert_eq!(mounted_config_maps(&old.0, None, &[&running]), [config_map(&old.0, &old.1.candidates).unwrap()]);
}

#[test]
fn missing_candidate_is_unresolved() {
    let (migrating, dependencies) = migrating("next", 50.0);
    assert!(has_unresolved(&migrating, &[]));
    assert!(!has_unresolved(&migrating, &dependencies.candidates));
    assert!(!has_unresolved(&worker(json!({ "datasets": ["known"] })), &[]));
}

#[test]
fn credentials_of_a_candidate_are_mounted_once() {
    let access: DatasetAccess =
        serde_json::from_value(json!({ "passwordSecret": { "name": "s" }, "tls": {} })).unwrap();
    for is_also_current in [false, true] {
        let (worker, mut dependencies) = migrating("next", 0.0);
        dependencies.candidates[0].access = Some(access.clone());
        if is_also_current {
            dependencies.datasets.push(dependencies.candidates[0].source.clone());
            dependencies.access.insert("next".to_owned(), access.clone());
        }
        let pod = json!(pod_spec(&(worker, dependencies)));
        let expected = "--kv-candidate=known=rediss://next-kv.n.svc:6379?cluster=true\
                &password_file=/etc/dragnet/password-next/password&ca_file=/etc/dragnet/password-next/ca.crt&dataset=next";
        assert!(pod["containers"][0]["args"].as_array().unwrap().contains(&json!(expected)), "{pod}");
        for list in [&pod["volumes"], &pod["containers"][0]["volumeMounts"]] {
            assert_eq!(list.as_array().unwrap().iter().filter(|item| item["name"] == "password-next").count(), 1);
        }
    }
}

#[test]
fn config_map_of_an_earlier_candidate_is_kept_while_a_pod_needs_it() {
    let (old, new) = (migrating("first", 100.0), migrating("second", 0.0));
    let old_name = config_map(&old.0, &old.1.candidates).unwrap().name_any();
    let unused = |replaced: &PodSpec, pods: &[&Pod]| -> Vec<_> {
        unused_config_maps(&new.0, &new.1.candidates, Some(replaced), pods).iter().map(ConfigMap::name_any).collect()
    };
    let running = Pod { spec: Some(pod_spec(&old)), ..Pod::default() };
    let mut terminating = running.clone();
    terminating.metadata.deletion_timestamp = Some(Time(jiff::Timestamp::UNIX_EPOCH));
    assert_eq!(unused(&pod_spec(&old), &[&running, &terminating]), [""; 0]);
    assert_eq!(unused(&pod_spec(&new), &[]), [""; 0]);
    assert_eq!(unused(&pod_spec(&new), &[&terminating]), [old_name.as_str()]);
    assert_eq!(unused(&pod_spec(&old), &[]), [old_name.as_str()]);
}
