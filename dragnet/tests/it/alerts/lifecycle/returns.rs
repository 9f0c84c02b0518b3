//! Tests files that get their earlier content back.

use std::fs;

use serde_json::json;

use super::{NEEDLE, expect_alerts, hunt, start, text};
use crate::{
    cluster::{Cluster, eventually},
    web::Web,
};

#[test]
fn resolved_file_that_returns_reopens_with_its_history_and_its_own_alert() {
    let (fixture, receiver) = hunt(Cluster::start_with_web(), &[("cleaned", "needle 1"), ("deleted", "needle 2")]);
    let [cleaned, deleted] = fixture.current_ids();
    assert_eq!(fixture.rows("--cursor cursor").len(), 2);
    fixture.put("cleaned", "hay");
    fixture.delete("deleted");
    fixture.settle();
    assert_eq!(fixture.table("--open", &["/id", "/gone_reason"]), json!([[cleaned, "replaced"], [deleted, "deleted"]]));
    fixture.ok(&format!("triage assign ada {deleted}"));
    fixture.ok(&format!("triage set resolved {cleaned} {deleted} --note wiped"));

    fixture.put("cleaned", "needle 1");
    fixture.put("deleted", "needle 2");
    fixture.settle();
    let [first, second] = ["cleaned", "deleted"].map(|name| expect_alerts(&receiver, name, &["opened", "reopened"]));
    assert_eq!([&first[0], &second[0]], [&cleaned, &deleted]);
    let fields = ["/id", "/alert_id", "/triage/state", "/triage/assignee"];
    let expected = json!([[cleaned, first[1], "new", null], [deleted, second[1], "new", "ada"]]);
    assert_eq!(fixture.table("--open", &fields), expected);
    assert_eq!(fixture.table("--cursor cursor", &fields), expected);
    assert_eq!(fixture.rows("--cursor cursor").len(), 0);

    // Receivers use an alert's ID as a finding ID.
    let ticket = &second[1];
    assert_eq!(fixture.table(&format!("--id {ticket}"), &["/id"]), json!([[deleted]]));
    let history = fixture.ok(&format!("triage history {ticket}"));
    assert!(history.contains("wiped") && history.contains("reopened"), "{history}");
    fixture.ok(&format!("triage set resolved {}", first[1]));
    assert_eq!(fixture.table("--open", &["/id"]), json!([[deleted]]));

    let web = Web::of(fixture.cluster);
    let (admin, page) = (web.admin(), format!("/tenants/default/findings/{ticket}"));
    eventually("the page shows the reopened finding", || {
        let shown = admin.get(&page).json();
        if shown["id"] == *deleted && shown["triage"]["state"] == "new" { Ok(()) } else { Err(shown) }
    });
    let history = admin.get(&format!("{page}/history")).ok();
    let kinds = history["timeline"].as_array().unwrap().iter().map(|entry| text(&entry["kind"]));
    assert_eq!(kinds.filter(|kind| kind != "triage").collect::<Vec<_>>(), ["reopened", "opened"]);
}

#[test]
fn triage_of_a_moved_rule_applies_to_returning_files_also_after_retention() {
    let (fixture, receiver) = start(&[("library", "needle 1"), ("shell", "needle 2")]);
    let [library, shell] = fixture.current_ids();
    fixture.ok(&format!("triage set false_positive {library}"));
    fixture.push_as("moved", NEEDLE);
    let mut transitions = vec!["opened"];
    for has_expired in [false, true] {
        fixture.ok(&format!("triage set resolved {shell}"));
        fixture.delete("library");
        fixture.delete("shell");
        fixture.settle();
        if has_expired {
            eventually("retention has dropped the deleted files", || {
                fixture.ok("cluster gc --older-than 1ms");
                fixture.corpus_field("files") == 1
            });
        }
        fixture.put("library", "needle 1");
        fixture.put("shell", "needle 2");
        fixture.settle();
        let expected = json!([[library, "moved", "false_positive"], [shell, "moved", "new"]]);
        assert_eq!(fixture.table("", &["/id", "/namespace", "/triage/state"]), expected, "expired: {has_expired}");
        transitions.push("reopened");
        expect_alerts(&receiver, "shell", &transitions);
        expect_alerts(&receiver, "library", &["opened"]);
    }
}

#[test]
fn backed_off_false_positive_that_returns_after_retention_reopens_when_it_changes() {
    let (fixture, receiver) = start(&[("tool", "needle")]);
    let change = |content: &str| {
        fixture.put("tool", content);
        fixture.settle_after_backoff();
    };
    let [item] = fixture.current_ids();
    // The fourth change starts the backoff.
    for content in ["needle 1", "needle 2", "needle 3", "needle 4"] {
        change(content);
    }
    let [trusted] = fixture.current_ids();
    fixture.ok(&format!("triage set false_positive {trusted}"));
    change("hay");
    eventually("retention has dropped the earlier versions", || {
        fixture.ok("cluster gc --older-than 1ms");
        fixture.corpus_field("files") == 2
    });

    // The return causes no alert, but only its finding connects the next version to the item.
    change("needle 4");
    assert_eq!(fixture.table("", &["/id", "/triage/state"]), json!([[trusted, "false_positive"]]));
    change("needle 4 and a payload");
    let ids = expect_alerts(&receiver, "tool", &["opened", "reopened"]);
    assert_eq!(fixture.table("--open", &["/id", "/item_id"]), json!([[ids[1], item]]));
}

