//! The production example, adapted to the test cluster and completed with the kinds that it lacks, as a Helm release.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Result, bail, ensure};
use testcluster::fixtures::{
    CLUSTER, S3_ACCESS_KEY, S3_NAMESPACE, S3_SECRET_KEY, credentials, orchestrator, restricted_namespace, storage,
};

use crate::context::TestContext;
use crate::page;
use crate::scenarios::plugin::user::User;

const EXAMPLE: &str = "examples/production";
/// The example's namespace, which the test replaces with its own.
const EXAMPLE_NAMESPACE: &str = "hunting";

/// A rule that matches no file of the test.
const RULE: &str = r#"rule needle { strings: $a = "needle" condition: $a }"#;
const KEY: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";
/// With this heartbeat, a restore waits for 8 s instead of 4 minutes.
const HEARTBEAT: &str = "env: [{name: DRAGNET_STORAGE_HEARTBEAT_S, value: '1'}]";

/// Returns a shell script that sets the variables that the example requires.
pub(super) fn profile() -> String {
    format!(
        "export AWS_ACCESS_KEY_ID={S3_ACCESS_KEY} AWS_SECRET_ACCESS_KEY={S3_SECRET_KEY}
export BACKUP_ACCESS_KEY_ID={S3_ACCESS_KEY} BACKUP_SECRET_ACCESS_KEY={S3_SECRET_KEY}
export DRAGNET_KEY={KEY} SIGNING_SECRET=whsec_{KEY} CLIENT_SECRET=a-secret-of-tests
"
    )
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Revision {
    First,
    /// Replaces the pods, builds another version of the dataset, edits a rule, and swaps which resources are paused.
    Second,
}

pub(super) struct Release<'s> {
    pub(super) ctx: &'s TestContext<'s>,
    pub(super) user: &'s User<'s>,
    /// The Site and its cell have their own namespace, because the example's resources refer to the only Orchestrator
    /// in theirs.
    pub(super) site_namespace: &'s str,
    /// Origin of the receiver of alerts.
    pub(super) receiver: &'s str,
}

