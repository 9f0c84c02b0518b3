//! Tests errors that schema validation cannot catch: missing references, name conflicts and broken inputs.
//!
//! Conditions must give the reason and the fix, other resources must be unaffected, and deletion must work in any
//! order.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testcluster::fixtures::{PODS, S3_SECRET_KEY, credentials, orchestrator, restricted_namespace, ruleset, storage};

use crate::context::{TestContext, secs, text};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "bad_references_and_conflicts_are_reported_with_a_fix",
    timeout: secs(300),
    cluster: ClusterUse::Shared,
    run,
};

/// The name used for objects that do not exist.
const MISSING: &str = "does-not-exist";

/// Test cases as (kind, name, spec, expected condition reason, expected message text). `expand` replaces the
/// uppercase placeholders.
const CASES: &[(&str, &str, &str, &str, &str)] = &[
    (
        "Orchestrator",
        "keyless",
        "{MEMBER, storage: {PLACE, credentialsSecret: {name: does-not-exist}}}",
        SECRET,
        MISSING,
    ),
    (
        "Orchestrator",
        "half-keyed",
        "{MEMBER, storage: {PLACE, credentialsSecret: {name: half}}}",
        SECRET,
        STORAGE_FIELD,
    ),
    (
        "Orchestrator",
        "imageless",
        "{MEMBER, STORAGE, image: 'dragnet.test/does-not-exist:1'}",
        NOT_STARTING,
        "spec.image",
    ),
    (
        "Orchestrator",
        "classless",
        "{replicas: 1, STORAGE, volume: {size: 1Gi, storageClassName: does-not-exist}}",
        NOT_STARTING,
        "storage class does-not-exist",
    ),
    (
        "ScanWorker",
        "keyless",
        "{OF_MAIN, SMALL, storage: {WAY, credentialsSecret: {name: does-not-exist}}}",
        SECRET,
        STORAGE_FIELD,
    ),
    (
        "ScanWorker",
        "half-keyed",
        "{OF_MAIN, SMALL, storage: {WAY, credentialsSecret: {name: half}}}",
        SECRET,
        STORAGE_FIELD,
    ),
    ("ScanWorker", "imageless", "{OF_MAIN, SMALL, image: 'dragnet.test/does-not-exist:1'}", NOT_STARTING, "spec.image"),
    ("ScanWorker", "factless", "{OF_MAIN, replicas: 0, datasets: [does-not-exist]}", NOT_FOUND, "spec.datasets"),
    ("ScanWorker", "memberless", "{orchestratorRef: {name: does-not-exist}}", NOT_FOUND, "spec.orchestratorRef.name"),
    (
        "ScanWorker",
        "abroad",
        "{orchestratorRef: {name: neighbour}}",
        NOT_FOUND,
        "no Orchestrator neighbour in namespace",
    ),
    (
        "BatchDataset",
        "keyless",
        "{SERVER, versions: {PLACE, credentialsSecret: {name: does-not-exist}}}",
        SECRET,
        "spec.versions.credentialsSecret",
    ),
    (
        "BatchDataset",
        "half-keyed",
        "{SERVER, versions: {PLACE, credentialsSecret: {name: half}}}",
        SECRET,
        "spec.versions.credentialsSecret",
    ),
    (
        "BatchDataset",
        "rowless",
        "{SERVER, VERSIONS, source: {storage: {PLACE, credentialsSecret: {name: does-not-exist}}, format: csv, key: k}}",
        SECRET,
        "spec.source.storage.credentialsSecret",
    ),
    (
        "BatchDataset",
        "imageless",
        "{SERVER, VERSIONS, image: 'dragnet.test/does-not-exist:1'}",
        NOT_STARTING,
        "spec.image",
    ),
    (
        "BatchDataset",
        "classless",
        "{replicas: 1, VERSIONS, volume: {size: 1Gi, storageClassName: does-not-exist}}",
        NOT_STARTING,
        "storage class does-not-exist",
    ),
    ("BatchDataset", "taken", "{SERVER, VERSIONS}", "NameTaken", "Service taken-kv"),
    (
        "BatchDataset",
        "locked-out",
        "{SERVER, VERSIONS, source: {storage: {PLACE, credentialsSecret: {name: not-the-key}}, format: csv, key: k}, \
         build: {retries: 0}}",
        "BuildFailed",
        "spec.source",
    ),
    (
        "Corpus",
        "memberless",
        "{PLACE_OF_FILES, orchestratorRef: {name: does-not-exist}}",
        NOT_FOUND,
        "spec.orchestratorRef.name",
    ),
    ("Corpus", "undecided", "{PLACE_OF_FILES}", "OrchestratorAmbiguous", "spec.orchestratorRef.name"),
    ("Corpus", "factless", "{PLACE_OF_FILES, OF_MAIN, datasets: [does-not-exist]}", NOT_FOUND, "spec.datasets"),
    (
        "YaraRuleset",
        "memberless",
        "{RULES, orchestratorRef: {name: does-not-exist}}",
        NOT_FOUND,
        "spec.orchestratorRef.name",
    ),
    (
        "YaraRuleset",
        "abroad",
        "{RULES, orchestratorRef: {name: neighbour}}",
        NOT_FOUND,
        "no Orchestrator neighbour in namespace",
    ),
    ("YaraRuleset", "corpusless", "{RULES, OF_MAIN, corpora: [does-not-exist]}", NOT_FOUND, MISSING),
    (
        "YaraRuleset",
        "sourceless",
        "{OF_MAIN, sources: [{name: rules.yar, configMap: {name: does-not-exist, key: rules.yar}}]}",
        NOT_FOUND,
        MISSING,
    ),
    ("YaraRuleset", "unstored", "{RULES, orchestratorRef: {name: locked-out}}", "StorageRefused", "credentialsSecret"),
    (
        "ScanWorker",
        "cramped",
        "{OF_MAIN, replicas: 0, resources: {limits: {memory: 1Gi}}}",
        "InsufficientMemory",
        "spec.resources.limits.memory",
    ),
    (
        "AlertDestination",
        "misspelled",
        "{OF_MAIN, format: slack, urlFrom: {key: chat}, paused: true, filter: {rulesets: [does-not-exist]}}",
        NOT_FOUND,
        "spec.filter.rulesets: there is no ruleset does-not-exist",
    ),
];

