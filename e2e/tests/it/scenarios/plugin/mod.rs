//! Every cluster command of the CLI, run as `kubectl dragnet` by a user who reaches only the API server.

mod access;
pub(super) mod integrations;
pub(super) mod user;

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testcluster::fixtures::{CLUSTER, EDITED_RULES, RULES};

use super::hunt::{self, Size};
use crate::context::{TestContext, number, secs, text};
use crate::runner::{ClusterUse, Scenario};
use user::User;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "every_cluster_command_works_through_kubectl",
    timeout: secs(600),
    cluster: ClusterUse::Shared,
    run,
};

const SIZE: Size = Size { members: 3, workers: 1, files: 16, kilobytes: 2 };

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    hunt::start(ctx, &SIZE)?.wait_until_complete(ctx, 120)?;
    let user = User::new(ctx)?;
    user.expect_output("login", "admin")?;
    ctx.wait_for("all members are reachable", 60, || {
        user.expect_output("status", "3 of 3 voters reachable").map(Some)
    })?;
    user.expect_output("diagnose --json", "processes/node-3/metrics.txt")?;
    check_hunt_commands(&user, ctx.namespace())?;
    check_rule_changes(&user)?;
    access::add_web_server(ctx, &user)?;
    check_file_commands(&user)?;
    check_search(&user, ctx)?;
    access::check_removal(ctx, &user)?;
    access::check_ui(ctx, &user)?;
    let is_local = ctx.installation().cluster().is_local();
    if is_local {
        integrations::check(ctx, &user)?;
    }
    check_admin_commands(&user, ctx.namespace())?;
    check_ctrl_c(&user)?;
    // Pause the operator, which would otherwise undo membership changes. The leader in its status goes stale while it
    // is paused.
    ctx.kubectl().patch("orchestrator", CLUSTER, &json!({ "spec": { "paused": true } }))?;
    check_membership_commands(&user, ctx.namespace())?;
    check_leader_failover(&user, ctx)?;
    ctx.kubectl().patch("orchestrator", CLUSTER, &json!({ "spec": { "paused": false } }))?;
    ctx.wait_for("no port forward outlives its command", 20, || Ok((!has_port_forward(ctx)?).then_some(())))?;
    let mut missing = user.commands_not_run()?;
    missing.retain(|command| is_local || !(command.starts_with("alerts ") || command.starts_with("feeds ")));
    ensure!(missing.is_empty(), "run these commands in this test, or add them to LOCAL: {missing:?}");
    Ok(())
}

