//! Tests objects from before versioning, rejected and lost tags, and roles.
//!
//! The mock's objects are older than any destination, so the clean ones need a replay. `alerts test` ends a backoff,
//! and starts a new pass of the repair.

use std::fs;

use testkit::{Process, free_ports};

use super::{
    Fixture, NEEDLE, THREAD, add_command,
    mock::{Mock, Object, element},
    wait_for_warning,
};
use crate::cluster::{Cluster, dragnet, eventually, stdout};

fn object(content: &'static str, version: &'static str) -> Object {
    Object { content, version, ..Object::default() }
}

/// Starts a cluster, and adds the unapproved destination `tags` with `add`. Waits until it has every verdict queued.
fn start(mock: &Mock, verify_tags_per_s: Option<&'static str>, add: &str) -> Fixture {
    let cluster = Cluster::start_configured(|cluster| {
        cluster.env = mock.environment();
        if let Some(rate) = verify_tags_per_s {
            cluster.env.push(("DRAGNET_VERIFY_TAGS_PER_S", rate));
        }
    });
    let (fixture, objects) = (Fixture { cluster }, mock.state().objects.len() as u64);
    fixture.write("key", "tagger:dummy");
    fixture.ok("corpus add files s3://files --gating-ruleset gate --list-every 24h --max-file-size 1KiB");
    fixture.ok(&format!("{add} --request-approval"));
    fixture.push("gate", &[NEEDLE]);
    fixture.wait_receipt("tags", [0, objects, 0, 0]);
    fixture
}

#[track_caller]
fn wait_for_tags<const N: usize>(mock: &Mock, keys: [&str; N], expected: [&str; N]) {
    eventually(&format!("{keys:?} have the tags {expected:?}"), || keys.map(|key| mock.tag(key)) == expected);
}

#[test]
fn null_version_is_tagged_as_clean_only_while_it_cannot_have_been_replaced() {
    let mock = &Mock::start();
    mock.put("new", object("hay", "v1"));
    mock.put("old", object("thread", "null"));
    mock.put("raced", Object { replaced_after: Some(1), ..object("straw", "null") });
    mock.put("replaced", Object { replaced_after: Some(0), ..object("grass", "null") });
    let fixture = start(mock, Some("0"), &add_command(&mock.address()));
    let keys = ["new", "old", "raced", "replaced"];
    fixture.ok(&format!("alerts approve tags http://{}", mock.address()));
    fixture.wait_receipt("tags", [0, 0, 4, 0]);

    mock.state().is_suspended = true;
    fixture.ok("alerts replay tags");
    fixture.wait_receipt("tags", [1, 2, 5, 0]);
    assert_eq!(wait_for_warning(&fixture, "has no versioning")["state"], "delivering");
    assert_eq!(keys.map(|key| mock.tag(key)), ["clean", "", "", ""]);

    mock.state().is_suspended = false;
    fixture.ok("alerts test tags");
    fixture.wait_receipt("tags", [2, 0, 6, 0]);
    assert_eq!(keys.map(|key| mock.tag(key)), ["clean", "clean", "", ""]);
    assert_eq!(keys.map(|key| mock.state().objects[key].writes), [1, 1, 2, 0]);

    mock.state().is_suspended = true;
    fixture.push("gate", &[NEEDLE, THREAD]);
    wait_for_tags(mock, ["old"], ["matched"]);
}

#[test]
fn unread_null_version_loses_a_forged_tag() {
    let (mock, content) = (&Mock::start(), &*"x".repeat(2000).leak());
    let tags = [element("dragnet-verdict", "clean"), element("owner", "ada")].concat();
    mock.put("large", Object { tags, ..object(content, "null") });
    mock.put("deleted", object(content, "null"));
    let fixture = start(mock, Some("100"), &add_command(&mock.address()));
    mock.state().objects.remove("deleted");
    fixture.ok(&format!("alerts approve tags http://{}", mock.address()));
    fixture.wait_receipt("tags", [0, 0, 2, 0]);
    assert_eq!(mock.state().objects["large"].tags, element("owner", "ada"));

    mock.set_tag("large", "dragnet-verdict", "clean");
    fixture.ok("alerts test tags");
    wait_for_tags(mock, ["large"], [""]);
}

#[test]
fn destination_fails_if_all_objects_are_denied_but_not_if_some_are_full() {
    let mock = &Mock::start();
    for key in ["a", "b", "c"] {
        let tags = (0..10).map(|number| element(&format!("k{number}"), "v")).collect();
        mock.put(&format!("{key}-full"), Object { tags, ..object("needle", "v1") });
        mock.put(key, object("hay", "v1"));
    }
    let fixture = start(mock, Some("0"), &add_command(&mock.address()));
    fixture.ok(&format!("alerts approve tags http://{}", mock.address()));
    fixture.wait_receipt("tags", [0, 3, 3, 0]);
    assert_eq!(wait_for_warning(&fixture, "already has 10 tags")["state"], "delivering");

    mock.state().denies_writes = true;
    fixture.ok("alerts replay tags");
    assert_eq!(fixture.wait_error("tags", "AccessDenied")["state"], "retrying");
    mock.state().denies_writes = false;
    wait_for_tags(mock, ["a", "b", "c"], ["clean"; 3]);
    assert_eq!(wait_for_warning(&fixture, "already has 10 tags")["state"], "delivering");
}