const SECRET: &str = "SecretMissing";
const NOT_STARTING: &str = "PodsNotStarting";
const NOT_FOUND: &str = "ReferenceNotFound";
const STORAGE_FIELD: &str = "spec.storage.credentialsSecret";

/// The URL of the destination in [`CASES`]. That destination is paused, so nothing is sent.
const ALERT_SECRET: &str = "apiVersion: v1
kind: Secret
metadata: {name: dragnet-alerts}
stringData: {chat: 'https://chat.invalid/hook'}
";

/// Expands the placeholders in a spec from [`CASES`].
fn expand(ctx: &TestContext<'_>, spec: &str) -> String {
    let connection = "endpoint: 'http://s3.object-storage.svc:7070', region: us-east-1, allowHttp: true";
    let location = format!("url: 's3://dragnet/{}/elsewhere', {connection}", ctx.namespace());
    [
        ("PLACE_OF_FILES", format!("url: 's3://dragnet/{}/files', listingInterval: 1h", ctx.namespace())),
        ("STORAGE", format!("storage: {{{location}, credentialsSecret: {{name: s3}}}}")),
        ("VERSIONS", format!("versions: {{{location}, credentialsSecret: {{name: s3}}}}")),
        ("PLACE", location.clone()),
        ("WAY", connection.to_owned()),
        ("MEMBER", format!("replicas: 1, volume: {{size: 1Gi}}, pods: {PODS}")),
        ("SERVER", format!("replicas: 1, volume: {{size: 1Gi}}, pods: {PODS}")),
        ("OF_MAIN", "orchestratorRef: {name: main}".to_owned()),
        // Use small requests, because pods that never start still reserve theirs. If each reserved 1 core, no room
        // would be left for the valid pod.
        ("SMALL", "resources: {requests: {cpu: 20m, memory: 64Mi}}".to_owned()),
        ("RULES", "sources: [{name: rules.yar, inline: 'rule a { condition: true }'}]".to_owned()),
    ]
    .iter()
    .fold(spec.to_owned(), |spec, (placeholder, value)| spec.replace(placeholder, value))
}

