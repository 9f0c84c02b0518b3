//! Manifests, rules and sample files for end-to-end tests and benchmarks.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

/// The name of the Orchestrator in every test.
pub const CLUSTER: &str = "main";

/// The S3 server image used by the tour. Local clusters load a locally built image under this name.
pub const S3_IMAGE: &str = "ghcr.io/versity/versitygw:v1.8.0";
pub const S3_NAMESPACE: &str = "object-storage";
pub const S3_ACCESS_KEY: &str = "dragnet";
pub const S3_SECRET_KEY: &str = "a-secret-of-tests";

#[must_use]
pub fn restricted_namespace(name: &str) -> String {
    format!(
        "apiVersion: v1
kind: Namespace
metadata:
  name: {name}
  labels: {{pod-security.kubernetes.io/enforce: restricted, pod-security.kubernetes.io/enforce-version: latest}}
"
    )
}

/// Returns manifests for an S3 server in its own namespace. The server stores buckets as directories, so a volume mount
/// is enough to create the bucket `dragnet`.
#[must_use]
pub fn s3_server() -> String {
    let namespace = restricted_namespace(S3_NAMESPACE);
    format!(
        "{namespace}---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: s3, namespace: {S3_NAMESPACE}}}
spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 10Gi}}}}}}
---
apiVersion: v1
kind: Service
metadata: {{name: s3, namespace: {S3_NAMESPACE}}}
spec: {{selector: {{app: s3}}, ports: [{{port: 7070}}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: s3, namespace: {S3_NAMESPACE}}}
spec:
  replicas: 1
  strategy: {{type: Recreate}}
  selector: {{matchLabels: {{app: s3}}}}
  template:
    metadata: {{labels: {{app: s3}}}}
    spec:
      securityContext: {{runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {{type: RuntimeDefault}}}}
      tolerations:
      - {{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 5}}
      - {{key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 5}}
      containers:
      - name: s3
        image: {S3_IMAGE}
        command: [/usr/local/bin/versitygw]
        args: [--port, ':7070', --keep-alive, --quiet, --access, {S3_ACCESS_KEY}, --secret, {S3_SECRET_KEY}, posix, /storage]
        ports: [{{containerPort: 7070}}]
        readinessProbe: {{tcpSocket: {{port: 7070}}, periodSeconds: 1}}
        securityContext: {{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {{drop: [ALL]}}}}
        volumeMounts:
        - {{name: root, mountPath: /storage}}
        - {{name: bucket, mountPath: /storage/dragnet}}
        - {{name: tmp, mountPath: /tmp}}
      volumes:
      - {{name: root, emptyDir: {{}}}}
      - {{name: tmp, emptyDir: {{}}}}
      - {{name: bucket, persistentVolumeClaim: {{claimName: s3}}}}
"
    )
}

/// Returns the manifest of a Secret called `s3` with the S3 server's credentials. The manifest sets no namespace.
#[must_use]
pub fn credentials() -> String {
    secret("s3")
}

/// Returns a Secret called `name` with the S3 server's credentials.
#[must_use]
pub fn secret(name: &str) -> String {
    format!(
        "apiVersion: v1
kind: Secret
metadata: {{name: {name}}}
stringData: {{AWS_ACCESS_KEY_ID: {S3_ACCESS_KEY}, AWS_SECRET_ACCESS_KEY: {S3_SECRET_KEY}}}
"
    )
}

/// Returns a test's object storage settings as a YAML flow mapping. The S3 prefix is `{namespace}/{dir}`.
#[must_use]
pub fn storage(namespace: &str, dir: &str) -> String {
    format!("{{url: 's3://dragnet/{namespace}/{dir}', {}}}", s3_connection("s3"))
}

/// Returns the S3 connection settings that use `secret`, as fields of a YAML flow mapping.
#[must_use]
pub fn s3_connection(secret: &str) -> String {
    format!(
        "endpoint: 'http://s3.{S3_NAMESPACE}.svc:7070', region: us-east-1, allowHttp: true, credentialsSecret: {{name: {secret}}}"
    )
}

