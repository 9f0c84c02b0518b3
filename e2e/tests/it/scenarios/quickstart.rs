//! Runs the quickstart's commands verbatim and in order, from an empty cluster to the first findings.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use testcluster::run;

use crate::context::{TestContext, secs};
use crate::page;
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "quickstart_produces_findings",
    timeout: secs(420),
    cluster: ClusterUse::ExclusiveLocal,
    run: run_quickstart,
};

const PAGE: &str = "examples/quickstart/README.md";

/// Programs that build and load the image. Their commands are skipped because the image is preloaded under the
/// documented name.
const IMAGE_TOOLS: [&str; 2] = ["docker", "kind"];

/// Substrings that identify the commands whose output is checked.
const OVERVIEW: &str = "get dragnet";
const FINDINGS: &str = " findings";

/// The namespace that the quickstart creates.
const NAMESPACE: &str = "dragnet-quickstart";

/// Timeout for each command.
const COMMAND_TIMEOUT: Duration = secs(600);

fn run_quickstart(ctx: &mut TestContext<'_>) -> Result<()> {
    let repository = ctx.installation().checkout().repository();
    let commands = commands(ctx)?;
    ctx.uninstall_dragnet()?;
    ctx.delete_on_close(NAMESPACE);
    let mut printed = Vec::new();
    for command in &commands {
        println!("$ {command}");
        let output = run(shell(ctx, command), None)?;
        println!("{output}");
        printed.push((command, output));
    }
    let printed_by = |fragment: &str| -> Vec<&str> {
        printed.iter().filter(|(command, _)| command.contains(fragment)).map(|(_, output)| output.as_str()).collect()
    };
    let overview = printed_by(OVERVIEW).concat();
    for kind in ["orchestrator", "scanworker", "batchdataset", "corpus", "yararuleset"] {
        ensure!(overview.contains(&format!("{kind}.dragnet.dev/")), "{OVERVIEW} shows no {kind}:\n{overview}");
    }
    let [first, edited] = printed_by(FINDINGS)[..] else { bail!("{PAGE} should list findings twice") };
    ensure!(first.contains("ransom_note"), "following {PAGE} led to other findings:\n{first}");
    ensure!(
        edited.contains("ransom_note") && edited.contains("web_shell"),
        "unexpected findings after the edit:\n{edited}"
    );

    let quickstart = ctx.in_namespace(NAMESPACE);
    for (kind, name) in quickstart.all_resources()? {
        quickstart.wait_until_ready(&kind, &name, 150)?;
    }

    let broken = repository.join("examples/quickstart/edited/broken.yaml");
    let result = quickstart.kubectl().run(&["apply", "-f", &broken.to_string_lossy()]);
    let error = format!("{:#}", result.err().unwrap_or_else(|| anyhow::anyhow!("it was accepted")));
    ensure!(error.contains("line 4") || error.contains(":4"), "unexpected error for broken rules: {error}");
    Ok(())
}

/// Returns the section's commands in order, except those that build or load the image.
fn commands(ctx: &TestContext<'_>) -> Result<Vec<String>> {
    let is_image_command = |line: &str| IMAGE_TOOLS.iter().any(|program| line.split(' ').next() == Some(*program));
    let mut commands = page::commands(ctx, PAGE)?;
    commands.retain(|line| !is_image_command(line));
    for fragment in ["helm test ", "wait --for=condition=Complete", OVERVIEW, FINDINGS] {
        let is_there = commands.iter().any(|command| command.contains(fragment));
        ensure!(is_there, "the commands of {PAGE} lack `{fragment}`: {commands:#?}");
    }
    Ok(commands)
}

/// Returns a command that runs `line` in bash at the repository root.
fn shell(ctx: &TestContext<'_>, line: &str) -> Command {
    let limit = COMMAND_TIMEOUT.as_secs().to_string();
    let mut command = ctx.installation().cluster().command("timeout".as_ref());
    command.args([&limit, "bash", "-c", line]).current_dir(ctx.installation().checkout().repository());
    command
}