fn document(kind: &str, name: &str, spec: &str) -> String {
    format!("apiVersion: dragnet.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n")
}

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    // This namespace has no Orchestrator, and the one in a neighboring namespace must not be used.
    let other_namespace = format!("{}-beside", ctx.namespace());
    ctx.delete_on_close(&other_namespace);
    ctx.installation().kubectl().apply(&restricted_namespace(&other_namespace))?;
    let neighbour = orchestrator(&other_namespace, 1, "  paused: true\n").replace("name: main", "name: neighbour");
    ctx.in_namespace(&other_namespace).apply(&neighbour)?;
    ctx.apply(&document("Corpus", "early", &expand(ctx, "{PLACE_OF_FILES}")))?;
    wait_for_reason(ctx, "corpus", "early", NOT_FOUND, "create one")?;

    let service = |name: &str| {
        format!("apiVersion: v1\nkind: Service\nmetadata: {{name: {name}}}\nspec: {{ports: [{{port: 80}}]}}\n")
    };
    ctx.apply(&[service("taken-orchestrator"), service("taken-kv")].join("---\n"))?;
    let half = credentials().replace("name: s3", "name: half");
    let half = half.lines().map(|line| match line.strip_prefix("stringData:") {
        Some(_) => "stringData: {AWS_ACCESS_KEY_ID: dragnet}\n".to_owned(),
        None => format!("{line}\n"),
    });
    let wrong = credentials().replace("name: s3", "name: not-the-key").replace(S3_SECRET_KEY, "not-the-secret");
    ctx.apply(&[half.collect(), wrong, ALERT_SECRET.to_owned()].join("---\n"))?;
    let member = |name: &str| {
        let location = storage(ctx.namespace(), name);
        document("Orchestrator", name, &expand(ctx, &format!("{{MEMBER, storage: {location}}}")))
    };
    // Without this policy, a cluster whose storage cannot be searched would not start.
    let locked_out = member("locked-out").replace("{name: s3}", "{name: not-the-key}");
    let locked_out = locked_out.replacen("spec: {", "spec: {bootstrap: {policy: Empty}, ", 1);
    ctx.apply(&[orchestrator(ctx.namespace(), 1, ""), member("taken"), locked_out].join("---\n"))?;
    create_service_owned_by_main(ctx, "second-orchestrator")?;
    let cases = CASES.iter().map(|(kind, name, spec, ..)| document(kind, name, &expand(ctx, spec)));
    ctx.apply(&[cases.collect::<Vec<_>>(), vec![member("second")]].concat().join("---\n"))?;

    wait_for_reason(ctx, "orchestrator", "taken", "NameTaken", "taken-orchestrator")?;
    wait_for_reason(ctx, "orchestrator", "second", "NameTaken", "Orchestrator main")?;
    wait_for_reason(ctx, "orchestrator", "locked-out", "StorageRefused", STORAGE_FIELD)?;
    ctx.wait_for_condition("orchestrator", "locked-out", "Ready", "False", 10)?;
    for (kind, name, _, reason, fragment) in CASES {
        wait_for_reason(ctx, kind, name, reason, fragment)?;
    }

    // A valid Orchestrator works despite the broken resources.
    ctx.wait_until_ready("orchestrator", "main", 60)?;
    let config_map = |rule: &str| {
        format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: rules}}\ndata: {{rules.yar: '{rule}'}}\n")
    };
    ctx.apply(&config_map("rule right { condition: true }"))?;
    let from_map = "{OF_MAIN, sources: [{name: rules.yar, configMap: {name: rules, key: rules.yar}}]}";
    ctx.apply(&document("YaraRuleset", "broken", &expand(ctx, from_map)))?;
    ctx.wait_until_ready("yararuleset", "broken", 60)?;
    // The webhook does not validate later changes to a ConfigMap.
    ctx.apply(&config_map("rule broken { condition: nonsense }"))?;
    wait_for_reason(ctx, "yararuleset", "broken", "RulesBroken", "nonsense")?;

    // A worker with invalid credentials cannot list files, and the Corpus reports which field supplied them.
    let keyed = "{OF_MAIN, SMALL, storage: {WAY, credentialsSecret: {name: not-the-key}}}";
    let corpus = document("Corpus", "unlisted", &expand(ctx, "{OF_MAIN, PLACE_OF_FILES}"));
    ctx.apply(&[document("ScanWorker", "wrongly-keyed", &expand(ctx, keyed)), corpus].join("---\n"))?;
    wait_for_reason(ctx, "corpus", "unlisted", "ListingFailed", "spec.storage.credentialsSecret")?;

    for length in [1_100_000, 1_500_000] {
        let large = format!("rule large {{ strings: $a = \"{}\" condition: $a }}", "x".repeat(length));
        let error = ctx.kubectl().apply_invalid(&ruleset("large", &large))?;
        let is_reported = error.contains("split larger rules across ConfigMaps");
        ensure!(is_reported && error.len() < 2_000, "unexpected error for an oversized ruleset:\n{error:.2000}");
    }

    // Delete the Orchestrators first, while other resources still refer to them.
    ctx.kubectl().run(&["delete", "orchestrators", "--all", "--wait", "--timeout=300s"])?;
    let others = "corpora,yararulesets,scanworkers,batchdatasets,alertdestinations";
    ctx.kubectl().run(&["delete", others, "--all", "--wait", "--timeout=300s"]).map(drop)
}