fn check_hunt_commands(user: &User<'_>, namespace: &str) -> Result<()> {
    fs::create_dir(user.home().join("samples"))?;
    fs::write(user.home().join("samples/marked.txt"), "dragnet-e2e-mark")?;
    fs::write(user.home().join("own.yar"), EDITED_RULES)?;
    let upload = format!("corpus upload samples file://{}/copy", user.home().display());
    // The files in directory 0 are 000000.txt, which is marked, and 000008.txt.
    let add = format!("corpus add small s3://dragnet/{namespace}/files/0 --max-file-size 1KiB");
    for (line, expected) in [
        (upload.as_str(), "1 file copied"),
        (&add, "small"),
        ("corpus set small --max-archive-depth 4", "small"),
        ("corpus list", "files-7"),
        ("corpus show small", "/files/0"),
        ("rules test own.yar --corpus files-0", "full hunt"),
        ("rules push own.yar --corpus small --corpus files-0", "own"),
        ("hunt watch own --until-caught-up --timeout 2m", "own"),
        ("hunt list", "caught up"),
        ("rules list", "marks"),
        ("rules show own", "files-0"),
        ("rules explain own", "numbered"),
        ("rules estimate own", "estimate for files-0"),
        ("findings --ruleset own", "3 findings by 2 rules"),
        ("receipt own --corpus files-0", "the sum adds up"),
        ("receipt own --exceptions", "too_large   small/000008.txt"),
        ("receipt own --corpus files-0 --exceptions", "every scanned file has a result"),
        ("sql 'select name from exceptions'", "000008.txt"),
        ("sql 'select distinct rule from findings'", "numbered"),
        ("scan --on-cluster samples/marked.txt", "marked"),
        ("hunt rescan own --corpus files-0", "1 segment"),
        ("rules find number --ruleset own", "numbered"),
        ("rules disable own numbered --reason noisy", "disabled numbered"),
        ("rules severity own numbered low --reason noisy", "to low"),
        ("rules overrides own", "disabled, severity low"),
        ("rules enable own numbered", "enabled numbered"),
        ("rules pause own", "own"),
        ("rules resume own", "own"),
        ("rules retire own", "own"),
        ("corpus set small --gating-ruleset own", "gating rulesets own"),
        ("approval add s3://dragnet/shared", "is approved"),
        ("approval list", "s3://dragnet/shared"),
        ("approval revoke s3://dragnet/shared", "revoked the approval"),
        ("triage set resolved 0123456789abcdef0123456789abcdef --note checked", "set 0 findings to resolved"),
        ("triage assign ada 0123456789abcdef0123456789abcdef", "assigned 0 findings to ada"),
        ("triage unassign 0123456789abcdef0123456789abcdef", "unassigned 0 findings"),
        ("triage history 0123456789abcdef0123456789abcdef", "ada"),
        ("triage list", "checked"),
        ("triage note rechecked 0123456789abcdef0123456789abcdef", "saved for 1 unknown ID"),
        ("triage prune", "removed the triage of 1 finding"),
    ] {
        user.expect_output(line, expected)?;
    }
    let verdict = user.run("verdict small 000008.txt")?;
    ensure!(String::from_utf8_lossy(&verdict.stdout).contains("gating ruleset own is retired"), "{verdict:?}");
    user.expect_output(&format!("corpus release small --sha256 {} --withdraw", "ab".repeat(32)), "has no release")?;
    user.expect_error("triage undo missing.json", "failed to read missing.json")?;
    user.expect_output("corpus releases small", "has no releases")?;
    user.expect_error("clamd --ruleset own --socket clamd.sock", "paused or retired")?;
    user.expect_output("corpus remove small", "small")?;
    user.expect_output("audit", "Scan/DeleteCorpus")?;
    user.expect_error("rules approve marks", "no rules are waiting")?;
    let token = user.objects("token create export --role viewer")?.pop().context("no token was printed")?;
    let id = token["id"].as_str().context("the token has no ID")?;
    user.expect_output("token list", id)?;
    user.expect_output(&format!("token revoke {id}"), "revoked token")?;
    Ok(())
}

/// Runs rules as a query, deploys it, and then edits the ruleset and rolls it back.
fn check_rule_changes(user: &User<'_>) -> Result<()> {
    let draft = user.home().join("draft.yar");
    fs::write(&draft, RULES)?;
    for (line, expected) in [
        ("rules query draft.yar --name spare --corpus files-0 --detach", "spare"),
        ("rules query cancel spare", "spare"),
        ("rules query remove spare", "deleted query spare"),
        ("rules query draft.yar --name tried --corpus files-0", "000000.txt"),
        ("rules query list", "tried"),
        ("rules query show tried", "000000.txt"),
        ("rules query refresh tried", "000000.txt"),
        ("rules query download tried", "wrote 1 file"),
        ("rules query deploy tried --existing quiet", "1 existing finding without alerts"),
    ] {
        user.expect_output(line, expected)?;
    }
    fs::write(&draft, EDITED_RULES)?;
    for (line, expected) in [
        ("rules push draft.yar --name tried --corpus files-0", "tried version 2"),
        ("rules diff tried --summary", "1 rule added"),
        ("rules rollback tried --yes", "has the sources of version 1"),
        // Version 2 only adds a rule. The losses of the rollback depend on how far that version's hunt got.
        ("rules acknowledge tried 2", "no losses to acknowledge"),
        ("rules export tried exported", "wrote tried version 3"),
        ("rules default-severity tried low", "now has the default severity low"),
        ("rules retire tried", "tried"),
    ] {
        user.expect_output(line, expected)?;
    }
    Ok(())
}

