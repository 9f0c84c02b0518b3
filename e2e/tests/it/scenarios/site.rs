//! Runs the commands of the Site example verbatim. Then tests the site as a tenant administrator and as a site
//! administrator.

use std::os::unix::fs::symlink;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use testcluster::has_condition;

use super::browser::Browser;
use super::plugin::user::{OF_SITES, User};
use crate::context::{Skip, TestContext, check_receipts, number, secs, text};
use crate::page;
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario =
    Scenario { name: "tenant_moves_between_the_cells_of_a_site", timeout: secs(300), cluster: ClusterUse::Shared, run };

const PAGE: &str = "examples/site/README.md";
/// Number of files in the example's corpus.
const SAMPLES: u64 = 5;

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    if !ctx.installation().cluster().is_local() {
        bail!(Skip("the example's upload Job needs the image under its documented name"));
    }
    for namespace in ["dragnet-quickstart", "dragnet-site", "red"] {
        ctx.delete_on_close(namespace);
    }
    let (site, red) = (ctx.in_namespace("dragnet-site"), ctx.in_namespace("red"));
    let admin = User::new(&site)?;
    let link = follow_the_example(ctx, &admin)?;
    wait_for_tenant(&site, "red", &json!({ "name": "red", "cell": "b" }))?;
    check_web_server(&site, &admin, &link)?;

    let ada = User::impersonating(&red, "ada")?;
    check_isolation(&ada, &admin)?;
    check_references(ctx, &red)?;
    add_destination(&red)?;
    check_move_back(&ada, &admin, &site, &red)?;
    ada.expect_output("alerts show chat", "https://chat.invalid")?;
    check_pin_in_the_spec(&site)?;

    let missing: Vec<_> = OF_SITES.iter().filter(|command| !admin.has_run(command)).collect();
    ensure!(missing.is_empty(), "run these commands in this test: {missing:?}");
    start_cleanup(&site, &red)
}

/// Starts deleting all namespaces in parallel. `TestContext` would delete them one at a time, which is much slower.
fn start_cleanup(site: &TestContext<'_>, red: &TestContext<'_>) -> Result<()> {
    let storage = site.in_namespace("dragnet-quickstart").kubectl();
    red.kubectl().run(&["delete", "dragnet", "--all", "--timeout=60s"])?;
    red.kubectl().run(&["delete", "namespace/red", "clusterrolebinding/dragnet-login-red", "--wait=false"])?;
    site.kubectl().run(&["delete", "dragnet", "--all", "--wait=false"])?;
    storage.run(&["delete", "deployments,jobs", "--all", "--cascade=foreground", "--timeout=60s"])?;
    storage.run(&["delete", "namespace", "dragnet-quickstart", "--wait=false"]).map(drop)
}

/// Returns the login link that the example prints.
fn follow_the_example(ctx: &TestContext<'_>, user: &User<'_>) -> Result<String> {
    symlink(ctx.installation().checkout().repository().join("examples"), user.home().join("examples"))?;
    let mut printed = Vec::new();
    for command in page::commands(ctx, PAGE)? {
        printed.push((user.run_verbatim(&command)?, command));
    }
    let printed_by = |fragment: &str| -> Vec<&str> {
        printed.iter().filter(|(_, command)| command.contains(fragment)).map(|(output, _)| output.as_str()).collect()
    };
    ensure!(printed_by("get site").concat().contains("2/2"), "the Site does not show both cells as ready");
    ensure!(printed_by("tenant move").concat().contains("moved from cell a to cell b"), "the tenant did not move");
    let [before, after] = printed_by(" findings")[..] else { bail!("{PAGE} should list findings twice") };
    ensure!(before.contains("ransom_note") && before == after, "the findings changed:\n{before}\n{after}");
    Ok(printed_by("web login").concat())
}