#[test]
fn return_that_cannot_be_scanned_at_first_reopens_when_it_is() {
    let content = format!("{:500}", "needle");
    let (fixture, receiver) = start(&[("shell", &content)]);
    let [id] = fixture.current_ids();
    fixture.ok(&format!("triage set resolved {id}"));
    fixture.delete("shell");
    fixture.settle();
    fixture.ok("corpus set files --max-file-size 100");
    fixture.put("shell", &content);
    fixture.settle();
    assert_eq!(fixture.objects("receipt")[0]["too_large"], 1);

    fixture.ok("corpus set files --max-file-size 1KiB");
    expect_alerts(&receiver, "shell", &["opened", "reopened"]);
    assert_eq!(fixture.table("--open", &["/id", "/gone"]), json!([[id, false]]));
}

#[test]
fn file_that_was_unreachable_or_excluded_has_not_returned() {
    let (fixture, receiver) = start(&[("tool", "needle")]);
    let [id] = fixture.current_ids();
    fixture.ok(&format!("triage set resolved {id}"));
    let [root, away] = ["files", "away"].map(|name| fixture.cluster.dir.path().join(name));
    fs::rename(&root, &away).unwrap();
    eventually("a listing fails", || fixture.corpus_field("listing_error").is_string());
    fs::rename(&away, &root).unwrap();

    fixture.ok("corpus set files --exclude tool");
    fixture.settle();
    assert_eq!(fixture.table("--gone", &["/id", "/gone_reason"]), json!([[id, "excluded"]]));
    fixture.ok("corpus set files --no-exclude");
    fixture.settle();
    assert_eq!(fixture.table("", &["/id", "/triage/state"]), json!([[id, "resolved"]]));
    assert_eq!(receiver.ids(), [id]);
}

#[test]
fn tampered_false_positive_alerts_and_stays_open_when_the_file_is_restored() {
    let (fixture, receiver) = start(&[("tool", "needle")]);
    let [trusted] = fixture.current_ids();
    fixture.ok(&format!("triage set false_positive {trusted}"));
    fixture.put("tool", "needle and a payload");
    fixture.settle();
    let [tampered] = fixture.current_ids();
    assert_eq!(expect_alerts(&receiver, "tool", &["opened", "reopened"]), [trusted.as_str(), tampered.as_str()]);

    fixture.put("tool", "needle");
    fixture.settle();
    assert_eq!(fixture.table("", &["/id", "/triage/state"]), json!([[trusted, "false_positive"]]));
    // The first alert's ticket does not cover the other content.
    fixture.ok(&format!("triage set resolved {trusted}"));
    assert_eq!(fixture.table("--open", &["/id", "/gone"]), json!([[tampered, true]]));
    assert_eq!(receiver.ids().len(), 2);
}

#[test]
fn restored_rule_reopens_a_returned_file_but_not_a_touched_one() {
    let (fixture, receiver) = start(&[("shell", "needle 1"), ("tool", "needle 2")]);
    let [shell, tool] = fixture.current_ids();
    fixture.ok(&format!("triage set resolved {shell} {tool}"));
    fixture.touch("tool");
    fixture.settle();
    fixture.push_as("first", "rule other { condition: false }");
    fixture.delete("shell");
    fixture.settle();
    fixture.put("shell", "needle 1");
    fixture.settle();
    fixture.ok(&format!("triage assign ada {shell} {tool}"));
    fixture.push_as("first", NEEDLE);
    assert_eq!(fixture.table("", &["/id", "/triage/state"]), json!([[shell, "new"], [tool, "resolved"]]));
    expect_alerts(&receiver, "shell", &["opened", "reopened"]);
}

#[test]
fn corpus_that_is_added_again_reopens_only_returned_files() {
    let (fixture, _receiver) = start(&[("shell", "needle 1"), ("tool", "needle 2")]);
    let [shell, tool] = fixture.current_ids();
    fixture.delete("shell");
    fixture.ok(&format!("triage set resolved {shell} {tool}"));
    fixture.settle();
    fixture.ok("corpus remove files");
    fixture.put("shell", "needle 1");
    fixture.ok("corpus add files files --list-every 100ms");
    fixture.settle();
    assert_eq!(fixture.table("", &["/id", "/triage/state"]), json!([[shell, "new"], [tool, "resolved"]]));
}