/// Adds a report with the hash of a stored file, and runs every command on it.
fn check_report_commands(user: &User<'_>, sha256: &str) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("iocs.txt");
    fs::write(&file, sha256)?;
    let lines = user.objects(&format!("report add {}", file.display()))?;
    let name = lines.iter().find_map(|line| line["summary"]["report"]["name"].as_str()).context("no report")?;
    user.expect_output("report list", name)?;
    user.expect_output(&format!("report dismiss {name} {sha256}"), "dismissed")?;
    for (command, expected) in [
        ("show", "000000.txt"),
        ("refresh", "000000.txt"),
        ("export", "000000.txt"),
        ("deactivate", "is inactive"),
        ("activate", "is active"),
        ("remove", "removed"),
    ] {
        user.expect_output(&format!("report {command} {name}"), expected)?;
    }
    Ok(())
}

/// Looks up the marked file, reads it, and suppresses its findings.
fn check_file_commands(user: &User<'_>) -> Result<()> {
    let found = user.objects("lookup --path 000000.txt --corpus files-0")?;
    let sha256 = found[0]["place"]["sha256"].as_str().context("the file has no hash")?;
    user.expect_output(&format!("file show {sha256}"), "000000.txt")?;
    user.expect_output(&format!("file strings {sha256}"), "ascii")?;
    user.expect_output(&format!("file hex {sha256}"), "0x00000000")?;
    user.expect_error(&format!("file related {sha256}"), "only PE files")?;
    user.expect_error(&format!("file similar {sha256} --not {sha256}"), "both a sample and rejected")?;
    check_report_commands(user, sha256)?;
    let added = user.objects(&format!("suppression add --sha256 {sha256} --reason known"))?;
    let id = added[0]["id"].as_str().context("the suppression has no ID")?;
    user.expect_output("suppression list", id)?;
    user.expect_output(&format!("suppression remove {id}"), "removed suppression").map(drop)
}