/// Logs in with the link through a forwarded port, and uses the API as the tenant's analyst.
fn check_web_server(site: &TestContext<'_>, user: &User<'_>, link: &str) -> Result<()> {
    ensure!(link.starts_with("http://localhost:7680/login#"), "the example printed no login link: {link}");
    let forward = user.start("kubectl --namespace dragnet-site port-forward service/main-site-web 7680")?;
    forward.wait_for_output("Forwarding from")?;
    let browser = Browser::log_in(user, link)?;
    site.wait_for("the API returns the finding", 30, || {
        let page = browser.get("/tenants/red/findings")?;
        ensure!(page["total"] == 1 && text(&page, "/items/0/rule") == "ransom_note", "it returns {page}");
        Ok(Some(()))
    })?;
    let foreign = browser.get("/tenants/blue/findings")?.to_string();
    ensure!(foreign.contains("permission_denied"), "another tenant is visible");
    let draft = json!({ "sources": [{ "path": "a.yar", "text": "rule a { condition: filesize > 0 }" }] });
    ensure!(browser.post("/tenants/red/rules/check", &draft)?.contains(r#""ok":true"#), "the pod cannot compile rules");
    Ok(())
}

/// Checks that a tenant's administrator has no rights beyond that tenant.
fn check_isolation(ada: &User<'_>, admin: &User<'_>) -> Result<()> {
    admin.expect_output("corpus add secret s3://quickstart/known --tenant blue", "secret")?;
    admin.expect_error("corpus add any s3://quickstart/known --tenant green", "not in the site file")?;
    admin.expect_output("tenant list", "blue")?;
    admin.expect_error("tenant reset blue", "is not lost")?;
    ada.expect_output("login", "admin")?;
    for line in ["tenant list", "corpus list"] {
        let listed = ada.expect_output(line, "")?;
        ensure!(!listed.contains("blue") && !listed.contains("secret"), "`{line}` shows another tenant:\n{listed}");
    }
    ada.expect_error("corpus list --tenant blue", "tenant")?;
    ada.expect_error("tenant move red --to a", "all tenants")?;
    ada.expect_error("tenant unpin blue", "all tenants")?;
    ada.expect_error("corpus add stolen s3://quickstart/known", "outside the tenant's allowed prefixes")
}

/// Checks the conditions of a corpus outside its tenant's prefixes, and of one in a namespace that is not a tenant.
fn check_references(stranger: &TestContext<'_>, red: &TestContext<'_>) -> Result<()> {
    let corpus = "apiVersion: dragnet.dev/v1alpha1
kind: Corpus
metadata: {name: stolen}
spec: {siteRef: {namespace: dragnet-site, name: main}, url: 's3://quickstart/known'}
";
    for (ctx, remedy) in [(red, "allowedPrefixes"), (stranger, "spec.tenants")] {
        ctx.apply(corpus)?;
        let refused = ctx.wait_for_condition("corpus", "stolen", "Degraded", "True", 20)?;
        let conditions = refused["status"]["conditions"].to_string();
        ensure!(has_condition(&refused, "Ready", "False") && conditions.contains(remedy), "{conditions}");
        ctx.kubectl().run(&["delete", "corpus", "stolen", "--timeout=60s"])?;
    }
    Ok(())
}

/// Adds a destination through the router. It is paused, so nothing is sent.
fn add_destination(red: &TestContext<'_>) -> Result<()> {
    red.apply(
        "apiVersion: v1
kind: Secret
metadata: {name: dragnet-alerts}
stringData: {chat: 'https://chat.invalid/hook'}
---
apiVersion: dragnet.dev/v1alpha1
kind: AlertDestination
metadata: {name: chat}
spec: {siteRef: {namespace: dragnet-site, name: main}, format: slack, urlFrom: {key: chat}, paused: true}
",
    )?;
    let added = red.wait_until_ready("alertdestination", "chat", 20)?;
    ensure!(text(&added, "/status/site") == "dragnet-site/main", "unexpected status: {}", added["status"]);
    Ok(())
}

/// Moves the tenant back, and checks that its results are unchanged and that its resources follow it.
fn check_move_back(ada: &User<'_>, admin: &User<'_>, site: &TestContext<'_>, red: &TestContext<'_>) -> Result<()> {
    let before = ada.expect_output("findings", "ransom_note")?;
    admin.expect_output("tenant move red --to a", "moved from cell b to cell a")?;
    admin.expect_output("tenant pin red a", "pinned to cell a")?;
    admin.expect_output("tenant unpin red", "not pinned")?;
    wait_for_tenant(site, "red", &json!({ "name": "red", "cell": "a" }))?;
    let after = ada.expect_output("findings", "ransom_note")?;
    ensure!(before == after, "the findings changed:\n{before}\n{after}");
    check_receipts(&ada.objects("receipt notes")?, SAMPLES)?;

    let sources = json!([{ "name": "all.yar", "inline": "rule every_file { condition: filesize > 0 }" }]);
    red.kubectl().patch("yararuleset", "notes", &json!({ "spec": { "sources": sources } }))?;
    let ruleset = red.wait_for_condition("yararuleset", "notes", "Complete", "True", 60)?;
    ensure!(number(&ruleset, "/status/findings") == SAMPLES, "unexpected status after the edit: {}", ruleset["status"]);
    Ok(())
}

fn check_pin_in_the_spec(site: &TestContext<'_>) -> Result<()> {
    wait_for_tenant(site, "blue", &json!({ "name": "blue", "cell": "b", "pinnedTo": "b", "pinnedBySpec": true }))?;
    let remove = json!([{ "op": "remove", "path": "/spec/tenants/1/pin" }]).to_string();
    site.kubectl().run(&["patch", "site", "main", "--type=json", "--patch", &remove])?;
    wait_for_tenant(site, "blue", &json!({ "name": "blue", "cell": "b" }))?;
    site.wait_for_condition("site", "main", "Degraded", "False", 20).map(drop)
}

/// Waits until the Site's status has exactly the entry `expected` for a tenant.
fn wait_for_tenant(site: &TestContext<'_>, name: &str, expected: &Value) -> Result<()> {
    site.wait_for(&format!("the Site reports {expected}"), 30, || {
        let object = site.kubectl().get("site", "main")?;
        let mut tenants = object["status"]["tenants"].as_array().into_iter().flatten();
        let found = tenants.find(|tenant| text(tenant, "/name") == name).context("the tenant is not listed")?;
        ensure!(found == expected, "it reports {found}");
        Ok(Some(()))
    })
}
