//! Finds the entries of `pods` that do not reach the pods: duplicates, and those that Dragnet's own replace.
//!
//! The names here repeat those in the operator's pod templates, because `dragnet lint` does not build pods. The
//! operator's `testing::reserved_names` checks them against its golden files.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{at, is_set, items};

/// Labels that the operator sets on every pod.
const OWN_LABELS: [&str; 5] = [
    "app.kubernetes.io/component",
    "app.kubernetes.io/instance",
    "app.kubernetes.io/managed-by",
    "app.kubernetes.io/name",
    "app.kubernetes.io/part-of",
];
/// Volumes that any program can have.
const COMMON_VOLUMES: [&str; 4] = ["tmp", "identity", "metrics", "storage"];
/// Paths and names of the volumes that are not mounted below `/etc/dragnet`.
const OTHER_MOUNTS: [(&str, &str); 3] = [("/tmp", "tmp"), ("/data", "data"), ("/scratch", "work")];
/// Variables that each field of a storage location sets.
const STORAGE_VARIABLES: [(&str, &str); 8] = [
    ("AWS_ENDPOINT", "endpoint"),
    ("AWS_REGION", "region"),
    ("AWS_ALLOW_HTTP", "allowHttp"),
    ("AWS_ACCESS_KEY_ID", "credentialsSecret"),
    ("AWS_SECRET_ACCESS_KEY", "credentialsSecret"),
    ("AWS_SESSION_TOKEN", "credentialsSecret"),
    ("AWS_CREDENTIALS_FOLDER", "credentialsSecret"),
    ("AWS_CA_BUNDLE", "caSecret"),
];

/// The settings that the operator gives the pods of one program.
struct Program {
    /// Path of the user's additional settings.
    pods: &'static str,
    /// Path of the storage location whose credentials the pods get.
    storage: &'static str,
    variables: &'static [&'static str],
    /// Further variables, each with the path of the field that sets it.
    optional_variables: &'static [(&'static str, &'static str)],
    /// Volumes besides [`COMMON_VOLUMES`].
    volumes: &'static [&'static str],
}

const ORCHESTRATOR: Program = Program {
    pods: "spec.pods",
    storage: "spec.storage",
    variables: &[
        "POD_NAME",
        "POD_NAMESPACE",
        "DRAGNET_CLUSTER",
        "DRAGNET_HOME_TENANT",
        "DRAGNET_KEYRING",
        "DRAGNET_LOG_FORMAT",
    ],
    optional_variables: &[
        ("DRAGNET_BACKUP_DEFAULT_URL", "spec.backup"),
        ("DRAGNET_FORGET_AFTER_S", "spec.forgetAfter"),
        ("DRAGNET_PROXY", "spec.proxy"),
        ("DRAGNET_NO_PROXY", "spec.proxy"),
        ("DRAGNET_PROXY_TRUSTED_HOSTS", "spec.proxy.trustedHosts"),
        ("DRAGNET_PROXY_CREDENTIALS", "spec.proxy.credentialsSecret"),
        ("DRAGNET_PROXY_CA_FILE", "spec.proxy.caSecret"),
    ],
    volumes: &["data", "backup-storage", "keyring", "proxy"],
};
const WEB: Program = Program {
    pods: "spec.web.pods",
    storage: "spec.web.uploads",
    variables: &["DRAGNET_LOG_FORMAT", "DRAGNET_WEB_KEY_FILE", "DRAGNET_WEB_PUBLIC_URL", "DRAGNET_WEB_STATE_DIR"],
    optional_variables: &[("DRAGNET_PROXY", "spec.web.proxy"), ("DRAGNET_NO_PROXY", "spec.web.proxy")],
    volumes: &["oidc", "proxy", "session"],
};
const SCAN_WORKER: Program = Program {
    pods: "spec.pods",
    storage: "spec.storage",
    variables: &["POD_NAME", "DRAGNET_BUCKETS_ONLY", "DRAGNET_LOG_FORMAT"],
    optional_variables: &[],
    volumes: &["archive-passwords", "storage-profiles"],
};
const KV_SERVER: Program = Program {
    pods: "spec.pods",
    storage: "spec.versions",
    variables: &[
        "POD_NAME",
        "POD_INDEX",
        "DRAGNET_BUILD_ALLOW_KEY_LOSS",
        "DRAGNET_KV_DESIRED_FILE",
        "DRAGNET_KV_SERVER_NAME",
    ],
    optional_variables: &[],
    volumes: &["data", "admin", "source-storage", "topology", "work"],
};
const ROUTER: Program = Program {
    pods: "spec.router.pods",
    storage: "spec.storage",
    variables: &["DRAGNET_LOG_FORMAT"],
    optional_variables: &[],
    volumes: &["certificates", "site"],
};
const SITE_CONTROLLER: Program = Program { pods: "spec.controller.pods", ..ROUTER };

