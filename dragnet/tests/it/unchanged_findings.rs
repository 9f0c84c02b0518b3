//! Tests ruleset versions that change no finding, and so keep the stored objects.

use std::fs;

use protocol::v1::{self, scan_client::ScanClient};
use serde_json::json;
use tokio::runtime::Runtime;

use crate::{
    cluster::{Cluster, eventually},
    web::Web,
};

const NEEDLE: &str = r#"rule needle { strings: $a = "needle" condition: $a }"#;
const HAY: &str = r#"rule hay { strings: $a = "hay" condition: $a }"#;
const ABSENT: &str = r#"rule absent { strings: $a = "in no file" condition: $a }"#;

/// Scans a segment in which only the file `a` matches version 1.
fn start(cluster: &Cluster) {
    let files = cluster.write_dir("files", &[("a", "needle"), ("b", "hay")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--list-every", "200ms"]);
    push(cluster, &[NEEDLE]);
}

fn push(cluster: &Cluster, rules: &[&str]) {
    cluster.ok(&["rules", "push", cluster.write_dir("words", &[("words.yar", &rules.join("\n"))]).to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up"]);
}

/// Returns the names of the version directories that have been written to.
fn written(cluster: &Cluster) -> Vec<String> {
    let dirs = fs::read_dir(cluster.data().join("objects/findings/default/words")).unwrap();
    let mut names: Vec<_> = dirs.map(|dir| dir.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn every_reader_shows_the_current_version_of_an_object_that_outlives_its_own() {
    let web = Web::start();
    let (cluster, admin) = (&web.cluster, web.admin());
    start(cluster);
    let id = cluster.objects(&["findings"])[0]["rules"][0]["id"].as_str().unwrap().to_owned();
    let page = || admin.get(&format!("/tenants/default/findings/{id}")).ok();
    assert_eq!(page()["version"], 1);

    push(cluster, &["// a comment", NEEDLE]);
    push(cluster, &[NEEDLE, ABSENT]);
    push(cluster, &[NEEDLE]);
    eventually("only the current version is left", || {
        cluster.ok(&["cluster", "gc", "--older-than", "1ms"]);
        cluster.objects(&["sql", "select version from versions"]) == [json!({"version": 4})]
    });
    assert_eq!(written(cluster), ["v1"]);
    for flags in [&[][..], &["--through-leader"], &["--rule", "n*", "--no-cache"]] {
        let rule = &cluster.objects(&[&["findings"], flags].concat())[0]["rules"][0];
        assert_eq!([&rule["version"], &rule["found_in"]], [4, 1], "{flags:?}");
    }
    assert_eq!(cluster.objects(&["sql", "select version from findings"]), [json!({"version": 4})]);
    assert_eq!(page()["version"], 4);

    push(cluster, &[HAY]);
    assert_eq!(written(cluster), ["v1", "v5"]);
    assert!(cluster.ok(&["findings", "--id", &id]).contains("was removed from ruleset words"));
}

#[test]
fn client_of_an_earlier_release_receives_rows_of_the_listed_version() {
    let cluster = Cluster::start();
    start(&cluster);
    push(&cluster, &[NEEDLE, ABSENT]);
    assert_eq!(written(&cluster), ["v1"]);

    let (object, bytes) = Runtime::new().unwrap().block_on(async {
        let mut client = ScanClient::new(protocol::client::channel(&format!("127.0.0.1:{}", cluster.port)).unwrap());
        let mut objects = client.list_findings(v1::ListFindingsRequest::default()).await.unwrap().into_inner();
        let object = objects.message().await.unwrap().unwrap();
        let request = v1::ReadFindingsRequest {
            corpus_id: object.corpus_id,
            ruleset_id: object.ruleset_id,
            object: Some(v1::FindingsRef { version: object.version.as_ref().unwrap().number, lease: object.lease }),
            ..Default::default()
        };
        let message = client.read_findings(request).await.unwrap().into_inner().message().await.unwrap().unwrap();
        assert_eq!(message.object_bytes, message.chunk.len() as u64);
        (object, message.chunk)
    });
    assert_eq!((object.version.unwrap().number, object.findings), (2, 1));
    assert_eq!(object.storage_url, "", "the key of version 2 does not exist");
    let rows = findings::decode(bytes.into()).unwrap();
    assert_eq!(rows.iter().map(|row| (row.version, row.found_in)).collect::<Vec<_>>(), [(2, 1)]);
}

#[test]
fn finding_of_a_deleted_file_is_salvaged_from_a_much_earlier_version() {
    let cluster = Cluster::start();
    start(&cluster);
    fs::remove_file(cluster.dir.path().join("files/a")).unwrap();
    eventually("the file is gone", || cluster.objects(&["corpus", "show", "files"])[0]["gone_files"] == 1);
    for rules in [&[NEEDLE, ABSENT][..], &[NEEDLE], &[NEEDLE, ABSENT], &[NEEDLE, HAY]] {
        push(&cluster, rules);
    }
    assert_eq!(written(&cluster), ["v1", "v5"]);

    fs::remove_dir_all(cluster.data().join("objects/findings/default/words/v5")).unwrap();
    push(&cluster, &[NEEDLE, HAY, ABSENT]);
    assert_eq!(cluster.objects(&["findings", "--gone"]).len(), 2);
}
