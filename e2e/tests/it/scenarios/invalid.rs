//! Tests that invalid resources are rejected at admission with clear messages.

use anyhow::{Result, ensure};

use crate::context::{TestContext, secs};
use crate::runner::{ClusterUse, Scenario};
use testcluster::fixtures::{CLUSTER, orchestrator, ruleset};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "invalid_resources_are_rejected_with_clear_messages",
    timeout: secs(120),
    cluster: ClusterUse::Shared,
    run,
};

/// Test cases as (kind, spec, expected error text).
const CASES: &[(&str, &str, &str)] = &[
    ("Orchestrator", "{replicas: 4, storage: {url: 's3://bucket/x'}}", "replicas must be 1, 3 or 5"),
    ("Orchestrator", "{replicas: 3, storage: {url: 'ftp://bucket/x'}}", "url must be s3://bucket/prefix"),
    ("Orchestrator", "{storage: {url: 's3://bucket/x', endpoint: 'http://s3.example.org'}}", "allowHttp: true"),
    ("Orchestrator", "{storage: {url: 'file:///data'}}", "pods share no files"),
    ("Orchestrator", "{storage: {url: 's3://bucket/x'}, sessionTtl: 1s}", "sessionTtl must be between 2s and 10m"),
    ("Orchestrator", "{storage: {url: 's3://bucket/x'}, sessionTtl: soon}", "such as 30s, 5m, 1h30m or 30d"),
    ("ScanWorker", "{replicas: -1}", "replicas must be between 0 and 10000"),
    ("ScanWorker", "{cores: 0}", "cores must be between 1 and 256"),
    (
        "ScanWorker",
        "{autoscaling: {minReplicas: 5, maxReplicas: 2}}",
        "minReplicas must not be above autoscaling.maxReplicas",
    ),
    ("BatchDataset", "{versions: {url: 's3://bucket/x'}, shards: 0}", "shards must be between 1 and 64"),
    ("BatchDataset", "{versions: {url: 's3://bucket/x'}, keep: 1}", "keep must be between 2 and 100"),
    ("Corpus", "{url: '/usr/bin'}", "url must be s3://bucket/prefix"),
    ("Corpus", "{url: 's3://bucket/x', listingInterval: 0s}", "listingInterval must be between 1s and 720h"),
    (
        "Corpus",
        "{url: 's3://bucket/x', orchestratorRef: {name: main, namespace: elsewhere}}",
        "spec.orchestratorRef.namespace",
    ),
    (
        "Orchestrator",
        "{storage: {url: 's3://bucket/x'}, volume: {policy: {whenScaled: Keep}}}",
        "spec.volume.policy.whenScaled: Unsupported value",
    ),
    ("ScanWorker", "{engine: clamav}", "spec.engine: Unsupported value"),
    ("ScanWorker", "{resources: {requests: {cpu: plenty}}}", "must be a quantity, such as 500m"),
    ("ScanWorker", "{resources: {limits: {memory: 1 GB}}}", "must be a quantity, such as 500m"),
    (
        "BatchDataset",
        "{versions: {url: 's3://bucket/x'}, source: {storage: {url: 's3://bucket/y'}, format: xml, key: k}}",
        "spec.source.format: Unsupported value",
    ),
    (
        "BatchDataset",
        "{versions: {url: 's3://bucket/x'}, source: {storage: {url: 's3://bucket/y'}, format: csv, key: k, onDuplicate: any}}",
        "spec.source.onDuplicate: Unsupported value",
    ),
    ("YaraRuleset", "{sources: [{name: a, inline: ''}], priorityClass: now}", "spec.priorityClass: Unsupported value"),
    ("YaraRuleset", "{sources: []}", "sources must have at least one entry"),
    ("YaraRuleset", "{sources: [{name: a}]}", "exactly one of inline and configMap"),
    // The webhook rejects these.
    ("Corpus", "{url: 's3://bucket/x', gatingRulesets: [a], archives: {enabled: false}}", "must open archives"),
    ("AlertDestination", "{format: slack, urlFrom: {key: chat}, verdicts: true}", "spec.verdicts: verdict events need"),
    ("SuppressionList", "{entries: [{rule: '*', path: '*', reason: noise}]}", "every rule in every path"),
];

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    for (kind, spec, expected) in CASES {
        let document =
            format!("apiVersion: dragnet.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: wrong}}\nspec: {spec}\n");
        let error = ctx.kubectl().apply_invalid(&document)?;
        ensure!(error.contains(expected), "{kind} {spec}: expected {expected:?}, but got:\n{error}");
    }
    let broken = "rule broken {\n  condition: nonsense\n}";
    let error = ctx.kubectl().apply_invalid(&ruleset("broken", broken))?;
    ensure!(
        error.contains("nonsense") && error.contains("line 2, column 14"),
        "the error lacks the location or the identifier:\n{error}"
    );

    // Updates are validated too.
    ctx.apply(&orchestrator(ctx.namespace(), 1, "  paused: true\n"))?;
    let error = ctx.kubectl().apply_invalid(&orchestrator(ctx.namespace(), 2, "  paused: true\n"))?;
    ensure!(error.contains("must be 1, 3 or 5"), "unexpected error for scaling {CLUSTER}:\n{error}");
    Ok(())
}