/// Turns on the content index, events and hosts in a Corpus, and searches it.
fn check_search(user: &User<'_>, ctx: &TestContext<'_>) -> Result<()> {
    let spec = json!({ "spec": { "index": {}, "events": { "source": "Webhook" }, "hostPattern": "{host}.txt" } });
    ctx.kubectl().patch("corpus", "files-0", &spec)?;
    ctx.wait_for("the corpus is indexed", 90, || {
        let status = &ctx.kubectl().get("corpus", "files-0")?["status"];
        Ok((status["indexedSegments"] == 1 && status["missedByEvents"] == 0).then_some(()))
    })?;
    // The exit codes depend on whether the other hunts have caught up.
    for line in ["host list --json", "host show 000000 --json"] {
        let output = user.run(line)?;
        ensure!(String::from_utf8_lossy(&output.stdout).contains(r#""corpora":["files-0"]"#), "`{line}`: {output:?}");
    }
    user.expect_output("search dragnet-e2e-mark --corpus files-0", "000000.txt").map(drop)
}

fn check_admin_commands(user: &User<'_>, namespace: &str) -> Result<()> {
    let backups = format!("s3://dragnet/{namespace}/backups");
    user.expect_output(&format!("cluster backup --to {backups}"), ".backup")?;
    user.expect_output(&format!("cluster backups --at {backups}"), ".backup")?;
    user.expect_output(&format!("cluster share {namespace} --weight 250"), "250")?;
    user.expect_output(&format!("cluster confirm {namespace}"), "is not on hold")?;
    user.expect_output(&format!("tenant restrict {namespace} s3://dragnet/{namespace}"), "may have corpora only in")?;
    user.expect_output("cluster gc --older-than 30d --dry-run", "would delete")?;
    user.expect_output("cluster storage", "no damaged object")?;
    // These two commands connect to followers.
    user.expect_output("cluster check", "0 differences")?;
    let snapshots = user.objects("cluster snapshot")?;
    ensure!(snapshots.len() == 3, "not every member wrote a snapshot: {snapshots:?}");
    Ok(())
}

/// Interrupts a query at a terminal, which sends SIGINT to the whole foreground process group.
fn check_ctrl_c(user: &User<'_>) -> Result<()> {
    // Background jobs and `nohup` ignore signals, and their children inherit that.
    let command = format!("exec env --default-signal {}", user.command_line("sql"));
    let mut shell = user.start(&format!("script --quiet --flush --command '{command}' /dev/null"))?;
    shell.wait_for_output("Ctrl-D")?;
    let endless = "with recursive n(i) as (select 1 union all select i + 1 from n) select count(*) from n";
    shell.send(&format!("select 'be' || 'fore' as word; {endless};\n"))?;
    shell.wait_for_output("log index")?;
    shell.send("\x03")?;
    shell.wait_for_output("the query was interrupted")?;
    shell.send("select count(*) || ' members' as word from members;\n")?;
    shell.wait_for_output("3 members")
}

fn check_membership_commands(user: &User<'_>, namespace: &str) -> Result<()> {
    let follower = member(user, "voter")?;
    let (id, address) = (number(&follower, "/node_id"), text(&follower, "/address"));
    user.expect_error(&format!("cluster init {address} --name other"), "already")?;
    user.expect_error(
        &format!("cluster restore {address} --from s3://dragnet/{namespace}/backups --name other"),
        "already",
    )?;
    user.expect_output(&format!("cluster remove {id}"), "removed node")?;
    user.expect_output(&format!("cluster add {address} --learner"), "a learner")?;
    user.expect_output(&format!("cluster promote {id}"), "is now a voter")?;
    Ok(())
}

/// Checks that an SQL session survives a leadership transfer and the loss of the leader's pod.
fn check_leader_failover(user: &User<'_>, ctx: &TestContext<'_>) -> Result<()> {
    let mut shell = user.start(&user.command_line("sql --csv"))?;
    // Only the leader serves `findings`.
    let mut query = |word: &str| {
        shell.send(&format!("select '{word} ' || count(*) from findings where ruleset = 'marks';\n"))?;
        shell.wait_for_output(&format!("{word} 2"))
    };
    query("first")?;
    let successor = number(&member(user, "voter")?, "/node_id");
    user.expect_output(&format!("cluster transfer --to {successor}"), &format!("node {successor} is now the leader"))?;
    query("transferred")?;
    user.expect_output("status", &format!("leader   node {successor} "))?;
    let leader = member(user, "leader")?;
    let pod = text(&leader, "/address").split('.').next().unwrap_or_default();
    ctx.kubectl().run(&["delete", "pod", pod, "--wait"])?;
    ctx.wait_for("the member has rejoined", 60, || user.expect_output("status", "3 of 3 voters reachable").map(Some))?;
    user.expect_output(&format!("cluster transfer --to {successor}"), &format!("node {successor} is now the leader"))?;
    query("restarted")
}

fn member(user: &User<'_>, role: &str) -> Result<Value> {
    let members = user.objects("cluster members")?;
    members.into_iter().find(|member| member["role"] == role).with_context(|| format!("no member is a {role}"))
}

fn has_port_forward(ctx: &TestContext<'_>) -> Result<bool> {
    let expected = format!("{}\0port-forward\0", ctx.namespace());
    let mut lines = fs::read_dir("/proc")?.filter_map(|entry| fs::read(entry.ok()?.path().join("cmdline")).ok());
    Ok(lines.any(|line| String::from_utf8_lossy(&line).contains(&expected)))
}
