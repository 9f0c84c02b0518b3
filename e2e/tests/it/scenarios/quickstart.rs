//! Runs the commands of the quickstart and of the tour verbatim, from an empty cluster to findings in the web UI.
//!
//! The tour's S3 server stands in for the user's bucket, so it starts first. The rest of the tour runs while the
//! quickstart's pods start. The uploads example then uses the quickstart's cluster and bucket.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Context, Result, bail, ensure};
use testcluster::is_ready;

use super::browser::{Browser, UI_IS_READY};
use super::plugin::user::{Session, User};
use super::uploads::Uploads;
use crate::context::{TestContext, secs};
use crate::page;
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario =
    Scenario { name: "quickstart_produces_findings", timeout: secs(480), cluster: ClusterUse::ExclusiveLocal, run };

const QUICKSTART: &str = "examples/quickstart/README.md";
const MANIFEST: &str = "examples/quickstart/dragnet.yaml";
const CLAMD_MANIFEST: &str = "examples/uploads/clamd.yaml";
const GATE_MANIFEST: &str = "examples/uploads/gate.yaml";
const TOUR: &str = "examples/tour/README.md";

/// The namespace that the tour creates. The quickstart uses the test's.
const TOUR_NAMESPACE: &str = "dragnet-quickstart";
/// Number of files that the tour uploads.
const SAMPLES: usize = 5;

/// Substrings that identify the tour's commands whose output is checked.
const OVERVIEW: &str = "get dragnet";
const FINDINGS: &str = " findings";

/// The environment that the quickstart requires. The image is preloaded under its documented name, so there is no
/// registry. The browser copies its page to the directory `opened`.
const PROFILE: &str = "export HOME=$PWD PATH=$PWD/.local/bin:$PATH REGISTRY=
export AWS_ACCESS_KEY_ID=quickstart AWS_SECRET_ACCESS_KEY=only-for-trying-out
export DRAGNET_KEY=MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=
export BROWSER=\"cp --target-directory=$PWD/opened\"
";

/// The changes that a user makes to the manifests for their bucket, as (old, new).
const EDITS: [(&str, &str); 4] = [
    // The tour's Orchestrator has the same name and backup prefix, in another namespace.
    ("my-bucket/backups", "quickstart/backups"),
    ("my-bucket/dragnet", "quickstart/short"),
    ("my-bucket/samples", "quickstart/samples"),
    ("region:", "endpoint: http://object-storage.dragnet-quickstart.svc:7070\n    allowHttp: true\n    region:"),
];
const GATE_EDITS: [(&str, &str); 1] = [("my-bucket/uploads", "quickstart/uploads")];

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let commands = page::commands(ctx, QUICKSTART)?;
    let [install_plugin, install_chart, create_secret, create_keyring, apply, open_ui] = commands.as_slice() else {
        bail!("{QUICKSTART} should have 6 commands: {commands:#?}")
    };
    let mut tour = page::commands(ctx, TOUR)?;
    let start_storage = take_command(&mut tour, "object-storage.yaml")?;
    let wait_for_samples = take_command(&mut tour, "job/upload-samples")?;
    ctx.uninstall_dragnet()?;
    ctx.delete_on_close(TOUR_NAMESPACE);

    let user = User::without_plugin(ctx, PROFILE)?;
    prepare_home(ctx, &user)?;
    let setup =
        [&start_storage, install_plugin, install_chart, create_secret, create_keyring, &wait_for_samples, apply];
    for command in setup {
        user.run_verbatim(command)?;
    }
    let uploads = Uploads::apply(ctx, &user, &s3_address(ctx)?)?;
    let ui = user.start(open_ui)?;
    follow_the_tour(&user, &tour)?;
    check_ui(ctx, &user, ui)?;
    // This comes after the findings are counted, because the quickstart's rule also matches the uploads.
    uploads.finish()?;

    for example in [ctx.namespace(), TOUR_NAMESPACE].map(|namespace| ctx.in_namespace(namespace)) {
        for (kind, name) in example.all_resources()? {
            example.wait_until_ready(&kind, &name, 150)?;
        }
    }
    check_broken_rules(&user)?;
    ctx.delete_namespaces(&[ctx.namespace(), TOUR_NAMESPACE])
}

/// Removes and returns the first of the tour's commands that contains `fragment`.
fn take_command(commands: &mut Vec<String>, fragment: &str) -> Result<String> {
    let index = commands.iter().position(|command| command.contains(fragment));
    Ok(commands.remove(index.with_context(|| format!("the commands of {TOUR} lack `{fragment}`"))?))
}