impl Release<'_> {
    /// Makes the user's home directory resemble a clone, and adds a chart.
    pub(super) fn prepare_home(&self) -> Result<()> {
        let home = self.user.home();
        symlink(self.ctx.installation().charts(), home.join("charts"))?;
        fs::create_dir_all(home.join(EXAMPLE))?;
        for name in ["namespace.yaml", "values.yaml"] {
            fs::write(home.join(EXAMPLE).join(name), self.read_example(name)?)?;
        }
        fs::create_dir_all(home.join("release/templates"))?;
        Ok(fs::write(home.join("release/Chart.yaml"), "apiVersion: v2\nname: release\nversion: 1.0.0\n")?)
    }

    /// Runs the example's commands. Helm adds the other resources before the last command, which waits.
    pub(super) fn install(&self, revision: Revision) -> Result<()> {
        self.ctx.installation().kubectl().apply(&restricted_namespace(self.site_namespace))?;
        self.ctx.in_namespace(self.site_namespace).apply(&credentials())?;
        fs::write(self.user.home().join(EXAMPLE).join("dragnet.yaml"), self.example(revision)?)?;

        let commands = page::commands(self.ctx, &format!("{EXAMPLE}/README.md"))?;
        let Some((wait, setup)) = commands.split_last() else { bail!("{EXAMPLE} has no commands") };
        for command in setup {
            self.user.run_verbatim(&command.replace(EXAMPLE_NAMESPACE, self.ctx.namespace()))?;
        }
        self.upgrade(revision)?;
        self.user.run_verbatim(wait).map(drop)
    }

    /// Applies a revision, and waits until Helm considers every resource ready. Undoes changes made with kubectl.
    pub(super) fn upgrade(&self, revision: Revision) -> Result<()> {
        let manifests = [self.example(revision)?, self.tenant_resources(revision), self.site(revision)];
        fs::write(self.user.home().join("release/templates/all.yaml"), manifests.join("---\n"))?;
        let command = "helm upgrade --install release ./release --take-ownership --force-conflicts --wait --timeout=5m";
        self.user.run_verbatim(command).map(drop)
    }

    fn read_example(&self, name: &str) -> Result<String> {
        let path = self.ctx.installation().checkout().repository().join(EXAMPLE).join(name);
        Ok(fs::read_to_string(path)?.replace(EXAMPLE_NAMESPACE, self.ctx.namespace()))
    }

    /// Returns the example's resources with the test cluster's addresses, small requests and short waits.
    fn example(&self, revision: Revision) -> Result<String> {
        let namespace = self.ctx.namespace();
        let mut edits = vec![
            ("s3://my-bucket", format!("s3://dragnet/{namespace}")),
            ("s3://my-backups", format!("s3://dragnet/{namespace}/backups")),
            ("https://siem.example.com", self.receiver.to_owned()),
            ("  bootstrap:", format!("  pods: {{{HEARTBEAT}}}\n  bootstrap:")),
            ("  versions:", "  rollout: {wait: 5s}\n  versions:".to_owned()),
        ];
        if revision == Revision::Second {
            edits.push(("format: csv", "format: csv\n    revision: second".to_owned()));
            edits.push(("\"bitcoin\"", "\"pay in bitcoin\"".to_owned()));
        }
        let mut manifests = self.read_example("dragnet.yaml")?;
        for (old, new) in edits {
            ensure!(manifests.contains(old), "{EXAMPLE} should contain `{old}`");
            manifests = manifests.replace(old, &new);
        }

        let mut adapted = String::new();
        for line in manifests.lines() {
            let setting = line.trim_start();
            let indent = &line[..line.len() - setting.len()];
            if setting.starts_with("requests:") {
                adapted += &format!("{indent}{}\n", requests(revision));
            } else {
                adapted += &format!("{line}\n");
            }
            if setting.starts_with("region:") {
                adapted += &format!("{indent}endpoint: http://s3.{S3_NAMESPACE}.svc:7070\n{indent}allowHttp: true\n");
            }
        }
        Ok(adapted)
    }

    /// Returns the other kinds that a tenant can have, and a ruleset and a destination that are paused in each revision.
    fn tenant_resources(&self, revision: Revision) -> String {
        let receiver = self.receiver;
        let mut manifests = "apiVersion: dragnet.dev/v1alpha1
kind: Credential
metadata: {name: verdict}
spec: {role: verdict}
---
apiVersion: dragnet.dev/v1alpha1
kind: SuppressionList
metadata: {name: reviewed}
spec: {entries: [{rule: ransom_note, path: 'training/**', reason: used in a course}]}
"
        .to_owned();
        for (name, paused_in) in [("paused-first", Revision::First), ("paused-second", Revision::Second)] {
            let is_paused = revision == paused_in;
            manifests += &format!(
                "---
apiVersion: dragnet.dev/v1alpha1
kind: YaraRuleset
metadata: {{name: {name}}}
spec:
  paused: {is_paused}
  sources: [{{name: rules.yar, inline: '{RULE}'}}]
---
apiVersion: dragnet.dev/v1alpha1
kind: AlertDestination
metadata: {{name: {name}}}
spec:
  paused: {is_paused}
  format: json
  url: '{receiver}/{name}'
  secretFrom: {{key: siem}}
"
            );
        }
        manifests
    }

    /// Returns a Site with one cell, and a ruleset that it manages. The cell has one member, to save CPU time, so it is
    /// the same in both revisions.
    fn site(&self, revision: Revision) -> String {
        let namespace = self.site_namespace;
        // The test's namespace is a prefix that no earlier run has used.
        let prefix = format!("{}/site", self.ctx.namespace());
        let recovery =
            format!("  backup: {{url: 's3://dragnet/{prefix}/backups'}}\n  bootstrap: {{policy: RestoreOrEmpty}}\n");
        let cell = orchestrator(&prefix, 1, &recovery)
            .replace("metadata: {", &format!("metadata: {{namespace: {namespace}, "))
            .replace("pods: {", &format!("pods: {{{HEARTBEAT}, "));
        let placement = storage(&prefix, "placement");
        let requests = requests(revision);
        format!(
            "{cell}---
apiVersion: dragnet.dev/v1alpha1
kind: Site
metadata: {{namespace: {namespace}, name: front}}
spec:
  storage: {placement}
  cells: [{{name: {CLUSTER}}}]
  tenants: [{{namespace: {namespace}, allowedPrefixes: ['s3://dragnet/{prefix}/files']}}]
  router: {{replicas: 2, resources: {{{requests}}}}}
  controller: {{replicas: 2, resources: {{{requests}}}}}
---
apiVersion: dragnet.dev/v1alpha1
kind: YaraRuleset
metadata: {{namespace: {namespace}, name: routed}}
spec:
  siteRef: {{name: front}}
  sources: [{{name: rules.yar, inline: '{RULE}'}}]
"
        )
    }
}

/// Returns resource requests that fit the test cluster. They differ between the revisions, which replaces the pods.
fn requests(revision: Revision) -> &'static str {
    match revision {
        Revision::First => "requests: {cpu: 50m, memory: 64Mi}",
        Revision::Second => "requests: {cpu: 60m, memory: 64Mi}",
    }
}
