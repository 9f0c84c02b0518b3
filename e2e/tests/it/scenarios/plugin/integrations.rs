//! Tests alert destinations and rule feeds, configured both through custom resources and through the CLI. A server on
//! the test machine receives the alerts and hosts the feed's git repository.

use std::fs;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use testcluster::fixtures::CLUSTER;

use super::user::{Session, User};
use crate::context::{TestContext, number, text};

const SIGNING_SECRET: &str = "whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

/// Runs the alert and feed checks. They need a local cluster, because its pods can reach this machine at the API
/// server's address.
pub(super) fn check(ctx: &TestContext<'_>, user: &User<'_>) -> Result<()> {
    user.run_verbatim("git init --quiet rules")?;
    let first = commit(user, 3)?;
    let (server, origin) = start_server(ctx, user)?;
    ctx.apply(&resources(&origin))?;
    let waiting = ctx.wait_for_condition("yararuleset", "fed", "Degraded", "True", 30)?;
    ensure!(waiting["status"]["conditions"].to_string().contains("NotApproved"), "{}", waiting["status"]);
    ctx.kubectl().patch("orchestrator", CLUSTER, &json!({ "spec": { "allowedFeeds": [origin] } }))?;

    check_destination(ctx, &server)?;
    check_alert_commands(user, &server, &origin)?;
    check_feed(ctx, user, &first)?;
    check_feed_commands(user, &origin)?;

    ctx.kubectl().run(&["delete", "alertdestination/siem", "yararuleset/fed", "--timeout=60s"])?;
    user.expect_output("feeds list", "no feeds yet")?;
    let remaining = user.expect_output("alerts list", "")?;
    ensure!(!remaining.contains(&origin), "a destination remains:\n{remaining}");
    Ok(())
}

/// Starts the server, and returns its origin.
pub(crate) fn start_server<'s>(ctx: &TestContext<'_>, user: &User<'s>) -> Result<(Session<'s>, String)> {
    let endpoints = ctx.in_namespace("default").kubectl().get("endpointslices", "kubernetes")?;
    let address = text(&endpoints, "/endpoints/0/addresses/0");
    ensure!(!address.is_empty(), "the API server has no address: {endpoints}");
    fs::write(user.home().join("server.py"), include_str!("server.py"))?;
    let server = user.start(&format!("python3 server.py {address}"))?;
    server.wait_for_output(" is open")?;
    let output = server.output()?;
    let port = output.split_once("port ").and_then(|(_, rest)| rest.split(' ').next()).context("no port")?;
    let host = if address.contains(':') { format!("[{address}]") } else { address.to_owned() };
    Ok((server, format!("http://{host}:{port}")))
}

/// Commits a file with this many rules, none of which matches. Returns the commit.
fn commit(user: &User<'_>, rules: u32) -> Result<String> {
    let rules: Vec<_> = (0..rules).map(|n| format!("rule fed_{n} {{ condition: filesize == {} }}", n + 1)).collect();
    fs::write(user.home().join("rules/fed.yar"), rules.join("\n"))?;
    user.run_verbatim("git -C rules add fed.yar")?;
    user.run_verbatim("git -C rules -c user.name=ada -c user.email=ada@example.com commit --quiet --message=rules")?;
    Ok(user.run_verbatim("git -C rules rev-parse HEAD")?.trim().to_owned())
}

fn resources(origin: &str) -> String {
    format!(
        "apiVersion: v1
kind: Secret
metadata: {{name: dragnet-alerts}}
stringData: {{url: '{origin}/siem?key=hunter2', secret: '{SIGNING_SECRET}', api-key: hunter2-in-a-header}}
---
apiVersion: dragnet.dev/v1alpha1
kind: AlertDestination
metadata: {{name: siem, annotations: {{dragnet.dev/test: first, dragnet.dev/replay: first}}}}
spec:
  format: json
  urlFrom: {{key: url}}
  secretFrom: {{key: secret}}
  headers: [{{name: X-Api-Key, valueFrom: {{key: api-key}}}}]
  filter: {{rulesets: [marks], rules: [marked]}}
---
apiVersion: dragnet.dev/v1alpha1
kind: YaraRuleset
metadata: {{name: fed}}
spec: {{feed: {{git: {{url: '{origin}/rules'}}}}, corpora: [files-0]}}
"
    )
}

