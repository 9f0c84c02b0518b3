//! Tests which alerts are sent, in which format, and how failing receivers are treated.

use std::{collections::BTreeSet, fs};

use serde_json::Value;

use super::{
    Fixture, NEEDLE, THREAD,
    receiver::{Behaviour, Receiver},
    text,
};
use crate::cluster::eventually;

/// Returns the IDs of the alerts with the given value of `discovery`.
fn discovered(alerts: &[Value], discovery: &str) -> BTreeSet<String> {
    alerts.iter().filter(|alert| alert["data"]["discovery"] == discovery).map(|alert| text(&alert["id"])).collect()
}

#[test]
fn each_finding_alerts_once() {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    fixture.add_files("old", 2, "needle and thread");
    fixture.push("words", &[NEEDLE]);
    fixture.wait_scanned(2);
    let old = fixture.finding_ids("");

    // A new destination receives only the findings that arrive after it is added.
    fixture.ok(&format!("alerts add hook --url {}/hook", receiver.origin()));
    fixture.add_files("new", 3, "needle and thread");
    fixture.wait_receipt("hook", [3, 0, 0, 0]);
    let live = &fixture.finding_ids("") - &old;

    // One version adds a rule, the next edits one, and then all files are scanned again.
    fixture.push("words", &[NEEDLE, THREAD]);
    fixture.wait_scanned(5);
    fixture.push("words", &[&NEEDLE.replace("\"needle\"", "\"needle and\""), THREAD]);
    fixture.wait_scanned(5);
    fixture.ok("hunt rescan words");
    fixture.wait_scanned(5);
    fixture.wait_receipt("hook", [8, 0, 0, 0]);
    let alerts = receiver.alerts("/hook");
    assert_eq!((alerts.len(), discovered(&alerts, "live")), (8, live));
    assert_eq!(discovered(&alerts, "retroactive"), fixture.finding_ids("--rule thread"));

    // A pending alert is held back once its finding is marked as a false positive. A replay holds it back too.
    fixture.ok("alerts pause hook");
    let before = fixture.finding_ids("");
    fixture.add_files("benign", 1, "thread");
    fixture.wait_receipt("hook", [8, 1, 0, 0]);
    let benign = (&fixture.finding_ids("") - &before).pop_first().unwrap();
    fixture.ok(&format!("triage set false_positive {benign}"));
    fixture.ok("alerts resume hook");
    fixture.wait_receipt("hook", [8, 0, 1, 0]);
    fixture.ok("alerts replay hook");
    fixture.wait_receipt("hook", [18, 0, 2, 0]);
    assert_eq!(discovered(&receiver.alerts("/hook")[8..], "retroactive"), before);
}