/// Creates a Service called `service` whose owner reference points to the Orchestrator `main`.
fn create_service_owned_by_main(ctx: &TestContext<'_>, service: &str) -> Result<()> {
    let main = ctx.kubectl().get("orchestrator", "main")?;
    let uid = main["metadata"]["uid"].as_str().context("the object has no UID")?;
    let owner = json!({
        "apiVersion": "dragnet.dev/v1alpha1", "kind": "Orchestrator", "name": "main", "uid": uid, "controller": true,
    });
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": service, "ownerReferences": [owner] },
        "spec": { "ports": [{ "port": 80 }] },
    });
    ctx.apply(&service.to_string())
}

/// Waits until both a condition and an Event have `reason` and a message that contains `fragment`.
pub(super) fn wait_for_reason(
    ctx: &TestContext<'_>,
    kind: &str,
    name: &str,
    reason: &str,
    fragment: &str,
) -> Result<()> {
    let mut last_conditions = String::new();
    let waited = ctx.wait_for(&format!("{kind} {name} has reason {reason} and mentions {fragment}"), 60, || {
        let object = ctx.kubectl().get(kind, name)?;
        last_conditions = object["status"]["conditions"].to_string();
        let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
        let is_reported =
            conditions.any(|one| text(one, "/reason") == reason && text(one, "/message").contains(fragment));
        Ok(is_reported.then_some(()))
    });
    waited.map_err(|error| error.context(format!("its conditions are {last_conditions}")))?;
    ctx.wait_for(&format!("an Event of {kind} {name} has reason {reason} and mentions {fragment}"), 60, || {
        let events = ctx.kubectl().list("events", None)?;
        let is_reported = |event: &Value| {
            text(event, "/involvedObject/name") == name
                && text(event, "/involvedObject/kind").eq_ignore_ascii_case(kind)
                && text(event, "/reason") == reason
                && text(event, "/message").contains(fragment)
        };
        Ok(events.iter().any(is_reported).then_some(()))
    })
}
