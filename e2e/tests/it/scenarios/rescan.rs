//! Tests that editing a ruleset runs only the new rules on existing files, and that a new password rescans an archive.

use std::{fs, process::Command};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::hunt::{self, Size};
use crate::context::{TestContext, check_receipts, number, secs};
use crate::runner::{ClusterUse, Scenario};
use testcluster::fixtures::{CLUSTER, EDITED_RULES, RULES, ruleset};

pub(crate) const SCENARIO: Scenario =
    Scenario { name: "edited_rules_start_an_incremental_rescan", timeout: secs(600), cluster: ClusterUse::Shared, run };

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let size = Size { members: 3, workers: 2, files: 300, kilobytes: 4 };
    let hunt = hunt::start(ctx, &size)?;
    hunt.wait_until_complete(ctx, 180)?;
    let first = ctx.kubectl().get("yararuleset", "marks")?;
    ensure!(number(&first, "/status/version") == 1, "the first version has the number {}", first["status"]["version"]);

    ctx.apply(&ruleset("marks", EDITED_RULES))?;
    let second = ctx.wait_for_condition("yararuleset", "marks", "Complete", "True", 120)?;
    check_version(&second, 2, 1)?;
    check_receipts(&ctx.dragnet(&["receipt", "marks"])?, hunt.files)?;
    let count_findings = |rule: &str| Ok::<_, anyhow::Error>(ctx.dragnet(&["findings", "--rule", rule])?.len() as u64);
    ensure!(count_findings("marked")? == hunt.marked, "the findings of the unchanged rule changed");
    ensure!(count_findings("numbered")? == hunt.files, "the new rule did not run over every old file");
    // A reused finding keeps the version whose scan produced it.
    let versions = ctx.dragnet(&["sql", "SELECT DISTINCT rule, found_in FROM findings ORDER BY rule"])?;
    let expected = [json!({ "rule": "marked", "found_in": 1 }), json!({ "rule": "numbered", "found_in": 2 })];
    ensure!(versions == expected, "the unchanged rule ran again: {versions:?}");

    // Removing a rule reads no files, and the remaining rule keeps its findings.
    ctx.apply(&ruleset("marks", RULES))?;
    let third = ctx.wait_for_condition("yararuleset", "marks", "Complete", "True", 120)?;
    check_version(&third, 3, 0)?;
    let receipts = ctx.dragnet(&["receipt", "marks"])?;
    check_receipts(&receipts, hunt.files)?;
    ensure!(receipts.iter().all(|receipt| receipt["scanned_bytes"] == 0), "files were read again: {receipts:?}");
    ensure!(
        count_findings("marked")? == hunt.marked && count_findings("numbered")? == 0,
        "findings do not match the remaining rules"
    );
    new_password_opens_an_archive(ctx)
}

fn new_password_opens_an_archive(ctx: &TestContext<'_>) -> Result<()> {
    const PASSWORD: &str = "a-password-of-tests";
    let (source, files) = (tempfile::tempdir()?, tempfile::tempdir()?);
    fs::write(source.path().join("inner.txt"), "dragnet-e2e-mark")?;
    let corpus = files.path().join("0");
    fs::create_dir(&corpus)?;
    let mut zip = Command::new("zip");
    zip.args(["-q", "-P", PASSWORD]).arg(corpus.join("locked.zip")).arg("inner.txt").current_dir(source.path());
    ensure!(zip.status().context("failed to run zip")?.success(), "zip failed");
    ctx.upload(files.path())?;
    let count = |field: &str| {
        Ok::<_, anyhow::Error>(number(
            &ctx.kubectl().get("yararuleset", "marks")?,
            &format!("/status/archives/{field}"),
        ))
    };
    ctx.wait_for("the archive counts as encrypted", 90, || Ok((count("problems/encrypted")? == 1).then_some(())))?;

    ctx.kubectl().run(&["create", "secret", "generic", "zips", &format!("--from-literal=passwords={PASSWORD}")])?;
    ctx.kubectl().patch("scanworker", CLUSTER, &json!({ "spec": { "archivePasswordsSecret": { "name": "zips" } } }))?;
    ctx.wait_for("the archive is opened", 120, || {
        Ok((count("members")? == 1 && count("incomplete")? == 0).then_some(()))
    })?;
    let findings = ctx.dragnet(&["findings", "--rule", "marked"])?;
    let members: Vec<_> = findings.iter().filter_map(|line| line.pointer("/member/path")).collect();
    ensure!(members == [&json!(["inner.txt"])], "unexpected members in the findings: {members:?}");
    Ok(())
}

fn check_version(object: &Value, version: u64, new: u64) -> Result<()> {
    let actual = (number(object, "/status/version"), &object["status"]["rulesNew"]);
    ensure!(actual == (version, &Value::from(new)), "version and new rules should be {version} and {new}: {actual:?}");
    Ok(())
}