#[test]
fn destinations_apply_their_own_format_and_filter() {
    let (fixture, receiver) = (Fixture::start_with_web(), Receiver::start());
    let origin = receiver.origin();
    let add = |name: &str, options: &str| fixture.ok(&format!("alerts add {name} --url {origin}/{name} {options}"));
    add("json", "--unscanned --batch-size 1");
    add("ocsf", "--format ocsf --min-severity high");
    add("ecs", "--format ecs --rule thr* --corpus files");
    add("matches", "--include-matches --tag sharp --ruleset words");
    add("other", "--ruleset other --unscanned");
    fixture.write("token", "hec-token\n");
    add("splunk", "--format splunk-hec --secret-file token");
    fixture.write("slack.url", &format!("{origin}/slack\n"));
    fixture.ok("alerts add slack --format slack --url-file slack.url --max-per-rule-per-hour 2");

    // Slack gets one summary of the retrohunt, and 2 of the 3 live findings.
    fixture.add_files("old", 4, "thread");
    eventually("the files are listed", || fixture.objects("corpus show files")[0]["files"] == 4);
    fixture.push("words", &[&NEEDLE.replace("\"needle\"", "/needle [a-z]+/"), THREAD]);
    eventually("the summary arrives", || !receiver.alerts("/slack").is_empty());
    fixture.add_files("<!channel>", 3, "needle confidential");
    fixture.add_files("large", 1, &"needle ".repeat(200));
    fixture.wait_scanned(8);
    for (name, delivered) in [("json", 8), ("ocsf", 3), ("ecs", 4), ("matches", 3), ("other", 0), ("splunk", 7)] {
        fixture.wait_receipt(name, [delivered, 0, 0, 0]);
        let has_matches = receiver.requests(&format!("/{name}")).iter().any(|it| it.body.contains("confidential"));
        assert_eq!(has_matches, name == "matches", "{name}");
    }
    fixture.wait_receipt("slack", [2, 0, 5, 0]);

    let (needles, threads) = (fixture.finding_ids("--rule needle"), fixture.finding_ids("--rule thread"));
    assert_eq!(receiver.values("/ocsf", "/finding_info/uid"), needles);
    assert_eq!(receiver.values("/ecs", "/event/id"), threads);
    assert_eq!(receiver.values("/splunk", "/event/id"), &needles | &threads);
    assert_eq!(receiver.requests("/splunk")[0].header("authorization"), "Splunk hec-token");
    eventually("the notice about the cap arrives", || receiver.requests("/slack").len() == 4);
    let slack = receiver.requests("/slack");
    assert!(slack[3].body.contains("Held back 1 finding of rule needle"), "{slack:#?}");
    assert!(
        slack[0].body.contains("thread: 4 (by &lt;!here&gt;)") && slack[1].body.contains("&lt;!channel&gt;"),
        "{slack:#?}"
    );
    assert!(slack.iter().all(|request| !request.body.contains("<!channel>")));

    let (findings, unscanned): (Vec<_>, Vec<_>) =
        receiver.alerts("/json").into_iter().partition(|alert| alert["type"] == "dragnet.finding");
    assert!(text(&unscanned[0]["data"]["path"]).ends_with("/large/0") && unscanned[0]["data"]["reason"] == "too_large");
    let web = fs::read_to_string(fixture.cluster.data().join("web/url")).unwrap();
    let link = format!("{}findings?tenant=default&finding={}", web.trim(), text(&findings[0]["id"]));
    assert_eq!(findings[0]["data"]["url"], link);
    assert_eq!(receiver.requests("/json")[0].header("webhook-id"), findings[0]["id"]);
}

#[test]
fn failing_receivers_lose_nothing_and_delay_no_other() {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    for (name, behaviour) in [
        ("hung", Behaviour::HangAfter(0)),
        ("busy", Behaviour::Respond(429, "retry-after", "240")),
        ("moved", Behaviour::Respond(307, "location", "/elsewhere")),
        ("broken", Behaviour::RejectContaining("")),
        ("picky", Behaviour::RejectContaining("/files/new/2")),
        ("healthy", Behaviour::Accept),
    ] {
        receiver.set(&format!("/{name}"), behaviour);
        fixture.ok(&format!("alerts add {name} --url {}/{name}", receiver.origin()));
    }
    fixture.push("words", &[NEEDLE]);
    fixture.add_files("new", 4, "needle");
    fixture.wait_receipt("healthy", [4, 0, 0, 0]);
    fixture.wait_receipt("picky", [3, 0, 0, 1]);
    fixture.wait_error("moved", "redirect");
    fixture.wait_error("broken", "400");
    let busy = fixture.wait_error("busy", "429");
    let delay = busy["next_attempt_at_ms"].as_u64().unwrap() - busy["failing_since_ms"].as_u64().unwrap();
    assert!(delay >= 240_000, "{busy:#}");
    assert_eq!((receiver.requests("/busy").len(), receiver.requests("/elsewhere").len()), (1, 0));
    fixture.fails("alerts test broken", "400");
    assert!(fixture.ok("status").contains("alerts   busy is retrying, 4 pending: dragnet alerts show busy"));

    // A corrected URL gets the whole backlog, without waiting for the next retry.
    for name in ["hung", "busy", "moved", "broken"] {
        fixture.wait_receipt(name, [0, 4, 0, 0]);
        fixture.ok(&format!("alerts set {name} --url {}/{name}-fixed", receiver.origin()));
        fixture.wait_receipt(name, [4, 0, 0, 0]);
        assert_eq!(receiver.values(&format!("/{name}-fixed"), "/id"), receiver.values("/healthy", "/id"));
    }
}