/// Waits until a resource's status satisfies `is_done`. Periodically changes an annotation to trigger a reconcile,
/// which refreshes the status sooner.
pub(crate) fn wait_for_status(
    ctx: &TestContext<'_>,
    kind: &str,
    name: &str,
    is_done: impl Fn(&Value) -> bool,
) -> Result<Value> {
    let mut polls = 0_u32;
    ctx.wait_for(&format!("{kind} {name} has the expected status"), 30, || {
        let status = ctx.kubectl().get(kind, name)?["status"].take();
        if is_done(&status) {
            return Ok(Some(status));
        }
        if polls.is_multiple_of(4) {
            let annotations = json!({ "metadata": { "annotations": { "polls": polls.to_string() } } });
            ctx.kubectl().patch(kind, name, &annotations)?;
        }
        polls += 1;
        bail!("it has {status}")
    })
}

fn check_destination(ctx: &TestContext<'_>, server: &Session<'_>) -> Result<()> {
    server.wait_for_output("hunter2-in-a-header /siem?key=hunter2 v1,")?;
    // The file 000000.txt is marked.
    server.wait_for_output("000000.txt")?;
    let status = wait_for_status(ctx, "alertdestination", "siem", |status| number(status, "/receipt/delivered") >= 2)?;
    let is_recorded = status["test"]["delivered"] == true && status["replayed"] == "first";
    ensure!(is_recorded && !status.to_string().contains("hunter2"), "unexpected status: {status}");
    ctx.wait_until_ready("alertdestination", "siem", 10).map(drop)
}

fn check_alert_commands(user: &User<'_>, server: &Session<'_>, origin: &str) -> Result<()> {
    for (line, expected) in [
        (format!("alerts add own --url '{origin}/own' --request-approval").as_str(), "whsec_"),
        (&format!("alerts approve own '{origin}'"), "approved own"),
        ("alerts set own --rule marked", "updated own"),
        ("alerts test own", "accepted the test alert"),
        ("alerts pause own", "paused own"),
        ("alerts replay own", "queued"),
        ("alerts resume own", "resumed own"),
        ("alerts show own", origin),
    ] {
        user.expect_output(line, expected)?;
    }
    server.wait_for_output("/own v1,")?;
    user.expect_output("alerts remove own", "removed own").map(drop)
}

/// Checks that the allow list approved the feed, and that an update which loses most rules waits to be accepted.
fn check_feed(ctx: &TestContext<'_>, user: &User<'_>, first: &str) -> Result<()> {
    wait_for_status(ctx, "yararuleset", "fed", |status| status["feed"]["revision"] == first && status["rules"] == 3)?;
    ctx.wait_until_ready("yararuleset", "fed", 30)?;
    let second = commit(user, 1)?;
    user.expect_error("feeds poll fed", "is held")?;
    let held = wait_for_status(ctx, "yararuleset", "fed", |status| status["feed"]["blockedRevision"] == second)?;
    ensure!(held["conditions"].to_string().contains("UpdateHeld") && held["rules"] == 3, "unexpected status: {held}");
    ctx.wait_for_condition("yararuleset", "fed", "Degraded", "False", 10)?;
    user.expect_output("feeds diff fed", "-rule fed_2")?;
    user.expect_output(&format!("feeds accept fed {second}"), "version 2").map(drop)
}

fn check_feed_commands(user: &User<'_>, origin: &str) -> Result<()> {
    for (line, expected) in [
        (format!("feeds add mine --git '{origin}/rules' --corpus files-0 --request-approval").as_str(), "now follows"),
        (&format!("feeds approve mine '{origin}/rules#HEAD'"), "approved"),
        ("feeds show mine", origin),
        ("feeds remove mine", "removed the feed"),
    ] {
        user.expect_output(line, expected)?;
    }
    Ok(())
}