pub(super) fn check(kind: &str, object: &Value) -> Vec<String> {
    let programs: &[Program] = match kind {
        "Orchestrator" => &[ORCHESTRATOR, WEB],
        "ScanWorker" => &[SCAN_WORKER],
        "BatchDataset" => &[KV_SERVER],
        "Site" => &[ROUTER, SITE_CONTROLLER, WEB],
        _without_pods => &[],
    };
    programs.iter().flat_map(|program| program.check(object)).collect()
}

impl Program {
    fn check(&self, object: &Value) -> Vec<String> {
        let path = self.pods;
        let mut warnings = self.check_list(object, "env", "name", |name| self.variable_conflict(object, name));
        warnings.extend(self.check_list(object, "volumes", "name", |name| self.volume_conflict(object, name)));
        warnings.extend(self.check_list(object, "volumeMounts", "mountPath", |dir| self.mount_conflict(dir)));
        let labels = OWN_LABELS.iter().filter(|label| at(object, path)["labels"][**label].is_string());
        warnings.extend(labels.map(|label| format!("{path}.labels: {label} is ignored: Dragnet sets it; remove it")));
        warnings
    }

    /// Returns a warning for each entry of `list` whose `key` is a duplicate, or for which `conflict` returns a cause.
    fn check_list(
        &self,
        object: &Value,
        list: &str,
        key: &str,
        conflict: impl Fn(&str) -> Option<String>,
    ) -> Vec<String> {
        let path = format!("{}.{list}", self.pods);
        let mut seen = BTreeSet::new();
        let mut warnings = Vec::new();
        for (index, entry) in items(object, &path).iter().enumerate() {
            let Some(name) = entry[key].as_str() else { continue };
            let cause = if seen.insert(name) {
                conflict(name)
            } else {
                Some(format!("an earlier entry has the same {key}; remove one of them"))
            };
            warnings
                .extend(cause.map(|cause| format!("{path}[{index}] ({}) is ignored: {cause}", name.escape_debug())));
        }
        warnings
    }

    fn variable_conflict(&self, object: &Value, name: &str) -> Option<String> {
        if self.variables.contains(&name) {
            return Some("Dragnet sets this variable; remove the entry".to_owned());
        }
        let storage =
            STORAGE_VARIABLES.iter().map(|(variable, field)| (*variable, format!("{}.{field}", self.storage)));
        let optional = self.optional_variables.iter().map(|(variable, field)| (*variable, (*field).to_owned()));
        let (_, field) =
            storage.chain(optional).find(|(variable, field)| *variable == name && is_set(object, field))?;
        Some(format!("{field} sets this variable; remove one of them"))
    }

    fn volume_conflict(&self, object: &Value, name: &str) -> Option<String> {
        if self.has_volume(name) {
            return Some("a volume of Dragnet with this name takes precedence; rename it".to_owned());
        }
        let mounts = format!("{}.volumeMounts", self.pods);
        let is_mounted = items(object, &mounts).iter().any(|mount| mount["name"] == name);
        (!is_mounted).then(|| format!("no entry of {mounts} mounts it"))
    }

    fn mount_conflict(&self, dir: &str) -> Option<String> {
        let is_taken = match dir.strip_prefix("/etc/dragnet/") {
            Some(volume) => self.has_volume(volume),
            None => OTHER_MOUNTS.iter().any(|(path, volume)| *path == dir && self.has_volume(volume)),
        };
        is_taken.then(|| "a volume of Dragnet at this path takes precedence; choose another path".to_owned())
    }

    fn has_volume(&self, name: &str) -> bool {
        COMMON_VOLUMES.contains(&name) || self.volumes.contains(&name)
    }
}