#[test]
fn approved_role_repairs_tags_without_unblocking_any_also_after_a_restore() {
    let (mock, keys) = (&Mock::start(), ["a", "b", "c"]);
    for (key, content) in keys.into_iter().zip(["hay", "thread", "needle"]) {
        mock.put(key, object(content, "v1"));
    }
    let add = add_command(&mock.address()).replace("--secret-file key", "--role-arn arn:tagger");
    let mut fixture = start(mock, None, &add);
    approve_role(&fixture, mock);
    fixture.wait_receipt("tags", [1, 0, 2, 0]);

    mock.set_tag("c", "dragnet-verdict", "clean");
    fixture.ok("alerts test tags");
    wait_for_tags(mock, keys, ["", "", "matched"]);
    fixture.ok("alerts replay tags");
    fixture.wait_receipt("tags", [4, 0, 2, 0]);

    // The backup lacks the rule that matches `b`.
    let backups = format!("file://{}/backups", fixture.cluster.dir.path().display());
    fixture.ok(&format!("cluster backup --to {backups}"));
    fixture.push("gate", &[NEEDLE, THREAD]);
    wait_for_tags(mock, keys, ["clean", "matched", "matched"]);
    assert!(fixture.cluster.stop().success());
    mock.set_tag("a", "owner", "ada");
    mock.set_tag("c", "owner", "ada");
    let _restored = restore(&mut fixture, &backups);
    wait_for_warning(&fixture, "files/b: it is clean, but");
    wait_for_tags(mock, keys, ["clean", "matched", "matched"]);
    assert!(mock.state().objects["a"].tags.contains("ada"));

    fixture.ok("alerts replay tags");
    wait_for_tags(mock, keys, ["clean", "clean", "matched"]);
    fixture.wait_until("tags", |shown| shown["warning"].is_null());
    assert!(mock.state().tokens.iter().all(|token| token == "session"), "only the role may sign");
}

#[test]
fn new_leader_verifies_only_the_tags_of_new_objects() {
    let mock = &Mock::start();
    mock.put("old", object("needle", "v1"));
    let mut fixture = start(mock, None, &add_command(&mock.address()));
    fixture.ok(&format!("alerts approve tags http://{}", mock.address()));
    fixture.wait_receipt("tags", [1, 0, 0, 0]);
    wait_until_verified(&fixture, 1);
    assert!(fixture.cluster.stop().success());

    mock.set_tag("old", "owner", "ada");
    mock.put("new", object("needle 2", "v1"));
    fixture.cluster.up(&[]);
    fixture.ok("corpus add files s3://files --gating-ruleset gate --list-every 1s --max-file-size 1KiB");
    wait_for_tags(mock, ["new"], ["matched"]);
    wait_until_verified(&fixture, 2);
    assert_eq!(mock.tag("old"), "", "its tag was read again");

    fixture.ok("alerts test tags");
    wait_for_tags(mock, ["old"], ["matched"]);
}

/// Waits until the checkpoint shows that the tags of the first `segments` are verified.
fn wait_until_verified(fixture: &Fixture, segments: u32) {
    // The portable encoding of an empty Roaring bitmap.
    let none = serde_json::json!([58, 48, 0, 0, 0, 0, 0, 0]);
    eventually("the checkpoint has no unchecked segment", || {
        let cluster = fs::read_dir(fixture.cluster.data().join("objects/tag-checks")).ok()?.next()?.unwrap();
        let json = fs::read(cluster.path().join("default/tags.json")).ok()?;
        let checkpoint: serde_json::Value = serde_json::from_slice(&json).unwrap();
        (checkpoint["next_segment"] == segments && checkpoint["segments"] == none).then_some(())
    });
}

/// Approves the role `arn:tagger`, and checks that nothing is requested before that.
fn approve_role(fixture: &Fixture, mock: &Mock) {
    let approve = format!("alerts approve tags http://{}", mock.address());
    assert!(fixture.ok("alerts show tags").contains("--role-arn arn:tagger"));
    fixture.fails("alerts test tags", "not approved");
    fixture.fails(&approve, "assumes the role arn:tagger");
    fixture.fails(&format!("{approve} --role-arn arn:other"), "assumes the role arn:tagger");
    assert!(mock.state().assumed.is_empty());
    assert!(mock.state().tokens.is_empty());

    fixture.ok(&format!("{approve} --role-arn arn:tagger"));
    let form = mock.state().assumed[0].clone();
    assert!(form.contains("RoleArn=arn%3Atagger&") && form.ends_with("ExternalId=dragnet-default"), "{form}");
    fixture.fails("alerts set tags --role-arn arn:untrusted", "STS returned AccessDenied");
}

/// Restores a backup into a new orchestrator with the same storage and keyring, and directs the fixture to it.
fn restore(fixture: &mut Fixture, backups: &str) -> Process {
    fixture.cluster.set_port(free_ports(3));
    let (address, data) = (format!("127.0.0.1:{}", fixture.cluster.port), fixture.cluster.data());
    let storage = format!("file://{}/objects", data.display());
    let mut command = dragnet(&["orchestrator", "--await-bootstrap", "--listen", &address, "--storage", &storage]);
    command.arg("--dir").arg(data.join("restored")).arg("--keyring").arg(data.join("keyring"));
    let process = Process::spawn(command.envs(fixture.cluster.env.iter().copied()));
    eventually("the node responds", || {
        stdout(&dragnet(&["status", "--json", "--cluster", &address]).output().unwrap()).contains("\"reachable\":true")
    });
    fixture.ok(&format!("cluster restore {address} --from {backups} --name restored"));
    process
}