/// Returns an Orchestrator whose lost pods are replaced within seconds. `extra_spec` is appended to its spec.
///
/// Members request more CPU than workers, so that a busy node leaves them enough to keep their leader.
#[must_use]
pub fn orchestrator(namespace: &str, replicas: u32, extra_spec: &str) -> String {
    let storage = storage(namespace, "cell");
    format!(
        "apiVersion: dragnet.dev/v1alpha1
kind: Orchestrator
metadata: {{name: {CLUSTER}}}
spec:
  replicas: {replicas}
  storage: {storage}
  sessionTtl: 5s
  resources: {{requests: {{cpu: 150m, memory: 64Mi}}, limits: {{memory: 512Mi}}}}
  volume: {{size: 1Gi}}
  pods: {PODS}
{extra_spec}"
    )
}

/// Pod overrides that evict pods from a lost node after 5 s, as a YAML flow mapping.
pub const PODS: &str = "{tolerations: [\
    {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 5}, \
    {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 5}]}";

#[must_use]
pub fn workers(replicas: u32) -> String {
    format!(
        "apiVersion: dragnet.dev/v1alpha1
kind: ScanWorker
metadata: {{name: {CLUSTER}}}
spec:
  replicas: {replicas}
  cores: 1
  drainTimeout: 10s
  resources: {{requests: {{cpu: 50m, memory: 64Mi}}, limits: {{cpu: '1'}}}}
  pods: {PODS}
"
    )
}

/// Number of directories across which [`write_corpus`] spreads its files.
pub const CORPUS_DIRS: u32 = 8;

/// Returns a Corpus manifest for each directory that [`write_corpus`] creates. Using several corpora guarantees several
/// segments, which workers can scan in parallel.
#[must_use]
pub fn corpora(namespace: &str) -> String {
    let corpus = |number: u32| {
        format!(
            "apiVersion: dragnet.dev/v1alpha1
kind: Corpus
metadata: {{name: files-{number}}}
spec:
  url: 's3://dragnet/{namespace}/files/{number}'
  listingInterval: 5s
"
        )
    };
    (0..CORPUS_DIRS).map(corpus).collect::<Vec<_>>().join("---\n")
}

/// Returns a YaraRuleset with one inline source.
#[must_use]
pub fn ruleset(name: &str, rules: &str) -> String {
    let indented: String = rules.lines().flat_map(|line| ["      ", line, "\n"]).collect();
    format!(
        "apiVersion: dragnet.dev/v1alpha1
kind: YaraRuleset
metadata: {{name: {name}}}
spec:
  sources:
  - name: rules.yar
    inline: |
{indented}"
    )
}

/// A rule that matches the marked files from [`write_corpus`].
pub const RULES: &str = "rule marked {
  strings: $mark = \"dragnet-e2e-mark\"
  condition: $mark
}";

/// `RULES` plus a rule that matches every file.
pub const EDITED_RULES: &str = "rule marked {
  strings: $mark = \"dragnet-e2e-mark\"
  condition: $mark
}
rule numbered {
  strings: $number = /file number [0-9]+/
  condition: $number
}";

/// Writes `count` deterministic files of about `kilobytes` KiB each. Every tenth file contains a marker string.
/// Returns the number of files with the marker.
///
/// # Errors
/// If a file cannot be written.
pub fn write_corpus(dir: &Path, count: u32, kilobytes: usize) -> Result<u32> {
    let mut marked = 0;
    for number in 0..count {
        let subdir = dir.join((number % CORPUS_DIRS).to_string());
        fs::create_dir_all(&subdir).with_context(|| format!("failed to create {}", subdir.display()))?;
        let mut text = format!("file number {number}\n");
        if number % 10 == 0 {
            text.push_str("dragnet-e2e-mark\n");
            marked += 1;
        }
        let line = format!("{number:08} lorem ipsum dolor sit amet, consectetur adipiscing elit\n");
        while text.len() < kilobytes * 1024 {
            text.push_str(&line);
        }
        let file = subdir.join(format!("{number:06}.txt"));
        fs::write(&file, text).with_context(|| format!("failed to write {}", file.display()))?;
    }
    Ok(marked)
}