/// Returns the address at which the user reaches the tour's S3 server.
fn s3_address(ctx: &TestContext<'_>) -> Result<String> {
    let kubectl = ctx.in_namespace(TOUR_NAMESPACE).kubectl();
    ctx.wait_for("the S3 server is ready", 20, || {
        let pods = kubectl.list("pods", Some("app.kubernetes.io/name=object-storage"))?;
        let Some(pod) = pods.iter().find(|pod| is_ready(pod)) else { return Ok(None) };
        Ok(Some(ctx.installation().pod_endpoint(TOUR_NAMESPACE, pod, 7070)?.address()))
    })
}

/// Makes the user's home directory resemble a clone in which they have edited the manifests.
fn prepare_home(ctx: &TestContext<'_>, user: &User<'_>) -> Result<()> {
    let repository = ctx.installation().checkout().repository();
    for dir in ["examples/quickstart", "examples/uploads", "opened"] {
        fs::create_dir_all(user.home().join(dir))?;
    }
    for dir in ["charts", "examples/samples", "examples/tour"] {
        symlink(repository.join(dir), user.home().join(dir))?;
    }
    for (path, edits) in [(MANIFEST, EDITS.as_slice()), (GATE_MANIFEST, GATE_EDITS.as_slice())] {
        let mut manifest = fs::read_to_string(repository.join(path))?;
        for &(old, new) in edits {
            ensure!(manifest.matches(old).count() == 1, "{path} should contain `{old}` once");
            manifest = manifest.replace(old, new);
        }
        fs::write(user.home().join(path), manifest)?;
    }
    fs::copy(repository.join(CLAMD_MANIFEST), user.home().join(CLAMD_MANIFEST))?;
    Ok(())
}

fn follow_the_tour(user: &User<'_>, commands: &[String]) -> Result<()> {
    for fragment in ["helm test ", "wait --for=condition=Complete"] {
        let is_there = commands.iter().any(|command| command.contains(fragment));
        ensure!(is_there, "the commands of {TOUR} lack `{fragment}`: {commands:#?}");
    }
    let mut printed = Vec::new();
    for command in commands {
        printed.push((command, user.run_verbatim(command)?));
    }
    let printed_by = |fragment: &str| -> Vec<&str> {
        printed.iter().filter(|(command, _)| command.contains(fragment)).map(|(_, output)| output.as_str()).collect()
    };
    let overview = printed_by(OVERVIEW).concat();
    for kind in ["orchestrator", "scanworker", "batchdataset", "corpus", "yararuleset"] {
        ensure!(overview.contains(&format!("{kind}.dragnet.dev/")), "{OVERVIEW} shows no {kind}:\n{overview}");
    }
    let [first, edited] = printed_by(FINDINGS)[..] else { bail!("{TOUR} should list findings twice") };
    ensure!(first.contains("ransom_note"), "following {TOUR} led to other findings:\n{first}");
    ensure!(
        first.contains("known: keys-of-the-letter-a") && !first.contains("unavailable"),
        "the first scan did not wait for the dataset:\n{first}"
    );
    ensure!(
        edited.contains("ransom_note") && edited.contains("web_shell"),
        "unexpected findings after the edit:\n{edited}"
    );
    Ok(())
}

/// Follows the link that `ui` gave to the browser, and expects a finding for each sample.
fn check_ui(ctx: &TestContext<'_>, user: &User<'_>, ui: Session<'_>) -> Result<()> {
    ui.wait_for_output(UI_IS_READY)?;
    let link = ctx.wait_for("the browser is given a link", 10, || {
        let Some(file) = fs::read_dir(user.home().join("opened"))?.next() else { return Ok(None) };
        let page = fs::read_to_string(file?.path())?;
        Ok(page.split_once("url=").and_then(|(_, rest)| rest.split_once('"')).map(|(link, _)| link.to_owned()))
    })?;
    let browser = Browser::log_in(user, &link)?;
    ensure!(browser.start_page()?.to_lowercase().starts_with("<!doctype html>"), "the start page is not HTML");
    ctx.wait_for("the API returns the findings", 60, || {
        let page = browser.get(&format!("/tenants/{}/findings", ctx.namespace()))?;
        let rules: Vec<_> = page["items"].as_array().into_iter().flatten().map(|item| item["rule"].as_str()).collect();
        ensure!(rules == [Some("any_file"); SAMPLES], "it returns {page}");
        Ok(Some(()))
    })?;
    ui.stop()
}

fn check_broken_rules(user: &User<'_>) -> Result<()> {
    let Err(error) = user.run_verbatim("kubectl apply -f examples/tour/edited/broken.yaml") else {
        bail!("the broken rules were accepted")
    };
    let error = format!("{error:#}");
    ensure!(error.contains("line 4") || error.contains(":4"), "unexpected error for broken rules: {error}");
    Ok(())
}
